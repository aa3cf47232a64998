//! `holdfast sales export`: writes each sale and return of a tenant into exactly one CSV file.
//!
//! A run reads from the directory's cursor to the cluster's position at the start of the run, one
//! page at a time. It passes events that are gone only with `--accept-gap`. `sales/directory.rs`
//! explains why no row is lost or repeated.

mod check;
mod directory;
mod feed;
pub(super) mod opening;
mod orders;
mod record;
mod recorder;
mod report;
mod row;
mod state;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use holdfast_client::api::Timestamp;
use holdfast_ledger::events::EventCursor;
use holdfast_server::clock::WallClock;
use serde_json::json;

use super::item::sheet::cells::Delimiter;
use super::output::format::counted;
use super::output::{Console, progress};
use super::{CliError, GlobalArgs};
use directory::{SalesDirectory, SalesDraft};
use feed::{SalesFeed, SalesGap};
use orders::SoldOrders;
pub(super) use report::SoldRange;
use state::{SalesFile, SalesFileKind, SalesState};

/// A sheet of Excel or LibreOffice has 1,048,576 rows, and the header takes one.
const ROWS_MAX: u64 = 1_048_575;

#[derive(Debug, Subcommand)]
pub(super) enum SalesVerb {
    /// Write the sales and returns since the last run to a numbered CSV file.
    Export(SalesExportArgs),
    /// Show the units of each item that were sold on a day, or on a range of days.
    Report(report::SalesReportArgs),
    /// Record paid sales that a restore has lost, so that their units do not sell again.
    Record(record::RecordArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  holdfast sales export --to books
  holdfast sales export --to books/shop --token-file shop-read.token --delimiter semicolon

Each sale and return is in exactly one file, even if a run is killed. The files may be moved away;
the hidden .sales-state.json must stay. Exits 4 if events are gone, or a row lacks its units.")]
pub(super) struct SalesExportArgs {
    /// The directory of one tenant's files. It is created if needed.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// The separator of cells. Spreadsheets that use a decimal comma expect semicolons.
    #[arg(long, value_enum, default_value = "comma")]
    delimiter: Delimiter,
    /// Begin another file after this many rows.
    #[arg(
        long,
        default_value_t = 1_000_000,
        value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..=ROWS_MAX)
    )]
    rows_max: u64,
    /// Go on although events are gone, as after a restore, and write a note about the gap. Never
    /// put this flag into a timer.
    #[arg(long)]
    accept_gap: bool,
}

struct SalesExport {
    args: SalesExportArgs,
    console: Console,
    directory: SalesDirectory,
    feed: SalesFeed,
    state: SalesState,
    started_at: Timestamp,
}

impl SalesVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let args = match self {
            SalesVerb::Export(args) => args,
            SalesVerb::Report(args) => return Box::pin(args.run(&global)).await,
            SalesVerb::Record(args) => return Box::pin(args.run(&global)).await,
        };
        if global.is_for_all_tenants() {
            let cause = "a directory has one tenant's sales: run the command for each tenant";
            return Err(CliError::Usage(cause.to_owned()));
        }
        let client = global.client()?;
        let console = global.console();
        let (directory, state) = SalesDirectory::open(&args.to)?;
        let started_at = Timestamp(WallClock::system().now().0);
        let feed = SalesFeed::connect(client, global.timeout_ms).await?;
        let state = state.unwrap_or_else(|| SalesState::new(&feed.tenant));
        if state.tenant != feed.tenant {
            let cause = format!(
                "this directory has the sales of the tenant {:?}, but this run acts for {:?}. \
                 Check --token-file and --tenant, or give each tenant its own directory",
                state.tenant, feed.tenant
            );
            return Err(CliError::file(&directory.state_path(), cause));
        }
        let mut export = SalesExport { args, console, directory, feed, state, started_at };
        let done = export.run().await;
        if done.is_ok() || !export.directory.published().is_empty() {
            export.report();
        }
        let warning = export.incomplete_files();
        if let (Some(warning), Err(_)) = (&warning, &done) {
            console.message(warning);
        }
        done.and_then(|()| warning.map(CliError::Attention).map_or(Ok(()), Err))
    }
}

impl SalesExport {
    async fn run(&mut self) -> Result<(), CliError> {
        let mut gap = match self.state.cursors.last() {
            None => self.export_from(self.feed.beginning()).await?,
            Some(last) if last.matches(&self.feed.end) => self.export_from(last.clone()).await?,
            Some(_) => Some(SalesGap::OtherCluster),
        };
        if let Some(accepted) = gap.filter(|_| self.args.accept_gap) {
            let cursor = self.feed.oldest_after(self.state.cursor_in(&self.feed.end)).await?;
            self.write_gap_note(accepted, &cursor)?;
            gap = self.export_from(cursor).await?;
        }
        gap.map_or(Ok(()), |gap| Err(self.refusal(gap)))
    }

    /// Writes files up to the end of the run, or up to the gap that it returns. If the cluster
    /// fails, the rows that were read are still published.
    async fn export_from(&mut self, mut cursor: EventCursor) -> Result<Option<SalesGap>, CliError> {
        let start = cursor.clone();
        let mut draft = None::<SalesDraft>;
        let bar = progress::bar(self.feed.end.entries_since(&start), "log entries");
        let mut orders = SoldOrders::default();
        let ended = loop {
            if cursor.covers(&self.feed.end) {
                self.state.complete_at = Some(self.started_at);
                break Ok(None);
            }
            let room = self.args.rows_max - draft.as_ref().map_or(0, |draft| draft.file.rows);
            let mut page = match self.feed.page_after(&cursor, room).await {
                Ok(Ok(page)) => page,
                Ok(Err(gap)) => break Ok(Some(gap)),
                Err(error) => break Err(error),
            };
            if let Err(error) = orders.merge_into_lines(&mut page, &self.feed).await {
                break Err(error);
            }
            cursor = page.next;
            bar.set_position(cursor.entries_since(&start));
            if page.events.is_empty() {
                continue;
            }
            let mut open = draft.take().map_or_else(|| self.begin_rows(), Ok)?;
            let mut lines = String::new();
            for event in &page.events {
                event.write_row(cursor.cluster, self.args.delimiter, &mut lines);
                open.file.rows += 1;
                open.file.rows_without_units += u64::from(event.units().is_none());
            }
            open.append(&lines)?;
            if open.file.rows < self.args.rows_max {
                draft = Some(open);
            } else {
                self.commit(Some(open), &cursor)?;
            }
        };
        bar.finish_and_clear();
        // The cursor moves on even without rows, or it would grow old.
        if cursor != start || matches!(ended, Ok(None)) {
            self.commit(draft, &cursor)?;
        }
        ended
    }

    fn begin_rows(&self) -> Result<SalesDraft, CliError> {
        let mut draft = self.directory.draft(self.state.next_file(SalesFileKind::Rows))?;
        draft.append(&row::header(self.args.delimiter))?;
        Ok(draft)
    }

    fn commit(&mut self, draft: Option<SalesDraft>, end: &EventCursor) -> Result<(), CliError> {
        self.state.advance(end);
        self.directory.commit(&mut self.state, draft)
    }

    /// Publishes a note in the place of a file, so that the gap reaches the reader of the files.
    fn write_gap_note(&mut self, gap: SalesGap, end: &EventCursor) -> Result<(), CliError> {
        let tenant = &self.state.tenant;
        let note = self.describe(gap);
        let mut draft = self.directory.draft(self.state.next_file(SalesFileKind::Gap))?;
        draft.append(&format!(
            "A gap in the sales of the tenant {tenant:?}, accepted at {}.\n\n{note}\n\nThe next \
             files begin with the oldest events that the cluster has. Compare their sums with \
             `holdfast audit`.\n",
            self.started_at
        ))?;
        self.commit(Some(draft), end)?;
        self.console.message(&format!("note: {note}"));
        Ok(())
    }

    /// States the cause of a gap, and the sales that no file will show.
    fn describe(&self, gap: SalesGap) -> String {
        let since = self.state.complete_at.map_or_else(
            || "the start of the cluster".to_owned(),
            |time| format!("the last complete export at {time}"),
        );
        match gap {
            SalesGap::TooOld => format!(
                "The cluster no longer has all events since {since}. No file will show the sales \
                 and returns among the missing events. `holdfast order list --sold-from TIME` \
                 still lists the sales, and `holdfast sales report` sums them with their returns."
            ),
            SalesGap::OtherCluster => format!(
                "The earlier files are from another cluster, or from before a regroup, restore or \
                 recovery. No file will show the sales and returns between {since} and the oldest \
                 event of this cluster, nor those added with `--sales`. A restore or recovery may \
                 have lost some that earlier files show; a regroup loses none. Begin again from \
                 the opening balance, the `books.csv` that the command wrote."
            ),
        }
    }

    fn refusal(&self, gap: SalesGap) -> CliError {
        let advice = match gap {
            SalesGap::TooOld => "To avoid a gap, export more often or raise `events.bytes_max`.",
            SalesGap::OtherCluster => "Check --url first.",
        };
        CliError::Attention(format!(
            "{}: the export cannot go on without a gap.\n{}\n{advice} To go on with the oldest \
             events that the cluster has, run the command once with --accept-gap",
            self.directory.state_path().display(),
            self.describe(gap)
        ))
    }

    fn report(&self) {
        let files = self.directory.published();
        let path = |file: &SalesFile| self.directory.path_of(file).display().to_string();
        let entry = |file: &SalesFile| {
            json!({"path": path(file), "kind": file.kind, "rows": file.rows,
                   "rows_without_units": file.rows_without_units})
        };
        let line = |file: &SalesFile| match file.kind {
            SalesFileKind::Rows => {
                format!("{}: {}", path(file), counted(file.rows as usize, "row"))
            }
            SalesFileKind::Gap => format!("{}: a note about the gap", path(file)),
        };
        let entries: Vec<_> = files.iter().map(entry).collect();
        self.console.report(&json!({"tenant": self.state.tenant, "files": entries}), || {
            if files.is_empty() {
                return format!("no new sales or returns of the tenant {:?}", self.state.tenant);
            }
            files.iter().map(line).collect::<Vec<_>>().join("\n")
        });
    }

    /// Returns a warning if this run has published rows without their units.
    fn incomplete_files(&self) -> Option<String> {
        let files = self.directory.published().iter().filter(|file| file.rows_without_units > 0);
        let describe = |file: &SalesFile| {
            let rows = counted(file.rows_without_units as usize, "row");
            format!("{}: `units` is empty in {rows}\n", self.directory.path_of(file).display())
        };
        let list: String = files.map(describe).collect();
        (!list.is_empty()).then(|| {
            format!(
                "{list}A node with an older build did not say how many units came back. Take \
                 `units_kept` of that row minus `units_kept` of the hold's previous row, and \
                 upgrade every node"
            )
        })
    }
}

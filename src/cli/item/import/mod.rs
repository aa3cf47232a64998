//! `holdfast item import`: creates and updates items from a stock list, or records a count.
//!
//! Nothing is written unless the whole file is valid, and every row was compared with its item.
//! Rows are then independent and idempotent, so a second run completes an interrupted one.

mod count;
mod figures;
mod largest;
mod row;
mod write;

use std::cell::RefCell;
use std::path::PathBuf;

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::Client;
use holdfast_server::http::NAMED_ITEMS_MAX;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::OnceCell;

use super::batches::ItemBatches;
use super::collapse::spread_note;
use super::findings::{FindingKind, Note};
use super::lookalikes::Lookalikes;
use super::sheet::list::{NOTHING_IMPORTED, SheetRow, read_list};
use super::sheet::mapping::MappingArgs;
use super::sheet::{SkippedRow, print_note, stop_for_findings};
use crate::CliError;
use crate::output::format::counted;
use crate::output::{Console, escape_controls, progress};
use crate::request::repeatable;
use count::CountArgs;
use largest::LargestChanges;
use row::{FieldChange, RowOutcome};
use write::ReviewedRow;

#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// The CSV file, or - for stdin: at most 128 MiB and 1,000,000 rows.
    file: PathBuf,
    /// Check the file, compare it with the cluster and show the largest changes. Change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Change items that differ. An empty cell restores a rule's default; rules without a column
    /// are kept.
    #[arg(long, conflicts_with = "count")]
    update: bool,
    #[command(flatten)]
    mapping: MappingArgs,
    #[command(flatten)]
    counting: CountArgs,
}

struct ImportRun<'a> {
    batches: ItemBatches<'a>,
    options: &'a ImportArgs,
    rows: &'a [SheetRow],
    /// Read when the first item is found missing, and therefore before any is created.
    lookalikes: OnceCell<Lookalikes<'a>>,
    /// Each note with its row.
    notes: RefCell<Vec<(usize, Note)>>,
    /// The rows that create a spread item. They share one note.
    spread_rows: RefCell<Vec<usize>>,
}

/// The result of an import, and its output with `--json`.
#[derive(Default, Serialize)]
struct ImportReport<'a> {
    dry_run: bool,
    created: usize,
    updated: usize,
    unchanged: usize,
    different: usize,
    refused: usize,
    skipped: usize,
    /// Rows without a known result, because the import stopped early.
    remaining: usize,
    /// The remaining rows whose writes may have been sent.
    in_doubt: usize,
    notes: Vec<String>,
    /// The rows that were updated, differ, or were refused or skipped.
    rows: Vec<ReportedRow<'a, RowOutcome>>,
    #[serde(skip_serializing_if = "LargestChanges::is_empty")]
    largest_changes: LargestChanges<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    exit_code: u8,
}

#[derive(Serialize)]
struct ReportedRow<'a, O> {
    row: usize,
    item: &'a str,
    #[serde(flatten)]
    outcome: O,
}

impl<'a, O> ReportedRow<'a, O> {
    fn of_skipped(rows: &'a [SkippedRow], outcome: impl Fn(String) -> O) -> Vec<Self> {
        let report = |SkippedRow { number, item, reason }: &'a SkippedRow| ReportedRow {
            row: *number,
            item,
            outcome: outcome(reason.clone()),
        };
        rows.iter().map(report).collect()
    }

    fn print(&self, verb: &str, detail: &str, console: Console) {
        let ReportedRow { row, item, .. } = self;
        let name = if item.is_empty() { String::new() } else { format!("{item:?} ") };
        console.line(&escape_controls(&format!("row {row}: {name}{verb}: {detail}")));
    }
}

impl ImportArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        if self.counting.count {
            return Box::pin(count::run(&self, client, console)).await;
        }
        let sheet = read_list(&self.file, &self.mapping, console)?;
        let mut report = ImportReport {
            dry_run: self.dry_run,
            remaining: sheet.rows.len(),
            skipped: sheet.skipped.len(),
            notes: sheet.notes.clone(),
            rows: ReportedRow::of_skipped(&sheet.skipped, |reason| RowOutcome::Skipped { reason }),
            ..ImportReport::default()
        };
        let run = ImportRun {
            batches: ItemBatches::of(client).await,
            options: &self,
            rows: &sheet.rows,
            lookalikes: OnceCell::new(),
            notes: RefCell::default(),
            spread_rows: RefCell::default(),
        };
        let reviewed = repeatable(run.review_rows(&mut report)).await.flatten();
        let mut notes = run.notes.take();
        notes.sort_by_key(|(row, _)| *row);
        let objections = notes.iter().filter_map(|(_, note)| self.mapping.accepted.objection(note));
        stop_for_findings(objections, NOTHING_IMPORTED, console)?;
        let sent = match reviewed {
            Ok(writes) => repeatable(run.write_rows(writes, &mut report)).await.flatten(),
            Err(error) => Err(error),
        };
        let mut notes = Vec::from_iter(notes.into_iter().map(|(row, note)| (row, note.text)));
        notes.extend(sheet.rows.iter().find_map(lifetime_note));
        let first_spread = run.spread_rows.take().into_iter().min();
        notes.extend(
            first_spread.map(|row| (row, format!("row {row}: {}", spread_note("ITEM", false)))),
        );
        notes.sort_by_key(|(row, _)| *row);
        let print = |note: &String| print_note(note, console);
        report.notes.extend(notes.into_iter().map(|(_, note)| note).inspect(print));
        let result = sent.and_then(|()| report.verdict());
        if let Err(failure) = &result {
            report.error = Some(failure.to_string());
            report.exit_code = failure.exit_code();
        }
        report.rows.sort_unstable_by_key(|reported| reported.row);
        report.print(console);
        result
    }
}

/// Returns a note if a row limits the lifetime of single holds, but not that of orders.
fn lifetime_note(row: &SheetRow) -> Option<(usize, String)> {
    let has = |name| row.cells.iter().any(|(column, cell)| column.name == name && !cell.is_null());
    let note = "ttl_ms and max_ttl_ms apply only to single holds. To limit how long an order holds \
                an item, give it a max_lifetime_ms";
    ((has("ttl_ms") || has("max_ttl_ms")) && !has("max_lifetime_ms"))
        .then(|| (row.number, format!("row {}: {note}", row.number)))
}

impl<'a> ImportRun<'a> {
    /// Compares every row with its item. Returns the rows that need a write, and reports the rest.
    async fn review_rows(
        &self,
        report: &mut ImportReport<'a>,
    ) -> Result<Vec<ReviewedRow<'a>>, CliError> {
        let bar = progress::bar(self.rows.len() as u64, "rows checked");
        let mut reviews = stream::iter(self.rows.chunks(NAMED_ITEMS_MAX))
            .map(|rows| async move { (rows, Box::pin(row::review_all(self, rows)).await) })
            .buffered(self.batches.pace.batches_at_once());
        let mut writes = Vec::new();
        while let Some((rows, outcomes)) = reviews.next().await {
            for (row, outcome) in rows.iter().zip(outcomes?) {
                if outcome.is_write() && !self.options.dry_run {
                    writes.push(ReviewedRow { row, outcome });
                } else {
                    report.add(row, outcome);
                }
            }
            bar.inc(rows.len() as u64);
        }
        Ok(writes)
    }

    async fn write_rows(
        &self,
        writes: Vec<ReviewedRow<'a>>,
        report: &mut ImportReport<'a>,
    ) -> Result<(), CliError> {
        if writes.is_empty() {
            return Ok(());
        }
        let bar = progress::bar(writes.len() as u64, "items");
        let report = RefCell::new(report);
        let settle = |row, outcome| {
            let mut report = report.borrow_mut();
            report.in_doubt -= 1;
            report.add(row, outcome);
            bar.inc(1);
        };
        let pace = &self.batches.pace;
        let batches = stream::iter(writes).chunks(pace.rows_in_batch(NAMED_ITEMS_MAX)).map(Ok);
        let write = |rows: Vec<_>| {
            report.borrow_mut().in_doubt += rows.len();
            Box::pin(write::write_all(self, rows, &settle))
        };
        batches.try_for_each_concurrent(pace.batches_at_once(), write).await
    }

    /// Keeps a row's notes. A row that is reported and left alone stops no other.
    fn record(&self, row: &SheetRow, outcome: &RowOutcome, notes: Vec<Note>) {
        let SheetRow { number, item, .. } = row;
        let passes = outcome.is_write() || matches!(outcome, RowOutcome::Unchanged);
        self.notes.borrow_mut().extend(notes.into_iter().map(|Note { kind, text }| {
            let text = format!("row {number}: {item:?} {text}");
            (*number, Note { kind: kind.filter(|_| passes), text })
        }));
    }

    /// Returns the signs that a row without an item puts other units on sale than its author meant.
    async fn notes_on_new_item(&self, row: &SheetRow) -> Result<Vec<Note>, CliError> {
        if row.cells.iter().any(|(it, cell)| it.name == "buckets" && cell.as_u64() > Some(1)) {
            self.spread_rows.borrow_mut().push(row.number);
        }
        let read = || Box::pin(Lookalikes::read(&self.batches, self.rows));
        let lookalike = self.lookalikes.get_or_try_init(read).await?.note(row);
        let twin = lookalike.map(|text| FindingKind::Twins.note(text));
        Ok(twin.into_iter().chain(figures::of_new_item(row)).collect())
    }
}

impl<'a> ImportReport<'a> {
    fn add(&mut self, row: &'a SheetRow, outcome: RowOutcome) {
        self.remaining -= 1;
        if let Some((from, to)) = outcome.totals(row).filter(|_| self.dry_run) {
            let from = from.cast_signed();
            let to = to.cast_signed();
            self.largest_changes.add(row.number, &row.item, "total", (from, to));
        }
        match outcome {
            RowOutcome::Created => self.created += 1,
            RowOutcome::Unchanged => self.unchanged += 1,
            RowOutcome::Updated { .. } => self.updated += 1,
            RowOutcome::Different { .. } => self.different += 1,
            RowOutcome::Refused { .. } => self.refused += 1,
            RowOutcome::Skipped { .. } => self.skipped += 1,
        }
        if !matches!(outcome, RowOutcome::Created | RowOutcome::Unchanged) {
            self.rows.push(ReportedRow { row: row.number, item: &row.item, outcome });
        }
    }

    fn verdict(&self) -> Result<(), CliError> {
        let message = match (self.refused, self.different) {
            (0, 0) => return Ok(()),
            (0, _) => "items that differ from the file were left alone: --update changes them",
            _ => "some rows were refused: correct them and import the file again",
        };
        Err(CliError::Broken(message.to_owned()))
    }

    fn print(&self, console: Console) {
        if console.is_json() {
            console.line(&serde_json::to_string(self).expect("all keys are strings"));
            return;
        }
        let (create, update) =
            if self.dry_run { ("to create", "to update") } else { ("created", "updated") };
        for row in &self.rows {
            let (verb, detail) = match &row.outcome {
                RowOutcome::Created | RowOutcome::Unchanged => continue,
                RowOutcome::Updated { changes } => (update, describe(changes)),
                RowOutcome::Different { changes } => ("differs", describe(changes)),
                RowOutcome::Refused { reason } => ("refused", reason.clone()),
                RowOutcome::Skipped { reason } => ("skipped", reason.clone()),
            };
            row.print(verb, &detail, console);
        }
        self.largest_changes.print(console);
        let ImportReport { created, updated, unchanged, different, refused, .. } = self;
        console.line(&format!(
            "{created} {create}, {updated} {update}, {unchanged} unchanged, {different} \
             different, {refused} refused{}",
            if_any(self.skipped, "skipped")
        ));
        let is_short = self.rows.is_empty() && self.largest_changes.is_empty();
        let notes = if is_short { 0 } else { self.notes.len() };
        print_ending(notes, self.dry_run, self.remaining, self.in_doubt, console);
    }
}

/// Returns a further figure of a summary, or nothing for zero.
fn if_any(count: usize, label: &str) -> String {
    if count == 0 { String::new() } else { format!(", {count} {label}") }
}

/// Prints the lines after a summary. `notes` counts those that rows may have pushed off the screen.
fn print_ending(
    notes: usize,
    is_dry_run: bool,
    remaining: usize,
    in_doubt: usize,
    console: Console,
) {
    if notes > 0 {
        console.message(&format!("see {} above", counted(notes, "note")));
    }
    if is_dry_run {
        console.message("dry run: nothing was changed");
    } else if in_doubt > 0 {
        console.message(&format!(
            "rows remaining: {remaining}, of which up to {in_doubt} have changed their items, \
             some only in part. Import the file again, or the file that undoes it"
        ));
    } else if remaining > 0 {
        console.message(&format!("rows remaining: {remaining}. Import the file again"));
    }
}

fn describe(changes: &[FieldChange]) -> String {
    let show = |value: &Value| if value.is_null() { "none".into() } else { value.to_string() };
    let one = |it: &FieldChange| format!("{} {} -> {}", it.field, show(&it.from), show(&it.to));
    changes.iter().map(one).collect::<Vec<_>>().join(", ")
}

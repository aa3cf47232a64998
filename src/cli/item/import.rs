//! `holdfast item import`: creates and updates items from a stock list.
//!
//! Nothing is sent unless the whole file is valid. Rows are then independent and idempotent, so a
//! second run completes an interrupted one.

mod figures;
mod row;

use std::cell::RefCell;
use std::path::PathBuf;

use clap::Args;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde_json::Value;
use tokio::sync::OnceCell;

use super::concurrency;
use super::lookalikes::Lookalikes;
use super::sheet::{FILE_BYTES_MAX, Sheet, SheetRow, report_errors};
use crate::cli::CliError;
use crate::cli::json::read_bounded;
use crate::cli::output::format::counted;
use crate::cli::output::{Console, escape_controls, progress};
use crate::cli::request::repeatable;
use crate::client::Client;
use row::{FieldChange, RowOutcome};

#[derive(Debug, Args)]
pub(in crate::cli) struct ImportArgs {
    /// The CSV file, or - for stdin: at most 128 MiB and 1,000,000 items.
    file: PathBuf,
    /// Check the file and compare it with the cluster without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Change items that differ. An empty cell restores a rule's default; rules without a column
    /// are kept.
    #[arg(long)]
    update: bool,
}

/// The state that the rows of one import share.
struct ImportRun<'a> {
    client: &'a Client,
    options: &'a ImportArgs,
    rows: &'a [SheetRow],
    /// Read when the first item is found missing, and therefore before any is created.
    lookalikes: OnceCell<Lookalikes<'a>>,
    /// Each note with its row. A note precedes its row's write, so an interruption loses none.
    notes: RefCell<Vec<(usize, String)>>,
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
    /// Rows without a known result, because the import stopped early.
    remaining: usize,
    notes: Vec<String>,
    /// The rows that were updated, differ or were refused.
    rows: Vec<ReportedRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    exit_code: u8,
}

#[derive(Serialize)]
struct ReportedRow<'a> {
    row: usize,
    item: &'a str,
    #[serde(flatten)]
    outcome: RowOutcome,
}

impl ImportArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let sheet = self.read_sheet(console)?;
        let print = |note: &String| console.message(&escape_controls(&format!("note: {note}")));
        sheet.notes.iter().for_each(print);
        let mut report = ImportReport {
            dry_run: self.dry_run,
            remaining: sheet.rows.len(),
            notes: sheet.notes.clone(),
            ..ImportReport::default()
        };
        let run = ImportRun {
            client,
            options: &self,
            rows: &sheet.rows,
            lookalikes: OnceCell::new(),
            notes: RefCell::default(),
        };
        let sent = repeatable(run.import_rows(&mut report)).await;
        let mut notes = run.notes.take();
        notes.sort_by_key(|(row, _)| *row);
        report.notes.extend(notes.into_iter().map(|(_, note)| note).inspect(print));
        let result = sent.flatten().and_then(|()| report.verdict());
        if let Err(failure) = &result {
            (report.error, report.exit_code) = (Some(failure.to_string()), failure.exit_code());
        }
        report.rows.sort_unstable_by_key(|reported| reported.row);
        report.print(console);
        result
    }

    fn read_sheet(&self, console: Console) -> Result<Sheet, CliError> {
        let bytes = read_bounded(&self.file, FILE_BYTES_MAX)?;
        let spinner = progress::spinner("checking the file");
        let parsed = Sheet::parse(&bytes);
        spinner.finish_and_clear();
        parsed.map_err(|errors| report_errors(&errors, "nothing was imported", console))
    }
}

impl<'a> ImportRun<'a> {
    async fn import_rows(&self, report: &mut ImportReport<'a>) -> Result<(), CliError> {
        let bar = progress::bar(self.rows.len() as u64, "items");
        let mut outcomes = stream::iter(self.rows)
            .map(|row| async move { (row, Box::pin(row::import(self, row)).await) })
            .buffer_unordered(concurrency(self.client).await);
        while let Some((row, outcome)) = outcomes.next().await {
            report.add(row, outcome?);
            bar.inc(1);
        }
        Ok(())
    }

    /// Records the signs that a row puts other units on sale than its author meant.
    async fn take_notes(&self, row: &SheetRow, item: Option<&Value>) -> Result<(), CliError> {
        let notes = match item {
            Some(item) => figures::of_item(self.client, row, item).await?,
            None => {
                let read = || Box::pin(Lookalikes::read(self.client, self.rows));
                let lookalike = self.lookalikes.get_or_try_init(read).await?.note(row);
                lookalike.into_iter().chain(figures::of_new_item(row)).collect()
            }
        };
        let SheetRow { number, item, .. } = row;
        let notes = notes.iter().map(|note| (*number, format!("row {number}: {item:?} {note}")));
        self.notes.borrow_mut().extend(notes);
        Ok(())
    }
}

impl<'a> ImportReport<'a> {
    fn add(&mut self, row: &'a SheetRow, outcome: RowOutcome) {
        self.remaining -= 1;
        match outcome {
            RowOutcome::Created => self.created += 1,
            RowOutcome::Unchanged => self.unchanged += 1,
            RowOutcome::Updated { .. } => self.updated += 1,
            RowOutcome::Different { .. } => self.different += 1,
            RowOutcome::Refused { .. } => self.refused += 1,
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
        for ReportedRow { row, item, outcome } in &self.rows {
            let (verb, detail) = match outcome {
                RowOutcome::Created | RowOutcome::Unchanged => continue,
                RowOutcome::Updated { changes } => (update, describe(changes)),
                RowOutcome::Different { changes } => ("differs", describe(changes)),
                RowOutcome::Refused { reason } => ("refused", reason.clone()),
            };
            console.line(&escape_controls(&format!("row {row}: {item:?} {verb}: {detail}")));
        }
        let ImportReport { created, updated, unchanged, different, refused, remaining, .. } = self;
        console.line(&format!(
            "{created} {create}, {updated} {update}, {unchanged} unchanged, {different} \
             different, {refused} refused"
        ));
        // The lines above may have pushed the notes off the screen.
        if !self.notes.is_empty() && !self.rows.is_empty() {
            console.message(&format!("see {} above", counted(self.notes.len(), "note")));
        }
        if self.dry_run {
            console.message("dry run: nothing was changed");
        } else if *remaining > 0 {
            console.message(&format!("rows remaining: {remaining}. Import the file again"));
        }
    }
}

fn describe(changes: &[FieldChange]) -> String {
    let show = |value: &Value| if value.is_null() { "none".into() } else { value.to_string() };
    let one = |it: &FieldChange| format!("{} {} -> {}", it.field, show(&it.from), show(&it.to));
    changes.iter().map(one).collect::<Vec<_>>().join(", ")
}

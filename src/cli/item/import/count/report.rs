//! The result of a count: the outcome of each row, the summary, and the next step.

use serde::Serialize;

use crate::CliError;
use crate::item::import::largest::LargestChanges;
use crate::item::import::row::FieldChange;
use crate::item::import::{ReportedRow, describe, if_any, print_ending};
use crate::item::sheet::count::CountRow;
use crate::item::sheet::{Sheet, print_note};
use crate::output::Console;
use crate::output::format::counted;

#[derive(Serialize)]
#[serde(tag = "outcome", rename_all = "lowercase")]
pub(super) enum CountOutcome {
    Counted {
        /// `on_hand` is the counted figure less `shipped_since`.
        changes: Vec<FieldChange>,
        /// Units shipped since the sheet was exported.
        shipped_since: u64,
        /// Held and unshipped units that the shelf lacks.
        short: u64,
        /// The unshipped units of an item that had never been counted.
        #[serde(skip)]
        earlier_sales: u64,
        /// The total less the shipped units, which stands for the shelf before a first count.
        #[serde(skip)]
        assumed: i64,
    },
    /// The count confirms the item's figures.
    Unchanged,
    /// The item has changed since the export, and now agrees with the row.
    Repeated,
    /// The item has changed since the export, and differs from the row.
    Stale {
        revision: u64,
        current_revision: u64,
    },
    /// There is no such item.
    Unknown,
    Refused {
        reason: String,
    },
    Skipped {
        reason: String,
    },
}

/// The result of a count, and its output with `--json`.
#[derive(Default, Serialize)]
pub(super) struct CountReport<'a> {
    dry_run: bool,
    counted: usize,
    unchanged: usize,
    already_counted: usize,
    stale: usize,
    unknown: usize,
    refused: usize,
    skipped: usize,
    /// Rows without a known result, because the import stopped early.
    remaining: usize,
    /// The remaining rows whose writes may have been sent.
    pub(super) in_doubt: usize,
    notes: Vec<String>,
    /// All rows but those that are unchanged or already counted.
    rows: Vec<ReportedRow<'a, CountOutcome>>,
    #[serde(skip_serializing_if = "LargestChanges::is_empty")]
    largest_changes: LargestChanges<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    exit_code: u8,
}

impl<'a> CountReport<'a> {
    pub(super) fn new(sheet: &'a Sheet<CountRow>, dry_run: bool) -> CountReport<'a> {
        CountReport {
            dry_run,
            skipped: sheet.skipped.len(),
            remaining: sheet.rows.len(),
            notes: sheet.notes.clone(),
            rows: ReportedRow::of_skipped(&sheet.skipped, |reason| CountOutcome::Skipped {
                reason,
            }),
            ..CountReport::default()
        }
    }

    pub(super) fn add(&mut self, row: &'a CountRow, outcome: CountOutcome) {
        self.remaining -= 1;
        if self.dry_run
            && let CountOutcome::Counted { changes, assumed, .. } = &outcome
        {
            for FieldChange { field, from, to } in changes {
                let units = (from.as_i64().unwrap_or(*assumed), to.as_i64().unwrap_or_default());
                self.largest_changes.add(row.number, &row.item, field, units);
            }
        }
        match outcome {
            CountOutcome::Counted { .. } => self.counted += 1,
            CountOutcome::Unchanged => self.unchanged += 1,
            CountOutcome::Repeated => self.already_counted += 1,
            CountOutcome::Stale { .. } => self.stale += 1,
            CountOutcome::Unknown => self.unknown += 1,
            CountOutcome::Refused { .. } => self.refused += 1,
            CountOutcome::Skipped { .. } => self.skipped += 1,
        }
        if !matches!(outcome, CountOutcome::Unchanged | CountOutcome::Repeated) {
            self.rows.push(ReportedRow { row: row.number, item: &row.item, outcome });
        }
    }

    /// Prints the report, and returns the command's result. `sent` says whether all rows were
    /// tried.
    pub(super) fn finish(
        mut self,
        sent: Result<(), CliError>,
        console: Console,
    ) -> Result<(), CliError> {
        self.rows.sort_unstable_by_key(|reported| reported.row);
        let result = sent.and_then(|()| self.verdict());
        if let Err(failure) = &result {
            self.error = Some(failure.to_string());
            self.exit_code = failure.exit_code();
        }
        let earlier_notes = self.notes.len();
        let note = self.note_on_earlier_sales();
        if console.is_json() {
            self.notes.extend(note.clone());
            console.line(&serde_json::to_string(&self).expect("all keys are strings"));
        } else {
            self.print(console);
            let notes = if self.rows.is_empty() { 0 } else { earlier_notes };
            print_ending(notes, self.dry_run, self.remaining, self.in_doubt, console);
        }
        if let Some(note) = note {
            print_note(&note, console);
        }
        result
    }

    /// Warns that a first count subtracts all sales that were never reported as shipped.
    fn note_on_earlier_sales(&self) -> Option<String> {
        let mut affected = self.rows.iter().filter_map(|row| {
            let CountOutcome::Counted { earlier_sales: units @ 1.., .. } = row.outcome else {
                return None;
            };
            Some((row, units))
        });
        let (ReportedRow { row, item, .. }, units) = affected.next()?;
        Some(format!(
            "row {row}: {item:?} gets its first count, and has {} sold and not shipped (such \
             items: {}). These units are taken from the count. If they have left, report them \
             with `holdfast hold ship`, export a new sheet, and count again",
            counted(units as usize, "unit"),
            1 + affected.count()
        ))
    }

    fn verdict(&self) -> Result<(), CliError> {
        let advice = [
            (
                self.stale,
                "A stale item was adjusted, counted or edited after the sheet was exported, so \
                 the count could undo that. Export a new sheet, and count those items again",
            ),
            (self.unknown, "A count creates no item: correct the unknown names, or create them"),
            (self.refused, "Correct the refused rows, and import the file again"),
        ];
        let advice = advice.iter().filter(|(rows, _)| *rows > 0).map(|(_, advice)| *advice);
        match self.stale + self.unknown + self.refused {
            0 => Ok(()),
            rows => Err(CliError::Broken(format!(
                "{} not counted. {}",
                counted(rows, "row"),
                advice.collect::<Vec<_>>().join(". ")
            ))),
        }
    }

    fn print(&self, console: Console) {
        let count = if self.dry_run { "to count" } else { "counted" };
        for row in &self.rows {
            let (verb, detail) = match &row.outcome {
                CountOutcome::Unchanged | CountOutcome::Repeated => continue,
                CountOutcome::Counted { changes, shipped_since, short, .. } => {
                    let since = if_any(*shipped_since as usize, "shipped since the export");
                    (count, describe(changes) + &since + &if_any(*short as usize, "short"))
                }
                CountOutcome::Stale { revision, current_revision } => {
                    ("stale", format!("its revision was {revision} and is now {current_revision}"))
                }
                CountOutcome::Unknown => ("unknown", "there is no such item".to_owned()),
                CountOutcome::Refused { reason } => ("refused", reason.clone()),
                CountOutcome::Skipped { reason } => ("skipped", reason.clone()),
            };
            row.print(verb, &detail, console);
        }
        self.largest_changes.print(console);
        let CountReport { counted, unchanged, stale, unknown, refused, .. } = self;
        console.line(&format!(
            "{counted} {count}, {unchanged} unchanged{}, {stale} stale, {unknown} unknown, \
             {refused} refused{}",
            if_any(self.already_counted, "already counted"),
            if_any(self.skipped, "skipped")
        ));
        if self.counted == 0 && self.unchanged + self.already_counted > 0 && self.error.is_none() {
            console.message("the items already have these counts: no figure was changed");
        }
    }
}

//! The report of an audit of all items, in constant memory.
//!
//! Its beginning depends on the last item: the verdict comes first in JSON, and a table's columns
//! are as wide as their widest cell. So nothing is printed before every item has been read.

use std::io;

use serde_json::Value;

use super::{ADDS_UP, SHELF, is_conserved, not_conserved, sum, yes_or_no};
use crate::CliError;
use crate::output::long_table::LongTable;
use crate::output::spool::Spool;
use crate::output::{Console, width};

/// The figures that the table always shows, and their names in its header.
const FIGURES: [(&str, &str); 5] = [
    ("total", "total"),
    ("available", "available"),
    ("held", "held"),
    ("sold", "sold"),
    ("written_off", "written off"),
];
/// The most broken items that the failure names. The report itself marks all.
const NAMED_MAX: usize = 1_000;

/// The counts over all audited items.
#[derive(Debug, Default)]
pub(super) struct AuditTally {
    pub(super) items: usize,
    pub(super) has_written_off: bool,
    /// Whether any item has each figure of [`SHELF`].
    has_shelf: [bool; SHELF.len()],
    broken: usize,
    first_broken: Vec<String>,
}

impl AuditTally {
    fn add(&mut self, item: &str, audit: &Value) {
        self.items += 1;
        self.has_written_off |= sum(audit, "written_off") > 0;
        for (is_used, figure) in self.has_shelf.iter_mut().zip(SHELF) {
            *is_used |= sum(audit, figure) > 0;
        }
        if !is_conserved(audit) {
            self.broken += 1;
            if self.broken <= NAMED_MAX {
                self.first_broken.push(item.to_owned());
            }
        }
    }

    /// Fails if the units of any item do not add up.
    pub(super) fn verdict(&self) -> Result<(), CliError> {
        if self.broken == 0 {
            return Ok(());
        }
        let names = self.first_broken.join(", ");
        match self.broken - self.first_broken.len() {
            0 => Err(not_conserved(&names)),
            more => Err(not_conserved(&format!("{names}, and {more} more"))),
        }
    }
}

/// The audits that have been read so far.
pub(super) struct AuditReport {
    console: Console,
    entries: ReportEntries,
    tally: AuditTally,
}

enum ReportEntries {
    Json(Spool),
    Table(LongTable),
}

impl AuditReport {
    pub(super) fn new(console: Console) -> AuditReport {
        let entries = if console.is_json() {
            ReportEntries::Json(Spool::default())
        } else {
            ReportEntries::Table(LongTable::default())
        };
        AuditReport { console, entries, tally: AuditTally::default() }
    }

    pub(super) fn add(&mut self, item: &str, audit: &Value) -> io::Result<()> {
        self.tally.add(item, audit);
        match &mut self.entries {
            ReportEntries::Json(audits) => audits.push(&audit.to_string()),
            ReportEntries::Table(table) => table.push(&row(item, audit)),
        }
    }

    /// Prints the report. A table without rows is left out.
    pub(super) fn print(self) -> io::Result<AuditTally> {
        let AuditReport { console, entries, tally } = self;
        match entries {
            ReportEntries::Json(audits) => print_json(console, audits, &tally)?,
            ReportEntries::Table(_) if tally.items == 0 => {}
            ReportEntries::Table(table) => {
                table.render(&header(&tally), width::of_terminal(), |text| console.line(text))?;
            }
        }
        Ok(tally)
    }
}

fn print_json(console: Console, mut audits: Spool, tally: &AuditTally) -> io::Result<()> {
    console.part_of_line(&format!(r#"{{"conserved":{},"items":"#, tally.broken == 0));
    audits.print_as_array(console)?;
    console.line("}");
    Ok(())
}

fn header(tally: &AuditTally) -> Vec<Option<&'static str>> {
    let usual = ["item", ADDS_UP].into_iter().chain(FIGURES.map(|(_, name)| name));
    let shelf = SHELF.into_iter().zip(tally.has_shelf);
    usual.map(Some).chain(shelf.map(|(name, is_used)| is_used.then_some(name))).collect()
}

fn row(item: &str, audit: &Value) -> Vec<String> {
    let figures = FIGURES.map(|(figure, _)| figure).into_iter().chain(SHELF);
    let sums = figures.map(|figure| sum(audit, figure).to_string());
    [item, yes_or_no(is_conserved(audit))].map(str::to_owned).into_iter().chain(sums).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn failure_names_the_first_broken_items_and_counts_the_others() {
        let mut tally = AuditTally::default();
        tally.add("whole", &json!({"conserved": true}));
        assert!(tally.verdict().is_ok());
        tally.add("x", &json!({"conserved": false}));
        let failure = tally.verdict().expect_err("broken");
        assert_eq!(failure.exit_code(), 1);
        assert_eq!(failure.to_string(), "UNITS DO NOT ADD UP for x");
        for number in 0..=NAMED_MAX {
            tally.add(&number.to_string(), &json!({}));
        }
        let message = tally.verdict().expect_err("broken").to_string();
        assert!(message.ends_with(", 997, 998, and 2 more"), "{message}");
    }
}

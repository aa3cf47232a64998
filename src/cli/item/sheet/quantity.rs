//! Computes a row's quantity from its columns, and finds the columns that bear on it.

use super::cells::excerpt;
use super::header::SheetHeader;
use super::{CsvRecord, is_named, letters, shell_word};

/// The field of the column of `--prefer`.
pub(super) const PREFERRED: &str = "prefer";
/// The field of each column of `--subtract`.
pub(super) const SUBTRACTED: &str = "subtract";
pub(super) const SUBTRACTED_MAX: usize = 8;
/// The number of rows that are examined to see what a column holds.
pub(super) const SAMPLE_ROWS_MAX: usize = 1_000;

/// The names of columns whose units a shop offers.
pub(super) const AVAILABLE_NAMES: [&str; 5] =
    ["Available (not editable)", "Available", "Available qty", "Qty available", "Salable quantity"];
/// The names of columns into which a user types a new figure.
const TYPED_NAMES: [&str; 5] = ["On hand (new)", "New quantity", "New qty", "New stock", "Counted"];
/// Words in the names of columns whose units are on the shelf, but not for sale.
const WITHHELD_WORDS: [&str; 7] =
    ["unavailable", "committed", "reserved", "allocated", "damaged", "safety", "reserviert"];
/// Magento stops selling at this quantity.
const THRESHOLD_NAME: &str = "out_of_stock_qty";
/// Shopify writes this into every figure of a location without the product.
const NOT_STOCKED: &str = "not stocked";
/// Square's columns of quantities begin with this text, and end with their location.
pub(super) const CURRENT_PREFIX: &str = "Current Quantity";

pub(super) struct QuantityColumns {
    pub(super) base: usize,
    /// Replaces `base` in the rows that fill it.
    pub(super) preferred: Option<usize>,
    pub(super) subtracted: Vec<usize>,
}

/// The position of a cell that gives no quantity, and the rule as a sentence without its subject.
pub(super) type QuantityGap = (usize, String);

impl QuantityColumns {
    /// Returns the columns that the user has named, if `field` has one.
    pub(super) fn named(header: &SheetHeader<'_>, field: &str) -> Option<QuantityColumns> {
        let subtracted = header.columns.iter().filter(|(_, field)| *field == SUBTRACTED);
        Some(QuantityColumns {
            base: header.position(field)?,
            preferred: header.position(PREFERRED),
            subtracted: subtracted.map(|(at, _)| *at).collect(),
        })
    }

    pub(super) fn only(base: usize) -> QuantityColumns {
        QuantityColumns { base, preferred: None, subtracted: Vec::new() }
    }

    /// Returns `base` with the columns whose names say that they replace or lower it.
    pub(super) fn likely(header: &SheetHeader<'_>, base: usize) -> QuantityColumns {
        let record = &header.record;
        let is_figure = |cell: &str| cell == NOT_STOCKED || !cell.contains(char::is_alphabetic);
        let subtracted = (0..record.cells.len())
            .filter(|at| *at != base && names_withheld_units(record.cell(*at)))
            .take(SUBTRACTED_MAX)
            .filter(|at| header.rows().take(SAMPLE_ROWS_MAX).all(|row| is_figure(row.cell(*at))));
        let preferred = typed_column(record, base);
        QuantityColumns { base, preferred, subtracted: subtracted.collect() }
    }

    /// Returns the position of the cell that a row's quantity starts from.
    pub(super) fn source(&self, row: &CsvRecord<'_>) -> usize {
        self.preferred.filter(|at| !row.cell(*at).is_empty()).unwrap_or(self.base)
    }

    /// Reads the cell at `source`, less the subtracted ones. A negative one of these adds nothing.
    pub(super) fn read(
        &self,
        header: &SheetHeader<'_>,
        row: &CsvRecord<'_>,
        source: usize,
    ) -> Result<i64, QuantityGap> {
        let units = |at| header.units(row, at).map_err(|rule| (at, rule));
        let mut rest = units(source)?;
        for &at in self.subtracted.iter().filter(|at| !["", NOT_STOCKED].contains(&row.cell(**at)))
        {
            rest = rest.saturating_sub(units(at)?.max(0));
        }
        Ok(rest)
    }

    /// Returns the flags that name these columns for `field`.
    pub(super) fn flags(&self, header: &SheetHeader<'_>, field: &str) -> String {
        let name = |at: &usize| shell_word(header.record.cell(*at));
        let mut flags = format!("--column {field}={}", name(&self.base));
        flags.extend(self.preferred.iter().map(|at| format!(" --prefer {}", name(at))));
        flags.extend(self.subtracted.iter().map(|at| format!(" --subtract {}", name(at))));
        flags
    }

    /// Returns a note for each column that is not read, although it seems to change a quantity.
    pub(super) fn notes_on_unread(&self, header: &SheetHeader<'_>) -> Vec<String> {
        let likely = QuantityColumns::likely(header, self.base);
        let name = |at| header.record.cell(at);
        let is_unread = |at: &usize| header.columns.iter().all(|(read, _)| read != at);
        let note = |at, row: CsvRecord<'_>, advice: String| {
            let column = letters(at);
            let name = excerpt(name(at));
            let cell = excerpt(row.cell(at));
            format!(
                "column {column} ({name}) is not read, but row {} has {cell}. {advice}",
                row.number
            )
        };
        let typed = likely.preferred.filter(is_unread).and_then(|at| {
            let row = header.rows().find(|row| row.cell(at).contains(char::is_numeric))?;
            let advice = "If that is the new stock, read it with --prefer. Without --column, the \
                          import suggests all flags for a shop's export";
            Some(note(at, row, advice.to_owned()))
        });
        let is_net = self.preferred.is_none()
            && AVAILABLE_NAMES.iter().any(|available| is_named(name(self.base), available));
        let withheld = likely.subtracted.into_iter().filter(|at| !is_net && is_unread(at));
        let withheld = withheld.filter_map(|at| {
            let row = header.rows().find(|row| header.units(row, at).is_ok_and(|it| it > 0))?;
            let flag = format!("--subtract {}", shell_word(name(at)));
            Some(note(
                at,
                row,
                format!("If the quantity includes them, {flag} keeps them off sale"),
            ))
        });
        typed.into_iter().chain(withheld).collect()
    }
}

/// Returns the column into which a user types a replacement for the column at `base`.
pub(super) fn typed_column(header: &CsvRecord<'_>, base: usize) -> Option<usize> {
    let typed = match header.cell(base).strip_prefix(CURRENT_PREFIX) {
        Some(location) => header.position(&format!("New Quantity{location}")),
        None => TYPED_NAMES.iter().find_map(|name| header.position(name)),
    };
    typed.filter(|at| *at != base)
}

pub(super) fn names_withheld_units(name: &str) -> bool {
    let name = name.to_lowercase();
    name == THRESHOLD_NAME
        || name.split(|c: char| !c.is_alphabetic()).any(|word| WITHHELD_WORDS.contains(&word))
}

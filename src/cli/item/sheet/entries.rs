//! Reads the name and the quantity of each row of a stock list or a count.
//!
//! A row is left out only with `--skip-invalid`, and then it is listed. A name that differs from
//! its cells in an unexpected way gets a note.

use std::collections::HashMap;

use super::cells::{self, excerpt};
use super::header::SheetHeader;
use super::mapping::MappingArgs;
use super::shops::Placeholders;
use super::table::{TableRow, read_rows};
use super::{ParsedRows, SheetError, SheetKind, SkippedRow, letters};
use crate::cli::output::format::counted;
use crate::server::http::NameRule;

/// The start of a row. It is incomplete if the row has errors.
pub(super) struct StockEntry {
    pub(super) item: String,
    /// `None` in a file that changes only rules.
    pub(super) quantity: Option<i64>,
}

struct EntryReader<'a> {
    header: &'a SheetHeader<'a>,
    options: &'a MappingArgs,
    kind: SheetKind,
    placeholders: Placeholders,
    /// The row of each name.
    seen: HashMap<String, usize>,
    skipped: Vec<SkippedRow>,
    /// The note for the first name that lost an apostrophe.
    apostrophe: Option<String>,
    /// The note for the first name that lacks a part.
    empty_part: Option<String>,
}

/// Reads the rows below a header. `complete` reads a row's other columns, and may add errors.
pub(super) fn read_entries<T>(
    header: &SheetHeader<'_>,
    options: &MappingArgs,
    kind: SheetKind,
    notes: &mut Vec<String>,
    mut complete: impl FnMut(StockEntry, &TableRow<'_>, &mut Vec<SheetError>) -> T,
) -> ParsedRows<T> {
    let mut reader = EntryReader {
        header,
        options,
        kind,
        placeholders: Placeholders::of(header, kind),
        seen: HashMap::new(),
        skipped: Vec::new(),
        apostrophe: None,
        empty_part: None,
    };
    let rows =
        read_rows(header, |row, errors| Some(complete(reader.read(row, errors)?, row, errors)))?;
    // A wrong column must not pass for a successful import.
    if let ([], [SkippedRow { number, reason, .. }, ..]) = (&rows[..], &reader.skipped[..]) {
        let message = format!(
            "no row has both a name and a quantity ({} checked). In row {number}, {reason}",
            counted(reader.skipped.len(), "row")
        );
        return Err(SheetError::new(None, message).into());
    }
    notes.extend(rows.is_empty().then(|| "the file has no rows below its header".to_owned()));
    notes.extend([reader.apostrophe, reader.empty_part].into_iter().flatten());
    Ok((rows, reader.skipped))
}

impl EntryReader<'_> {
    /// Returns `None` for a row that needs no further checks.
    fn read(&mut self, row: &TableRow<'_>, errors: &mut Vec<SheetError>) -> Option<StockEntry> {
        let field = self.kind.quantity();
        let (name, quantity) = (self.name(row), self.quantity(row));
        let gap = match &quantity {
            Err(rule) => Some((field, rule.as_str())),
            Ok(_) => (row.cell("item") == Some("")).then_some(("item", "is empty")),
        };
        if let Some((field, rule)) = gap {
            if self.options.skip_invalid {
                let cell = row.cell(field).filter(|cell| !cell.is_empty());
                let cell = cell.map(|cell| excerpt(cell) + " ").unwrap_or_default();
                let (item, reason) = (name.unwrap_or_default(), format!("{field} {cell}{rule}"));
                self.skipped.push(SkippedRow { number: row.number(), item, reason });
                return None;
            }
            let mut error = SheetError { is_skippable: true, ..row.error(field, rule) };
            if field == "total" && row.cell(field) == Some("") && !self.options.has_columns() {
                error.message += ". Fill it in, or delete the column to change only rules";
            }
            errors.push(error);
            // A shop repeats a name in rows without a quantity, or leaves it out.
            if field == "item" || self.options.has_columns() {
                return None;
            }
        }
        let item = name.and_then(|item| self.claim(item, row)).map_err(|error| errors.push(error));
        Some(StockEntry { item: item.unwrap_or_default(), quantity: quantity.ok().flatten() })
    }

    /// Reads the quantity. An error is a sentence without its subject.
    fn quantity(&self, row: &TableRow<'_>) -> Result<Option<i64>, String> {
        let Some(cell) = row.cell(self.kind.quantity()) else { return Ok(None) };
        if cell.is_empty() {
            return Err("is empty".to_owned());
        }
        if !cell.contains(char::is_numeric) {
            return Err("is not a number".to_owned());
        }
        self.placeholders.check(&row.record)?;
        match cells::signed(cell)? {
            ..0 if self.kind == SheetKind::List => Err("is negative, but a total is a whole \
                 number from 0. Write 0; only a count (--count) can be negative"
                .to_owned()),
            units => Ok(Some(units)),
        }
    }

    /// Joins the columns of `item` and the suffix.
    fn name(&mut self, row: &TableRow<'_>) -> Result<String, SheetError> {
        let (number, mut parts) = (row.number(), Vec::new());
        for &(at, _) in self.header.columns.iter().filter(|(_, field)| *field == "item") {
            let cell = row.record.cell(at);
            let place = || format!("row {number}, column {}", letters(at));
            let part = match cell.strip_prefix('\'') {
                None if cell.is_empty() && !parts.is_empty() => {
                    self.empty_part.get_or_insert_with(|| {
                        format!("{}: names leave out an empty cell such as this one", place())
                    });
                    continue;
                }
                // Shopify protects the zeros of an SKU with a spreadsheet's mark for text.
                Some(rest) if self.options.has_columns() && rest.starts_with(char::is_numeric) => {
                    self.apostrophe.get_or_insert_with(|| {
                        let (place, cell) = (place(), excerpt(cell));
                        format!("{place}: names lose an apostrophe before a digit, as in {cell}")
                    });
                    NameRule::Unicode.read(rest.into()).map(String::from)
                }
                Some(_) | None if parts.is_empty() => cells::item(cell),
                Some(_) | None => cells::name(cell, NameRule::Unicode),
            };
            parts.push(part.map_err(|rule| {
                let subject = if cell.is_empty() { "the cell".to_owned() } else { excerpt(cell) };
                SheetError::in_cell(number, at, Some("item"), format!("{subject} {rule}"))
            })?);
        }
        let name = parts.join("/") + self.options.item_suffix.as_deref().unwrap_or_default();
        let stored = NameRule::Unicode.read(name.as_str().into()).map(String::from);
        stored.map_err(|rule| name_error(row, &name, rule))
    }

    /// Refuses a name that an earlier row has.
    fn claim(&mut self, item: String, row: &TableRow<'_>) -> Result<String, SheetError> {
        let first = *self.seen.entry(item.clone()).or_insert(row.number());
        if first == row.number() {
            return Ok(item);
        }
        let mut rule = format!("is already in row {first}");
        if self.options.has_columns() {
            rule += ". If the rows are locations or variants, join that column to the name with \
                     another --column item=HEADER";
        }
        Err(name_error(row, &item, &rule))
    }
}

/// Describes a mistake in a whole name, which may span several cells.
fn name_error(row: &TableRow<'_>, name: &str, rule: &str) -> SheetError {
    SheetError { message: format!("{} {rule}", excerpt(name)), ..row.error("item", rule) }
}

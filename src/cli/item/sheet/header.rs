//! Finds the header of a CSV file and its delimiter, and records which columns are read.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::cmp::Reverse;

use super::cells::{self, excerpt};
use super::decimals::{ColumnSpelling, DecimalMark};
use super::{CsvRecord, SheetError, is_named, records};

/// The header must be among this many first rows.
const HEADER_ROW_MAX: usize = 100;
/// The longest header, in bytes. It bounds the number of columns that are compared.
const HEADER_BYTES_MAX: usize = 64 << 10;

pub(super) struct SheetHeader<'a> {
    text: &'a str,
    pub(super) record: CsvRecord<'a>,
    pub(super) delimiter: u8,
    /// The position and field of each column that is read. Several columns may make up `item`.
    pub(super) columns: Vec<(usize, &'static str)>,
    /// The position of each column that `--zero-if` tests, with the value that it looks for.
    pub(super) conditions: Vec<(usize, String)>,
    /// The value of `--decimal-mark`.
    pub(super) decimal_mark: Option<DecimalMark>,
    /// Examined when the first ambiguous number is met.
    spellings: OnceCell<Vec<ColumnSpelling>>,
}

impl<'a> SheetHeader<'a> {
    /// Finds the first row that some delimiter splits into cells that satisfy `is_header`.
    pub(super) fn find(
        text: &'a str,
        is_header: impl Fn(&CsvRecord<'_>) -> bool,
    ) -> Option<SheetHeader<'a>> {
        let candidates = delimiters(first_line(text)).filter_map(|delimiter| {
            let mut first = records(text, delimiter).take(HEADER_ROW_MAX);
            let record = first.find(|it| it.source.len() <= HEADER_BYTES_MAX && is_header(it))?;
            Some(SheetHeader {
                text,
                record,
                delimiter,
                columns: Vec::new(),
                conditions: Vec::new(),
                decimal_mark: None,
                spellings: OnceCell::new(),
            })
        });
        candidates.min_by_key(|it| (it.record.number, Reverse(it.record.cells.len())))
    }

    /// Describes a file without a header. `columns` says which ones it must name.
    pub(super) fn missing(text: &str, columns: &str) -> SheetError {
        let message = format!(
            "no header: one of the first {HEADER_ROW_MAX} rows must name {columns}. The file \
             begins with {}",
            excerpt(first_line(text))
        );
        SheetError::new(None, message)
    }

    /// Reads each of `fields` from the column of that name, if there is one.
    pub(super) fn bind_by_name(&mut self, fields: &[&'static str]) -> Result<(), SheetError> {
        for (at, cell) in self.record.cells.iter().enumerate() {
            let Some(&field) = fields.iter().find(|field| is_named(cell, field)) else { continue };
            if self.position(field).is_some() {
                return Err(self.named_twice(at));
            }
            self.columns.push((at, field));
        }
        Ok(())
    }

    /// Returns the position of a field's first column.
    pub(super) fn position(&self, field: &str) -> Option<usize> {
        self.columns.iter().find(|(_, name)| *name == field).map(|(at, _)| *at)
    }

    /// Returns the position and name of each column that has a name and is not read.
    pub(super) fn unread(&self) -> impl Iterator<Item = (usize, &str)> {
        self.record.cells.iter().enumerate().filter(|(at, cell)| {
            !cell.trim().is_empty()
                && self.columns.iter().all(|(read, _)| read != at)
                && !self.is_tested(*at)
        })
    }

    /// Returns whether `--zero-if` names a column.
    pub(super) fn is_tested(&self, at: usize) -> bool {
        self.conditions.iter().any(|(tested, _)| *tested == at)
    }

    /// Returns the positions of the columns that are joined into a name.
    pub(super) fn name_parts(&self) -> Vec<usize> {
        self.columns.iter().filter(|(_, field)| *field == "item").map(|(at, _)| *at).collect()
    }

    /// Returns the records below the header. Files that were joined repeat their header, but in a
    /// file of one column such a row may be a name.
    pub(super) fn rows(&self) -> impl Iterator<Item = CsvRecord<'a>> {
        let CsvRecord { number, cells, .. } = &self.record;
        records(self.text, self.delimiter)
            .filter(move |row| row.number > *number && (cells.len() == 1 || row.cells != *cells))
    }

    /// Returns a cell with a number in a spelling that is not ambiguous. An error is a sentence
    /// without its subject.
    pub(super) fn number_text<'r>(
        &self,
        row: &'r CsvRecord<'_>,
        at: usize,
    ) -> Result<Cow<'r, str>, String> {
        let cell = row.cell(at);
        let Some(mark) = DecimalMark::in_doubt(cell) else { return Ok(cell.into()) };
        let examine = || ColumnSpelling::of_columns(self.record.cells.len(), self.rows());
        self.spellings.get_or_init(examine)[at].settle(cell, mark, self.decimal_mark).map(Cow::from)
    }

    /// Reads a cell as units, which may be negative. An error is a sentence without its subject.
    pub(super) fn units(&self, row: &CsvRecord<'_>, at: usize) -> Result<i64, String> {
        match row.cell(at) {
            "" => Err("is empty".to_owned()),
            cell if !cell.contains(char::is_numeric) => Err("is not a number".to_owned()),
            _ => cells::signed(&self.number_text(row, at)?),
        }
    }

    /// Returns a note for each column of numbers that was found to separate thousands.
    pub(super) fn notes_on_thousands(&self) -> Vec<String> {
        let spellings = self.spellings.get().filter(|_| self.decimal_mark.is_none());
        let numeric = self.columns.iter().filter(|(_, field)| *field != "item");
        numeric.filter_map(|&(at, _)| spellings?[at].note(at)).collect()
    }

    pub(super) fn check_shape(&self, record: &CsvRecord<'_>) -> Result<(), SheetError> {
        let numeric = self.columns.iter().filter(|(_, field)| *field != "item");
        record.check_shape(&self.record, self.delimiter, numeric.map(|(at, _)| *at))
    }

    /// Describes a mistake in one of the header's cells.
    pub(super) fn error(&self, at: usize, message: String) -> SheetError {
        SheetError::in_cell(self.record.number, at, None, message)
    }

    pub(super) fn named_twice(&self, at: usize) -> SheetError {
        self.error(at, format!("the header names {} twice", excerpt(self.record.cell(at))))
    }
}

/// Returns the first line that is not blank.
fn first_line(text: &str) -> &str {
    text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default()
}

/// Returns the delimiters to try, beginning with the one that a first line `sep=` declares.
fn delimiters(first_line: &str) -> impl Iterator<Item = u8> {
    let declared = first_line.trim_matches('"').to_ascii_lowercase();
    let declared = declared.strip_prefix("sep=").and_then(|rest| rest.bytes().next());
    declared.filter(u8::is_ascii).into_iter().chain(*b",;\t|")
}

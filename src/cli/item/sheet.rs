//! Reads a stock list as spreadsheets save it, and checks every cell. `docs/import.md` describes
//! the format.

pub(in crate::cli) mod cells;
pub(super) mod columns;
pub(super) mod encoding;
mod money;
pub(in crate::cli) mod table;

use std::collections::HashMap;
use std::fmt;

use csv::StringRecord;
use serde::Serialize;
use serde_json::{Value, json};

use crate::api::UNITS_MAX;
use crate::cli::CliError;
use crate::cli::output::Console;
use cells::excerpt;
use columns::{COLUMNS, STOCK_COLUMNS, SheetColumn};

/// The largest file, in bytes.
pub(super) const FILE_BYTES_MAX: usize = 128 << 20;
/// The longest line, in bytes.
const LINE_BYTES_MAX: usize = 64 << 10;
/// The most rows below the header, not counting empty ones.
const ROWS_MAX: usize = 1_000_000;
/// The header must be among this many first rows.
const HEADER_ROW_MAX: usize = 100;
/// Checking stops after the row that reaches this many errors.
const ERRORS_MAX: usize = 1_000;

/// A stock list without errors.
#[derive(Debug)]
pub(super) struct Sheet {
    pub(super) rows: Vec<SheetRow>,
    /// The assumptions made while reading, for the user to check.
    pub(super) notes: Vec<String>,
}

#[derive(Debug)]
pub(super) struct SheetRow {
    /// The row's number in a spreadsheet, from 1.
    pub(super) number: usize,
    pub(super) item: String,
    /// One value for each column that the file has; `null` for an empty cell.
    pub(super) cells: Vec<(&'static SheetColumn, Value)>,
    /// The figures of [`STOCK_COLUMNS`] that the row has. They are compared, never imported.
    pub(super) stock: [Option<u64>; 3],
}

impl SheetRow {
    /// Returns the total, if the file has that column.
    pub(super) fn total(&self) -> Option<u64> {
        self.cells.iter().find(|(column, _)| column.name == "total")?.1.as_u64()
    }
}

/// A mistake in a cell, a row or the whole file.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct SheetError {
    row: Option<usize>,
    /// The column's letters in a spreadsheet.
    column: Option<String>,
    field: Option<&'static str>,
    message: String,
}

impl SheetError {
    fn new(row: Option<usize>, message: impl Into<String>) -> SheetError {
        SheetError { row, column: None, field: None, message: message.into() }
    }

    fn in_cell(row: usize, at: usize, field: Option<&'static str>, message: String) -> SheetError {
        SheetError { row: Some(row), column: Some(letters(at)), field, message }
    }
}

impl fmt::Display for SheetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.row, &self.column, self.field) {
            (None, ..) => {}
            (Some(row), None, _) => write!(f, "row {row}: ")?,
            (Some(row), Some(at), None) => write!(f, "row {row}, column {at}: ")?,
            (Some(row), Some(at), Some(field)) => write!(f, "row {row}, column {at} ({field}): ")?,
        }
        f.write_str(&self.message)
    }
}

/// Prints the errors of a file, and returns the failure. `effect` is like "nothing was imported".
pub(super) fn report_errors(errors: &[SheetError], effect: &str, console: Console) -> CliError {
    for error in errors {
        console.message(&error.to_string());
    }
    let count = match errors.len() {
        1 => "1 error".to_owned(),
        count @ ERRORS_MAX.. => format!("stopped checking after {count} errors"),
        count => format!("{count} errors"),
    };
    let failure = CliError::Usage(format!("{count} in the file; {effect}"));
    if console.is_json() {
        let (error, code) = (failure.to_string(), failure.exit_code());
        console.object(&json!({"error": error, "exit_code": code, "errors": errors}));
    }
    failure
}

/// Names a zero-based column as spreadsheets do: A to Z, then AA.
fn letters(at: usize) -> String {
    let mut name = if at < 26 { String::new() } else { letters(at / 26 - 1) };
    name.extend(('A'..='Z').nth(at % 26));
    name
}

impl Sheet {
    /// Parses a whole file.
    ///
    /// # Errors
    ///
    /// Every mistake in the order of the rows, up to [`ERRORS_MAX`].
    pub(super) fn parse(bytes: &[u8]) -> Result<Sheet, Vec<SheetError>> {
        let mut notes = Vec::new();
        let text =
            encoding::decode(bytes, &mut notes).map_err(|why| vec![SheetError::new(None, why)])?;
        let header = SheetHeader::find(&text, &mut notes).map_err(|error| vec![error])?;
        money::check(&header, &text, &mut notes).map_err(|error| vec![error])?;
        let (mut rows, mut errors, mut seen) = (Vec::new(), Vec::new(), HashMap::new());
        let mut unread_figure = None;
        for record in header.rows_below(&text) {
            if rows.len() == ROWS_MAX {
                let message = format!("a file may have {ROWS_MAX} items at most: split it");
                errors.push(SheetError::new(Some(record.number), message));
                break;
            }
            match header.check_shape(&record) {
                Ok(()) => {
                    let stock = header.read_stock(&record, &mut unread_figure);
                    rows.push(SheetRow {
                        stock,
                        ..header.read_row(&record, &mut seen, &mut errors)
                    });
                }
                Err(error) => errors.push(error),
            }
            if errors.len() >= ERRORS_MAX {
                break;
            }
        }
        notes.extend(unread_figure);
        if errors.is_empty() { Ok(Sheet { rows, notes }) } else { Err(errors) }
    }
}

struct CsvRecord<'a> {
    number: usize,
    cells: StringRecord,
    /// The record as the file spells it.
    source: &'a str,
}

impl CsvRecord<'_> {
    /// Returns a cell without its padding. A short record ends with empty cells.
    fn cell(&self, at: usize) -> &str {
        cells::trim(self.cells.get(at).unwrap_or_default())
    }

    /// Refuses a record whose cells may have swallowed rows or slipped into other columns.
    /// `numeric` has the positions of the columns that may hold numbers.
    fn check_shape(
        &self,
        header: &CsvRecord<'_>,
        delimiter: u8,
        mut numeric: impl Iterator<Item = usize>,
    ) -> Result<(), SheetError> {
        let fail = |at, why: &str| Err(SheetError::in_cell(self.number, at, None, why.into()));
        // The reader tolerates stray quotes, and then reads the following rows as one cell.
        let is_runaway = |cell: &str| {
            cell.contains('\n')
                && (self.source.len() > LINE_BYTES_MAX
                    || !self.source.contains(&cells::quoted(cell)))
        };
        if let Some(at) = self.cells.iter().position(is_runaway) {
            return fail(at, "the quotation mark that opens this cell is not closed");
        }
        let width = header.cells.len();
        if self.cells.len() <= width {
            return Ok(());
        }
        let is_split = |at: &usize| {
            let (left, right) = (self.cells[*at].trim(), &self.cells[at + 1]);
            cells::is_digits(left) && cells::is_digits(right) && right.len() == 3
        };
        if let Some(at) = numeric.find(is_split).filter(|_| delimiter == b',') {
            return fail(at, "the row has more cells than the header: write 1,500 as 1500");
        }
        match (width..self.cells.len()).find(|at| !self.cells[*at].trim().is_empty()) {
            Some(at) => fail(at, "the row has more cells than the header: is a quote missing?"),
            None => Ok(()),
        }
    }
}

/// Returns the first line that is not blank.
fn first_line(text: &str) -> Result<&str, SheetError> {
    let first = text.lines().find(|line| !line.trim().is_empty());
    first.ok_or_else(|| SheetError::new(None, "the file is empty"))
}

/// Returns the delimiters to try, beginning with the one that a first line `sep=` declares.
fn delimiters(first_line: &str) -> impl Iterator<Item = u8> {
    let declared = first_line.trim_matches('"').to_ascii_lowercase();
    let declared = declared.strip_prefix("sep=").and_then(|rest| rest.bytes().next());
    declared.filter(u8::is_ascii).into_iter().chain(*b",;\t|")
}

/// Returns the records that are not empty. Lines must end with LF.
fn records(text: &str, delimiter: u8) -> impl Iterator<Item = CsvRecord<'_>> {
    let mut builder = csv::ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(delimiter);
    let mut reader = builder.from_reader(text.as_bytes());
    let (mut number, mut start) = (0, 0);
    let all = std::iter::from_fn(move || {
        let mut cells = StringRecord::new();
        let found = reader.read_record(&mut cells).expect("a flexible reader accepts any UTF-8");
        let end = usize::try_from(reader.position().byte()).expect("the text is in memory");
        let source = text[start..end].trim_start_matches('\n');
        // The reader skips empty lines, but spreadsheets count them.
        number += 1 + (end - start - source.len());
        start = end;
        found.then_some(CsvRecord { number, cells, source })
    });
    all.filter(|record| record.cells.iter().any(|cell| !cells::trim(cell).is_empty()))
}

struct SheetHeader<'a> {
    record: CsvRecord<'a>,
    delimiter: u8,
    /// The position of the column `item`.
    item: usize,
    columns: Vec<(usize, &'static SheetColumn)>,
    /// The positions of [`STOCK_COLUMNS`].
    stock: [Option<usize>; 3],
}

impl<'a> SheetHeader<'a> {
    /// Finds the first row that some delimiter splits into `item` and at least one of [`COLUMNS`].
    fn find(text: &'a str, notes: &mut Vec<String>) -> Result<SheetHeader<'a>, SheetError> {
        let first = first_line(text)?;
        let candidates = delimiters(first).filter_map(|delimiter| {
            records(text, delimiter).take(HEADER_ROW_MAX).find_map(|record| {
                let position = |name| record.cells.iter().position(|cell| is_named(cell, name));
                let item = position("item")?;
                COLUMNS.iter().find_map(|column| position(column.name))?;
                let stock = STOCK_COLUMNS.map(position);
                Some(SheetHeader { record, delimiter, item, columns: Vec::new(), stock })
            })
        });
        let Some(mut header) = candidates.min_by_key(|header| header.record.number) else {
            let message = format!(
                "no header: one of the first {HEADER_ROW_MAX} rows must name the columns `item` \
                 and `total` (or a rule, to change only rules), separated by commas, semicolons \
                 or tabs. The file begins with {}",
                excerpt(first)
            );
            return Err(SheetError::new(None, message));
        };
        header.check_shape(&header.record)?;
        header.map_columns(notes)?;
        Ok(header)
    }

    fn map_columns(&mut self, notes: &mut Vec<String>) -> Result<(), SheetError> {
        let mut ignored = Vec::new();
        for (at, cell) in self.record.cells.iter().enumerate().filter(|(at, _)| *at != self.item) {
            let is = |name| is_named(cell, name);
            if is("item") || self.columns.iter().any(|(_, column)| is(column.name)) {
                let message = format!("the header names {} twice", excerpt(cell));
                return Err(SheetError::in_cell(self.record.number, at, None, message));
            } else if let Some(column) = COLUMNS.iter().find(|column| is(column.name)) {
                self.columns.push((at, column));
            } else if !cell.trim().is_empty() && !STOCK_COLUMNS.into_iter().any(is) {
                ignored.push(excerpt(cell));
            }
        }
        if !ignored.is_empty() {
            notes.push(format!("unknown columns are ignored: {}", ignored.join(", ")));
            self.check_missing_total(notes)?;
        }
        Ok(())
    }

    /// Refuses a file that seems to give its stock under another name than `total`.
    fn check_missing_total(&self, notes: &mut Vec<String>) -> Result<(), SheetError> {
        if self.columns.iter().any(|(_, column)| column.name == "total") {
            return Ok(());
        }
        let is_stock = |name: &&str| {
            let name = name.trim().to_lowercase();
            money::names_quantity(&name)
                || name.contains("total")
                || strsim::damerau_levenshtein(&name, "total") == 1
        };
        let Some((at, name)) = self.record.cells.iter().enumerate().find(|(_, it)| is_stock(it))
        else {
            notes.push("there is no column `total`, so no stock is changed".to_owned());
            return Ok(());
        };
        let message = format!(
            "there is no column `total`. If {} is the stock, name it `total`. To change only \
             rules, delete it",
            excerpt(name)
        );
        Err(SheetError::in_cell(self.record.number, at, None, message))
    }

    /// Returns the records below the header. Files that were joined repeat their header.
    fn rows_below(&self, text: &'a str) -> impl Iterator<Item = CsvRecord<'a>> {
        let CsvRecord { number, cells, .. } = &self.record;
        records(text, self.delimiter).filter(move |row| row.number > *number && row.cells != *cells)
    }

    /// Reads a row's stock figures. `unread` gets a note for the first cell that is no number.
    fn read_stock(&self, record: &CsvRecord<'_>, unread: &mut Option<String>) -> [Option<u64>; 3] {
        self.stock.map(|at| {
            let at = at.filter(|at| !record.cell(*at).is_empty())?;
            let figure = cells::number(record.cell(at), 0, UNITS_MAX).ok();
            if figure.is_none() && unread.is_none() {
                *unread = Some(format!(
                    "row {}, column {}: {} is ignored, like all of this column. Only `total` sets \
                     the stock",
                    record.number,
                    letters(at),
                    excerpt(record.cell(at))
                ));
            }
            figure
        })
    }

    fn check_shape(&self, record: &CsvRecord<'_>) -> Result<(), SheetError> {
        record.check_shape(&self.record, self.delimiter, self.columns.iter().map(|(at, _)| *at))
    }

    /// Reads a row, which is incomplete if it adds to `errors`. `seen` has the row of each item.
    fn read_row(
        &self,
        record: &CsvRecord<'_>,
        seen: &mut HashMap<String, usize>,
        errors: &mut Vec<SheetError>,
    ) -> SheetRow {
        let number = record.number;
        let text = |at| record.cell(at);
        let mut reject = |at, field, rule: &str| {
            let subject = if text(at).is_empty() { "the cell".into() } else { excerpt(text(at)) };
            errors.push(SheetError::in_cell(number, at, Some(field), format!("{subject} {rule}")));
        };
        let values = Vec::with_capacity(self.columns.len());
        let mut row = SheetRow { number, item: String::new(), cells: values, stock: [None; 3] };
        match cells::item(text(self.item)) {
            Ok(item) => {
                let first = *seen.entry(item.clone()).or_insert(number);
                if first != number {
                    reject(self.item, "item", &format!("is already in row {first}"));
                }
                row.item = item;
            }
            Err(rule) => reject(self.item, "item", rule),
        }
        for &(at, column) in &self.columns {
            match column.parse(text(at)) {
                Ok(value) => row.cells.push((column, value)),
                Err(rule) => reject(at, column.name, &rule),
            }
        }
        if let Err((field, rule)) = columns::overlay(Value::Null, &row.cells) {
            let found = self.columns.iter().find(|(_, column)| column.name == field);
            reject(found.map_or(self.item, |(at, _)| *at), field, &rule);
        }
        row
    }
}

/// Compares a header cell with a column's name, ignoring case, spaces and word separators.
fn is_named(cell: &str, name: &str) -> bool {
    let is_significant = |c: &char| !c.is_whitespace() && !"_-()*:".contains(*c);
    let cell = cells::trim(cell).chars().filter(is_significant).map(|c| c.to_ascii_lowercase());
    cell.eq(name.chars().filter(is_significant))
}

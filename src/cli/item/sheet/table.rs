//! Reads any CSV file with named columns, in the encodings, layouts and limits of a stock list.

use std::cmp::Reverse;
use std::path::Path;

use super::cells::{self, excerpt};
use super::{
    CsvRecord, ERRORS_MAX, FILE_BYTES_MAX, HEADER_ROW_MAX, ROWS_MAX, SheetError, delimiters,
    encoding, first_line, is_named, records, report_errors,
};
use crate::cli::CliError;
use crate::cli::json::read_bounded;
use crate::cli::output::{Console, escape_controls, progress};
use crate::server::http::NameRule;

/// The columns of one kind of file. Their order and letter case do not matter.
pub(in crate::cli) struct TableFormat {
    pub(in crate::cli) required: &'static [&'static str],
    pub(in crate::cli) optional: &'static [&'static str],
    /// Completes the message for a file with errors, as in "nothing was resumed".
    pub(in crate::cli) effect_of_errors: &'static str,
}

/// A file without errors.
pub(in crate::cli) struct SheetTable<T> {
    pub(in crate::cli) rows: Vec<T>,
    /// The assumptions made while reading. They are already printed on stderr.
    pub(in crate::cli) notes: Vec<String>,
}

/// A row below the header that is not empty.
pub(in crate::cli) struct TableRow<'a> {
    header: &'a TableHeader<'a>,
    record: CsvRecord<'a>,
}

struct TableHeader<'a> {
    record: CsvRecord<'a>,
    delimiter: u8,
    /// The position and name of each known column that the file has.
    columns: Vec<(usize, &'static str)>,
}

/// Reads a file, or stdin for `-`, and converts each row with `convert`.
///
/// # Errors
///
/// The file cannot be read or has mistakes. Each mistake is printed with its row and column.
pub(in crate::cli) fn read_table<T>(
    file: &Path,
    format: &TableFormat,
    console: Console,
    convert: impl FnMut(&TableRow<'_>) -> Result<T, SheetError>,
) -> Result<SheetTable<T>, CliError> {
    let bytes = read_bounded(file, FILE_BYTES_MAX)?;
    let spinner = progress::spinner("checking the file");
    let parsed = parse(&bytes, format, convert);
    spinner.finish_and_clear();
    let table = parsed.map_err(|all| report_errors(&all, format.effect_of_errors, console))?;
    for note in &table.notes {
        console.message(&escape_controls(&format!("note: {note}")));
    }
    Ok(table)
}

fn parse<T>(
    bytes: &[u8],
    format: &TableFormat,
    mut convert: impl FnMut(&TableRow<'_>) -> Result<T, SheetError>,
) -> Result<SheetTable<T>, Vec<SheetError>> {
    let mut notes = Vec::new();
    let text =
        encoding::decode(bytes, &mut notes).map_err(|why| vec![SheetError::new(None, why)])?;
    let mut header = TableHeader::find(&text, format).map_err(|error| vec![error])?;
    header.map_columns(format, &mut notes).map_err(|error| vec![error])?;
    let (mut rows, mut errors) = (Vec::new(), Vec::new());
    for record in records(&text, header.delimiter).filter(|record| header.is_above(record)) {
        if rows.len() == ROWS_MAX {
            let message = format!("a file may have {ROWS_MAX} rows at most: split it");
            errors.push(SheetError::new(Some(record.number), message));
            break;
        }
        let known = header.columns.iter().map(|(at, _)| *at);
        let shape = record.check_shape(&header.record, header.delimiter, known);
        match shape.and_then(|()| convert(&TableRow { header: &header, record })) {
            Ok(row) => rows.push(row),
            Err(error) => errors.push(error),
        }
        if errors.len() == ERRORS_MAX {
            break;
        }
    }
    if errors.is_empty() { Ok(SheetTable { rows, notes }) } else { Err(errors) }
}

impl<'a> TableHeader<'a> {
    /// Finds the first row that some delimiter splits into all the required columns.
    fn find(text: &'a str, format: &TableFormat) -> Result<TableHeader<'a>, SheetError> {
        let first = first_line(text)?;
        let is_header = |record: &CsvRecord<'_>| {
            format.required.iter().all(|name| record.cells.iter().any(|cell| is_named(cell, name)))
        };
        let candidates = delimiters(first).filter_map(|delimiter| {
            let record = records(text, delimiter).take(HEADER_ROW_MAX).find(is_header)?;
            Some(TableHeader { record, delimiter, columns: Vec::new() })
        });
        let best = candidates.min_by_key(|it| (it.record.number, Reverse(it.record.cells.len())));
        let header = best.ok_or_else(|| {
            let message = format!(
                "no header: one of the first {HEADER_ROW_MAX} rows must name the columns, among \
                 them `{}`. The file begins with {}",
                format.required.join("`, `"),
                excerpt(first)
            );
            SheetError::new(None, message)
        })?;
        header.record.check_shape(&header.record, header.delimiter, std::iter::empty())?;
        Ok(header)
    }

    fn map_columns(
        &mut self,
        format: &TableFormat,
        notes: &mut Vec<String>,
    ) -> Result<(), SheetError> {
        let fail = |at, message| Err(SheetError::in_cell(self.record.number, at, None, message));
        let mut ignored = Vec::new();
        for (at, cell) in self.record.cells.iter().enumerate() {
            let mut known = format.required.iter().chain(format.optional).copied();
            match known.find(|name| is_named(cell, name)) {
                Some(name) if self.columns.iter().any(|(_, seen)| *seen == name) => {
                    return fail(at, format!("the header names {} twice", excerpt(cell)));
                }
                Some(name) => self.columns.push((at, name)),
                None if cell.trim().is_empty() => {}
                None => ignored.push((at, cell)),
            }
        }
        // Ignoring a misspelt column would silently apply its default to every row.
        for name in format.optional.iter().filter(|name| self.position(name).is_none()) {
            if let Some((at, cell)) = ignored.iter().find(|(_, cell)| resembles(cell, name)) {
                let cell = excerpt(cell);
                let advice = "give it that name. If not, delete it";
                return fail(*at, format!("if {cell} is the column `{name}`, {advice}"));
            }
        }
        if !ignored.is_empty() {
            let names: Vec<_> = ignored.iter().map(|(_, cell)| excerpt(cell)).collect();
            notes.push(format!("these columns are ignored: {}", names.join(", ")));
        }
        Ok(())
    }

    fn position(&self, column: &str) -> Option<usize> {
        self.columns.iter().find(|(_, name)| *name == column).map(|(at, _)| *at)
    }

    /// Returns whether a record is a row of data. Files that were joined repeat their header, but
    /// in a file of one column such a row may be a name.
    fn is_above(&self, record: &CsvRecord<'_>) -> bool {
        let CsvRecord { number, cells, .. } = &self.record;
        record.number > *number && (cells.len() == 1 || record.cells != *cells)
    }
}

/// Returns whether a header cell is a column's name with one typo, or like `tenant_id`.
fn resembles(cell: &str, name: &str) -> bool {
    let cell = cells::trim(cell).to_lowercase();
    ["id", "name"].iter().any(|suffix| is_named(&cell, &format!("{name}{suffix}")))
        || (cell.len() <= 2 * name.len() && strsim::damerau_levenshtein(&cell, name) == 1)
}

impl TableRow<'_> {
    /// Returns the row's number in a spreadsheet, from 1.
    pub(in crate::cli) fn number(&self) -> usize {
        self.record.number
    }

    /// Returns a cell without its padding and escape, or `None` if the file lacks the column.
    pub(in crate::cli) fn text(&self, column: &str) -> Option<&str> {
        self.cell(column).map(cells::unescape)
    }

    /// Reads the column `item` as the server would store the name.
    pub(in crate::cli) fn item(&self) -> Result<String, SheetError> {
        cells::item(self.cell("item").unwrap_or_default()).map_err(|rule| self.error("item", rule))
    }

    /// Reads a name of any kind as the server would store it.
    pub(in crate::cli) fn name(
        &self,
        column: &'static str,
        rule: NameRule,
    ) -> Result<String, SheetError> {
        let cell = self.cell(column).unwrap_or_default();
        cells::name(cell, rule).map_err(|rule| self.error(column, rule))
    }

    /// Describes a mistake in a cell. `rule` is a sentence without its subject.
    pub(in crate::cli) fn error(&self, column: &'static str, rule: &str) -> SheetError {
        let text = self.cell(column).filter(|text| !text.is_empty());
        let message = format!("{} {rule}", text.map_or_else(|| "the cell".to_owned(), excerpt));
        match self.header.position(column) {
            Some(at) => SheetError::in_cell(self.number(), at, Some(column), message),
            None => SheetError::new(Some(self.number()), format!("`{column}` {rule}")),
        }
    }

    fn cell(&self, column: &str) -> Option<&str> {
        self.header.position(column).map(|at| self.record.cell(at))
    }
}

//! Reads any CSV file with named columns, in the encodings, layouts and limits of a stock list.

use std::borrow::Cow;
use std::path::Path;

use holdfast_server::http::NameRule;

use super::cells::{self, excerpt};
use super::header::SheetHeader;
use super::quotes::StrayQuotes;
use super::{CsvRecord, ERRORS_MAX, ROWS_MAX, Sheet, SheetError, is_named, read_sheet};
use crate::CliError;
use crate::item::findings::{AcceptedFindings, Notes};
use crate::output::Console;
use crate::output::format::listed;

/// The columns of one kind of file. Their order and letter case do not matter.
pub(crate) struct TableFormat {
    pub(crate) required: &'static [&'static str],
    pub(crate) optional: &'static [&'static str],
    /// Completes the message for a file with errors, as in "nothing was resumed".
    pub(crate) effect_of_errors: &'static str,
}

/// A row below the header that is not empty.
pub(crate) struct TableRow<'a> {
    header: &'a SheetHeader<'a>,
    pub(super) record: CsvRecord<'a>,
}

/// Reads a file, or stdin for `-`, and converts each row with `convert`.
///
/// # Errors
///
/// The file cannot be read or has mistakes. Each mistake is printed with its row and column.
pub(crate) fn read_table<T>(
    file: &Path,
    format: &TableFormat,
    console: Console,
    mut convert: impl FnMut(&TableRow<'_>) -> Result<T, SheetError>,
) -> Result<Sheet<T>, CliError> {
    let accepted = AcceptedFindings::default();
    read_sheet(file, format.effect_of_errors, &accepted, console, |text, notes| {
        let header = format.header(text, notes)?;
        let rows = read_rows(&header, notes, |row, errors| {
            convert(row).map_err(|error| errors.push(error)).ok()
        })?;
        Ok((rows, Vec::new()))
    })
}

/// Converts the rows below a header. `convert` may leave a row out, and may add errors.
///
/// # Errors
///
/// Every mistake in the order of the rows, up to [`ERRORS_MAX`].
pub(super) fn read_rows<T>(
    header: &SheetHeader<'_>,
    notes: &mut Notes,
    mut convert: impl FnMut(&TableRow<'_>, &mut Vec<SheetError>) -> Option<T>,
) -> Result<Vec<T>, Vec<SheetError>> {
    let mut rows = Vec::new();
    let mut errors = Vec::new();
    let mut quotes = StrayQuotes::new(header);
    quotes.check(&header.record)?;
    for (above, record) in header.rows().enumerate() {
        if above == ROWS_MAX {
            let message = format!("a file may have {ROWS_MAX} rows at most: split it");
            errors.push(SheetError::new(Some(record.number), message));
            break;
        }
        match header.check_shape(&record).and_then(|()| quotes.check(&record)) {
            Ok(()) => rows.extend(convert(&TableRow { header, record }, &mut errors)),
            Err(error) => errors.push(error),
        }
        if errors.len() >= ERRORS_MAX {
            break;
        }
    }
    notes.extend(quotes.note());
    if errors.is_empty() { Ok(rows) } else { Err(errors) }
}

impl TableFormat {
    /// Finds the first row that has all the required columns.
    fn header<'a>(&self, text: &'a str, notes: &mut Notes) -> Result<SheetHeader<'a>, SheetError> {
        let found = SheetHeader::find(text, |record| {
            self.required.iter().all(|name| record.position(name).is_some())
        });
        let mut header = found.ok_or_else(|| {
            let names = self.required.join("`, `");
            SheetHeader::missing(text, &format!("the columns, among them `{names}`"))
        })?;
        header.check_shape(&header.record)?;
        header.bind_by_name(&[self.required, self.optional].concat())?;
        // Ignoring a misspelt column would silently apply its default to every row.
        for name in self.optional.iter().filter(|name| header.position(name).is_none()) {
            if let Some((at, cell)) = header.unread().find(|(_, cell)| resembles(cell, name)) {
                let cell = excerpt(cell);
                let advice = "give it that name. If not, delete it";
                return Err(header.error(at, format!("if {cell} is the column `{name}`, {advice}")));
            }
        }
        let ignored = listed(header.unread().map(|(_, cell)| excerpt(cell)));
        if !ignored.is_empty() {
            notes.push(format!("these columns are ignored: {ignored}"));
        }
        Ok(header)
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
    pub(crate) fn number(&self) -> usize {
        self.record.number
    }

    /// Returns a cell without its padding and escape, or `None` if the file lacks the column.
    pub(crate) fn text(&self, column: &str) -> Option<&str> {
        self.cell(column).map(cells::unescape)
    }

    /// Reads the column `item` as the server would store the name.
    pub(crate) fn item(&self) -> Result<String, SheetError> {
        cells::item(self.cell("item").unwrap_or_default()).map_err(|rule| self.error("item", rule))
    }

    /// Reads a name of any kind as the server would store it.
    pub(crate) fn name(&self, column: &'static str, rule: NameRule) -> Result<String, SheetError> {
        let cell = self.cell(column).unwrap_or_default();
        cells::name(cell, rule).map_err(|rule| self.error(column, rule))
    }

    /// Describes a mistake in a cell. `rule` is a sentence without its subject.
    pub(crate) fn error(&self, column: &'static str, rule: &str) -> SheetError {
        let text = self.cell(column).filter(|text| !text.is_empty());
        let message = format!("{} {rule}", text.map_or_else(|| "the cell".to_owned(), excerpt));
        match self.header.position(column) {
            Some(at) => SheetError::in_cell(self.number(), at, Some(column), message),
            None => SheetError::new(Some(self.number()), format!("`{column}` {rule}")),
        }
    }

    /// Returns a cell as [`SheetHeader::number_text`] does. A missing column is empty.
    pub(super) fn number_text(&self, column: &str) -> Result<Cow<'_, str>, String> {
        let at = self.header.position(column);
        at.map_or(Ok("".into()), |at| self.header.number_text(&self.record, at))
    }

    pub(super) fn cell(&self, column: &str) -> Option<&str> {
        self.header.position(column).map(|at| self.record.cell(at))
    }
}

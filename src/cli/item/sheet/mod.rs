//! Reads CSV files as spreadsheets and shops save them, and checks every cell.
//! `docs/reference/csv.md` describes the formats.

pub(crate) mod cells;
pub(super) mod columns;
mod conditions;
pub(super) mod count;
mod decimals;
pub(super) mod delivery;
pub(crate) mod encoding;
mod entries;
mod families;
pub(crate) mod guard;
mod header;
pub(super) mod list;
pub(super) mod mapping;
mod money;
mod parents;
mod quantity;
mod quotes;
mod regions;
mod remarks;
mod rivals;
pub(super) mod seats;
mod shops;
mod signs;
mod statuses;
pub(crate) mod table;
mod words;

use std::fmt;
use std::path::Path;

use csv::StringRecord;
use serde::Serialize;
use serde_json::json;

use crate::CliError;
use crate::item::findings::{AcceptedFindings, Notes};
use crate::json::read_bounded;
use crate::output::advice::shell_quote;
use crate::output::{Console, escape_controls, progress};

const FILE_BYTES_MAX: usize = 128 << 20;
/// The longest row, in bytes. A shop's descriptions are HTML, sometimes with embedded images.
const ROW_BYTES_MAX: usize = 4 << 20;
/// The most rows below the header, not counting empty ones.
const ROWS_MAX: usize = 1_000_000;
/// Checking stops after the row that reaches this many errors.
const ERRORS_MAX: usize = 1_000;

/// A file without errors.
pub(crate) struct Sheet<T> {
    pub(crate) rows: Vec<T>,
    /// The rows that `--skip-invalid` left out.
    pub(super) skipped: Vec<SkippedRow>,
    /// The assumptions made while reading. They are already printed on stderr.
    pub(crate) notes: Vec<String>,
}

/// A row without a name or a usable quantity.
pub(super) struct SkippedRow {
    /// The row's number in a spreadsheet, from 1.
    pub(super) number: usize,
    /// The name, or the empty string if the row has no valid one.
    pub(super) item: String,
    pub(super) reason: String,
}

/// The rows of a file and the skipped ones, or its mistakes.
type ParsedRows<T> = Result<(Vec<T>, Vec<SkippedRow>), Vec<SheetError>>;

/// The purpose of a file that gives a quantity for each item.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SheetKind {
    /// A stock list: totals and rules.
    List,
    /// A count: the units on the shelf.
    Count,
    /// A delivery note: the units that have arrived.
    Delivery,
}

impl SheetKind {
    fn quantity(self) -> &'static str {
        match self {
            SheetKind::List => "total",
            SheetKind::Count => "on_hand",
            SheetKind::Delivery => "quantity",
        }
    }

    /// Returns the names of the columns that are read, beginning with `item` and the quantity.
    fn fields(self) -> Vec<&'static str> {
        match self {
            SheetKind::List => {
                ["item"].into_iter().chain(columns::COLUMNS.iter().map(|it| it.name)).collect()
            }
            SheetKind::Count => vec!["item", "on_hand", "shipped", "revision", "allowance"],
            SheetKind::Delivery => vec!["item", "quantity"],
        }
    }
}

/// Reads a file, or stdin for `-`, and passes its text and a list for notes to `parse`.
///
/// # Errors
///
/// The file cannot be read, or has mistakes or findings that are not accepted. Each is printed with
/// its place. `effect` completes the message, as in "nothing was imported".
fn read_sheet<T>(
    file: &Path,
    effect: &str,
    accepted: &AcceptedFindings,
    console: Console,
    parse: impl FnOnce(&str, &mut Notes) -> ParsedRows<T>,
) -> Result<Sheet<T>, CliError> {
    parse_sheet(read_bounded(file, FILE_BYTES_MAX)?, effect, accepted, console, parse)
}

/// As [`read_sheet`], for the bytes of a file.
fn parse_sheet<T>(
    bytes: Vec<u8>,
    effect: &str,
    accepted: &AcceptedFindings,
    console: Console,
    parse: impl FnOnce(&str, &mut Notes) -> ParsedRows<T>,
) -> Result<Sheet<T>, CliError> {
    let spinner = progress::spinner("checking the file");
    let mut notes = Notes::default();
    let text = encoding::decode(&bytes, console.encoding())
        .map_err(|why| vec![SheetError::new(None, why)]);
    drop(bytes);
    let parsed = text.and_then(|text| parse(&text, &mut notes));
    spinner.finish_and_clear();
    let (rows, skipped) = parsed.map_err(|errors| report_errors(&errors, effect, console))?;
    stop_for_findings(notes.0.iter().filter_map(|note| accepted.objection(note)), effect, console)?;
    let notes = Vec::from_iter(notes.0.into_iter().map(|note| note.text));
    notes.iter().for_each(|note| print_note(note, console));
    Ok(Sheet { rows, skipped, notes })
}

/// Prints the objections to a file as its errors, and fails if there are any.
pub(super) fn stop_for_findings(
    objections: impl Iterator<Item = String>,
    effect: &str,
    console: Console,
) -> Result<(), CliError> {
    let errors = Vec::from_iter(objections.take(ERRORS_MAX).map(|it| SheetError::new(None, it)));
    if errors.is_empty() { Ok(()) } else { Err(report_errors(&errors, effect, console)) }
}

pub(super) fn print_note(note: &str, console: Console) {
    console.message(&escape_controls(&format!("note: {note}")));
}

/// A mistake in a cell, a row or the whole file.
#[derive(Debug, Serialize)]
pub(crate) struct SheetError {
    row: Option<usize>,
    /// The column's letters in a spreadsheet.
    column: Option<String>,
    field: Option<&'static str>,
    message: String,
    /// Whether `--skip-invalid` would leave the row out.
    #[serde(skip)]
    is_skippable: bool,
}

impl From<SheetError> for Vec<SheetError> {
    fn from(error: SheetError) -> Self {
        vec![error]
    }
}

impl SheetError {
    fn new(row: Option<usize>, message: impl Into<String>) -> SheetError {
        SheetError { row, column: None, field: None, message: message.into(), is_skippable: false }
    }

    fn in_cell(row: usize, at: usize, field: Option<&'static str>, message: String) -> SheetError {
        SheetError { column: Some(letters(at)), field, ..SheetError::new(Some(row), message) }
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

/// Prints the errors of a file, and returns the failure.
fn report_errors(errors: &[SheetError], effect: &str, console: Console) -> CliError {
    for error in errors {
        console.message(&escape_controls(&error.to_string()));
    }
    let count = match errors.len() {
        1 => "1 error".to_owned(),
        count @ ERRORS_MAX.. => format!("stopped checking after {count} errors"),
        count => format!("{count} errors"),
    };
    let advice = match errors.iter().any(|error| error.is_skippable) {
        true => ". --skip-invalid lists and leaves out the rows without a name or a quantity",
        false => "",
    };
    let failure = CliError::Usage(format!("{count} in the file; {effect}{advice}"));
    if console.is_json() {
        let error = failure.to_string();
        let code = failure.exit_code();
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

/// Quotes text from a header for a shell, on one line.
fn shell_word(text: &str) -> String {
    shell_quote(&text.split_whitespace().collect::<Vec<_>>().join(" "))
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

    /// Returns the position of the first cell with a name, as [`is_named`] compares them.
    fn position(&self, name: &str) -> Option<usize> {
        self.cells.iter().position(|cell| is_named(cell, name))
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
        let mut rest = self.source;
        for (at, cell) in self.cells.iter().enumerate().filter(|(_, cell)| cell.contains('\n')) {
            let Some((_, after)) = rest.split_once(&cells::quoted(cell)) else {
                return fail(at, "the quotation mark that opens this cell is not closed");
            };
            rest = after;
        }
        if self.source.len() > ROW_BYTES_MAX {
            let message = format!("the row is longer than {} MiB", ROW_BYTES_MAX >> 20);
            return Err(SheetError::new(Some(self.number), message));
        }
        let width = header.cells.len();
        if self.cells.len() <= width {
            return Ok(());
        }
        let is_split = |at: &usize| {
            let left = self.cells[*at].trim();
            let right = &self.cells[at + 1];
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

/// Returns the records that are not empty. Lines must end with LF.
fn records(text: &str, delimiter: u8) -> impl Iterator<Item = CsvRecord<'_>> {
    let mut builder = csv::ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(delimiter);
    let mut reader = builder.from_reader(text.as_bytes());
    let mut number = 0;
    let mut start = 0;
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

/// Compares a header cell with a column's name, ignoring case, spaces and word separators.
fn is_named(cell: &str, name: &str) -> bool {
    let is_significant = |c: &char| !c.is_whitespace() && !"_-()（）*:".contains(*c);
    let cell = cells::trim(cell).chars().filter(is_significant).flat_map(char::to_lowercase);
    cell.eq(name.chars().filter(is_significant).flat_map(char::to_lowercase))
}

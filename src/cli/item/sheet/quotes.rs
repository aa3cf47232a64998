//! Recognises the rows that two stray quotation marks have joined into one cell.
//!
//! Such a file is valid CSV, so only the content tells it from a description with line breaks. A
//! record is therefore read again line by line, as if its cells with line breaks had no quotes.
//! It is refused if each line is then a complete row, and gets a note if two lines look like rows.

use super::header::SheetHeader;
use super::remarks::NAMED_ROWS_MAX;
use super::{CsvRecord, SheetError, SheetKind, cells, letters};
use crate::output::format::{counted, listed};

const REMEDY: &str = "remove the quotation marks, or write a cell such as 10\" as \"10\"\"\"";

/// Checks the records of one file.
pub(super) struct StrayQuotes {
    width: usize,
    delimiter: char,
    /// The position of the column of quantities.
    quantity: Option<usize>,
    /// The places of the first cells that may have swallowed rows.
    places: Vec<String>,
    /// The number of all such cells.
    doubts: usize,
}

/// One line of a record, split as if the record's cells with line breaks had no quotes.
#[derive(Default)]
struct RecordLine {
    cells: usize,
    /// The number of cells up to the last one that is not empty.
    filled: usize,
    /// The positions of the cells that are numbers.
    numbers: Vec<usize>,
    has_letters: bool,
    /// Whether a space follows a delimiter, as in a sentence.
    is_prose: bool,
}

impl StrayQuotes {
    pub(super) fn new(header: &SheetHeader<'_>) -> Self {
        let kinds = [SheetKind::List, SheetKind::Count, SheetKind::Delivery];
        StrayQuotes {
            width: header.record.cells.len(),
            delimiter: header.delimiter.into(),
            quantity: kinds.iter().find_map(|kind| header.position(kind.quantity())),
            places: Vec::new(),
            doubts: 0,
        }
    }

    /// Refuses a record that has swallowed rows, and remembers one that may have.
    pub(super) fn check(&mut self, record: &CsvRecord<'_>) -> Result<(), SheetError> {
        let first = record.cells.iter().position(|cell| cell.contains('\n'));
        // Each line of any text would be a row of one column.
        let Some(at) = first.filter(|_| self.width > 1) else { return Ok(()) };
        let lines = self.lines(record);
        let rows = lines.iter().filter(|line| self.is_like_row(line)).count();
        if rows < 2 {
            return Ok(());
        }
        let quantities = lines.iter().filter(|line| self.has_quantity(line)).count();
        let is_certain = lines.iter().all(|line| self.is_complete(line) && !line.is_prose)
            && (quantities >= 2 || self.quantity.is_none());
        if is_certain {
            let message = format!(
                "the quotation mark that opens this cell joins {rows} rows into one: {REMEDY}. If \
                 it is one cell, remove its line breaks"
            );
            return Err(SheetError::in_cell(record.number, at, None, message));
        }
        self.doubts += 1;
        if self.places.len() < NAMED_ROWS_MAX {
            self.places.push(format!("row {} (column {})", record.number, letters(at)));
        }
        Ok(())
    }

    /// Returns a note that names the cells in doubt, if there are any.
    pub(super) fn note(self) -> Option<String> {
        let more = match self.doubts - self.places.len() {
            0 => String::new(),
            rest => format!(" and {}", counted(rest, "more row")),
        };
        (self.doubts > 0).then(|| {
            format!(
                "lines that look like rows are read as one quoted cell in {}{more}. If they are \
                 rows, {REMEDY}",
                listed(&self.places)
            )
        })
    }

    /// Returns the lines of a record that are not empty.
    fn lines(&self, record: &CsvRecord<'_>) -> Vec<RecordLine> {
        let mut lines = Vec::new();
        let mut line = RecordLine::default();
        for cell in &record.cells {
            if !cell.contains('\n') {
                self.add_cell(&mut line, cell);
                continue;
            }
            for (above, text) in cell.split('\n').enumerate() {
                if above > 0 {
                    let ended = std::mem::take(&mut line);
                    lines.extend(Some(ended).filter(|ended| ended.filled > 0));
                }
                for (left, part) in text.split(self.delimiter).enumerate() {
                    line.is_prose |= left > 0 && part.starts_with(' ');
                    self.add_cell(&mut line, part);
                }
            }
        }
        lines.extend(Some(line).filter(|last| last.filled > 0));
        lines
    }

    fn add_cell(&self, line: &mut RecordLine, cell: &str) {
        let cell = cells::trim(cell);
        let has_letters = cell.contains(char::is_alphabetic);
        line.has_letters |= has_letters;
        if cell.contains(char::is_numeric) && !has_letters {
            line.numbers.push(line.cells);
        }
        line.cells += 1;
        if !cell.is_empty() {
            line.filled = line.cells;
        }
    }

    /// Returns whether a line has a number in the column of quantities. A delimiter in an earlier
    /// text moves that number to the right.
    fn has_quantity(&self, line: &RecordLine) -> bool {
        let Some(at) = self.quantity else { return false };
        let shift = line.filled.saturating_sub(self.width);
        line.numbers.contains(&at) || line.numbers.contains(&(at + shift))
    }

    /// Returns whether a line has a cell for each column, and none beyond them.
    fn is_complete(&self, line: &RecordLine) -> bool {
        line.cells >= self.width && line.filled <= self.width
    }

    /// Returns whether a line has two of the three signs of a row.
    fn is_like_row(&self, line: &RecordLine) -> bool {
        // A file without quotes may have delimiters in its texts. A list of sizes has no letters.
        if line.filled > self.width {
            return self.has_quantity(line) && line.has_letters;
        }
        let signs = [self.is_complete(line), self.has_quantity(line), !line.is_prose];
        line.cells > 1 && signs.into_iter().filter(|sign| *sign).count() >= 2
    }
}

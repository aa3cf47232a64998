//! Prints a list of any length in constant memory: as a table, as CSV or as JSON.
//!
//! Nothing is printed before the list is complete, so a failure never leaves a shorter one.

use clap::Args;
use serde_json::{Map, Value};

use super::long_table::LongTable;
use super::spool::Spool;
use super::{Console, cell, width};
use crate::CliError;
use crate::item::sheet::cells::{Delimiter, quoted};
use crate::item::sheet::guard::UserCell;

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct CsvArgs {
    /// Write CSV.
    #[arg(long)]
    pub(crate) csv: bool,
    /// The separator of cells. Spreadsheets that use a decimal comma expect semicolons.
    #[arg(long, value_enum, default_value = "comma", requires = "csv")]
    delimiter: Delimiter,
}

impl CsvArgs {
    /// Returns the separator if CSV is wanted.
    pub(crate) fn delimiter(self, console: Console) -> Result<Option<Delimiter>, CliError> {
        if self.csv && console.is_json() {
            return Err(CliError::Usage("use either --csv or --json".to_owned()));
        }
        Ok(self.csv.then_some(self.delimiter))
    }
}

/// The rows of a list, until it is printed.
pub(crate) struct ListPrinter {
    console: Console,
    delimiter: Option<Delimiter>,
    columns: &'static [&'static str],
    /// For each column, whether a table shows it: some row has a value other than false.
    is_used: Vec<bool>,
    table: LongTable,
    lines: Spool,
}

impl ListPrinter {
    pub(crate) fn new(
        console: Console,
        delimiter: Option<Delimiter>,
        columns: &'static [&'static str],
    ) -> ListPrinter {
        let is_used = vec![false; columns.len()];
        let table = LongTable::default();
        ListPrinter { console, delimiter, columns, is_used, table, lines: Spool::default() }
    }

    pub(crate) fn push(&mut self, row: &Value) -> Result<(), CliError> {
        if let Some(delimiter) = self.delimiter {
            return Ok(self.lines.push(&csv_line(row, self.columns.iter().copied(), delimiter))?);
        }
        if self.console.is_json() {
            return Ok(self.lines.push(&row.to_string())?);
        }
        let text = |column: &&str| match row[column].as_bool() {
            Some(true) => "yes".to_owned(),
            Some(false) => String::new(),
            None => cell(&row[column]),
        };
        let cells = Vec::from_iter(self.columns.iter().map(text));
        self.is_used.iter_mut().zip(&cells).for_each(|(is_used, it)| *is_used |= !it.is_empty());
        Ok(self.table.push(&cells)?)
    }

    /// Prints the list. In JSON it is the member `list`, beside the members of `rest`.
    pub(crate) fn print(mut self, list: &str, rest: &Map<String, Value>) -> Result<(), CliError> {
        let console = self.console;
        if let Some(delimiter) = self.delimiter {
            console.line(&csv_header(self.columns.iter().copied(), delimiter));
            for line in self.lines.lines()? {
                console.line(&line?);
            }
            return Ok(());
        }
        if console.is_json() {
            console.part_of_line(&format!("{{\"{list}\":"));
            self.lines.print_as_array(console)?;
            let rest = rest.iter().map(|(name, value)| format!(",\"{name}\":{value}"));
            console.line(&format!("{}}}", String::from_iter(rest)));
            return Ok(());
        }
        let is_empty = !self.is_used.contains(&true);
        let shown = self.columns.iter().zip(self.is_used);
        let header =
            Vec::from_iter(shown.map(|(name, is_used)| (is_used || is_empty).then_some(*name)));
        Ok(self.table.render(&header, width::of_terminal(), |text| console.line(text))?)
    }
}

/// Begins with a byte order mark, without which Excel assumes the system's code page.
pub(crate) fn csv_header<'a>(
    columns: impl Iterator<Item = &'a str>,
    delimiter: Delimiter,
) -> String {
    format!("\u{feff}{}", Vec::from_iter(columns).join(delimiter.as_str()))
}

/// Writes the members of an object. The name of a time is `at`, or ends in `_at`.
pub(crate) fn csv_line<'a>(
    row: &Value,
    columns: impl Iterator<Item = &'a str>,
    delimiter: Delimiter,
) -> String {
    let cells = columns.map(|column| match row[column].as_str() {
        Some(time) if column == "at" || column.ends_with("_at") => quoted(time),
        Some(text) => UserCell::Text(text).guarded(),
        None if row[column] == true => quoted("yes"),
        None if row[column] == false => String::new(),
        None => cell(&row[column]),
    });
    Vec::from_iter(cells).join(delimiter.as_str())
}

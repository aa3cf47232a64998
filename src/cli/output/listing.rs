//! Prints a list of any length in constant memory: as a table, as CSV or as JSON.
//!
//! Nothing is printed before the list is complete, so a failure never leaves a shorter one.

use std::borrow::Borrow;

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
    columns: Vec<ListColumn>,
    table: LongTable,
    lines: Spool,
}

struct ListColumn {
    name: &'static str,
    /// Whether a table shows it: it is required, or some row has a value other than false.
    is_shown: bool,
}

impl ListPrinter {
    /// Begins a list whose table shows only the columns that some row uses.
    pub(crate) fn new(
        console: Console,
        delimiter: Option<Delimiter>,
        columns: &[&'static str],
    ) -> ListPrinter {
        let columns = columns.iter().map(|name| ListColumn { name, is_shown: false }).collect();
        let table = LongTable::default();
        ListPrinter { console, delimiter, columns, table, lines: Spool::default() }
    }

    /// Lets the table show every column but these, also if no row uses it.
    pub(crate) fn with_optional(mut self, optional: &[&str]) -> ListPrinter {
        for column in &mut self.columns {
            column.is_shown = !optional.contains(&column.name);
        }
        self
    }

    pub(crate) fn push(&mut self, entry: &Value) -> Result<(), CliError> {
        self.push_as(entry, || Ok([entry]))
    }

    /// Adds an entry, which a table shows as `rows`.
    pub(crate) fn push_as<Rows: IntoIterator<Item: Borrow<Value>>>(
        &mut self,
        entry: &Value,
        rows: impl FnOnce() -> Result<Rows, CliError>,
    ) -> Result<(), CliError> {
        if let Some(delimiter) = self.delimiter {
            let line = csv_line(entry, self.columns.iter().map(|it| it.name), delimiter);
            return Ok(self.lines.push(&line)?);
        }
        if self.console.is_json() {
            return Ok(self.lines.push(&entry.to_string())?);
        }
        for row in rows()? {
            let cells = self.columns.iter_mut().map(|column| {
                let value = &row.borrow()[column.name];
                let text = match value.as_bool() {
                    Some(true) => "yes".to_owned(),
                    Some(false) => String::new(),
                    None => cell(value),
                };
                column.is_shown |= !text.is_empty();
                text
            });
            self.table.push(&Vec::from_iter(cells))?;
        }
        Ok(())
    }

    /// Keeps a column out of the table, whatever its rows have.
    pub(crate) fn hide(&mut self, name: &str) {
        self.columns.iter_mut().filter(|it| it.name == name).for_each(|it| it.is_shown = false);
    }

    /// Prints the list. In JSON it is the member `list`, beside the members of `rest`.
    pub(crate) fn print(mut self, list: &str, rest: &Map<String, Value>) -> Result<(), CliError> {
        let console = self.console;
        if let Some(delimiter) = self.delimiter {
            console.line(&csv_header(self.columns.iter().map(|it| it.name), delimiter));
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
        let is_empty = self.columns.iter().all(|column| !column.is_shown);
        let shown = self.columns.iter().map(|it| (it.is_shown || is_empty).then_some(it.name));
        let header = Vec::from_iter(shown);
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

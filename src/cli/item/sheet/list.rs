//! Reads a stock list: each item's total and rules.

use std::path::Path;

use serde_json::Value;

use super::cells::excerpt;
use super::columns::{self, COLUMNS, DETAIL_COLUMNS, OMITTED_COLUMN, STOCK_COLUMNS, SheetColumn};
use super::entries::{QuantityRow, StockEntry, read_entries};
use super::header::SheetHeader;
use super::mapping::MappingArgs;
use super::table::TableRow;
use super::{CsvRecord, Sheet, SheetError, SheetKind, letters, money, read_sheet, rivals};
use crate::CliError;
use crate::output::Console;

pub(crate) const NOTHING_IMPORTED: &str = "nothing was imported";

#[derive(Debug)]
pub(crate) struct SheetRow {
    /// The row's number in a spreadsheet, from 1.
    pub(crate) number: usize,
    pub(crate) item: String,
    /// One value for each column that the file has; `null` for an empty cell.
    pub(crate) cells: Vec<(&'static SheetColumn, Value)>,
    /// The figures of [`STOCK_COLUMNS`] that the row has. They are compared, never imported.
    pub(crate) stock: [Option<u64>; 3],
    /// An export's `on_hand`, `allowance` and `shipped`. They are compared, never imported.
    pub(crate) shelf: [Option<i64>; 3],
    /// The cell of [`OMITTED_COLUMN`]: what the exported item has, and a new one would lack.
    pub(crate) omitted: String,
}

impl QuantityRow for SheetRow {
    fn set_quantity(&mut self, units: i64) {
        for (_, value) in self.cells.iter_mut().filter(|(column, _)| column.name == "total") {
            *value = units.into();
        }
    }
}

impl SheetRow {
    /// Returns the total, if the file has that column.
    pub(crate) fn total(&self) -> Option<u64> {
        self.cells.iter().find(|(column, _)| column.name == "total")?.1.as_u64()
    }
}

/// Reads a stock list from a file, or from stdin for `-`.
///
/// # Errors
///
/// The file cannot be read or has mistakes. Each mistake is printed with its row and column.
pub(crate) fn read_list(
    file: &Path,
    options: &MappingArgs,
    console: Console,
) -> Result<Sheet<SheetRow>, CliError> {
    let map = options.check(SheetKind::List)?;
    read_sheet(file, NOTHING_IMPORTED, &options.accepted, console, |text, notes| {
        let header = map.header(text, notes)?;
        let stock = STOCK_COLUMNS
            .map(|name| header.record.position(name).filter(|_| !options.has_columns()));
        let details = DETAIL_COLUMNS.map(|name| header.record.position(name));
        let is_export = !options.has_columns() && details.iter().all(Option::is_some);
        let shelf = std::array::from_fn(|at| details[at].filter(|_| is_export));
        if !options.names("total") && !is_export {
            money::check(&header, |record| read_figures(&header, stock, record, &mut None), notes)?;
        }
        rivals::check(&header, options, SheetKind::List, notes)?;
        let column_of = |field: &str| COLUMNS.iter().find(|column| column.name == field);
        let read: Vec<_> = header.columns.iter().filter_map(|(_, it)| column_of(it)).collect();
        let omitted_at = header.record.position(OMITTED_COLUMN);
        let mut unread = None;
        let rows = read_entries(&header, options, SheetKind::List, notes, |entry, row, errors| {
            let cells = read_cells(&read, &entry, row, errors);
            let stock = read_figures(&header, stock, &row.record, &mut unread);
            let shelf = read_figures(&header, shelf, &row.record, &mut unread);
            let omitted = omitted_at.map_or("", |at| row.record.cell(at)).to_owned();
            SheetRow { number: row.number(), item: entry.item, cells, stock, shelf, omitted }
        });
        notes.extend(unread);
        rows
    })
}

/// Reads a row's total and rules, which are incomplete if it adds to `errors`.
fn read_cells(
    read: &[&'static SheetColumn],
    entry: &StockEntry,
    row: &TableRow<'_>,
    errors: &mut Vec<SheetError>,
) -> Vec<(&'static SheetColumn, Value)> {
    let mut cells = Vec::with_capacity(read.len());
    for &column in read {
        let value = match column.name {
            "total" => Ok(entry.quantity.into()),
            _ => column.parse(row),
        };
        match value {
            Ok(value) => cells.push((column, value)),
            Err(rule) => errors.push(row.error(column.name, &rule)),
        }
    }
    if let Err((field, rule)) = columns::overlay(Value::Null, &cells) {
        errors.push(row.error(field, &rule));
    }
    cells
}

/// Reads a row's stock figures. `unread` gets a note for the first cell that is no number.
fn read_figures<T: TryFrom<i64>>(
    header: &SheetHeader<'_>,
    positions: [Option<usize>; 3],
    record: &CsvRecord<'_>,
    unread: &mut Option<String>,
) -> [Option<T>; 3] {
    positions.map(|at| {
        let at = at.filter(|at| !record.cell(*at).is_empty())?;
        let figure = header.units(record, at).ok().and_then(|units| T::try_from(units).ok());
        if figure.is_none() && unread.is_none() {
            *unread = Some(format!(
                "row {}, column {}: {} is ignored, like all of this column. Only `total` sets the \
                 stock",
                record.number,
                letters(at),
                excerpt(record.cell(at))
            ));
        }
        figure
    })
}

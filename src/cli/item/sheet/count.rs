//! Reads a count: each item's units on the shelf, and the figures that were read before it.

use std::collections::HashMap;
use std::path::Path;

use holdfast_client::api::UNITS_MAX;

use super::cells;
use super::entries::{QuantityRow, StockEntry, read_entries};
use super::header::SheetHeader;
use super::mapping::MappingArgs;
use super::table::{TableFormat, TableRow, read_table};
use super::{Sheet, SheetError, SheetKind, read_sheet, rivals};
use crate::CliError;
use crate::output::Console;

const EARLIER_SHEET: TableFormat = TableFormat {
    required: &["item", "shipped", "revision"],
    optional: &["on_hand", "allowance"],
    effect_of_errors: "it is the sheet of --figures-from, and nothing was counted",
};

const NO_FIGURES: &str = "a count needs each item's `shipped` and `revision` from before the \
    stock-take, and the file lacks them. With the present figures, units that have been shipped \
    since the count would be sold a second time. Choose one:
  - Run `holdfast item export --count before.csv`, then count or export the shop's file again, and \
    add --figures-from before.csv
  - If no unit has been shipped, delivered or written off since the count, add --nothing-moved";

pub(crate) struct CountRow {
    /// The row's number in a spreadsheet, from 1.
    pub(crate) number: usize,
    pub(crate) item: String,
    pub(crate) on_hand: i64,
    /// `None` keeps the item's allowance.
    pub(crate) allowance: Option<i64>,
    /// `None` if the file lacks these columns.
    pub(crate) basis: Option<CountBasis>,
}

impl QuantityRow for CountRow {
    fn set_quantity(&mut self, units: i64) {
        self.on_hand = units;
    }
}

/// An item's figures from before the stock-take.
#[derive(Clone, Copy)]
pub(crate) struct CountBasis {
    pub(crate) shipped: u64,
    pub(crate) revision: u64,
}

impl CountBasis {
    fn read(row: &TableRow<'_>) -> Result<CountBasis, SheetError> {
        let figure = |field| {
            let text = row.number_text(field);
            text.and_then(|text| cells::number(&text, 0, UNITS_MAX)).map_err(|rule| {
                row.error(field, &format!("{rule}, as `item export --count` wrote it"))
            })
        };
        Ok(CountBasis { shipped: figure("shipped")?, revision: figure("revision")? })
    }
}

/// Reads a count from a file, or from stdin for `-`. `basis_flag` is the flag that supplies
/// `shipped` and `revision`; without one, the file must have them.
///
/// # Errors
///
/// The file cannot be read or has mistakes. Each mistake is printed with its row and column.
pub(crate) fn read_count(
    file: &Path,
    options: &MappingArgs,
    basis_flag: Option<&str>,
    console: Console,
) -> Result<Sheet<CountRow>, CliError> {
    let map = options.check(SheetKind::Count)?;
    read_sheet(file, "nothing was counted", &options.accepted, console, |text, notes| {
        let header = map.header(text, notes)?;
        check_basis(&header, basis_flag).map_err(|why| SheetError::new(None, why))?;
        rivals::check(&header, options, SheetKind::Count, notes)?;
        read_entries(&header, options, SheetKind::Count, notes, |entry, row, errors| {
            let StockEntry { item, quantity } = entry;
            let allowance = row.cell("allowance").filter(|cell| !cell.is_empty());
            let allowance = allowance.and_then(|_| {
                let units = row.number_text("allowance").and_then(|text| cells::signed(&text));
                units.map_err(|rule| errors.push(row.error("allowance", &rule))).ok()
            });
            let basis = basis_flag.is_none().then(|| CountBasis::read(row));
            let basis = basis.and_then(|basis| basis.map_err(|error| errors.push(error)).ok());
            let on_hand = quantity.unwrap_or_default();
            CountRow { number: row.number(), item, on_hand, allowance, basis }
        })
    })
}

/// Checks that `shipped` and `revision` have exactly one source.
fn check_basis(header: &SheetHeader<'_>, basis_flag: Option<&str>) -> Result<(), String> {
    let fields = ["shipped", "revision"];
    let read = fields.iter().filter(|field| header.position(field).is_some()).count();
    match (basis_flag, read) {
        (None, 2) | (Some(_), 0) => Ok(()),
        (Some(flag), _) => Err(format!(
            "{flag} is for a file without `shipped` and `revision`. Leave the flag out, or delete \
             those columns"
        )),
        (None, _) if fields.iter().all(|field| header.record.position(field).is_some()) => {
            Err("with --column, only the named columns are read. If the file's `shipped` and \
                 `revision` come from `item export --count`, add --column shipped=shipped --column \
                 revision=revision. If not, add --figures-from with such an export"
                .to_owned())
        }
        (None, _) => Err(NO_FIGURES.to_owned()),
    }
}

/// Gives the rows of a count the figures of a sheet that was exported before it.
pub(crate) fn add_figures(
    count: &mut Sheet<CountRow>,
    earlier: &Path,
    console: Console,
) -> Result<(), CliError> {
    let mut figures = HashMap::new();
    let sheet = read_table(earlier, &EARLIER_SHEET, console, |row| {
        match figures.insert(row.item()?, (row.number(), CountBasis::read(row)?)) {
            Some((other, _)) => Err(row.error("item", &format!("is already in row {other}"))),
            None => Ok(()),
        }
    })?;
    count.notes.extend(sheet.notes);
    for row in &mut count.rows {
        row.basis = figures.get(&row.item).map(|(_, basis)| *basis);
    }
    Ok(())
}

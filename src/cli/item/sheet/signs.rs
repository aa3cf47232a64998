//! The signs in a shop's row that its quantity is no stock, or that its product is not for sale.

use std::collections::HashSet;

use super::cells::{excerpt, signed};
use super::header::SheetHeader;
use super::quantity::CURRENT_PREFIX;
use super::{CsvRecord, is_named};

/// A sign that the number in a column of quantities is only a placeholder.
struct PlaceholderSign {
    quantity: &'static str,
    /// Columns that must each have one of the values.
    conditions: &'static [(&'static str, &'static [&'static str])],
    meaning: &'static str,
}

const UNTRACKED: &str = "the shop does not track this stock";
static SIGNS: [PlaceholderSign; 4] = [
    PlaceholderSign {
        quantity: "Variant Inventory Qty",
        conditions: &[("Variant Inventory Tracker", &[""])],
        meaning: UNTRACKED,
    },
    PlaceholderSign {
        quantity: "Inventory quantity",
        conditions: &[("Inventory tracker", &[""])],
        meaning: UNTRACKED,
    },
    PlaceholderSign {
        quantity: "qty",
        conditions: &[("product_type", &["configurable", "bundle", "grouped"])],
        meaning: "the stock is in the rows of this product's parts or variants",
    },
    PlaceholderSign {
        quantity: "qty",
        conditions: &[("manage_stock", &["0"]), ("use_config_manage_stock", &["0"])],
        meaning: UNTRACKED,
    },
];

/// The signs that one file can show, each with the positions of its conditions' columns.
pub(super) struct Placeholders(Vec<(&'static PlaceholderSign, Vec<usize>)>);

impl Placeholders {
    /// Finds the signs for the column with the name `quantity`.
    pub(super) fn of(record: &CsvRecord<'_>, quantity: &str) -> Placeholders {
        let signs = SIGNS.iter().filter(|sign| is_named(quantity, sign.quantity));
        let located = signs.filter_map(|sign| {
            let positions = sign.conditions.iter().map(|(name, _)| record.position(name));
            Some((sign, positions.collect::<Option<_>>()?))
        });
        Placeholders(located.collect())
    }

    /// Refuses a row whose quantity is a placeholder, in a sentence without its subject.
    pub(super) fn check(&self, row: &CsvRecord<'_>) -> Result<(), String> {
        for (sign, positions) in &self.0 {
            let mut conditions = sign.conditions.iter().zip(positions);
            // A spreadsheet may have saved the flag 0 as `0.0`.
            let cell = |at| if signed(row.cell(at)) == Ok(0) { "0" } else { row.cell(at) };
            if conditions.all(|((_, values), at)| values.contains(&cell(*at))) {
                let (column, cell) = (sign.conditions[0].0, row.cell(positions[0]));
                let value = if cell.is_empty() { "empty".to_owned() } else { excerpt(cell) };
                return Err(format!("is no stock: {column:?} is {value}, so {}", sign.meaning));
            }
        }
        Ok(())
    }
}

/// For a column of quantities: another column, and its values for a product that is not for sale.
const OFF_SALE: [(&str, &str, &[&str]); 7] = [
    ("Variant Inventory Qty", "Status", &["draft", "archived"]),
    ("Inventory quantity", "Status", &["draft", "archived"]),
    ("Stock", "Published", &["0", "-1", "false"]),
    ("Stock", "In stock?", &["0", "false"]),
    ("qty", "product_online", &["0", "2"]),
    ("qty", "is_in_stock", &["0"]),
    ("quantity", "status", &["0"]),
];

/// Recognises the rows of products that the shop does not sell, whatever their quantity.
pub(super) struct OffSale {
    /// The position of each column with a status, and the values that stop the sale.
    statuses: Vec<(usize, &'static [&'static str])>,
    /// The column of Shopify's handles, and those that are off sale. Only the first row of a
    /// product has its status.
    handles: Option<(usize, HashSet<String>)>,
}

impl OffSale {
    /// Finds the signs for the column with the name `quantity`.
    pub(super) fn of(header: &SheetHeader<'_>, quantity: &str) -> OffSale {
        let record = &header.record;
        let signs = OFF_SALE.iter().filter(|(name, ..)| is_named(quantity, name));
        let mut signs: Vec<_> = signs.map(|&(_, name, values)| (name.to_owned(), values)).collect();
        if let Some(location) = quantity.strip_prefix(CURRENT_PREFIX) {
            signs.push(("Archived".to_owned(), &["y"]));
            signs.push(("Sellable".to_owned(), &["n"]));
            signs.push((format!("Enabled{location}"), &["n"]));
        }
        let statuses = signs.iter().filter_map(|(name, it)| Some((record.position(name)?, *it)));
        let own = OffSale { statuses: statuses.collect(), handles: None };
        let handle = record.position("Handle").or_else(|| record.position("URL handle"));
        let handles = handle.filter(|_| !own.statuses.is_empty()).map(|at| {
            let rows = header.rows().filter(|row| own.has(row) && !row.cell(at).is_empty());
            (at, rows.map(|row| row.cell(at).to_owned()).collect())
        });
        OffSale { handles, ..own }
    }

    pub(super) fn has(&self, row: &CsvRecord<'_>) -> bool {
        let stops_sale = |&(at, values): &(usize, &[&str])| {
            // A spreadsheet may have saved the flag 0 as `0.0`.
            let cell = row.cell(at);
            let value = signed(cell).map_or_else(|_| cell.to_lowercase(), |it| it.to_string());
            values.contains(&value.as_str())
        };
        self.statuses.iter().any(stops_sale)
            || self.handles.as_ref().is_some_and(|(at, handles)| handles.contains(row.cell(*at)))
    }
}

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
                let column = sign.conditions[0].0;
                let cell = row.cell(positions[0]);
                let value = if cell.is_empty() { "empty".to_owned() } else { excerpt(cell) };
                return Err(format!("is no stock: {column:?} is {value}, so {}", sign.meaning));
            }
        }
        Ok(())
    }
}

/// WooCommerce's values of `Published` for a product that buyers cannot see.
const WOO_UNPUBLISHED: &[&str] = &["0", "-1", "2", "false"];
/// Shopify's columns of quantities, each with the column that puts a product in the online store.
const ONLINE_STORE: [(&str, &str); 2] =
    [("Variant Inventory Qty", "Published"), ("Inventory quantity", "Published on online store")];

/// For a column of quantities: another column, and its values for a product that is not for sale.
const OFF_SALE: [(&str, &str, &[&str]); 7] = [
    ("Variant Inventory Qty", "Status", &["draft", "archived"]),
    ("Inventory quantity", "Status", &["draft", "archived"]),
    ("Stock", "Published", WOO_UNPUBLISHED),
    ("Stock", "In stock?", &["0", "false"]),
    ("qty", "product_online", &["0", "2"]),
    ("qty", "is_in_stock", &["0"]),
    ("quantity", "status", &["0"]),
];

/// Recognises the rows of products that the shop does not sell, whatever their quantity.
pub(super) struct OffSale {
    /// The position of each column with a status, and the values that stop the sale.
    statuses: Vec<(usize, &'static [&'static str])>,
    /// The variants of products that are off sale. Their own rows do not show that.
    variants: Option<RowSet>,
    /// The products that Shopify's online store does not show.
    unpublished: Option<RowSet>,
}

/// The rows that have one of some values in a column.
struct RowSet {
    column: usize,
    values: HashSet<String>,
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
        let mut statuses: Vec<(usize, &[&str])> = statuses.collect();
        let store = ONLINE_STORE.iter().find(|(name, _)| is_named(quantity, name));
        let store = store.and_then(|(_, name)| Some((record.position(name)?, &["false", "0"][..])));
        // Only a status shows that such a product may sell in another channel.
        if statuses.is_empty() {
            statuses.extend(store);
        }
        let variants = RowSet::of_handles(header, &statuses)
            .or_else(|| RowSet::of_woo_variations(header))
            .or_else(|| RowSet::of_magento_variants(header, &statuses))
            .filter(|_| !statuses.is_empty());
        OffSale { statuses, variants, unpublished: RowSet::of_handles(header, store.as_slice()) }
    }

    /// Returns whether the file has a column of statuses that is known.
    pub(super) fn is_known(&self) -> bool {
        !self.statuses.is_empty()
    }

    pub(super) fn has(&self, row: &CsvRecord<'_>) -> bool {
        has_status(row, &self.statuses) || self.variants.as_ref().is_some_and(|it| it.has(row))
    }

    pub(super) fn is_unpublished(&self, row: &CsvRecord<'_>) -> bool {
        self.unpublished.as_ref().is_some_and(|it| it.has(row))
    }
}

impl RowSet {
    fn new(column: usize, values: impl Iterator<Item = String>) -> RowSet {
        RowSet { column, values: values.filter(|it| !it.is_empty()).collect() }
    }

    /// Finds Shopify's products with a status. Only the first row of a handle has it.
    fn of_handles(header: &SheetHeader<'_>, statuses: &[(usize, &[&str])]) -> Option<RowSet> {
        let handle = ["Handle", "URL handle"].iter().find_map(|it| header.record.position(it));
        let handle = handle.filter(|_| !statuses.is_empty())?;
        let rows = header.rows().filter(|row| has_status(row, statuses));
        Some(RowSet::new(handle, rows.map(|row| row.cell(handle).to_owned())))
    }

    /// Finds the variations of unpublished products. `Parent` has an SKU, or `id:` and an id.
    fn of_woo_variations(header: &SheetHeader<'_>) -> Option<RowSet> {
        let [parent, published, sku, id] =
            ["Parent", "Published", "SKU", "ID"].map(|name| header.record.position(name));
        let status = [(published?, WOO_UNPUBLISHED)];
        let names = header.rows().filter(|row| has_status(row, &status)).flat_map(|row| {
            [sku.map(|at| row.cell(at).to_owned()), id.map(|at| format!("id:{}", row.cell(at)))]
        });
        Some(RowSet::new(parent?, names.flatten()))
    }

    /// Finds the variants that have no page of their own, and whose parents all have a status.
    fn of_magento_variants(
        header: &SheetHeader<'_>,
        statuses: &[(usize, &[&str])],
    ) -> Option<RowSet> {
        let at = |name| header.record.position(name);
        let sku = at("sku")?;
        let variations = at("configurable_variations")?;
        let visibility = at("visibility");
        let has_page = |cell: &str| !cell.is_empty() && !is_named(cell, "Not Visible Individually");
        let mut hidden = HashSet::new();
        let mut shown = HashSet::new();
        for row in header.rows() {
            let pairs = row.cell(variations).split(['|', ',']);
            let skus = pairs.filter_map(|pair| pair.strip_prefix("sku=")).map(str::to_owned);
            let set = if has_status(&row, statuses) { &mut hidden } else { &mut shown };
            set.extend(skus);
            if visibility.is_some_and(|at| has_page(row.cell(at))) {
                shown.insert(row.cell(sku).to_owned());
            }
        }
        Some(RowSet::new(sku, hidden.difference(&shown).cloned()))
    }

    fn has(&self, row: &CsvRecord<'_>) -> bool {
        self.values.contains(row.cell(self.column))
    }
}

/// Returns whether one of these columns has one of its values.
fn has_status(row: &CsvRecord<'_>, statuses: &[(usize, &[&str])]) -> bool {
    statuses.iter().any(|&(at, values)| {
        // A spreadsheet may have saved the flag 0 as `0.0`.
        let cell = row.cell(at);
        let value = signed(cell).map_or_else(|_| cell.to_lowercase(), |it| it.to_string());
        values.contains(&value.as_str())
    })
}

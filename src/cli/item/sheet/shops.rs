//! The exports of shop systems: the flags that read them, and the rows whose quantity is not stock.
//!
//! A known layout only shapes a refusal. No column is read until the user has named it.

use super::cells::{excerpt, signed};
use super::header::SheetHeader;
use super::{CsvRecord, SheetKind, is_named, money};
use crate::cli::output::advice::shell_quote;

/// The number of rows that are examined to see whether a column is in use.
const SAMPLE_ROWS_MAX: usize = 1_000;

struct ShopLayout {
    name: &'static str,
    /// The columns by which the layout is recognised.
    marks: &'static [&'static str],
    sku: &'static str,
    /// The columns that identify a row in a shop without SKUs.
    ids: &'static [&'static str],
    stock: StockColumns,
}

/// The place of a layout's quantities.
enum StockColumns {
    /// One column for the whole shop, which an order lowers at once.
    Unsold(&'static str),
    /// One column for the whole shop.
    Single(&'static str),
    /// One row for each location. The quantity is the first of its columns that is in use.
    RowPerLocation {
        location: &'static str,
        total: &'static [&'static str],
        on_hand: &'static [&'static str],
    },
    /// One column for each location, whose name follows this text.
    Prefixed(&'static str),
    /// One column for each location, named after it, to the right of this column.
    After(&'static str),
}

const SHOPIFY_IDS: &[&str] = &["Handle", "Option1 Value", "Option2 Value", "Option3 Value"];

/// The first layout that fits is taken.
const LAYOUTS: [ShopLayout; 8] = [
    ShopLayout {
        name: "Shopify's inventory export",
        marks: &["Handle", "SKU", "Location"],
        sku: "SKU",
        ids: SHOPIFY_IDS,
        stock: StockColumns::RowPerLocation {
            location: "Location",
            // A new item has none of the shop's open orders, so their units must stay out.
            total: &["Available (not editable)", "Available", "On hand (current)", "On hand"],
            on_hand: &["On hand (new)", "On hand (current)", "On hand"],
        },
    },
    ShopLayout {
        name: "Shopify's inventory export",
        marks: &["Handle", "SKU", "COO"],
        sku: "SKU",
        ids: SHOPIFY_IDS,
        stock: StockColumns::After("COO"),
    },
    ShopLayout {
        name: "Shopify's product export",
        marks: &["Handle", "Variant SKU"],
        sku: "Variant SKU",
        ids: SHOPIFY_IDS,
        stock: StockColumns::Unsold("Variant Inventory Qty"),
    },
    ShopLayout {
        name: "Shopify's product export",
        marks: &["URL handle", "SKU"],
        sku: "SKU",
        ids: &["URL handle", "Option1 value", "Option2 value", "Option3 value"],
        stock: StockColumns::Unsold("Inventory quantity"),
    },
    ShopLayout {
        name: "WooCommerce's product export",
        marks: &["SKU", "In stock?"],
        sku: "SKU",
        ids: &["ID"],
        stock: StockColumns::Unsold("Stock"),
    },
    ShopLayout {
        name: "Square's item library",
        marks: &["Item Name", "Variation Name", "SKU"],
        sku: "SKU",
        ids: &["Token"],
        stock: StockColumns::Prefixed("Current Quantity"),
    },
    ShopLayout {
        name: "Magento's export of stock sources",
        marks: &["source_code", "sku"],
        sku: "sku",
        ids: &[],
        stock: StockColumns::RowPerLocation {
            location: "source_code",
            total: &["quantity"],
            on_hand: &["quantity"],
        },
    },
    ShopLayout {
        name: "Magento's product export",
        marks: &["sku", "attribute_set_code", "product_type"],
        sku: "sku",
        ids: &[],
        stock: StockColumns::Single("qty"),
    },
];

/// Returns sentences that name the file's layout, and then one line of flags for each import.
pub(super) fn advice(text: &str, kind: SheetKind) -> Option<String> {
    let has_all =
        |row: &CsvRecord<'_>, names: &[&str]| names.iter().all(|it| row.position(it).is_some());
    let is_count_sheet = |row: &CsvRecord<'_>| has_all(row, &["item", "on_hand", "revision"]);
    if kind == SheetKind::List && SheetHeader::find(text, is_count_sheet).is_some() {
        return Some("The file is a count sheet: add --count".to_owned());
    }
    let layout_of = |row: &CsvRecord<'_>| LAYOUTS.iter().find(|it| has_all(row, it.marks));
    if let Some(header) = SheetHeader::find(text, |row| layout_of(row).is_some()) {
        return Some(layout_of(&header.record)?.advice(&header, kind));
    }
    let likely = |row: &CsvRecord<'_>| {
        let name = row.position("item").or_else(|| row.position("sku"))?;
        Some((name, row.cells.iter().position(money::names_quantity)?))
    };
    let header = SheetHeader::find(text, |row| likely(row).is_some())?;
    let (name, units) = likely(&header.record)?;
    let flags = [flag("item", &header, name), flag(kind.quantity(), &header, units)];
    Some(format!("If these are its names and its units, use:\n  {}", flags.join(" ")))
}

impl ShopLayout {
    fn advice(&self, header: &SheetHeader<'_>, kind: SheetKind) -> String {
        let mut text = format!("The file looks like {}", self.name);
        let quantities = self.stock.find(header, kind);
        if quantities.is_empty() {
            return text + ", but has no column of quantities: export the shop's inventory";
        }
        let is_filled = |at: &usize| sample(header, *at, |cell| !cell.is_empty());
        let in_use = |names: &[&str]| -> Vec<usize> {
            names.iter().filter_map(|name| header.record.position(name)).filter(is_filled).collect()
        };
        let mut parts = in_use(&[self.sku]);
        if parts.is_empty() {
            parts = in_use(self.ids);
            text += ", without SKUs";
        }
        if parts.is_empty() {
            return text + ": name the column of names with --column item=HEADER";
        }
        match self.stock {
            StockColumns::RowPerLocation { location, .. } => {
                let at = header.record.position(location);
                parts.extend(at.filter(|at| has_several_values(header, *at)));
            }
            StockColumns::Single(_) => {}
            StockColumns::Unsold(_) | StockColumns::Prefixed(_) | StockColumns::After(_) => {
                if kind == SheetKind::Count {
                    text += ". The shop lowers its quantities at the order, not at the shipment, \
                             so as a count they leave out unshipped units a second time";
                }
            }
        }
        let name = parts.iter().map(|at| flag("item", header, *at)).collect::<Vec<_>>().join(" ");
        let has_locations = quantities.len() > 1;
        text += if has_locations { ". Import it once for each location:" } else { ". Use:" };
        for (at, location) in quantities {
            text += &format!("\n  {name} {}", flag(kind.quantity(), header, at));
            if has_locations {
                text += &format!(" --item-suffix {}", shell_word(&format!("/{location}")));
            }
            text += " --skip-invalid";
        }
        text
    }
}

impl StockColumns {
    /// Returns the position of each column of quantities, with its location if it names one.
    fn find<'a>(&self, header: &'a SheetHeader<'_>, kind: SheetKind) -> Vec<(usize, &'a str)> {
        let record = &header.record;
        let names = (0..record.cells.len()).map(|at| (at, record.cell(at)));
        match *self {
            StockColumns::Unsold(name) | StockColumns::Single(name) => {
                Vec::from_iter(record.position(name).map(|at| (at, "")))
            }
            StockColumns::RowPerLocation { total, on_hand, .. } => {
                let names = if kind == SheetKind::List { total } else { on_hand };
                let present: Vec<_> = names.iter().filter_map(|it| record.position(it)).collect();
                let is_used =
                    |at: &&usize| sample(header, **at, |it| it.contains(char::is_numeric));
                Vec::from_iter(present.iter().find(is_used).or(present.first()).map(|at| (*at, "")))
            }
            StockColumns::Prefixed(prefix) => {
                names.filter_map(|(at, it)| Some((at, it.strip_prefix(prefix)?.trim()))).collect()
            }
            StockColumns::After(last) => {
                let rest = names.skip_while(|(_, name)| !is_named(name, last)).skip(1);
                rest.filter(|(_, name)| !name.is_empty()).collect()
            }
        }
    }
}

/// Returns whether one of a column's first cells passes a test.
fn sample(header: &SheetHeader<'_>, at: usize, test: impl Fn(&str) -> bool) -> bool {
    header.rows().take(SAMPLE_ROWS_MAX).any(|row| test(row.cell(at)))
}

fn has_several_values(header: &SheetHeader<'_>, at: usize) -> bool {
    let mut rows = header.rows().filter(|row| !row.cell(at).is_empty());
    rows.next().is_some_and(|first| rows.any(|row| row.cell(at) != first.cell(at)))
}

fn flag(field: &str, header: &SheetHeader<'_>, at: usize) -> String {
    format!("--column {field}={}", shell_word(header.record.cell(at)))
}

/// Quotes text from a header for a shell, on one line.
fn shell_word(text: &str) -> String {
    shell_quote(&text.split_whitespace().collect::<Vec<_>>().join(" "))
}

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
    pub(super) fn of(header: &SheetHeader<'_>, kind: SheetKind) -> Placeholders {
        let record = &header.record;
        let quantity = header.position(kind.quantity()).map_or("", |at| record.cell(at));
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

//! The exports of shop systems, and the flags that read them.
//!
//! A known layout only shapes a refusal. No column is read until the user has named it. The
//! suggested flags offer no more units than the shop did, and read each figure that a user typed.

use std::collections::HashSet;

use super::decimals::DecimalMark;
use super::families::Families;
use super::header::SheetHeader;
use super::quantity::{
    AVAILABLE_NAMES, CURRENT_PREFIX, QuantityColumns, SAMPLE_ROWS_MAX, typed_column,
};
use super::remarks::NAMED_ROWS_MAX;
use super::signs::{OffSale, Placeholders};
use super::statuses::StatusColumns;
use super::{CsvRecord, SheetKind, is_named, money, shell_word};
use crate::output::format::{counted, listed};

/// The most columns of locations that get a line of flags. Each costs a pass over the file.
const LOCATIONS_MAX: usize = 100;
/// Shopify's columns of the units on the shelf.
const ON_HAND_NAMES: [&str; 2] = ["On hand (current)", "On hand"];
/// Shopify's column for a typed count.
const ON_HAND_NEW: &str = "On hand (new)";

struct ShopLayout {
    name: &'static str,
    /// The columns by which the layout is recognised.
    marks: &'static [&'static str],
    sku: &'static str,
    /// The columns that identify a row in a shop without SKUs.
    ids: &'static [&'static str],
    /// The column that names a row's location.
    location: Option<&'static str>,
    stock: StockColumns,
}

/// The place of a layout's quantities.
#[derive(Clone, Copy)]
enum StockColumns {
    /// One column, which an order lowers at once.
    Unsold(&'static str),
    /// One column, which only a shipment lowers.
    Unshipped(&'static str),
    /// Shopify's inventory states: on hand = unavailable + committed + available.
    States,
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
        marks: &["Handle", "SKU"],
        sku: "SKU",
        ids: SHOPIFY_IDS,
        location: Some("Location"),
        stock: StockColumns::States,
    },
    ShopLayout {
        name: "Shopify's inventory export",
        marks: &["Handle", "SKU", "COO"],
        sku: "SKU",
        ids: SHOPIFY_IDS,
        location: None,
        stock: StockColumns::After("COO"),
    },
    ShopLayout {
        name: "Shopify's product export",
        marks: &["Handle", "Variant SKU"],
        sku: "Variant SKU",
        ids: SHOPIFY_IDS,
        location: None,
        stock: StockColumns::Unsold("Variant Inventory Qty"),
    },
    ShopLayout {
        name: "Shopify's product export",
        marks: &["URL handle", "SKU"],
        sku: "SKU",
        ids: &["URL handle", "Option1 value", "Option2 value", "Option3 value"],
        location: None,
        stock: StockColumns::Unsold("Inventory quantity"),
    },
    ShopLayout {
        name: "WooCommerce's product export",
        marks: &["SKU", "In stock?"],
        sku: "SKU",
        ids: &["ID"],
        location: None,
        stock: StockColumns::Unsold("Stock"),
    },
    ShopLayout {
        name: "Square's item library",
        marks: &["Item Name", "Variation Name", "SKU"],
        sku: "SKU",
        ids: &["Token"],
        location: None,
        stock: StockColumns::Prefixed(CURRENT_PREFIX),
    },
    ShopLayout {
        name: "Magento's export of stock sources",
        marks: &["source_code", "sku"],
        sku: "sku",
        ids: &[],
        location: Some("source_code"),
        stock: StockColumns::Unshipped("quantity"),
    },
    ShopLayout {
        name: "Magento's product export",
        marks: &["sku", "attribute_set_code", "product_type"],
        sku: "sku",
        ids: &[],
        location: None,
        stock: StockColumns::Unshipped("qty"),
    },
];

/// Returns sentences that name the file's layout, and then one line of flags for each import.
pub(super) fn advice(text: &str, kind: SheetKind) -> Option<String> {
    let is_count_sheet = |row: &CsvRecord<'_>| has_all(row, &["item", "on_hand", "revision"]);
    if kind == SheetKind::List && SheetHeader::find(text, is_count_sheet).is_some() {
        return Some("The file is a count sheet: add --count".to_owned());
    }
    let layout_of = |row: &CsvRecord<'_>| LAYOUTS.iter().find(|layout| layout.fits(row));
    if let Some(header) = SheetHeader::find(text, |row| layout_of(row).is_some()) {
        let layout = layout_of(&header.record)?;
        return Some(format!(
            "The file looks like {}{}",
            layout.name,
            layout.advice(&header, kind)
        ));
    }
    let likely = |row: &CsvRecord<'_>| {
        let name = row.position("item").or_else(|| row.position("sku"))?;
        let units = row.cells.iter().position(money::names_quantity);
        Some((name, units.or_else(|| first_of(row, &AVAILABLE_NAMES))?))
    };
    let header = SheetHeader::find(text, |row| likely(row).is_some())?;
    let (name, units) = likely(&header.record)?;
    let mut advice = ShopAdvice::new(&header, kind, vec![name], "Location");
    Some(match offered(&header, units) {
        Ok(columns) => {
            advice.add_line(&columns, "");
            format!("If these are its names and its units, name them{}", advice.finish())
        }
        Err(why) => why,
    })
}

impl ShopLayout {
    fn fits(&self, header: &CsvRecord<'_>) -> bool {
        let states = [&ON_HAND_NAMES[..], &AVAILABLE_NAMES, &[ON_HAND_NEW, "Location"]];
        has_all(header, self.marks)
            && (!matches!(self.stock, StockColumns::States)
                || states.iter().any(|names| first_of(header, names).is_some()))
    }

    /// Continues the sentence that names the layout.
    fn advice(&self, header: &SheetHeader<'_>, kind: SheetKind) -> String {
        let quantities = match self.stock.find(header) {
            Ok(quantities) if quantities.is_empty() => {
                return ", but has no column of quantities: export the shop's inventory".to_owned();
            }
            Ok(quantities) => quantities,
            Err(why) => return format!(". {why}"),
        };
        let is_filled = |at: &usize| sample(header, *at, |cell| !cell.is_empty());
        let in_use = |names: &[&str]| -> Vec<usize> {
            names.iter().filter_map(|name| header.record.position(name)).filter(is_filled).collect()
        };
        let mut parts = in_use(&[self.sku]);
        let mut text = String::new();
        if parts.is_empty() {
            parts = in_use(self.ids);
            text += ", without SKUs";
        }
        if parts.is_empty() {
            return text + ": name the column of names with --column item=HEADER";
        }
        text += self.stock.caveat(header, kind);
        if self.location.is_some() || matches!(self.stock, StockColumns::After(_)) {
            text += ". It does not show which products are drafts or disabled, so export only the \
                     products that the shop sells";
        }
        let has_locations = quantities.len() > 1;
        if has_locations {
            text += ". Import it once for each location";
        }
        let mut advice = ShopAdvice::new(header, kind, parts, self.location.unwrap_or("Location"));
        for (columns, location) in quantities.iter().take(LOCATIONS_MAX) {
            let suffix = format!(" --item-suffix {}", shell_word(&format!("/{location}")));
            let suffix = if has_locations { &suffix } else { "" };
            advice.add_line(columns, &format!("{suffix} --skip-invalid"));
        }
        if quantities.len() > LOCATIONS_MAX {
            text += &format!(". Only the first {LOCATIONS_MAX} of {} are shown", quantities.len());
        }
        text + &advice.finish()
    }
}

impl StockColumns {
    /// Returns the columns of each quantity, with its location if they name one.
    fn find<'a>(
        self,
        header: &'a SheetHeader<'_>,
    ) -> Result<Vec<(QuantityColumns, &'a str)>, String> {
        let record = &header.record;
        let names = (0..record.cells.len()).map(|at| (at, record.cell(at)));
        let base = match self {
            StockColumns::Unsold(name) | StockColumns::Unshipped(name) => record.position(name),
            StockColumns::States => {
                first_of(record, &[&ON_HAND_NAMES[..], &AVAILABLE_NAMES, &[ON_HAND_NEW]].concat())
            }
            StockColumns::Prefixed(prefix) => {
                let located = names.filter_map(|(base, name)| {
                    let location = name.strip_prefix(prefix)?.trim();
                    let preferred = typed_column(record, base);
                    Some((QuantityColumns { preferred, ..QuantityColumns::only(base) }, location))
                });
                return Ok(located.collect());
            }
            StockColumns::After(last) => {
                let rest = names.skip_while(|(_, name)| !is_named(name, last)).skip(1);
                let rest = rest.filter(|(_, name)| !name.is_empty());
                return Ok(rest.map(|(at, name)| (QuantityColumns::only(at), name)).collect());
            }
        };
        base.into_iter().map(|base| Ok((offered(header, base)?, ""))).collect()
    }

    /// Returns a sentence on the open orders, which no flag can settle.
    fn caveat(self, header: &SheetHeader<'_>, kind: SheetKind) -> &'static str {
        let has_available = first_of(&header.record, &AVAILABLE_NAMES).is_some();
        match (self, kind) {
            (StockColumns::Unshipped(_), _) => {
                ". Its quantities include the units of unshipped orders, which the file does not \
                 show. First ship all orders that Holdfast does not know, or enter their units in \
                 a new column `Reserved` and repeat this command"
            }
            (StockColumns::States, _) if !has_available && !has_all_states(&header.record) => {
                ". Its quantities include committed and unavailable units, which the file does not \
                 show. Unless the shop has none, export it again with all states"
            }
            (StockColumns::States, SheetKind::Count) => {
                ". Committed units stay off sale. If each open order of the shop is also a sale in \
                 Holdfast, they are left out twice: then do not subtract them"
            }
            (_, SheetKind::Count) => {
                ". The shop lowers its quantities at the order, not at the shipment, so as a count \
                 they leave out unshipped units a second time"
            }
            (_, SheetKind::List | SheetKind::Delivery) => "",
        }
    }
}

/// Chooses the columns that give the units for sale, from the units on the shelf at `base`.
///
/// # Errors
///
/// The file has typed figures, but does not show all the units that the shop keeps off sale.
fn offered(header: &SheetHeader<'_>, base: usize) -> Result<QuantityColumns, String> {
    let record = &header.record;
    let columns = QuantityColumns::likely(header, base);
    let Some(available) = first_of(record, &AVAILABLE_NAMES) else { return Ok(columns) };
    let has_figures = |at| header.rows().any(|row| row.cell(at).contains(char::is_numeric));
    let is_typed = columns.preferred.is_some_and(has_figures);
    let is_complete = has_all_states(record);
    // Shopify's older export has one column `On hand`, into which the user types.
    if is_complete && is_named(record.cell(base), "On hand") && has_figures(base) {
        return Ok(columns);
    }
    if available == base && !is_typed {
        return Ok(QuantityColumns::only(available));
    }
    let mut agrees = true;
    for row in header.rows().filter(|row| !is_complete || columns.source(row) == base) {
        let Ok(offered) = header.units(&row, available) else { continue };
        let computed = columns.read(header, &row, base).ok();
        // Without the old figure on hand, nothing shows how many units the shop withholds.
        let is_blind = (base == available || computed.is_none())
            && is_named(record.cell(columns.source(&row)), ON_HAND_NEW);
        if is_blind || is_typed && computed > Some(offered) {
            return Err(format!(
                "It has new figures, but the columns of row {} do not explain its available \
                 units, so those figures may include units that are not for sale. Export the \
                 file again with all states",
                row.number
            ));
        }
        agrees &= computed.is_some_and(|units| units == offered || is_complete && units < offered);
    }
    Ok(if agrees || is_typed { columns } else { QuantityColumns::only(available) })
}

/// The columns of Shopify's states. A row that does not add up was edited, but the file does not
/// show in which cell.
pub(super) struct InventoryStates {
    on_hand: usize,
    available: usize,
    withheld: [usize; 2],
}

impl InventoryStates {
    pub(super) fn of(header: &CsvRecord<'_>) -> Option<InventoryStates> {
        Some(InventoryStates {
            on_hand: first_of(header, &ON_HAND_NAMES)?,
            available: first_of(header, &AVAILABLE_NAMES)?,
            withheld: withheld_states(header)?,
        })
    }

    pub(super) fn disagree(&self, header: &SheetHeader<'_>, row: &CsvRecord<'_>) -> bool {
        let units = |at| header.units(row, at).ok().map(i128::from);
        let withheld: i128 = self.withheld.into_iter().filter_map(units).sum();
        let figures = units(self.on_hand).zip(units(self.available));
        figures.is_some_and(|(on_hand, available)| on_hand != available + withheld)
    }

    /// Returns a sentence that names the rows that do not add up, if there are any.
    fn warning(&self, header: &SheetHeader<'_>) -> Option<String> {
        let mut rows = header.rows().filter(|row| self.disagree(header, row));
        let first = rows.by_ref().take(NAMED_ROWS_MAX);
        let mut named: Vec<_> = first.map(|row| format!("row {}", row.number)).collect();
        if let more @ 1.. = rows.count() {
            named.push(counted(more, "more row"));
        }
        (!named.is_empty()).then(|| {
            format!(
                ". The available, committed and unavailable units do not add up to those on hand \
                 in {}: check that your figures are in the columns that the flags name",
                listed(&named)
            )
        })
    }
}

/// The suggested lines of flags, and the kinds of row that need a flag of their own.
struct ShopAdvice<'a> {
    header: &'a SheetHeader<'a>,
    kind: SheetKind,
    /// The columns that are joined into a name.
    parts: Vec<usize>,
    families: Families<'a>,
    lines: String,
    has_repeats: bool,
    has_doubts: bool,
    ignores_shelf: bool,
}

impl<'a> ShopAdvice<'a> {
    /// Joins the column `location` to the name if the file has several locations.
    fn new(
        header: &'a SheetHeader<'a>,
        kind: SheetKind,
        mut parts: Vec<usize>,
        location: &str,
    ) -> Self {
        parts.extend(header.record.position(location).filter(|at| has_several_values(header, *at)));
        let lines = String::new();
        ShopAdvice {
            header,
            kind,
            families: Families::of(header, &parts),
            parts,
            lines,
            has_repeats: false,
            has_doubts: false,
            ignores_shelf: false,
        }
    }

    /// Adds the flags that read one quantity, followed by `rest`.
    fn add_line(&mut self, columns: &QuantityColumns, rest: &str) {
        let header = self.header;
        let record = &self.header.record;
        let quantity = record.cell(columns.base);
        let placeholders = Placeholders::of(record, quantity);
        let off_sale = OffSale::of(header, quantity);
        let mut statuses = StatusColumns::of(header, &self.parts, quantity);
        let mut names = HashSet::new();
        let mut has_negative = false;
        let mut has_off_sale = false;
        let mut has_repeats = false;
        for row in header.rows().filter(|row| placeholders.check(row).is_ok()) {
            let units = columns.read(header, &row, columns.source(&row));
            if let Err((at, _)) = units {
                let is_in_doubt = DecimalMark::in_doubt(row.cell(at)).is_some();
                if !is_in_doubt || header.number_text(&row, at).is_ok() {
                    continue;
                }
                self.has_doubts = true;
            }
            has_negative |= units.as_ref().is_ok_and(|units| *units < 0);
            has_off_sale |= units != Ok(0) && off_sale.has(&row);
            if units != Ok(0) && !off_sale.has(&row) && !off_sale.is_unpublished(&row) {
                statuses.record(&row, &self.families);
            }
            let name = self.parts.iter().map(|at| row.cell(*at).trim_start_matches('\''));
            let name = name.collect::<Vec<_>>().join("/");
            has_repeats |= !row.cell(self.parts[0]).is_empty() && !names.insert(name);
        }
        self.has_repeats |= has_repeats;
        self.ignores_shelf |= first_of(record, &ON_HAND_NAMES).is_some_and(|at| at != columns.base);
        self.lines += "\n ";
        for at in &self.parts {
            self.lines += &format!(" --column item={}", shell_word(record.cell(*at)));
        }
        self.lines += &format!(" {}", columns.flags(header, self.kind.quantity()));
        let conditions = statuses.certain_flags(header);
        let flags = [
            (has_negative && self.kind == SheetKind::List, " --negative-as-zero"),
            (has_off_sale, " --off-sale-as-zero"),
            (true, &conditions),
            (has_repeats, " --repeated lowest"),
            (true, rest),
        ];
        self.lines.extend(flags.iter().filter(|(is_needed, _)| *is_needed).map(|(_, flag)| *flag));
    }

    /// Returns the remaining sentences, and then the lines.
    fn finish(self) -> String {
        let states = InventoryStates::of(&self.header.record);
        let mut text = states.and_then(|it| it.warning(self.header)).unwrap_or_default();
        if self.ignores_shelf {
            text += ". Its units on hand are not read, because some may not be for sale: type new \
                     figures into the column that the flags name";
        }
        if self.has_repeats {
            text +=
                ". Some names are repeated: if such rows have separate units, write --repeated sum";
        }
        if self.has_doubts {
            text += ". Some numbers are ambiguous: add --decimal-mark point if 19.000 is 19, or \
                     --decimal-mark comma if 19,000 is 19";
        }
        text + ". The flags:" + &self.lines
    }
}

fn has_all(header: &CsvRecord<'_>, names: &[&str]) -> bool {
    names.iter().all(|name| header.position(name).is_some())
}

/// Returns the position of the first of these names that the header has.
fn first_of(header: &CsvRecord<'_>, names: &[&str]) -> Option<usize> {
    names.iter().find_map(|name| header.position(name))
}

/// Returns whether a header has both of Shopify's states that are not for sale.
fn has_all_states(header: &CsvRecord<'_>) -> bool {
    withheld_states(header).is_some()
}

fn withheld_states(header: &CsvRecord<'_>) -> Option<[usize; 2]> {
    let find = |state| first_of(header, &[state, &format!("{state} (not editable)")]);
    Some([find("Unavailable")?, find("Committed")?])
}

/// Returns whether one of a column's first cells passes a test.
fn sample(header: &SheetHeader<'_>, at: usize, test: impl Fn(&str) -> bool) -> bool {
    header.rows().take(SAMPLE_ROWS_MAX).any(|row| test(row.cell(at)))
}

fn has_several_values(header: &SheetHeader<'_>, at: usize) -> bool {
    let mut rows = header.rows().filter(|row| !row.cell(at).is_empty());
    rows.next().is_some_and(|first| rows.any(|row| row.cell(at) != first.cell(at)))
}

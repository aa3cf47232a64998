//! Recognises an order or an invoice, whose column `Total` is an amount of money.
//!
//! A product alone proves nothing: 4 cases of 12 are 48 units. One factor must be a price, and most
//! rows must agree.

use super::cells::{excerpt, is_digits};
use super::header::SheetHeader;
use super::{CsvRecord, SheetError, is_named, letters};
use crate::item::findings::{FindingKind, Notes};

/// The number of rows that are examined.
const ROWS_MAX: usize = 1_000;
/// The number of other columns that are examined. Each row tries all their pairs.
const COLUMNS_MAX: usize = 32;

/// Parts of the names of price columns, in lower case.
const PRICE_WORDS: [&str; 10] =
    ["price", "cost", "preis", "kosten", "prix", "precio", "prezzo", "preço", "prijs", "pris"];
const PRICE_NAMES: [&str; 4] = ["rate", "each", "fee", "mrp"];
const QUANTITY_NAMES: [&str; 17] = [
    "qty",
    "qty.",
    "quantity",
    "count",
    "units",
    "pcs",
    "pieces",
    "stock",
    "in stock",
    "on hand",
    "menge",
    "anzahl",
    "quantité",
    "qté",
    "cantidad",
    "quantità",
    "aantal",
];
const CURRENCIES: [&str; 17] = [
    "R$", "$", "€", "£", "¥", "₹", "₩", "₽", "₺", "zł", "kr", "USD", "EUR", "GBP", "CHF", "CAD",
    "AUD",
];

/// A cell read as a number of any locale.
#[derive(Clone, Copy)]
struct SheetAmount {
    value: f64,
    decimals: usize,
    has_currency: bool,
}

/// A column that is neither the name, the total nor a rule.
struct OtherColumn {
    at: usize,
    is_price: bool,
    is_quantity: bool,
}

/// Refuses a file whose `total` is money. Adds a finding if it may be. `figures` reads a row's
/// available, held and sold units.
pub(super) fn check(
    header: &SheetHeader<'_>,
    figures: impl Fn(&CsvRecord<'_>) -> [Option<u64>; 3],
    notes: &mut Notes,
) -> Result<(), SheetError> {
    let Some(total_at) = header.position("total") else { return Ok(()) };
    let others = other_columns(header);
    let mut proof = None;
    let mut doubt = None;
    let mut majority = 0_i32;
    for row in header.rows().take(ROWS_MAX) {
        let Some(total) = amount(row.cell(total_at)).filter(|it| it.value > 0.0) else { continue };
        let numbers: Vec<_> =
            others.iter().filter_map(|other| Some((other, amount(row.cell(other.at))?))).collect();
        let rival = numbers.iter().find(|(other, _)| other.is_quantity);
        // With a price of 1, both readings give the same stock.
        if rival.is_some_and(|(_, quantity)| quantity.value == total.value) {
            continue;
        }
        // A total that the row's own stock figures add up to is a number of units.
        let figures = figures(&row);
        if figures[0].is_some() && figures.iter().flatten().sum::<u64>() as f64 == total.value {
            majority -= 1;
            continue;
        }
        let cell = excerpt(row.cell(total_at));
        let error = |text| SheetError::in_cell(row.number, total_at, Some("total"), text);
        if let Some(why) = evidence(&header.record, &row, total, &numbers) {
            majority += 1;
            proof.get_or_insert_with(|| {
                error(format!(
                    "{cell} is money: {why}. `total` is the number of units: name the column of \
                     units with --column total=HEADER, even if it is this one"
                ))
            });
            continue;
        }
        majority -= 1;
        let price = numbers.iter().find(|(other, _)| other.is_price && total.decimals == 2);
        if let Some((other, _)) = rival.or(price).filter(|_| doubt.is_none()) {
            let other = named(&header.record, &row, other.at);
            doubt = Some(error(format!("{cell} is read as the number of units, beside {other}")));
        }
    }
    match proof {
        Some(error) if majority > 0 => return Err(error),
        Some(_) | None => notes.extend(doubt.map(|it| FindingKind::Columns.note(it.to_string()))),
    }
    Ok(())
}

fn other_columns(header: &SheetHeader<'_>) -> Vec<OtherColumn> {
    let others = header.unread().take(COLUMNS_MAX).map(|(at, name)| {
        let name = name.to_lowercase();
        let is = |known: &&str| is_named(&name, known);
        let is_price = PRICE_WORDS.iter().any(|word| name.contains(word))
            || PRICE_NAMES.iter().any(is)
            || name.contains(['$', '€', '£']);
        OtherColumn { at, is_price, is_quantity: names_quantity(&name) }
    });
    others.collect()
}

/// Returns whether a column's name says that it counts units.
pub(super) fn names_quantity(name: &str) -> bool {
    let name = name.to_lowercase();
    QUANTITY_NAMES.iter().any(|known| is_named(&name, known))
}

/// Returns the reason why a row's total is money.
fn evidence(
    header: &CsvRecord<'_>,
    row: &CsvRecord<'_>,
    total: SheetAmount,
    numbers: &[(&OtherColumn, SheetAmount)],
) -> Option<String> {
    if total.has_currency {
        return Some("it has a currency".to_owned());
    }
    for (column, count) in numbers {
        // Some programs write every number with decimals. Cents count only beside a plain number.
        let has_cents = total.decimals == 2 && count.decimals == 0;
        let price = numbers.iter().find(|(other, price)| {
            let is_price = other.is_price || price.has_currency || has_cents && price.decimals == 2;
            // The price may be rounded to cents.
            let is_product = (count.value * price.value - total.value).abs() <= 0.005 * count.value;
            let is_trivial = price.value == 1.0 || (count.value == 1.0 && !column.is_quantity);
            other.at != column.at && is_price && !is_trivial && is_product
        });
        let name = |at| named(header, row, at);
        if let Some((price, _)) = price {
            return Some(format!("it is {} times {}", name(column.at), name(price.at)));
        }
        if column.is_quantity && has_cents {
            return Some(format!("it has cents, unlike {}", name(column.at)));
        }
    }
    None
}

/// Describes a cell, as in `"4" in column B ("Qty")`.
fn named(header: &CsvRecord<'_>, row: &CsvRecord<'_>, at: usize) -> String {
    format!("{} in column {} ({})", excerpt(row.cell(at)), letters(at), excerpt(header.cell(at)))
}

/// Reads `1,200.50`, `1.200,50 €` and the like. A mark before three digits separates thousands.
fn amount(cell: &str) -> Option<SheetAmount> {
    let bare = CURRENCIES.iter().find_map(|it| cell.strip_prefix(it).or(cell.strip_suffix(it)));
    let text = bare.unwrap_or(cell).trim();
    let split = text.rsplit_once(['.', ',']).filter(|(whole, end)| end.len() != 3 || *whole == "0");
    let (whole, fraction) = split.unwrap_or((text, ""));
    let whole = whole.replace(|c: char| c.is_whitespace() || ".,'’".contains(c), "");
    let value = format!("{whole}.{fraction}").parse().ok();
    let value = value.filter(|_| is_digits(&format!("{whole}{fraction}")))?;
    Some(SheetAmount { value, decimals: fraction.len(), has_currency: bare.is_some() })
}

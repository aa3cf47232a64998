//! Finds *rivals*: columns that are not read, and could change a row's quantity or name.
//!
//! A rival needs both a telling header and a row in which it makes a difference. A field that
//! `--column` names has none. A delivery note with a rival is refused, because its columns are
//! guessed. Other files have Holdfast's own headers, so a rival is a finding, unless a typed figure
//! would be lost.

use std::collections::HashMap;

use super::cells::excerpt;
use super::delivery::is_usual_header;
use super::families::PARENTS;
use super::header::SheetHeader;
use super::mapping::MappingArgs;
use super::quantity::{QuantityColumns, names_withheld_units};
use super::words::has_word;
use super::{CsvRecord, SheetError, SheetKind, money, shell_word};
use crate::item::findings::{FindingKind, Notes};

/// The most columns whose rows are examined.
const CANDIDATES_MAX: usize = 32;

const SIGNED: &str = ", which is not subtracted. Write the number without its sign";

// Each list has words of headers or cells. `-` joins two words, and `*` allows any ending.

/// Units that the supplier has not sent.
const UNSENT: &str = "backorder* back-order* b-o bo outstanding remaining balance pending open \
    to-follow out-of-stock cancel* undelivered unshipped not-delivered not-shipped rückst* \
    rueckst* nachliefer* offen* rest restmenge reliquat pendiente*";
/// Units that were sent, and cannot be sold.
const SPOILT: &str = "damage* broken defect* faulty reject* missing short shortage shortfall \
    returned beschädigt* defekt* bruch fehlmenge fehlt manquant*";
/// A quantity that already leaves out the unsent units.
const SENT: &str = "delivered received shipped supplied counted geliefert* liefermenge livrée";
const PACKS: &str = "pack packs packsize case cases box boxes carton* ctn pallet* dozen karton* \
    palette* packung* gebinde* ve vpe colisage cs pk bx dz";
const MEASURES: &str = "unit uom uo-m einheit me mengeneinheit unité";
const QUANTITIES: &str = "qty quantity accepted actual delivered received counted dispatched \
    despatched sent rcvd recd packed picked menge ist istmenge gezählt stück";
/// Figures that are not the delivery's units.
const OTHER_FIGURES: &str = "price cost value weight kg date at on by no nr number id name \
    description text preis gewicht datum min minimum max maximum reorder";
/// Settings of a shop, such as `Backorders enabled`.
const SETTINGS: &str = "allow allowed enable enabled erlaubt";
const ORDERED: &str = "ordered order bestell*";
const CODES: &str = "sku your-code your-item your-part your-art* our-code our-item our-part \
    customer-item customer-part part-no part-number ihre-art* kundenart*";
pub(super) const PLACES: &str =
    "location warehouse store branch ship-to deliver-to lager lagerort filiale standort";
const CONDITIONS: &str = "status condition zustand état";
const VARIANTS: &str = "size colour color variant* größe grösse farbe taille couleur";

#[derive(Clone, Copy, PartialEq, Eq)]
enum RivalKind {
    /// May be included in the quantity.
    Deduction,
    /// May replace the quantity.
    Quantity,
    /// May multiply the quantity.
    PackSize,
    /// May say that the quantity counts packs.
    Measure,
    /// May say that a whole row is unsent or spoilt.
    Condition,
    /// May replace the name.
    Code,
    /// May send the rows to several locations.
    Place,
    /// May tell rows with one name apart.
    Variant,
}

struct RivalSearch<'a> {
    header: &'a SheetHeader<'a>,
    /// The position of the name's first column.
    item: usize,
    quantity: QuantityColumns,
}

/// Refuses a file for its rivals, or adds a finding for each. `options` are the user's own flags.
pub(super) fn check(
    header: &SheetHeader<'_>,
    options: &MappingArgs,
    sheet: SheetKind,
    notes: &mut Notes,
) -> Result<(), Vec<SheetError>> {
    let field = sheet.quantity();
    let columns = header.position("item").zip(QuantityColumns::named(header, field));
    let Some((item, quantity)) = columns else { return Ok(()) };
    let search = RivalSearch { header, item, quantity };
    let likely = QuantityColumns::likely(header, search.quantity.base);
    let is_delivery = sheet == SheetKind::Delivery;
    let is_quantity_named = options.names(field) || options.names("total");
    // An unusual header needs `--column` anyway, so that flag does not show that a rival was seen.
    let needed_flag = is_delivery
        && is_quantity_named
        && !is_usual_header(header.record.cell(search.quantity.base), field);
    let candidates = header.unread().filter_map(|(at, name)| {
        let is_typed = likely.preferred == Some(at);
        let has_other_note = likely.subtracted.contains(&at)
            || (sheet == SheetKind::List && money::names_quantity(name));
        let of_quantity = is_typed.then_some(RivalKind::Quantity).or_else(|| search.kind_of(name));
        let kind = match of_quantity {
            Some(RivalKind::Condition) if !is_delivery => None,
            Some(kind) if needed_flag => return Some((at, kind, false)),
            Some(_) if is_quantity_named || (has_other_note && !is_delivery) => None,
            None if !options.names("item") => kind_of_name(name, is_delivery),
            kind => kind,
        };
        Some((at, kind?, is_delivery || is_typed))
    });
    let mut errors = Vec::new();
    for (at, kind, is_refused) in candidates.take(CANDIDATES_MAX) {
        let Some(row) = search.first_difference(at, kind) else { continue };
        let name = excerpt(header.record.cell(at));
        let cell = excerpt(row.cell(at));
        let is_signed =
            kind == RivalKind::Deduction && header.units(&row, at).is_ok_and(|it| it < 0);
        let sign = if is_signed { SIGNED } else { "" };
        let advice = search.advice(at, kind, sheet, is_refused);
        let message = format!("{name} has {cell}{sign}. {advice}");
        let finding = SheetError::in_cell(row.number, at, None, message);
        if is_refused {
            errors.push(finding);
        } else {
            notes.push(FindingKind::Columns.note(finding.to_string()));
        }
    }
    for &at in search.quantity.subtracted.iter().filter(|_| is_delivery) {
        let signed = header.rows().find(|row| header.units(row, at).is_ok_and(|it| it < 0));
        notes.extend(signed.map(|row| {
            let name = excerpt(header.record.cell(at));
            let cell = excerpt(row.cell(at));
            format!("row {}: {name} has {cell}{SIGNED}", row.number)
        }));
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

impl RivalSearch<'_> {
    /// Returns the way in which a column with this header could change the quantity.
    fn kind_of(&self, name: &str) -> Option<RivalKind> {
        let is_net = has_word(self.header.record.cell(self.quantity.base), SENT);
        if has_word(name, UNSENT) {
            (!is_net && !has_word(name, SETTINGS)).then_some(RivalKind::Deduction)
        } else if has_word(name, CONDITIONS) {
            Some(RivalKind::Condition)
        } else if has_word(name, OTHER_FIGURES) {
            None
        } else if has_word(name, SPOILT) || names_withheld_units(name) {
            Some(RivalKind::Deduction)
        } else if has_word(name, PACKS) {
            Some(RivalKind::PackSize)
        } else if has_word(name, QUANTITIES) && !has_word(name, ORDERED) {
            Some(RivalKind::Quantity)
        } else {
            has_word(name, MEASURES).then_some(RivalKind::Measure)
        }
    }

    /// Returns the first row whose result the column at `at` could change.
    fn first_difference(&self, at: usize, kind: RivalKind) -> Option<CsvRecord<'_>> {
        let mut first_values = HashMap::new();
        self.header.rows().find(|row| {
            let cell = row.cell(at);
            let item = row.cell(self.item);
            let units = |at| self.header.units(row, at).ok();
            let is_other = |usual: Option<i64>| {
                cell.contains(char::is_numeric) && (usual.is_none() || units(at) != usual)
            };
            let mut varies_within = |group: &str| {
                first_values.entry(group.to_owned()).or_insert_with(|| cell.to_owned()) != cell
            };
            match kind {
                _ if cell.is_empty() || item.is_empty() => false,
                RivalKind::Deduction => is_other(Some(0)) || has_word(cell, "yes y x true ja oui"),
                RivalKind::Quantity => is_other(units(self.quantity.source(row))),
                RivalKind::PackSize => is_other(Some(1)) || has_word(cell, PACKS),
                RivalKind::Measure => has_word(cell, PACKS),
                RivalKind::Condition => {
                    (has_word(cell, UNSENT) || has_word(cell, SPOILT))
                        && units(self.quantity.source(row)) != Some(0)
                }
                RivalKind::Code => cell != item,
                RivalKind::Place => varies_within(""),
                RivalKind::Variant => varies_within(item),
            }
        })
    }

    /// Says how to get each of the two readings.
    fn advice(&self, at: usize, kind: RivalKind, sheet: SheetKind, is_refused: bool) -> String {
        let [rival, item, quantity] =
            [at, self.item, self.quantity.base].map(|at| shell_word(self.header.record.cell(at)));
        let by_item = format!("--column item={item}");
        let by_quantity = format!("--column quantity={quantity}");
        let (change, keep) = match kind {
            RivalKind::Deduction => {
                (format!("{quantity} includes such units, add --subtract {rival}"), by_quantity)
            }
            RivalKind::Quantity => {
                (format!("that replaces {quantity}, add --prefer {rival}"), by_quantity)
            }
            RivalKind::PackSize | RivalKind::Measure => (
                format!("{quantity} counts packs that you sell by the piece, convert it first"),
                by_quantity,
            ),
            RivalKind::Condition => {
                (format!("such units cannot be sold, set their {quantity} to 0"), by_quantity)
            }
            RivalKind::Code => (format!("that names the item, add --column item={rival}"), by_item),
            RivalKind::Place | RivalKind::Variant => {
                (format!("that is part of the name, add {by_item} --column item={rival}"), by_item)
            }
        };
        match sheet {
            SheetKind::Delivery if !is_refused => format!("It is ignored. If {change}"),
            SheetKind::Delivery => format!("If {change}. To ignore the column, add {keep}"),
            // With `--column`, the file's other fields would no longer be read.
            SheetKind::List | SheetKind::Count => format!("If {change}. If not, delete the column"),
        }
    }
}

/// Returns the way in which a column with this header could change the name. Only a delivery note
/// joins its rows unasked.
fn kind_of_name(name: &str, is_delivery: bool) -> Option<RivalKind> {
    if has_word(name, PARENTS) {
        return None;
    }
    let joined = [(PLACES, RivalKind::Place), (VARIANTS, RivalKind::Variant)];
    let joined = joined.into_iter().filter(|_| is_delivery);
    let mut kinds = [(CODES, RivalKind::Code)].into_iter().chain(joined);
    kinds.find(|(words, _)| has_word(name, words)).map(|(_, kind)| kind)
}

//! Finds the sales that seem lost only because the file spells them differently, or twice.
//!
//! A key counts within its item, buyer and region. An export that lacks one of them, or a
//! spreadsheet that has dropped leading zeros, would make every known sale count twice.

use std::collections::{BTreeMap, BTreeSet};

use super::orders::members_of;
use super::{PaidSale, is_sold, region_of, seats_of};
use crate::server::ledger::cart::orphaned_lines;
use crate::server::ledger::{HoldId, HoldState, HoldView, ItemName, Ledger, unquoted};

/// The items of all tenants, by their loose names.
pub(super) struct ItemSpellings {
    items: BTreeMap<String, BTreeSet<ItemName>>,
    tenants: BTreeSet<String>,
}

impl ItemSpellings {
    pub(super) fn of(ledgers: &[Ledger]) -> ItemSpellings {
        let mut all = ItemSpellings { items: BTreeMap::new(), tenants: BTreeSet::new() };
        for item in ledgers.iter().flat_map(Ledger::stock_items) {
            all.tenants.insert(item.name.tenant.clone());
            all.items.entry(loose(&item.name.item)).or_default().insert(item.name);
        }
        all
    }

    /// Returns the item of this name or, if there is none, the items that may be meant.
    pub(super) fn meant_by(&self, name: &ItemName) -> Vec<&ItemName> {
        let Some(similar) = self.items.get(&loose(&name.item)) else { return Vec::new() };
        if let Some(exact) = similar.get(name) {
            return vec![exact];
        }
        // A file without the column `tenant` gets the default one.
        let is_open = name.tenant == "default" || !self.tenants.contains(&name.tenant);
        similar.iter().filter(|it| is_open || it.tenant == name.tenant).collect()
    }
}

/// A hold that a row may mean.
#[derive(Clone)]
pub(super) struct Lookalike {
    /// The key of the hold, or of its cart.
    pub(super) key: String,
    /// The hold, or its cart.
    pub(super) hold: HoldView,
}

/// The rows of one item and loose key, by their loose buyer.
type RowsByBuyer = BTreeMap<Option<String>, Vec<usize>>;

/// Returns, by row, a hold or cart that has the sale's item, and nearly its key and buyer. Holds in
/// `claimed` belong to other rows, and carts in `paid` have a row. Visits each hold once.
pub(super) fn lookalikes(
    ledgers: &[Ledger],
    (sales, spellings): (&[&PaidSale], &ItemSpellings),
    claimed: &BTreeSet<HoldId>,
    paid: &BTreeSet<HoldId>,
) -> BTreeMap<usize, Lookalike> {
    let mut wanted: BTreeMap<String, BTreeMap<&ItemName, RowsByBuyer>> = BTreeMap::new();
    for PaidSale { row, scope, .. } in sales {
        for name in spellings.meant_by(&scope.name) {
            let buyers = wanted.entry(loose(&scope.key)).or_default().entry(name).or_default();
            buyers.entry(scope.buyer.as_deref().map(loose)).or_default().push(*row);
        }
    }
    let mut found = BTreeMap::new();
    for ledger in ledgers.iter().filter(|_| !sales.is_empty()) {
        ledger.visit_keys(&mut |key, view| {
            let Some(items) = wanted.get_mut(&loose(key)) else { return };
            let Some(hold) = view() else { return };
            for name in unclaimed_items(ledgers, &hold, claimed, paid.contains(&hold.id)) {
                let Some(buyers) = items.get_mut(&name) else { continue };
                let rows: Vec<_> = match hold.buyer.as_deref().map(loose) {
                    Some(buyer) => {
                        [Some(buyer), None].iter().filter_map(|it| buyers.remove(it)).collect()
                    }
                    None => std::mem::take(buyers).into_values().collect(),
                };
                let entry = |row| (row, Lookalike { key: key.to_owned(), hold: hold.clone() });
                found.extend(rows.into_iter().flatten().map(entry));
            }
        });
    }
    found
}

/// Returns the items on which a hold or cart has, or will get, units that no row stands for. A cart
/// counts even if it has ended, because a row that means it also means its lines.
fn unclaimed_items(
    ledgers: &[Ledger],
    hold: &HoldView,
    claimed: &BTreeSet<HoldId>,
    is_paid: bool,
) -> Vec<ItemName> {
    let has_units = |hold: &HoldView| hold.state == HoldState::Held || is_sold(hold);
    if hold.cart().is_none() {
        let is_open = has_units(hold) && !claimed.contains(&hold.id);
        return Vec::from_iter(is_open.then(|| hold.name.clone()));
    }
    // The row of a bundle's cart stands for its parts.
    let members = members_of(ledgers, hold).into_iter().filter(|it| !(it.is_part && is_paid));
    let open = members.filter(|member| match &member.hold {
        Some(own) if claimed.contains(&own.id) => false,
        Some(own) => is_paid || member.line.is_none() || hold.is_order() || has_units(own),
        None => !is_paid && has_units(hold),
    });
    open.filter_map(|member| member.name).collect()
}

/// Returns, by row, another row that each `lost` one repeats in another spelling. Of two lost rows,
/// the later is the repetition.
pub(crate) fn repetitions(
    ledgers: &[Ledger],
    mut sales: Vec<&PaidSale>,
    lost: &BTreeSet<usize>,
) -> BTreeMap<usize, usize> {
    sales.sort_by_key(|sale| (lost.contains(&sale.row), sale.row));
    let (mut exact, mut found) = (BTreeMap::new(), BTreeMap::new());
    let mut similar: BTreeMap<_, BTreeMap<Option<String>, usize>> = BTreeMap::new();
    for PaidSale { row, scope, quantity, seats, .. } in sales {
        let place = (&scope.name, region_of(ledgers, scope));
        let same = *exact.entry((place, &scope.buyer, &scope.key)).or_insert(*row);
        let buyers = similar.entry((place, loose(&scope.key), quantity, seats)).or_default();
        let buyer = scope.buyer.as_deref().map(loose);
        let like = match buyer {
            Some(_) => buyers.get(&buyer).or_else(|| buyers.get(&None)),
            None => buyers.values().next(),
        };
        let other = if same == *row { like.copied() } else { Some(same) };
        found.extend(other.filter(|_| lost.contains(row)).map(|other| (*row, other)));
        buyers.entry(buyer).or_insert(*row);
    }
    found
}

/// The facts of a sold line that can tell it from a row when no key leads to it.
#[derive(PartialEq)]
pub(crate) struct LineTraits {
    pub(crate) seats: Vec<String>,
    pub(crate) reference: Option<String>,
    pub(crate) age_ms: u64,
}

impl LineTraits {
    /// The age at which a line's order is forgotten rather than lost: 30 days.
    const OLD_MS: u64 = 30 * 86_400_000;

    /// Returns whether a row of the line's buyer and item may stand for the line. A line can have
    /// a reference of its own, so another reference alone does not make a row a further sale.
    pub(crate) fn may_be(&self, sale: &PaidSale) -> bool {
        if !self.seats.is_empty() && !sale.seats.is_empty() {
            return self.seats.iter().any(|seat| sale.seats.contains(seat));
        }
        let references = self.reference.as_deref().zip(sale.order_reference.as_deref());
        self.age_ms < Self::OLD_MS || references.is_none_or(|(own, row)| loose(own) == loose(row))
    }
}

/// The sold lines whose cart is gone, by item and loose buyer. No key leads to them.
pub(super) struct OrphanedLines(BTreeMap<ItemName, BTreeMap<String, Vec<(HoldId, LineTraits)>>>);

impl OrphanedLines {
    pub(super) fn of(ledgers: &[Ledger]) -> OrphanedLines {
        let now = ledgers.iter().map(|it| it.now().0).max().unwrap_or_default();
        let mut lines: BTreeMap<_, BTreeMap<_, Vec<_>>> = BTreeMap::new();
        for line in orphaned_lines(ledgers) {
            let buyer = loose(line.buyer.as_deref().unwrap_or_default());
            let (seats, age_ms) = (seats_of(&line).to_vec(), now.saturating_sub(line.placed_at.0));
            let traits = LineTraits { seats, reference: line.reference, age_ms };
            lines.entry(line.name).or_default().entry(buyer).or_default().push((line.id, traits));
        }
        OrphanedLines(lines)
    }

    /// Returns a line on this item that a row may stand for.
    pub(super) fn find(&self, name: &ItemName, sale: &PaidSale) -> Option<HoldId> {
        let buyers = self.0.get(name)?;
        let found = match &sale.scope.buyer {
            Some(buyer) => buyers.get(&loose(buyer))?.iter().find(|(_, line)| line.may_be(sale)),
            None => buyers.values().flatten().next(),
        };
        found.map(|(id, _)| *id)
    }
}

/// Removes what spreadsheets and exports add to a name or take from it.
pub(crate) fn loose(name: &str) -> String {
    let name = unquoted(name).unwrap_or(name);
    name.strip_suffix(".0").unwrap_or(name).trim_start_matches(['\'', '#', '0']).to_lowercase()
}

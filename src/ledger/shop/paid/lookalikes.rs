//! Finds the sales that seem lost only because the file spells them differently, or twice.
//!
//! A key is unique only within its item, buyer and region. An export that lacks one of them, or a
//! spreadsheet that has dropped leading zeros, would make every known sale count twice.

use std::collections::{BTreeMap, BTreeSet};

use super::orders::members_of;
use super::shards::{Shards, includes_of, is_cancelled, region_of, seats_of};
use super::spelling::{KeyForm, corrects, damaged_forms, loose};
use super::{PaidSale, SalesMatch};
use crate::holds::record::HoldRecord;
use crate::shop::cart::LinePart;
use crate::{
    HoldId, HoldState, HoldView, ItemName, Ledger, NameRef, SearchPoint, ShardId, unquoted,
};

/// The age at which a line's order is forgotten rather than lost: 30 days.
const OLD_LINE_MS: u64 = 30 * 86_400_000;

/// A position in the search of one tenant's records. It means the same on every node.
pub type LookalikeCursor = (ShardId, SearchPoint);

/// Rows by the [`loose`] form of their buyer.
type RowsByBuyer<'a> = BTreeMap<Option<String>, Vec<&'a PaidSale>>;

/// The lost rows, indexed so that one visit of each record finds all their lookalikes.
#[derive(Default)]
pub(super) struct SoughtRows<'a> {
    /// By loose key and loose item.
    by_key: BTreeMap<KeyForm, BTreeMap<String, RowsByBuyer<'a>>>,
    /// By item and by each part. This finds sold lines whose cart, and so whose key, is gone.
    by_item: BTreeMap<String, RowsByBuyer<'a>>,
}

impl SoughtRows<'_> {
    fn may_mean(&self, ledger: &Ledger, name: NameRef<'_>, record: &HoldRecord<'_>) -> bool {
        let Some(line) = record.parts.get::<LinePart>() else {
            return KeyForm::of_record(record.key).any(|key| self.by_key.contains_key(&key));
        };
        let has_buyer = |rows: &RowsByBuyer<'_>| {
            buyers_like(record.buyer, rows).iter().any(|it| rows.contains_key(it))
        };
        record.confirmed > 0
            && self.by_item.get(name.item).is_some_and(has_buyer)
            && ledger.is_cart(&line.cart, name.tenant).is_none()
    }
}

/// Returns the buyers of the rows that may mean a hold of `buyer`.
fn buyers_like(buyer: Option<&str>, rows: &RowsByBuyer<'_>) -> Vec<Option<String>> {
    match buyer {
        Some(buyer) => damaged_forms(buyer).map(Some).chain([None]).collect(),
        None => rows.keys().cloned().collect(),
    }
}

/// Removes and returns the rows that may mean a hold.
fn take_rows<'a>(
    rows: Option<&mut RowsByBuyer<'a>>,
    hold: &HoldView,
    may_mean: impl Fn(&PaidSale) -> bool,
) -> Vec<&'a PaidSale> {
    let (Some(rows), mut taken) = (rows, Vec::new()) else { return Vec::new() };
    for buyer in buyers_like(hold.buyer.as_deref(), rows) {
        if let Some(rows) = rows.get_mut(&buyer) {
            taken.extend(rows.extract_if(.., |sale| may_mean(sale)));
        }
    }
    taken
}

impl SalesMatch<'_> {
    /// Prepares the search, after all purchases are compared. Returns whether any row needs it.
    pub fn begin_search(&mut self, ledgers: Shards<'_>) -> bool {
        for lost in self.lost.iter().filter(|lost| lost.key.is_none()) {
            let sale = self.by_row[&lost.sale.row];
            let (name, buyer) = (&sale.scope.name, sale.scope.buyer.as_deref().map(loose));
            for key in KeyForm::of_row(&sale.scope.key) {
                let rows = self.sought.by_key.entry(key).or_default().entry(loose(&name.item));
                rows.or_default().entry(buyer.clone()).or_default().push(sale);
            }
            let parts = includes_of(ledgers, name).into_iter().map(|part| part.item);
            for item in parts.chain([name.item.clone()]) {
                let rows = self.sought.by_item.entry(item).or_default();
                rows.entry(buyer.clone()).or_default().push(sale);
            }
        }
        !self.sought.by_key.is_empty()
    }

    /// Searches one page of a tenant's records. Returns the start of the next page.
    pub fn search(
        &mut self,
        ledgers: Shards<'_>,
        tenant: &str,
        (shard, from): LookalikeCursor,
    ) -> Option<LookalikeCursor> {
        let padded = &*self.padded.entry(tenant.to_owned()).or_default();
        let (found, next) = ledgers.at(shard, |ledger| {
            Some(ledger.search_keys(tenant, &from, |item, record| {
                padded.note(record);
                self.sought.may_mean(ledger, NameRef { tenant, item }, record)
            }))
        })?;
        for (key, hold) in found {
            match hold.facts.as_ref().and_then(|facts| facts.line) {
                None => self.list_lookalikes(ledgers, &key, &hold),
                Some(line) if ledgers.find(|it| it.is_cart(&line.cart, tenant)).is_some() => {}
                Some(_) => self.list_orphan(&hold),
            }
        }
        let following = shard.0.checked_add(1).filter(|it| *it < ledgers.count());
        next.map(|point| (shard, point))
            .or(following.map(|it| (ShardId(it), SearchPoint::default())))
    }

    /// Lists the rows that have an item of a hold or cart, and nearly its key and buyer.
    pub(super) fn list_lookalikes(&mut self, ledgers: Shards<'_>, key: &str, hold: &HoldView) {
        if self.renewed.contains(&hold.id) {
            return;
        }
        let is_paid = self.paid_carts.contains(&hold.id);
        let names = unclaimed_items(ledgers, hold, &self.claimed, is_paid);
        for form in KeyForm::of_record(key) {
            let Some(items) = self.sought.by_key.get_mut(&form) else { continue };
            let mut rows = Vec::new();
            for name in &names {
                // A row of an unknown item may lack its tenant, too.
                let may_mean = |it: &PaidSale| {
                    (it.scope.name == *name || !ledgers.has_item(&it.scope.name))
                        && !is_correction(ledgers, it, key, hold)
                };
                rows.extend(take_rows(items.get_mut(&loose(&name.item)), hold, may_mean));
            }
            for sale in rows {
                self.list(sale, looks_like(key, hold));
                self.lookalikes.insert(sale.row, hold.clone());
                if sale.scope.key != unquoted(key).unwrap_or(key) || sale.scope.buyer != hold.buyer
                {
                    self.misspelt.insert(sale.row);
                }
            }
        }
    }

    /// Lists the rows that may stand for a sold line whose cart is gone.
    fn list_orphan(&mut self, line: &HoldView) {
        let rows = self.sought.by_item.get_mut(&line.name.item);
        let may_mean = |it: &PaidSale| it.scope.name.tenant == line.name.tenant && may_be(line, it);
        for sale in take_rows(rows, line, may_mean) {
            let why = format!(
                "it may be {}, a sold line whose cart is gone. If it is a further sale, add it \
                 with `holdfast sales record --further`",
                line.id
            );
            self.list(sale, why);
        }
    }
}

/// Returns whether a row has the right spelling of a misspelt sale that was returned as a whole.
fn is_correction(ledgers: Shards<'_>, sale: &PaidSale, key: &str, hold: &HoldView) -> bool {
    let buyers = [&sale.scope.buyer, &hold.buyer].map(|it| it.as_deref().unwrap_or_default());
    let texts = [[sale.scope.key.as_str(), unquoted(key).unwrap_or(key)], buyers];
    let is_returned = |it: HoldView| it.state == HoldState::Returned;
    texts.iter().any(|[row, stored]| row != stored)
        && texts.iter().all(|[row, stored]| row == stored || corrects(row, stored))
        && members_of(ledgers, hold).into_iter().all(|it| it.hold.is_some_and(is_returned))
}

/// Returns whether a row of the line's buyer and item may stand for the line. A line can have a
/// reference of its own, so another reference alone does not make a row a further sale.
fn may_be(line: &HoldView, sale: &PaidSale) -> bool {
    if !seats_of(line).is_empty() && !sale.seats.is_empty() {
        return seats_of(line).iter().any(|seat| sale.seats.contains(seat));
    }
    let references = line.reference.as_deref().zip(sale.order_reference.as_deref());
    line.now.0.saturating_sub(line.placed_at.0) < OLD_LINE_MS
        || references.is_none_or(|(own, row)| damaged_forms(own).any(|it| it == loose(row)))
}

/// Returns the items on which a hold or cart has, or may get, units that no row stands for. A cart
/// counts even if it has ended, because a row that means it also means its lines.
fn unclaimed_items(
    ledgers: Shards<'_>,
    hold: &HoldView,
    claimed: &BTreeSet<HoldId>,
    is_paid: bool,
) -> Vec<ItemName> {
    if hold.cart().is_none() {
        let is_open = !is_cancelled(hold) && !claimed.contains(&hold.id);
        return Vec::from_iter(is_open.then(|| hold.name.clone()));
    }
    // The row of a bundle's cart stands for its parts.
    let members = members_of(ledgers, hold).into_iter().filter(|it| !(it.is_part && is_paid));
    let open = members
        .filter(|member| member.hold.as_ref().map_or(!is_paid, |own| !claimed.contains(&own.id)));
    open.filter_map(|member| member.name).collect()
}

/// Returns, by row, another row that each `lost` one repeats in another spelling. Of two lost rows,
/// the later is the repetition.
pub(super) fn repetitions(
    ledgers: Shards<'_>,
    mut sales: Vec<&PaidSale>,
    lost: &BTreeSet<usize>,
) -> BTreeMap<usize, usize> {
    sales.sort_by_key(|sale| (lost.contains(&sale.row), sale.row));
    let (mut exact, mut found) = (BTreeMap::new(), BTreeMap::new());
    let mut similar: BTreeMap<_, BTreeMap<Option<String>, usize>> = BTreeMap::new();
    for PaidSale { row, scope, quantity, seats, .. } in sales {
        let place = (&scope.name, region_of(ledgers, scope));
        let same = *exact.entry((place.clone(), &scope.buyer, &scope.key)).or_insert(*row);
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

fn looks_like(key: &str, hold: &HoldView) -> String {
    let buyer = hold.buyer.as_ref().map_or("no buyer".to_owned(), |it| format!("buyer {it:?}"));
    let HoldView { id, name: ItemName { tenant, .. }, region, .. } = hold;
    let Some(item) = hold.name.stock_item() else {
        return format!(
            "it looks like a line of order {id} of tenant {tenant}, with key {key:?} and {buyer}. \
             Give the row exactly these, and that line's region. If this is a further sale, give \
             it another key"
        );
    };
    format!(
        "it looks like hold {id} or a line of it, on {item:?} of tenant {tenant} with key {key:?}, \
         {buyer} and region {region:?}. Give that hold a row with exactly these. If this is a \
         further sale, give it another key"
    )
}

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
    /// Returns whether a row may mean this record. This is a first filter that reads one shard.
    fn may_mean(&self, ledger: &Ledger, name: NameRef<'_>, record: &HoldRecord<'_>) -> bool {
        let Some(line) = record.parts.get::<LinePart>() else {
            return KeyForm::of_record(record.key).any(|key| self.by_key.contains_key(&key));
        };
        // A line is found by its cart's key, unless the line was sold and its cart is gone.
        if record.confirmed == 0 {
            return false;
        }
        let Some(rows) = self.by_item.get(name.item) else { return false };
        let has_buyer = buyers_like(record.buyer, rows).iter().any(|it| rows.contains_key(it));
        has_buyer && !has_cart(ledger, line.cart, name.tenant)
    }
}

/// Returns whether a shard has the record of a line's cart.
fn has_cart(ledger: &Ledger, cart: HoldId, tenant: &str) -> bool {
    ledger.is_cart(&cart, tenant).is_some()
}

/// Returns the buyers of the rows that may mean a hold of `buyer`. A missing buyer, on either
/// side, matches every buyer.
fn buyers_like(buyer: Option<&str>, rows: &RowsByBuyer<'_>) -> Vec<Option<String>> {
    match buyer {
        Some(buyer) => damaged_forms(buyer).map(Some).chain([None]).collect(),
        None => rows.keys().cloned().collect(),
    }
}

/// Removes and returns the rows that may mean a hold.
fn take_rows<'a>(
    rows_by_buyer: &mut RowsByBuyer<'a>,
    hold: &HoldView,
    may_mean: impl Fn(&PaidSale) -> bool,
) -> Vec<&'a PaidSale> {
    let mut taken = Vec::new();
    for buyer in buyers_like(hold.buyer.as_deref(), rows_by_buyer) {
        if let Some(rows) = rows_by_buyer.get_mut(&buyer) {
            taken.extend(rows.extract_if(.., |sale| may_mean(sale)));
        }
    }
    taken
}

impl SalesMatch<'_> {
    /// Prepares the search, after all purchases are compared. Returns whether any row needs it.
    pub fn begin_search(&mut self, ledgers: Shards<'_>) -> bool {
        for lost in self.lost.iter().filter(|lost| lost.has_own_row()) {
            let sale = self.by_row[&lost.sale.row];
            let name = &sale.scope.name;
            let buyer = sale.scope.buyer.as_deref().map(loose);
            for key in KeyForm::of_row(&sale.scope.key) {
                let rows_by_item = self.sought.by_key.entry(key).or_default();
                let rows = rows_by_item.entry(loose(&name.item)).or_default();
                rows.entry(buyer.clone()).or_default().push(sale);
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
        cursor: LookalikeCursor,
    ) -> Option<LookalikeCursor> {
        let (shard, from) = cursor;
        let padded = &*self.padded.entry(tenant.to_owned()).or_default();
        let (found, next) = ledgers.at(shard, |ledger| {
            Some(ledger.search_keys(tenant, &from, |item, record| {
                padded.note(record);
                self.sought.may_mean(ledger, NameRef { tenant, item }, record)
            }))
        })?;
        for (key, hold) in found {
            let Some(line) = hold.facts.as_ref().and_then(|facts| facts.line) else {
                self.list_lookalikes(ledgers, &key, &hold);
                continue;
            };
            // The cart may be on another shard than its line.
            if !ledgers.any(|ledger| has_cart(ledger, line.cart, tenant)) {
                self.list_orphan(&hold);
            }
        }
        if let Some(point) = next {
            return Some((shard, point));
        }
        let next_shard = shard.0.checked_add(1)?;
        (next_shard < ledgers.count()).then(|| (ShardId(next_shard), SearchPoint::default()))
    }

    /// Lists the rows that have an item of a hold or cart, and nearly its key and buyer.
    pub(super) fn list_lookalikes(&mut self, ledgers: Shards<'_>, key: &str, hold: &HoldView) {
        if self.renewed.contains(&hold.id) {
            return;
        }
        let has_row = self.paid_carts.contains(&hold.id);
        let names = unclaimed_items(ledgers, hold, &self.claimed, has_row);
        let stored_key = unquoted(key).unwrap_or(key);
        for form in KeyForm::of_record(key) {
            let Some(rows_by_item) = self.sought.by_key.get_mut(&form) else { continue };
            let mut similar_rows = Vec::new();
            for name in &names {
                let Some(rows) = rows_by_item.get_mut(&loose(&name.item)) else { continue };
                similar_rows.extend(take_rows(rows, hold, |sale| {
                    // A row of an unknown item may lack its tenant, too.
                    let may_mean_item =
                        sale.scope.name == *name || !ledgers.has_item(&sale.scope.name);
                    may_mean_item && !is_correction(ledgers, sale, stored_key, hold)
                }));
            }
            for sale in similar_rows {
                self.list(sale, looks_like(key, hold));
                self.lookalikes.insert(sale.row, hold.clone());
                if sale.scope.key != stored_key || sale.scope.buyer != hold.buyer {
                    self.misspelt.insert(sale.row);
                }
            }
        }
    }

    /// Lists the rows that may stand for a sold line whose cart is gone.
    fn list_orphan(&mut self, line: &HoldView) {
        let Some(rows) = self.sought.by_item.get_mut(&line.name.item) else { return };
        let may_mean = |sale: &PaidSale| {
            sale.scope.name.tenant == line.name.tenant && may_stand_for(sale, line)
        };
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
fn is_correction(ledgers: Shards<'_>, sale: &PaidSale, stored_key: &str, hold: &HoldView) -> bool {
    let row_key = sale.scope.key.as_str();
    let row_buyer = sale.scope.buyer.as_deref().unwrap_or_default();
    let stored_buyer = hold.buyer.as_deref().unwrap_or_default();
    if row_key == stored_key && row_buyer == stored_buyer {
        return false;
    }
    let is_right = |row: &str, stored: &str| row == stored || corrects(row, stored);
    if !is_right(row_key, stored_key) || !is_right(row_buyer, stored_buyer) {
        return false;
    }
    let mut members = members_of(ledgers, hold).into_iter();
    members.all(|member| member.hold.is_some_and(|hold| hold.state == HoldState::Returned))
}

/// Returns whether a row of the line's buyer and item may stand for the line. A line can have a
/// reference of its own, so another reference alone does not make a row a further sale.
fn may_stand_for(sale: &PaidSale, line: &HoldView) -> bool {
    if !seats_of(line).is_empty() && !sale.seats.is_empty() {
        return seats_of(line).iter().any(|seat| sale.seats.contains(seat));
    }
    let age_ms = line.now.0.saturating_sub(line.placed_at.0);
    if age_ms < OLD_LINE_MS {
        return true;
    }
    let Some(line_reference) = line.reference.as_deref() else { return true };
    let Some(row_reference) = sale.order_reference.as_deref() else { return true };
    damaged_forms(line_reference).any(|form| form == loose(row_reference))
}

/// Returns the items on which a hold or cart has, or may get, units that no row stands for. A cart
/// counts even if it has ended, because a row that means it also means its lines.
fn unclaimed_items(
    ledgers: Shards<'_>,
    hold: &HoldView,
    claimed: &BTreeSet<HoldId>,
    cart_has_row: bool,
) -> Vec<ItemName> {
    if hold.cart().is_none() {
        if is_cancelled(hold) || claimed.contains(&hold.id) {
            return Vec::new();
        }
        return vec![hold.name.clone()];
    }
    let mut items = Vec::new();
    for member in members_of(ledgers, hold) {
        // The row of a bundle's cart stands for its parts.
        if member.is_part && cart_has_row {
            continue;
        }
        let is_claimed = match &member.hold {
            Some(hold) => claimed.contains(&hold.id),
            None => cart_has_row,
        };
        if !is_claimed {
            items.extend(member.name);
        }
    }
    items
}

/// Returns, by row, another row that each `lost` one repeats in another spelling. Of two lost rows,
/// the later is the repetition.
pub(super) fn repetitions(
    ledgers: Shards<'_>,
    mut sales: Vec<&PaidSale>,
    lost: &BTreeSet<usize>,
) -> BTreeMap<usize, usize> {
    // Lost rows come last, so that each is compared with all rows that are not lost.
    sales.sort_by_key(|sale| (lost.contains(&sale.row), sale.row));
    let mut first_row_by_key = BTreeMap::new();
    let mut first_rows_by_loose_key: BTreeMap<_, BTreeMap<Option<String>, usize>> = BTreeMap::new();
    let mut repeated = BTreeMap::new();
    for sale in sales {
        let PaidSale { row, scope, quantity, seats, .. } = sale;
        // Two rows have the same key if one names the default region and the other names none.
        let region = region_of(ledgers, scope);
        let exact_key = (&scope.name, region.clone(), &scope.buyer, &scope.key);
        let first_with_key = *first_row_by_key.entry(exact_key).or_insert(*row);

        // A row with a similar key is a repetition only if it also has the same units.
        let loose_key = (&scope.name, region, loose(&scope.key), quantity, seats);
        let first_row_by_buyer = first_rows_by_loose_key.entry(loose_key).or_default();
        let buyer = scope.buyer.as_deref().map(loose);
        let first_similar = match buyer {
            Some(_) => first_row_by_buyer.get(&buyer).or_else(|| first_row_by_buyer.get(&None)),
            None => first_row_by_buyer.values().next(),
        };

        if lost.contains(row) {
            if first_with_key != *row {
                repeated.insert(*row, first_with_key);
            } else if let Some(&other) = first_similar {
                repeated.insert(*row, other);
            }
        }
        first_row_by_buyer.entry(buyer).or_insert(*row);
    }
    repeated
}

/// Returns the reason to list a row that resembles `hold`.
fn looks_like(key: &str, hold: &HoldView) -> String {
    let buyer = match &hold.buyer {
        Some(buyer) => format!("buyer {buyer:?}"),
        None => "no buyer".to_owned(),
    };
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

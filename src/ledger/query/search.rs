//! Finds a buyer's holds, or the unshipped sales, among a tenant's items on this shard, in steps.
//!
//! A buyer's records lie in one slot of each bucket that `holds/bucket/buyers.rs` lists, and a
//! slot's sums show whether it has unshipped units. A step reads such slots in the order of their
//! items' names. It never reads another tenant's records.

use std::ops::Bound;

use super::find::HoldFilter;
use crate::holds::key::hashes::slot_of;
use crate::{BucketId, HoldState, HoldView, ItemRef, Ledger, NameRef};

/// The work of one step, in records read. The shard waits for the step.
const STEP_COST_MAX: usize = 4_096;
/// An item takes several cache misses, and so does each of its buckets.
const ITEM_COST: usize = 2;
const BUCKET_COST: usize = 2;
/// The view of a hold takes several allocations.
const HOLD_COST: usize = 32;
/// Each step sorts a buyer's buckets. From this many on, it visits all items in turn instead.
const SORTED_MAX: usize = 2_048;

/// The holds to find.
#[derive(Debug, Clone, Copy, Default)]
pub struct HoldSearch<'a> {
    pub tenant: &'a str,
    pub item: Option<&'a str>,
    pub buyer: Option<&'a str>,
    pub state: Option<HoldState>,
    pub only_unshipped: bool,
}

/// A position in the order of a search. It means the same on every shard and replica, and stays
/// valid when its item is deleted. The default is the start.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SearchPoint {
    pub item: String,
    pub bucket: BucketId,
    /// The position among the searched slots. A buyer has only one.
    pub slot: u16,
    pub sequence: u64,
}

impl HoldSearch<'_> {
    /// Returns the position of a hold.
    pub fn point_of(&self, hold: &HoldView) -> SearchPoint {
        let item = hold.name.item.clone();
        let slot = self.buyer.map_or(hold.id.slot, |_| 0);
        SearchPoint { item, bucket: hold.id.bucket, slot, sequence: hold.id.sequence }
    }
}

/// The holds in one stretch of a search, in its order.
#[derive(Debug, PartialEq, Eq)]
pub struct FoundHolds {
    pub holds: Vec<HoldView>,
    /// The first position after the stretch; `None` at the end of the search.
    pub next: Option<SearchPoint>,
}

impl Ledger {
    /// Searches from `from` on for a bounded time. The result's `next` is greater than `from`.
    pub fn search_holds(&self, search: HoldSearch<'_>, from: &SearchPoint) -> FoundHolds {
        let HoldSearch { tenant, item: only, buyer, state, only_unshipped } = search;
        let filter = HoldFilter { buyer, state };
        let own = buyer.map(|buyer| slot_of(buyer, self.context.settings.slots));
        let mut holds = Vec::new();
        let mut left = STEP_COST_MAX;
        let first = only.unwrap_or_default().max(&from.item);
        let items = self.searched_items(tenant, buyer.filter(|_| only.is_none()), first);
        for (name, key) in items.take_while(|(name, _)| only.is_none_or(|only| only == *name)) {
            let at = |(bucket, slot), sequence| SearchPoint {
                item: name.into(),
                bucket,
                slot,
                sequence,
            };
            if left == 0 {
                return FoundHolds { holds, next: Some(at((BucketId(0), 0), 0)) };
            }
            left = left.saturating_sub(ITEM_COST);
            let start = (name == from.item).then_some((from.bucket, from.slot));
            for bucket in self.buckets_of(key) {
                left = left.saturating_sub(BUCKET_COST);
                if only_unshipped
                    && (!bucket.has_stock() || bucket.shipped() == bucket.stock.sold())
                {
                    continue;
                }
                let all = bucket.holds.slots.iter().take_while(|_| own.is_none());
                for (slot, records) in all.chain(own.and_then(|it| Some((it, bucket.slot(it)?)))) {
                    let here = (bucket.key.bucket, own.map_or(slot, |_| 0));
                    if Some(here) < start {
                        continue;
                    }
                    if (only_unshipped && records.shipped == records.units.sold)
                        || filter.skips(records)
                    {
                        left = left.saturating_sub(1);
                        continue;
                    }
                    let first = if Some(here) == start { from.sequence } else { 0 };
                    let may_skip = only_unshipped && first == 0;
                    let first = if may_skip { records.unshipped_from() } else { first };
                    for (sequence, record) in records.records_from(first) {
                        if left == 0 {
                            return FoundHolds { holds, next: Some(at(here, sequence)) };
                        }
                        left = left.saturating_sub(1);
                        if filter.names(&record, self.context.now.0)
                            && (!only_unshipped || record.awaits_shipment())
                            && let Some(item) = self.items.get(&key)
                            && (!only_unshipped || item.ships() || record.is_line())
                        {
                            left = left.saturating_sub(HOLD_COST);
                            holds.push(*self.view(item, bucket, slot, sequence, &record));
                        }
                    }
                }
            }
        }
        FoundHolds { holds, next: None }
    }

    /// Iterates over a tenant's items from `first` on, by name. May skip those that lack `buyer`.
    fn searched_items<'a>(
        &'a self,
        tenant: &'a str,
        buyer: Option<&str>,
        first: &str,
    ) -> Box<dyn Iterator<Item = (&'a str, ItemRef)> + 'a> {
        let listed = |it| Vec::from_iter(self.context.items_of_buyer(tenant, it).take(SORTED_MAX));
        let Some(keys) = buyer.map(listed).filter(|keys| keys.len() < SORTED_MAX) else {
            return Box::new(self.names.with_book(tenant, Bound::Included(first)));
        };
        let named = |key| Some((&*self.items.get(&key)?.record.name.item, key));
        let mut items = Vec::from_iter(keys.into_iter().filter_map(named));
        items.retain(|(name, _)| *name >= first);
        items.sort_unstable();
        items.dedup();
        // A deleted item keeps its records for a while, and hashes collide.
        let owner = move |item| self.named(NameRef { tenant, item }).map(|(key, _)| key);
        Box::new(items.into_iter().filter(move |(name, key)| owner(*name) == Some(*key)))
    }
}

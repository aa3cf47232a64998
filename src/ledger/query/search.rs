//! Finds a buyer's holds, or the unshipped sales, among a tenant's items on this shard, in steps.
//!
//! There is no index. A buyer's records lie in one slot of each bucket, and a slot's sums show
//! whether it has unshipped units. A step reads such slots of the tenant's buckets in turn. It
//! never visits another tenant's item.

use std::ops::Bound;

use super::find::HoldFilter;
use crate::cart::LinePart;
use crate::key::hashes::slot_of;
use crate::{BucketId, HoldState, HoldView, Ledger};

/// The work of one step, in records read. The shard waits for the step.
const STEP_COST_MAX: usize = 4_096;
/// An item takes several cache misses, and so does each of its buckets.
const ITEM_COST: usize = 2;
const BUCKET_COST: usize = 2;
/// The view of a hold takes several allocations.
const HOLD_COST: usize = 32;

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
        let (item, slot) = (hold.name.item.clone(), self.buyer.map_or(hold.id.slot, |_| 0));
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
    #[doc(hidden)]
    pub fn search_holds(&self, search: HoldSearch<'_>, from: &SearchPoint) -> FoundHolds {
        let HoldSearch { tenant, item: only, buyer, state, only_unshipped } = search;
        let filter = HoldFilter { buyer, state };
        let own = buyer.map(|buyer| slot_of(buyer, self.context.settings.slots));
        let (mut holds, mut left) = (Vec::new(), STEP_COST_MAX);
        let first = Bound::Included(only.unwrap_or_default().max(&from.item));
        let items = self.names.with_book(tenant, first);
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
                if only_unshipped && (!bucket.has_stock() || bucket.shipped() == bucket.stock.sold)
                {
                    continue;
                }
                let all = bucket.holds.slots.iter().take_while(|_| own.is_none());
                for (slot, records) in all.chain(own.and_then(|it| Some((it, bucket.slot(it)?)))) {
                    let here = (bucket.key.bucket, own.map_or(slot, |_| 0));
                    if Some(here) < start {
                        continue;
                    }
                    if only_unshipped && records.shipped == records.units.1 {
                        left = left.saturating_sub(1);
                        continue;
                    }
                    let first = if Some(here) == start { from.sequence } else { 0 };
                    for (sequence, record) in records.records_from(first) {
                        if left == 0 {
                            return FoundHolds { holds, next: Some(at(here, sequence)) };
                        }
                        left = left.saturating_sub(1);
                        if filter.names(&record, self.context.now.0)
                            && (!only_unshipped || record.awaits_shipment())
                            && let Some(item) = self.items.get(&key)
                            && (!only_unshipped || item.ships() || record.parts.has::<LinePart>())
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
}

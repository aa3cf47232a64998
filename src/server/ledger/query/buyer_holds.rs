//! Finds a buyer's holds among all of a tenant's items on this shard, in short steps.
//!
//! There is no index. A buyer's records lie in one slot of each bucket, so a step reads that slot
//! of the tenant's buckets in turn. It never visits another tenant's item.

use std::ops::Bound;

use super::find::HoldFilter;
use crate::server::ledger::key::hashes::slot_of;
use crate::server::ledger::{BucketId, HoldState, HoldView, Ledger};

/// The work of one step, in records read. The shard waits for the step.
const STEP_COST_MAX: usize = 4_096;
/// An item takes several cache misses, and so does each of its buckets.
const ITEM_COST: usize = 2;
const BUCKET_COST: usize = 2;
/// The view of a hold takes several allocations.
const HOLD_COST: usize = 32;

/// The holds to find.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BuyerSearch<'a> {
    pub(crate) tenant: &'a str,
    pub(crate) buyer: &'a str,
    pub(crate) state: Option<HoldState>,
}

/// A position in the order of a search. It means the same on every shard and replica, and stays
/// valid when its item is deleted. The default is the start.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SearchPoint {
    pub(crate) item: String,
    pub(crate) bucket: BucketId,
    /// The sequence within the buyer's slot.
    pub(crate) sequence: u64,
}

impl SearchPoint {
    /// Returns the position of a hold.
    pub(crate) fn of(hold: &HoldView) -> SearchPoint {
        let item = hold.name.item.clone();
        SearchPoint { item, bucket: hold.id.bucket, sequence: hold.id.sequence }
    }
}

/// The holds in one stretch of a search, in its order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BuyerHolds {
    pub(crate) holds: Vec<HoldView>,
    /// The first position after the stretch; `None` at the end of the search.
    pub(crate) next: Option<SearchPoint>,
}

impl Ledger {
    /// Searches from `from` on for a bounded time. The result's `next` is greater than `from`.
    pub(crate) fn buyer_holds(&self, search: BuyerSearch<'_>, from: &SearchPoint) -> BuyerHolds {
        let filter = HoldFilter { buyer: Some(search.buyer), state: search.state };
        let slot = slot_of(search.buyer, self.context.settings.slots);
        let (mut holds, mut left) = (Vec::new(), STEP_COST_MAX);
        for (name, key) in self.names.of_tenant(search.tenant, Bound::Included(&from.item)) {
            let at = |bucket, sequence| Some(SearchPoint { item: name.into(), bucket, sequence });
            if left == 0 {
                return BuyerHolds { holds, next: at(BucketId(0), 0) };
            }
            left = left.saturating_sub(ITEM_COST);
            let start = (name == from.item).then_some(from);
            for bucket in self.buckets_of(key) {
                let id = bucket.key.bucket;
                let first = match start {
                    Some(start) if id < start.bucket => continue,
                    Some(start) if id == start.bucket => start.sequence,
                    Some(_) | None => 0,
                };
                left = left.saturating_sub(BUCKET_COST);
                let Some(records) = bucket.slot(slot) else { continue };
                for (sequence, record) in records.records_from(first) {
                    if left == 0 {
                        return BuyerHolds { holds, next: at(id, sequence) };
                    }
                    left = left.saturating_sub(1);
                    if filter.names(&record, self.context.now.0)
                        && let Some(item) = self.items.get(&key)
                    {
                        left = left.saturating_sub(HOLD_COST);
                        holds.push(*self.view(item, bucket, slot, sequence, &record));
                    }
                }
            }
        }
        BuyerHolds { holds, next: None }
    }
}

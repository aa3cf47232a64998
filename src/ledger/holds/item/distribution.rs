//! The facts from which the home shard's leader distributes an item's stock over its buckets
//! (`server/transfer/distribution.rs`).
//!
//! A bucket may be below its share because it has lent units, or because its quota has risen. The
//! counters cannot tell which, so the item remembers that its quotas have *moved* until the leader
//! reports them met. That is replicated state, and a new leader continues the work.

use super::lookup::first_bucket;
use crate::{BucketId, ItemRef, ItemView, Ledger, Rule};

/// An item, with the work that its home shard has noted for its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distribution {
    pub item: ItemView,
    /// Whether the stock must follow the quotas again, whatever each bucket has had before.
    pub has_moved_quotas: bool,
    /// The units that bucket 0 keeps for other buckets (`stock/pledge.rs`).
    pub pledges: Vec<(BucketId, u64)>,
}

impl Ledger {
    /// Returns `None` unless the item is at home here.
    pub fn distribution_of(&self, key: ItemRef) -> Option<Distribution> {
        let stored = self.live_item(key)?;
        Some(Distribution {
            item: stored.view(key)?,
            has_moved_quotas: stored.record.has_moved_quotas,
            pledges: self.buckets.get(&first_bucket(key))?.stock.pledges().collect(),
        })
    }

    /// Asks for a new distribution, after a quota of an item with several regions has changed.
    pub(crate) fn note_moved_quotas(&mut self, key: ItemRef) {
        if !self.follows(Rule::MovedQuotasAskForDistribution) {
            return;
        }
        let Some(item) = self.items.get(&key) else { return };
        if item.record.regions.len() <= 1 || item.is_collapsed() {
            return;
        }
        if let Some(item) = self.touch_item(key) {
            item.record.has_moved_quotas = true;
        }
    }
}

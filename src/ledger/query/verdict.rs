//! The reads with which a node compares a sold-out verdict with its own replicas.

use crate::{BucketRef, ItemRef, Ledger, NameRef, RegionOrdinal};

impl Ledger {
    /// Returns the revision that the copies of a spread item must have. Returns `None` unless this
    /// is the item's home, and a verdict can decide its refusals: it has no pool and no draw.
    pub fn config_for_verdict(&self, name: NameRef<'_>, wanted: ItemRef) -> Option<u64> {
        let (key, item) = self.named(name).filter(|(key, _)| *key == wanted)?;
        let is_spread = !item.sells_from_one_bucket() && !self.has_pool(key);
        if !is_spread || item.draw_rules().is_some() || item.record.invariant_broken {
            return None;
        }
        Some(item.record.home.as_ref()?.config)
    }

    /// Returns whether an item or its copy has the rules and the mode of the revision `config`.
    pub fn has_config(&self, item: ItemRef, config: u64) -> bool {
        self.live_item(item).is_some_and(|item| item.record.revision >= config)
    }

    /// Returns a bucket's [`crate::Level::credits`], if it has no unit that a region could get.
    pub fn credits_if_dry(&self, bucket: BucketRef, region: RegionOrdinal) -> Option<u64> {
        let bucket = self.buckets.get(&bucket)?;
        let now = self.now().0;
        let free = if bucket.region == region {
            bucket.sellable(now)
        } else {
            bucket.stock.lendable(bucket.due(now))
        };
        (free == 0).then(|| bucket.stock.credits())
    }
}

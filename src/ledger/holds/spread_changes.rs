//! Lists the spread items that have changed, so that no background task polls idle ones.
//!
//! The lists are not stored, not in the digest, and never read by a command. Each names an item or
//! a bucket once, so a ledger that nobody asks keeps at most one element for each.

use std::collections::{BTreeMap, BTreeSet};

use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::first_bucket;
use crate::{BucketRef, ItemRef, Ledger};

/// The changes of spread items that the shard's tasks have not taken yet.
#[derive(Debug, Default)]
pub struct SpreadChanges {
    /// Items at home here that were changed or loaded.
    layouts: BTreeSet<ItemRef>,
    /// Changed buckets, with their held and sold units before the first change, if known.
    buckets: BTreeMap<BucketRef, Option<u64>>,
}

impl SpreadChanges {
    /// Notes a changed bucket, unless the ledger balances it. Call this before the running totals
    /// count it.
    pub(crate) fn note_bucket(&mut self, bucket: &Bucket, item: &StoredItem) {
        if !item.sells_from_one_bucket() && !bucket.is_pooled {
            self.buckets.entry(bucket.key).or_default().get_or_insert(bucket.counted_given());
        }
    }

    /// Notes a changed item. Its quotas may differ now, and bucket 0 must meet them.
    pub(crate) fn note_item(&mut self, key: ItemRef, item: &StoredItem) {
        if item.record.layout.len() > 1 && item.record.home.is_some() {
            self.layouts.insert(key);
            self.buckets.entry(first_bucket(key)).or_default();
        }
    }

    /// Notes the spread items of a freshly loaded ledger.
    pub(crate) fn note_loaded(&mut self, items: &BTreeSet<ItemRef>) {
        self.layouts.clone_from(items);
    }

    pub fn has_layouts(&self) -> bool {
        !self.layouts.is_empty()
    }

    pub fn has_buckets(&self) -> bool {
        !self.buckets.is_empty()
    }

    /// Takes up to `limit` items whose layout may have changed.
    pub fn take_layouts(&mut self, limit: usize) -> Vec<ItemRef> {
        std::iter::from_fn(|| self.layouts.pop_last()).take(limit).collect()
    }

    /// Takes up to `limit` changed buckets, with their held and sold units before the change.
    pub fn take_buckets(&mut self, limit: usize) -> Vec<(BucketRef, Option<u64>)> {
        std::iter::from_fn(|| self.buckets.pop_last()).take(limit).collect()
    }
}

impl Ledger {
    /// Returns the changes of spread items that have not been taken.
    pub fn spread_changes(&self) -> &SpreadChanges {
        &self.context.spread_changes
    }

    /// Returns the changes of spread items, in order to take them.
    pub fn spread_changes_mut(&mut self) -> &mut SpreadChanges {
        &mut self.context.spread_changes
    }

    /// Returns whether an item that this shard has had is deleted. On the home shard, an item whose
    /// creation is not applied yet does not count as deleted.
    pub fn is_deleted(&self, item: ItemRef) -> bool {
        let is_to_come = item.home == self.context.shard && item.item.0 >= self.next_item;
        !is_to_come && self.live_item(item).is_none()
    }
}

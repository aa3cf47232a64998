//! Passes the ledger's lists of changed spread items to the shard's background tasks.

use holdfast_ledger::{BucketRef, ItemRef, SpreadChanges};

use super::Replica;

impl Replica {
    /// Takes up to `limit` items whose layout may have changed.
    pub(crate) fn take_changed_layouts(&self, limit: usize) -> Vec<ItemRef> {
        self.take_changes(SpreadChanges::has_layouts, |changes| changes.take_layouts(limit))
    }

    /// Takes up to `limit` changed buckets, with their held and sold units before the change.
    pub(crate) fn take_changed_buckets(&self, limit: usize) -> Vec<(BucketRef, Option<u64>)> {
        self.take_changes(SpreadChanges::has_buckets, |changes| changes.take_buckets(limit))
    }

    /// Takes the write lock only if there is a change, because it waits for every reader.
    fn take_changes<T>(
        &self,
        exist: impl FnOnce(&SpreadChanges) -> bool,
        take: impl FnOnce(&mut SpreadChanges) -> Vec<T>,
    ) -> Vec<T> {
        if !exist(self.read().ledger.spread_changes()) {
            return Vec::new();
        }
        take(self.state.write().ledger.spread_changes_mut())
    }
}

//! Local regions: buckets that share one log, and so sell like one shelf.
//!
//! An item is *pooled* if it has several regions, each with one bucket on the item's home shard
//! ([`Rule::LocalBucketsArePooled`]). A collapse does not change that. Each bucket keeps its own
//! counters and records, so the audit is that of any spread item. But no command waits for another
//! entry:
//!
//! | step | file |
//! |---|---|
//! | 1. The check plans all lines on a [`Pool`], and moves nothing. | `check.rs` |
//! | 2. A bucket borrows the units that it lacks, by all steps of a transfer. | `loans.rs` |
//! | 3. After the command, free units cover a shortage, and then fill the floors. | `balance.rs` |
//!
//! So between two commands no unit is in transit or pledged, and no floor lacks a unit that another
//! bucket has available and can spare. `stock/pool.rs` says what a region can buy. It does not rely
//! on step 3, so units count for the right region from the moment at which their hold is due.

mod balance;
mod check;
mod loans;

pub(crate) use self::check::PlannedUnits;
pub(crate) use self::loans::PoolNeeds;
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::first_bucket;
use crate::stock::Pool;
use crate::{ItemRef, Ledger, NameRef, Rule};

impl Bucket {
    /// Returns the bucket's position in its pool. A pooled item has all its buckets, in order.
    fn position(&self) -> usize {
        usize::from(self.key.bucket.0)
    }
}

impl Ledger {
    /// Returns whether this shard decides alone about all units of an item with several regions.
    pub fn is_pooled(&self, name: NameRef<'_>) -> bool {
        self.named(name).is_some_and(|(key, _)| self.has_pool(key))
    }

    pub(crate) fn has_pool(&self, key: ItemRef) -> bool {
        self.buckets.get(&first_bucket(key)).is_some_and(|bucket| bucket.is_pooled)
    }

    /// Returns the bucket that takes a region's new holds, if the item is pooled.
    pub(crate) fn pooled_bucket_of(
        &self,
        key: ItemRef,
        item: &StoredItem,
        region: Option<&str>,
    ) -> Option<&Bucket> {
        self.buckets.get(&item.bucket_of_line(key, region)).filter(|bucket| bucket.is_pooled)
    }

    /// Returns the pool of an item, in which each bucket has got `given_back` units back.
    fn pool_of(&self, key: ItemRef, given_back: impl Fn(&Bucket) -> u64) -> Pool {
        let now = self.now().0;
        // A command sweeps before it takes units, and is then checked again (`sweep_pool`).
        let can_sweep = self.context.sweeps_left > 0;
        let shares = self.buckets_of(key).map(|bucket| {
            let due = if can_sweep { bucket.due(now) } else { 0 };
            bucket.stock.pool_share(due.saturating_add(given_back(bucket)))
        });
        Pool::of(shares.collect())
    }

    /// Returns whether an item has the layout of a pool, whatever the rules.
    pub(crate) fn has_local_regions(&self, item: &StoredItem) -> bool {
        let record = &item.record;
        let buckets = record.layout.len();
        record.home.is_some()
            && buckets > 1
            && buckets == record.regions.len()
            && self.has_all_buckets(item)
    }

    /// Returns whether every bucket of an item is on this shard.
    pub(crate) fn has_all_buckets(&self, item: &StoredItem) -> bool {
        item.record.layout.iter().all(|place| place.shard == self.context.shard)
    }

    /// Derives [`Bucket::is_pooled`] for an item whose layout may have changed.
    pub(crate) fn mark_pool(&mut self, key: ItemRef) {
        let Some(item) = self.items.get(&key) else { return };
        let is_pooled = self.follows(Rule::LocalBucketsArePooled) && self.has_local_regions(item);
        for bucket in self.buckets.of_item_mut(key) {
            bucket.is_pooled = is_pooled;
        }
        if is_pooled {
            self.context.note_changed_pool(key);
        }
    }

    /// Marks the pools of a freshly loaded ledger, whose totals are counted.
    pub(crate) fn load_pools(&mut self) {
        for key in self.spread_at_home() {
            self.mark_pool(key);
        }
        // They were balanced before they were stored.
        self.context.changed_pools.clear();
    }

    /// Pools the existing items, in the entry that switches to their rule. That also completes
    /// their open transfers.
    pub(crate) fn begin_pools(&mut self) {
        for key in self.spread_at_home() {
            self.mark_pool(key);
            self.cover_claims(first_bucket(key));
        }
    }

    fn spread_at_home(&self) -> Vec<ItemRef> {
        Vec::from_iter(self.context.totals.spread.iter().copied())
    }
}

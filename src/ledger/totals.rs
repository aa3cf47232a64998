//! Running sums over all buckets, and a ranking of the buckets by activity.
//!
//! Status calls read these instead of walking the buckets under the ledger's lock. They are derived
//! state: not stored, not in the digest, and never read by a command.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::bucket::Bucket;
use super::item::{ItemKey, StoredItem};
use super::{BucketRef, Figures, Ledger, UnixMs};

/// The rank of a bucket; greater is busier. Both parts are coarse, so the ranking rarely changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ActivityRank {
    /// The minute since 1970 in which held or sold units last changed; 0 if not since loading.
    minute: u64,
    /// The order of magnitude of the held and sold units.
    magnitude: u32,
}

/// The values with which a bucket is currently counted.
#[derive(Debug, Default)]
pub(super) struct TotalsShare {
    counters: [u64; 6],
    /// The hash of the tenant, and the rank.
    ranked: Option<(u64, ActivityRank)>,
}

#[derive(Debug, Default)]
pub(super) struct RunningTotals {
    /// The sums of [`counters`]. 128 bits cannot overflow.
    sums: [u128; 6],
    /// Includes every item with a broken invariant, and may include erased items.
    broken: BTreeSet<ItemKey>,
    /// The items and copies that have a draw.
    pub(super) with_draws: BTreeSet<ItemKey>,
    /// Buckets that have had holds, by the hash of their tenant and their rank.
    ranking: BTreeSet<((u64, ActivityRank), BucketRef)>,
}

fn counters(Bucket { stock, counts, .. }: &Bucket) -> [u64; 6] {
    [stock.held, stock.sold, stock.available, counts.held, counts.sold, counts.ended]
}

impl RunningTotals {
    /// Counts a bucket that was changed or loaded.
    pub(super) fn count_bucket(&mut self, bucket: &mut Bucket, tenant: &str, now: UnixMs) {
        let new @ [held, sold, ..] = counters(bucket);
        let share = &mut bucket.totals_share;
        let old @ [old_held, old_sold, ..] = std::mem::replace(&mut share.counters, new);
        self.replace(old, new);
        let magnitude = held.saturating_add(sold).max(1).ilog10();
        let rank = ActivityRank { minute: now.0 / 60_000, magnitude };
        if (held, sold) != (old_held, old_sold) && share.ranked.is_none_or(|old| old.1 != rank) {
            let ranked = (xxh3_64(tenant.as_bytes()), rank);
            if let Some(old) = share.ranked.replace(ranked) {
                self.ranking.remove(&(old, bucket.key));
            }
            self.ranking.insert((ranked, bucket.key));
        }
    }

    pub(super) fn remove_bucket(&mut self, bucket: &Bucket) {
        self.replace(bucket.totals_share.counters, [0; 6]);
        if let Some(ranked) = bucket.totals_share.ranked {
            self.ranking.remove(&(ranked, bucket.key));
        }
    }

    /// Counts an item that was changed or loaded.
    pub(super) fn count_item(&mut self, key: ItemKey, item: &StoredItem) {
        if item.draw_rules().is_some() {
            self.with_draws.insert(key);
        }
        if item.record.invariant_broken {
            self.broken.insert(key);
        } else {
            self.broken.remove(&key);
        }
    }

    fn replace(&mut self, old: [u64; 6], new: [u64; 6]) {
        for ((sum, old), new) in self.sums.iter_mut().zip(old).zip(new) {
            *sum = sum.wrapping_sub(old.into()).wrapping_add(new.into());
        }
    }
}

impl Ledger {
    /// Returns counts for metrics, at a cost that grows with neither holds nor items.
    pub fn figures(&self) -> Figures {
        let totals = &self.books.totals;
        let [units_held, units_sold, units_available, holds_held, holds_sold, holds_ended] =
            totals.sums.map(|sum| u64::try_from(sum).unwrap_or(u64::MAX));
        let broken = totals.broken.iter().filter(|key| self.items.contains_key(key));
        Figures {
            items: self.names.len() as u64,
            holds_held: holds_held.saturating_sub(self.waiting_figures().totals.holds),
            holds_sold,
            holds_ended,
            units_held,
            units_sold,
            units_available,
            expired: self.books.expired,
            pages_dirty: self.books.pages.dirty_count(),
            invariant_broken: broken.count() as u64,
        }
    }

    /// Returns the names of up to `limit` of a tenant's items with holds here, the busiest first.
    pub(crate) fn busiest_items(&self, tenant: &str, limit: usize) -> Vec<(ActivityRank, String)> {
        let hash = xxh3_64(tenant.as_bytes());
        let bound = |minute| ((hash, ActivityRank { minute, magnitude: 0 }), BucketRef::default());
        let ranked = self.books.totals.ranking.range(bound(0)..bound(u64::MAX)).rev();
        let mut seen = BTreeSet::new();
        let items = ranked.filter_map(|((_, rank), bucket)| {
            let key = (bucket.home, bucket.item);
            let record = &self.items.get(&key)?.record;
            let is_wanted = record.name.tenant == tenant && !record.retired && seen.insert(key);
            is_wanted.then(|| (*rank, record.name.item.clone()))
        });
        items.take(limit).collect()
    }

    /// Counts all buckets and items of a freshly loaded ledger.
    pub(super) fn load_totals(&mut self) {
        let totals = &mut self.books.totals;
        for (key, bucket) in &mut self.buckets {
            let item = self.items.get(&(key.home, key.item));
            let tenant = item.map_or("", |item| &item.record.name.tenant);
            totals.count_bucket(bucket, tenant, UnixMs(0));
        }
        self.items.iter().for_each(|(key, item)| totals.count_item(*key, item));
    }

    /// Compares the sums with a recount. Skips large ledgers, to keep debug builds usable.
    pub(super) fn totals_are_exact(&self) -> bool {
        if self.buckets.len() > 64 {
            return true;
        }
        let mut recount = RunningTotals::default();
        self.buckets.values().for_each(|bucket| recount.replace([0; 6], counters(bucket)));
        recount.sums == self.books.totals.sums
    }
}

//! Running sums over all buckets, and a ranking of the buckets by activity.
//!
//! Status calls read these instead of walking the buckets under the ledger's lock. They are derived
//! state: not stored, not in the digest, and never read by a command.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::recent_sales::RecentSales;
use crate::{BucketRef, Figures, ItemRef, Ledger, UnixMs};

/// The rank of a bucket; greater is busier. Both parts are coarse, so the ranking rarely changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ActivityRank {
    /// The minute since 1970 in which held or sold units last changed; 0 if not since loading.
    minute: u64,
    /// The order of magnitude of the held and sold units.
    magnitude: u32,
}

/// The values with which a bucket is currently counted.
#[derive(Debug, Default)]
pub(crate) struct TotalsShare {
    /// The [`counters`] after the first.
    counters: [u64; 6],
    ranked: Option<RankInTenant>,
}

/// A bucket's place in the ranking, which keeps each tenant's buckets together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RankInTenant {
    tenant_hash: u64,
    rank: ActivityRank,
}

#[derive(Debug, Default)]
pub(crate) struct RunningTotals {
    /// The sums of [`counters`]. 128 bits cannot overflow.
    sums: [u128; 7],
    /// Includes every item with a broken invariant, and may include erased items.
    broken: BTreeSet<ItemRef>,
    pub(crate) with_draws: BTreeSet<ItemRef>,
    /// Items at home here that have several buckets and are not deleted.
    pub(crate) spread: BTreeSet<ItemRef>,
    /// Bundles at home here that are not deleted.
    pub(crate) bundles: BTreeSet<ItemRef>,
    /// Remembered holds by tenant, without the retained ones. Never zero.
    holds: BTreeMap<Box<str>, u64>,
    /// Buckets that have had holds, by the hash of their tenant and their rank.
    ranking: BTreeSet<(RankInTenant, BucketRef)>,
    pub(crate) sales: RecentSales,
}

impl TotalsShare {
    pub(crate) const NONE: TotalsShare = TotalsShare { counters: [0; 6], ranked: None };
}

/// Returns a bucket's available, held and sold units, and then the numbers of its held, sold, ended
/// and retained records.
fn counters(bucket: &Bucket) -> [u64; 7] {
    let Bucket { stock, holds, .. } = bucket;
    let available = stock.available().saturating_sub(stock.excess());
    let counts = holds.counts;
    let [available, held, sold] =
        if bucket.has_stock() { [available, stock.held(), stock.sold()] } else { [0; 3] };
    [available, held, sold, counts.held, counts.sold, counts.ended, counts.retained]
}

/// Returns the [`counters`] with which a bucket is currently counted.
fn counted(bucket: &Bucket) -> [u64; 7] {
    let mut all = [bucket.counted_available; 7];
    all[1..].copy_from_slice(&bucket.holds.totals_share.counters);
    all
}

impl Bucket {
    /// Returns the held and sold units with which the bucket is currently counted.
    pub(crate) fn counted_given(&self) -> u64 {
        let [held, sold, ..] = self.holds.totals_share.counters;
        held.saturating_add(sold)
    }
}

impl RunningTotals {
    pub(crate) fn count_change(&mut self, bucket: &mut Bucket, tenant: &str, now: UnixMs) {
        let [_, counted_sold, ..] = bucket.holds.totals_share.counters;
        let sold = bucket.stock.sold().saturating_sub(counted_sold);
        if sold > 0 && bucket.has_stock() {
            self.sales.record(bucket.key.item_ref(), tenant, sold, now);
        }
        self.count_bucket(bucket, tenant, now);
    }

    /// Counts a bucket that was changed or loaded.
    fn count_bucket(&mut self, bucket: &mut Bucket, tenant: &str, now: UnixMs) {
        let old = counted(bucket);
        let new = counters(bucket);
        self.replace(old, new);
        let [available, of_holds @ ..] = new;
        bucket.counted_available = available;
        if bucket.holds.totals_share.counters == of_holds {
            return;
        }
        self.count_tenant(tenant, old, new);
        let share = &mut bucket.holds.totals_share;
        let [held, sold, ..] = of_holds;
        let [old_held, old_sold, ..] = std::mem::replace(&mut share.counters, of_holds);
        let magnitude = held.saturating_add(sold).max(1).ilog10();
        let rank = ActivityRank { minute: now.0 / 60_000, magnitude };
        let have_units_changed = held != old_held || sold != old_sold;
        if have_units_changed && share.ranked.is_none_or(|old| old.rank != rank) {
            let ranked = RankInTenant { tenant_hash: xxh3_64(tenant.as_bytes()), rank };
            if let Some(old) = share.ranked.replace(ranked) {
                self.ranking.remove(&(old, bucket.key));
            }
            self.ranking.insert((ranked, bucket.key));
        }
    }

    pub(crate) fn remove_bucket(&mut self, bucket: &Bucket, tenant: &str) {
        self.replace(counted(bucket), [0; 7]);
        self.count_tenant(tenant, counted(bucket), [0; 7]);
        if let Some(ranked) = bucket.holds.totals_share.ranked {
            self.ranking.remove(&(ranked, bucket.key));
        }
    }

    /// Counts an item that was changed or loaded.
    pub(crate) fn count_item(&mut self, key: ItemRef, item: &StoredItem) {
        if item.draw_rules().is_some() {
            self.with_draws.insert(key);
        }
        if item.is_bundle() && item.record.home.is_some() && !item.record.retired {
            self.bundles.insert(key);
        } else {
            self.bundles.remove(&key);
        }
        if item.record.invariant_broken {
            self.broken.insert(key);
        } else {
            self.broken.remove(&key);
        }
        if item.record.home.is_some() && item.record.layout.len() > 1 && !item.record.retired {
            self.spread.insert(key);
        } else {
            self.spread.remove(&key);
        }
    }

    fn count_tenant(&mut self, tenant: &str, old: [u64; 7], new: [u64; 7]) {
        let holds = |[.., held, sold, ended, retained]: [u64; 7]| {
            held.wrapping_add(sold).wrapping_add(ended).wrapping_sub(retained)
        };
        let added = holds(new).wrapping_sub(holds(old));
        if let Some(sum) = self.holds.get_mut(tenant) {
            *sum = sum.wrapping_add(added);
            if *sum == 0 {
                self.holds.remove(tenant);
            }
        } else if added > 0 {
            self.holds.insert(tenant.into(), added);
        }
    }

    fn replace(&mut self, old: [u64; 7], new: [u64; 7]) {
        for ((sum, old), new) in self.sums.iter_mut().zip(old).zip(new) {
            *sum = sum.wrapping_sub(old.into()).wrapping_add(new.into());
        }
    }
}

impl Ledger {
    /// Returns counts for metrics, at a cost that grows with neither holds nor items.
    pub fn figures(&self) -> Figures {
        let totals = &self.context.totals;
        let [units_available, units_held, units_sold, holds_held, holds_sold, holds_ended, _] =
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
            expired: self.context.expired,
            pages_dirty: self.context.pages.dirty_count(),
            invariant_broken: broken.count() as u64,
        }
    }

    /// Counts the holds that this shard remembers for a tenant, including those of deleted items.
    pub fn remembered_holds(&self, tenant: &str) -> u64 {
        self.context.totals.holds.get(tenant).copied().unwrap_or(0)
    }

    /// Counts the retained records, which no tenant's limit bounds.
    pub fn retained_records(&self) -> u64 {
        let [.., retained] = self.context.totals.sums;
        u64::try_from(retained).unwrap_or(u64::MAX)
    }

    /// Returns the names of up to `limit` of a tenant's items with holds here, the busiest first.
    pub fn busiest_items(&self, tenant: &str, limit: usize) -> Vec<(ActivityRank, String)> {
        let tenant_hash = xxh3_64(tenant.as_bytes());
        let bound = |minute| {
            let rank = ActivityRank { minute, magnitude: 0 };
            (RankInTenant { tenant_hash, rank }, BucketRef::default())
        };
        let ranked = self.context.totals.ranking.range(bound(0)..bound(u64::MAX)).rev();
        let mut seen = BTreeSet::new();
        let items = ranked.filter_map(|(place, bucket)| {
            let key = bucket.item_ref();
            let record = &self.items.get(&key)?.record;
            let is_wanted = record.name.tenant == tenant && !record.retired && seen.insert(key);
            is_wanted.then(|| (place.rank, record.name.item.clone()))
        });
        items.take(limit).collect()
    }

    /// Counts all buckets and items of a freshly loaded ledger.
    pub(crate) fn load_totals(&mut self) {
        let totals = &mut self.context.totals;
        for bucket in self.buckets.values_mut() {
            let item = self.items.get(&bucket.key.item_ref());
            let tenant = item.map_or("", |item| &item.record.name.tenant);
            totals.count_bucket(bucket, tenant, UnixMs(0));
        }
        for (key, item) in self.items.iter() {
            totals.count_item(key, item);
        }
        let [.., holds_sold, holds_ended, _] = totals.sums;
        // The sales of a deleted item have left no hold, but counted for its tenant.
        if holds_sold > 0 || holds_ended > 0 || !self.revisions.get().is_empty() {
            totals.sales.complete_from = self.context.now;
        }
        self.context.spread_changes.note_loaded(&totals.spread);
    }

    /// Compares the sums with a recount. Skips large ledgers, to keep debug builds usable.
    pub(crate) fn totals_are_exact(&self) -> bool {
        if self.items.len() > 64 {
            return true;
        }
        let mut recount = RunningTotals::default();
        for (key, item) in self.items.iter() {
            for bucket in self.buckets_of(key) {
                recount.replace([0; 7], counters(bucket));
                recount.count_tenant(&item.record.name.tenant, [0; 7], counters(bucket));
            }
        }
        recount.sums == self.context.totals.sums && recount.holds == self.context.totals.holds
    }
}

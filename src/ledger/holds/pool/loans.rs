//! Moves available units between the buckets of a pool, for a command that has passed its check.
//!
//! The check has kept the floors, and knows the whole command. A loan only finds the units, so it
//! cannot be refused. It takes protected units last, when the command is entitled to them.

use std::collections::BTreeMap;

use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::{bucket_ref, first_bucket};
use crate::stock::{Parcel, PerBucket, SendRequest, level_down, sum};
use crate::{BucketId, BucketRef, ItemRef, Ledger};

/// A kind of available units. A loan uses up one kind before it takes of the next.
#[derive(Debug, Clone, Copy)]
enum Source {
    /// All units of one bucket.
    Bucket(BucketId),
    /// The units that cover the item's excess.
    OffSale,
    Spare,
    Any,
}

impl Source {
    fn units_in(self, bucket: &Bucket) -> u64 {
        let stock = &bucket.stock;
        match self {
            Source::Bucket(number) if number != bucket.key.bucket => 0,
            Source::Bucket(_) | Source::Any => stock.available(),
            Source::OffSale => stock.excess().min(stock.available()),
            Source::Spare => stock.pool_share(0).spare,
        }
    }
}

impl Ledger {
    /// Sweeps in each bucket of a pool as if it had to give all `units`. Returns whether any hold
    /// was due. The command must then be checked again, because the budget may have run out.
    pub(crate) fn sweep_pool(&mut self, key: ItemRef, units: u64) -> bool {
        let Ledger { buckets, context, .. } = self;
        let budget_before = context.sweeps_left;
        for bucket in buckets.of_item_mut(key) {
            bucket.reclaim(units, context);
        }
        context.sweeps_left < budget_before
    }

    /// Makes `units` available in a pooled bucket, for a hold or a sale.
    pub(crate) fn borrow(&mut self, to: BucketRef, units: u64) {
        let Some(bucket) = self.buckets.get_mut(&to) else { return };
        bucket.reclaim(units, &mut self.context);
        if bucket.stock.available() < units {
            let sources = [Source::Bucket(to.bucket), Source::Spare, Source::OffSale, Source::Any];
            self.gather(to, units, &sources);
        }
    }

    /// Brings `units` into bucket 0 that leave the item, or that cover its excess. The units of the
    /// bucket `lost_in` go before spare ones.
    pub(crate) fn gather_losses(&mut self, key: ItemRef, units: u64, lost_in: Option<BucketId>) {
        let mut sources = vec![Source::OffSale];
        sources.extend(lost_in.map(Source::Bucket));
        sources.extend([Source::Spare, Source::Any]);
        self.gather(first_bucket(key), units, &sources);
    }

    /// Chooses up to `units` from the sources, and moves those of other buckets into `to`.
    fn gather(&mut self, to: BucketRef, units: u64, sources: &[Source]) {
        let buckets = self.buckets.of_item(to.item_ref());
        let mut chosen: PerBucket<u64> = PerBucket::from_elem(0, buckets.len());
        for source in sources {
            let left = units.saturating_sub(sum(chosen.iter().copied()));
            if left == 0 {
                break;
            }
            let mut offers = PerBucket::new();
            for (bucket, chosen) in buckets.iter().zip(&chosen) {
                let unchosen = bucket.stock.available().saturating_sub(*chosen);
                offers.push(source.units_in(bucket).min(unchosen));
            }
            for (chosen, more) in chosen.iter_mut().zip(level_down(&offers, left)) {
                *chosen = chosen.saturating_add(more);
            }
        }
        for (donor, units) in (0..=u16::MAX).map(BucketId).zip(chosen) {
            self.lend(bucket_ref(to.item_ref(), donor), to.bucket, units);
        }
    }

    /// Transfers available units: sends, accepts and settles them. They are never in transit
    /// between two entries, so no bound applies.
    pub(crate) fn lend(&mut self, from: BucketRef, to: BucketId, units: u64) {
        if units == 0 || from.bucket == to {
            return;
        }
        let pair = self.pair(from, to);
        let request = SendRequest {
            to,
            quantity: units,
            acked: pair.acked,
            if_sent: pair.sent,
            is_same_region: false,
            bound: u64::MAX,
        };
        let sent = self.apply_transfer_step(from, to, |stock| {
            stock.send(&request, Parcel { units, floor: 0 });
            stock.settle(to, stock.pair(to).sent);
        });
        self.deliver(from, to, Parcel { units: sent.sent, floor: sent.floor_sent });
    }

    /// Lets the receiver accept everything that a donor has sent it.
    pub(super) fn deliver(&mut self, from: BucketRef, to: BucketId, all_sent: Parcel) {
        let receiver = bucket_ref(from.item_ref(), to);
        let accepted = self.pair(receiver, from.bucket).accepted;
        // Floor travels only within a region, and each has one bucket.
        let new = Parcel { units: all_sent.units.saturating_sub(accepted), floor: 0 };
        if new.units > 0 {
            self.apply_transfer_step(receiver, from.bucket, |stock| {
                stock.accept(from.bucket, all_sent, new);
            });
        }
    }
}

/// The units that one command needs from the buckets of pooled items.
#[derive(Debug, Default)]
pub(crate) struct PoolNeeds(BTreeMap<BucketRef, u64>);

impl PoolNeeds {
    /// Notes the whole need of a bucket. Several lines may name the same one.
    pub(crate) fn note(&mut self, bucket: BucketRef, units: u64) {
        self.0.insert(bucket, units);
    }

    pub(crate) fn by_item(self) -> BTreeMap<ItemRef, u64> {
        let mut sums = BTreeMap::<ItemRef, u64>::new();
        for (bucket, units) in self.0 {
            let sum = sums.entry(bucket.item_ref()).or_default();
            *sum = sum.saturating_add(units);
        }
        sums
    }
}

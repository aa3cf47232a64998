//! Brings the available units of a changed pool to where they belong, after each command.
//!
//! A pool at rest is left as it is, so it does not matter how often a replica visits one.

use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::{bucket_ref, first_bucket};
use crate::stock::{Parcel, PerBucket, level_down, sum};
use crate::{BucketId, BucketRef, Command, ItemRef, Ledger, NoteWriteOffs};

impl Ledger {
    /// Balances the pools that have changed since the last call.
    #[inline]
    pub(crate) fn balance_pools(&mut self) {
        if !self.context.changed_pools.is_empty() {
            self.balance_changed_pools();
        }
    }

    fn balance_changed_pools(&mut self) {
        let mut changed = std::mem::take(&mut self.context.changed_pools);
        changed.sort_unstable();
        changed.dedup();
        for key in changed.drain(..) {
            self.balance_pool(key);
        }
        // This also forgets the pools' own moves.
        self.context.changed_pools = changed;
    }

    fn balance_pool(&mut self, key: ItemRef) {
        let Some(item) = self.live_item(key) else { return };
        if item.record.invariant_broken || !self.has_pool(key) {
            return;
        }
        let is_collapsed = item.is_collapsed();
        if self.buckets_of(key).any(Bucket::has_open_business) {
            for bucket in Vec::from_iter(self.buckets_of(key).map(|bucket| bucket.key)) {
                self.complete_transfers(bucket);
                self.report_write_offs(bucket);
            }
        }
        if is_collapsed {
            self.drain_dormant_buckets(key);
        }
        self.cover_excess(key);
        self.fill_floors(key);
    }

    /// Completes the pledges and transfers that were open when the item became pooled, or that a
    /// command has begun.
    fn complete_transfers(&mut self, from: BucketRef) {
        let Some(bucket) = self.buckets.get(&from) else { return };
        let pledges = Vec::from_iter(bucket.stock.pledges());
        let pairs = bucket.stock.pairs().iter().map(|(to, pair)| (*to, *pair));
        for (to, pair) in Vec::from_iter(pairs.filter(|(_, pair)| pair.unsettled() > 0)) {
            self.deliver(from, to, Parcel { units: pair.sent, floor: pair.floor_sent });
            self.apply_transfer_step(from, to, |stock| stock.settle(to, pair.sent));
        }
        for (to, units) in pledges {
            self.lend(from, to, units);
        }
    }

    /// Takes a bucket's write-offs out of the item's total.
    fn report_write_offs(&mut self, from: BucketRef) {
        let Some(bucket) = self.buckets.get(&from) else { return };
        if !bucket.owes_write_offs() {
            return;
        }
        let units = bucket.stock.written_off();
        for at in [first_bucket(from.item_ref()), from] {
            let note = NoteWriteOffs { at, from: from.bucket, units, may_fall: false };
            Command::NoteWriteOffs(note).execute(self);
        }
    }

    fn drain_dormant_buckets(&mut self, key: ItemRef) {
        let available = self.buckets_of(key).map(|bucket| (bucket.key, bucket.stock.available()));
        for (from, units) in PerBucket::from_iter(available) {
            self.lend(from, BucketId(0), units);
        }
    }

    /// Takes units off sale that the item does not have, whichever region they came back to.
    fn cover_excess(&mut self, key: ItemRef) {
        let first = first_bucket(key);
        let Some(stock) = self.buckets.get(&first).map(|bucket| &bucket.stock) else { return };
        let excess = stock.excess();
        if excess == 0 {
            return;
        }
        if stock.available() < excess {
            self.gather_losses(key, excess, None);
        }
        self.end_covered_deficit(first);
    }

    /// Gives the spare units to the floors that lack the most.
    fn fill_floors(&mut self, key: ItemRef) {
        let shares = PerBucket::from_iter(self.buckets_of(key).map(|it| it.stock.pool_share(0)));
        let lacking = PerBucket::from_iter(shares.iter().map(|share| share.lacking));
        let mut spare = PerBucket::from_iter(shares.iter().map(|share| share.spare));
        let units = sum(lacking.iter().copied()).min(sum(spare.iter().copied()));
        if units == 0 {
            return;
        }
        let numbers = || (0..=u16::MAX).map(BucketId);
        for (receiver, received) in numbers().zip(level_down(&lacking, units)) {
            let loans = level_down(&spare, received);
            for ((donor, lent), spare) in numbers().zip(loans).zip(&mut spare) {
                *spare = spare.saturating_sub(lent);
                self.lend(bucket_ref(key, donor), receiver, lent);
            }
        }
    }
}

impl Bucket {
    /// Returns whether the bucket has units or write-offs that another one has yet to hear of.
    fn has_open_business(&self) -> bool {
        self.stock.unsettled() > 0 || self.stock.pledged() > 0 || self.owes_write_offs()
    }
}

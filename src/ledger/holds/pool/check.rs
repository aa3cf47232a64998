//! Decides whether a pooled item has the units of a command. Nothing here changes the ledger.

use crate::holds::bucket::Bucket;
use crate::stock::Pool;
use crate::validate::{Checked, refuse};
use crate::{BucketRef, Demand, Ledger, Refusal};

/// The effect of a whole command on one bucket.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PlannedUnits {
    pub(crate) taken: u64,
    pub(crate) given_back: u64,
}

impl PlannedUnits {
    /// Returns the plan of a command that takes `units` from the bucket `at`, and nothing else.
    pub(crate) fn only(at: BucketRef, units: u64) -> impl Fn(BucketRef) -> PlannedUnits {
        move |bucket| PlannedUnits { taken: if bucket == at { units } else { 0 }, given_back: 0 }
    }

    /// Returns the effect on two buckets that count as one.
    pub(crate) fn with(self, other: PlannedUnits) -> PlannedUnits {
        PlannedUnits {
            taken: self.taken.saturating_add(other.taken),
            given_back: self.given_back.saturating_add(other.given_back),
        }
    }

    /// Returns the units that the bucket must give.
    pub(crate) fn needed(self) -> u64 {
        self.taken.saturating_sub(self.given_back)
    }

    fn freed(self) -> u64 {
        self.given_back.saturating_sub(self.taken)
    }
}

/// The pool that a command leaves for one of its buckets.
struct Remainder {
    pool: Pool,
    /// Whether the command's other buckets have got their units.
    serves_others: bool,
}

impl Ledger {
    /// Checks that the pool has all `planned` units. `bucket` is that of the line that was planned
    /// last, which gets the refusal. Returns the units that its region could get.
    pub(crate) fn check_pool(
        &self,
        bucket: &Bucket,
        planned: &dyn Fn(BucketRef) -> PlannedUnits,
    ) -> Checked<u64> {
        let Remainder { pool, serves_others } = self.remainder_for(bucket, planned);
        let available = if serves_others { pool.buyable(bucket.position()) } else { 0 };
        if serves_others && available >= planned(bucket.key).needed() {
            return Ok(available);
        }
        if available == 0
            && self.buyable_in(bucket) == 0
            && let Some(item) = self.items.get(&bucket.key.item_ref())
        {
            return refuse(self.sold_out(item, bucket));
        }
        refuse(Refusal::InsufficientStock { available })
    }

    /// Returns whether a floor keeps units from the region of `bucket` that the item still has.
    pub(crate) fn is_kept_from(
        &self,
        bucket: &Bucket,
        planned: &dyn Fn(BucketRef) -> PlannedUnits,
    ) -> bool {
        let Remainder { pool, .. } = self.remainder_for(bucket, planned);
        pool.buyable(bucket.position()) < pool.on_sale()
    }

    fn remainder_for(
        &self,
        bucket: &Bucket,
        planned: &dyn Fn(BucketRef) -> PlannedUnits,
    ) -> Remainder {
        let key = bucket.key.item_ref();
        let mut pool = self.pool_of(key, |bucket| planned(bucket.key).freed());
        let mut serves_others = true;
        for other in self.buckets_of(key).filter(|other| other.key != bucket.key) {
            serves_others &= pool.take(other.position(), planned(other.key).needed());
        }
        Remainder { pool, serves_others }
    }

    /// Returns the units that the region of a pooled bucket can buy.
    pub(crate) fn buyable_in(&self, bucket: &Bucket) -> u64 {
        self.pool_of(bucket.key.item_ref(), |_| 0).buyable(bucket.position())
    }

    /// Returns the units that the region of a pooled bucket could buy if every hold ended unsold.
    pub(crate) fn attainable_in(&self, bucket: &Bucket) -> u64 {
        let buckets = self.buckets_of(bucket.key.item_ref());
        let shares = buckets.map(|bucket| bucket.stock.pool_share(bucket.stock.held()));
        Pool::of(shares.collect()).buyable(bucket.position())
    }

    /// Returns the units on sale in a bucket, or in all regions of its pool.
    pub(crate) fn on_sale_with(&self, bucket: &Bucket) -> u64 {
        if !bucket.is_pooled {
            return bucket.sellable(self.now().0);
        }
        self.pool_of(bucket.key.item_ref(), |_| 0).on_sale()
    }

    /// Returns whether the end of a live hold can give a buyer at this bucket a unit.
    pub(crate) fn may_return_to(&self, bucket: &Bucket) -> bool {
        let now = self.now().0;
        if !bucket.is_pooled {
            return bucket.may_return(now);
        }
        self.shelf_view(bucket).live(now) > 0 && self.attainable_in(bucket) > 0
    }

    /// Returns whether a pool has the units of `demand` beside those that commands in flight have
    /// `claimed` of each bucket. Returns `None` unless a region of a pooled item can buy them now.
    #[inline]
    pub fn pool_has_room(
        &self,
        demand: &Demand,
        claimed: impl Fn(&BucketRef) -> u64,
    ) -> Option<bool> {
        if self.context.totals.spread.is_empty() {
            return None;
        }
        let own = self.buckets.get(&demand.bucket?).filter(|bucket| bucket.is_pooled)?;
        let key = own.key.item_ref();
        let mut pool = self.pool_of(key, |_| 0);
        if pool.buyable(own.position()) < demand.quantity {
            return None;
        }
        for bucket in self.buckets_of(key) {
            pool.take(bucket.position(), claimed(&bucket.key));
        }
        Some(pool.take(own.position(), demand.quantity))
    }
}

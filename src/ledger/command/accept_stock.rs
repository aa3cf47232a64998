//! The second step of a transfer: the receiver credits the units. Idempotent.

use super::prelude::*;
use crate::holds::bucket::escrow::{refuse_transfer, refuse_transfer_if};

/// Accepts stock up to the donor's cumulative counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
// Released: its public shape is fixed.
pub struct AcceptStock {
    /// The receiver.
    pub to: BucketRef,
    /// The donor.
    pub from: BucketId,
    /// Cumulative units sent.
    pub sent: u64,
    /// Cumulative floor sent.
    pub floor_sent: u64,
}

impl Handler for AcceptStock {
    /// The new units and floor, and the receiver's region.
    type Plan = (u64, u64, RegionOrdinal);

    fn destination(accept: &Self) -> Destination<'_> {
        Destination::Bucket(accept.to, None)
    }

    fn check(accept: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let bucket = ledger.live_bucket(accept.to)?;
        ledger.check_counted((accept.to.home, accept.to.item))?;
        let is_own = accept.from == accept.to.bucket;
        refuse_transfer_if(is_own, "a bucket does not accept from itself")?;
        let pair = bucket.pair(accept.from);
        let known = if planted(Fault::AcceptedTwice) { 0 } else { pair.accepted };
        let Some(units) = accept.sent.checked_sub(known).filter(|units| *units > 0) else {
            return answer_now(Answer::Accepted { accepted: pair.accepted });
        };
        let Some(floor) = accept.floor_sent.checked_sub(pair.floor_accepted) else {
            return refuse_transfer("the floor counter must not decrease");
        };
        let too_much = bucket.units().saturating_add(units) > QUANTITY_MAX
            || bucket.accepted.checked_add(units).is_none()
            || bucket.stock.floor.saturating_add(floor) > QUANTITY_MAX;
        refuse_transfer_if(too_much, "the bucket would exceed the maximum quantity")?;
        Ok((units, floor, bucket.stock.region))
    }

    fn apply(accept: &Self, (units, floor, region): Self::Plan, ledger: &mut Ledger) -> Answer {
        let mut floor = floor.saturating_sub(ledger.pay_owed(accept.to, region, floor));
        let key = (accept.to.home, accept.to.item);
        if ledger.items.get(&key).is_some_and(StoredItem::is_collapsed) {
            floor = 0;
            ledger.outdate_counts(key);
        }
        let Some(bucket) = ledger.buckets.get_mut(&accept.to) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        bucket.touch(&mut ledger.context);
        let units = if planted(Fault::StockLost) { 0 } else { units };
        bucket.stock.available = bucket.stock.available.saturating_add(units);
        bucket.stock.credits = bucket.stock.credits.saturating_add(units);
        bucket.stock.floor = bucket.stock.floor.saturating_add(floor);
        bucket.accepted = bucket.accepted.saturating_add(units);
        let pair = ledger.set_pair(accept.to, accept.from, |pair| {
            pair.accepted = accept.sent;
            pair.floor_accepted = accept.floor_sent;
        });
        Answer::Accepted { accepted: pair.accepted }
    }
}

impl Ledger {
    /// Cancels arriving floor against floor that the home shard has revoked. Applies only to a
    /// region's first bucket. Returns the amount cancelled.
    fn pay_owed(&mut self, key: BucketRef, region: RegionOrdinal, floor: u64) -> u64 {
        let item_key: ItemKey = (key.home, key.item);
        let item = self.items.get(&item_key);
        let paid = item.map_or(0, |item| item.floor_owed(key.bucket, region)).min(floor);
        if paid > 0 {
            let item = self.touch_item(item_key);
            let regions = item.map(|item| item.record.regions.iter_mut()).into_iter().flatten();
            for known in regions.filter(|known| known.ordinal == region) {
                known.owed = known.owed.saturating_sub(paid);
            }
        }
        paid
    }
}

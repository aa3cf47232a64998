//! The second step of a transfer: the receiver credits the units. Idempotent.

use super::prelude::*;
use crate::holds::bucket::transfers::refuse_transfer_if;
use crate::stock::Parcel;

/// Accepts stock up to the donor's cumulative counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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

impl AcceptStock {
    fn all_sent(&self) -> Parcel {
        Parcel { units: self.sent, floor: self.floor_sent }
    }
}

impl Handler for AcceptStock {
    /// The part of the donor's totals that the receiver lacks.
    type Plan = Parcel;

    fn destination(accept: &Self) -> Destination<'_> {
        Destination::Bucket(accept.to, None)
    }

    fn check(accept: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let bucket = ledger.live_bucket(accept.to)?;
        ledger.check_counted(accept.to.item_ref())?;
        let is_own = accept.from == accept.to.bucket;
        refuse_transfer_if(is_own, "a bucket does not accept from itself")?;
        match bucket.stock.check_accept(accept.from, accept.all_sent())? {
            Some(new) => Ok(new),
            None => {
                answer_now(Answer::Accepted { accepted: bucket.stock.pair(accept.from).accepted })
            }
        }
    }

    fn apply(accept: &Self, mut new: Parcel, ledger: &mut Ledger) -> Answer {
        let Some(region) = ledger.buckets.get(&accept.to).map(|bucket| bucket.region) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        new.floor = ledger.pay_floor_debt(accept.to, region, new.floor);
        let key = accept.to.item_ref();
        if ledger.items.get(&key).is_some_and(StoredItem::is_collapsed) {
            new.floor = 0;
            ledger.outdate_counts(key);
        }
        let pair = ledger.apply_transfer_step(accept.to, accept.from, |stock| {
            stock.accept(accept.from, accept.all_sent(), new);
        });
        Answer::Accepted { accepted: pair.accepted }
    }
}

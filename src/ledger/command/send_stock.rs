//! The first step of a transfer: the donor gives up units. `stock/escrow.rs` has the rules.

use super::prelude::*;
use crate::holds::bucket::Bucket;
use crate::holds::bucket::transfers::{refuse_transfer, refuse_transfer_if};
use crate::stock::{Parcel, SendRequest};

/// Sends stock to another bucket of the item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendStock {
    /// The donor.
    pub from: BucketRef,
    /// The receiver.
    pub to: BucketId,
    /// The number of units.
    pub quantity: u64,
    /// Cumulative units that the receiver has acknowledged. They settle earlier transfers.
    pub acked: u64,
    /// Cumulative units that the receiver has accepted. The donor sends only if it has sent as
    /// many.
    pub if_sent: u64,
    /// Whether the receiver belongs to the donor's region.
    pub same_region: bool,
    /// The maximum number of units that may be in transit out of the donor.
    pub bound: u64,
}

impl SendStock {
    fn request(&self) -> SendRequest {
        let SendStock { from: _, to, quantity, acked, if_sent, same_region, bound } = *self;
        SendRequest { to, quantity, acked, if_sent, is_same_region: same_region, bound }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct SendPlan {
    pub(crate) parcel: Parcel,
    pub(crate) demand: Demand,
}

impl Handler for SendStock {
    type Plan = SendPlan;

    fn destination(send: &Self) -> Destination<'_> {
        Destination::Bucket(send.from, None)
    }

    fn check(send: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::quantity("quantity", send.quantity)?;
        let bucket = ledger.live_bucket(send.from)?;
        let key = send.from.item_ref();
        ledger.check_counted(key)?;
        let is_broken = ledger.items.get(&key).is_none_or(|item| item.record.invariant_broken);
        refuse_transfer_if(is_broken, "the donor is paused by a broken invariant")?;
        refuse_transfer_if(send.to == send.from.bucket, "a bucket does not send to itself")?;
        ledger.check_receiver(bucket, send)?;
        let now = ledger.context.now.0;
        let free = bucket.reachable_for(send.to, now, send.quantity, ledger.context.sweeps_left);
        let parcel = bucket.stock.check_send(&send.request(), free, bucket.due(now))?;
        let demand = Demand { bucket: Some(send.from), quantity: send.quantity, free, buyer: None };
        Ok(SendPlan { parcel, demand })
    }

    fn demand(plan: &Self::Plan) -> Demand {
        plan.demand
    }

    fn apply(send: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let Some(bucket) = ledger.buckets.get_mut(&send.from) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        bucket.reclaim(send.quantity, &mut ledger.context);
        let pair = ledger.apply_transfer_step(send.from, send.to, |stock| {
            stock.send(&send.request(), plan.parcel);
        });
        Answer::Sent { sent: pair.sent, floor_sent: pair.floor_sent }
    }
}

impl Ledger {
    /// Checks the receiver and its region against the layout. Skips a layout of one bucket, which
    /// does not list buckets from `OpenBucket`.
    fn check_receiver(&self, bucket: &Bucket, send: &SendStock) -> Checked<()> {
        let item = self.items.get(&send.from.item_ref());
        let Some(item) = item.filter(|item| item.record.layout.len() > 1) else { return Ok(()) };
        let Some(to) = item.placement(send.to) else {
            return refuse_transfer("the item has no such bucket");
        };
        let differs = (to.region == bucket.region) != send.same_region;
        refuse_transfer_if(differs, "`same_region` does not match the layout")
    }
}

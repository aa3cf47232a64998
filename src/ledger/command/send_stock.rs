//! The first step of a transfer: the donor gives up units. See `holds/bucket/escrow.rs`.

use super::prelude::*;
use crate::holds::bucket::escrow::{in_transit, refuse_transfer, refuse_transfer_if};
use crate::holds::bucket::{Bucket, shift};

/// Sends stock to another bucket of the item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
// Released: its public shape is fixed.
pub struct SendStock {
    /// The donor.
    pub from: BucketRef,
    /// The receiver.
    pub to: BucketId,
    /// The number of units.
    pub quantity: u64,
    /// Cumulative units that the receiver has acknowledged: A := max(A, acked).
    pub acked: u64,
    /// The receiver's R. The donor sends only if S equals it.
    pub if_sent: u64,
    /// Whether the receiver belongs to the donor's region.
    pub same_region: bool,
    /// The maximum number of units that may be in transit out of the donor.
    pub bound: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct SendPlan {
    /// Floor carried along.
    pub(crate) floor: u64,
    acked: u64,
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
        let key: ItemKey = (send.from.home, send.from.item);
        ledger.check_counted(key)?;
        let is_broken = ledger.items.get(&key).is_none_or(|item| item.record.invariant_broken);
        refuse_transfer_if(is_broken, "the donor is paused by a broken invariant")?;
        refuse_transfer_if(send.to == send.from.bucket, "a bucket does not send to itself")?;
        ledger.check_receiver(bucket, send)?;
        let pair = bucket.pair(send.to);
        let acked = pair.acked.max(send.acked);
        refuse_transfer_if(acked > pair.sent, "more was accepted than was sent")?;
        if send.if_sent != pair.sent {
            return refuse_transfer("the receiver's and the donor's transfer counters differ");
        }
        let Some(sent) = pair.sent.checked_add(send.quantity) else {
            return refuse_transfer("the transfer counter would overflow");
        };
        // The bound covers all receivers together: it limits the units that a partition can strand.
        let is_too_large = send.quantity > send.bound;
        refuse_transfer_if(is_too_large, "that is more than may be in transit at once")?;
        let others = in_transit(bucket).saturating_sub(pair.sent.saturating_sub(pair.acked));
        let unacked = others.saturating_add(sent.saturating_sub(acked));
        refuse_transfer_if(unacked > send.bound, "too much is in transit")?;
        let (now, sweeps) = (ledger.context.now.0, ledger.context.sweeps_left);
        let free = bucket.reachable(now, send.quantity, sweeps);
        refuse_transfer_if(free < send.quantity, "the donor has too few available units")?;
        // The part of the floor that the remaining units would not cover, earmarked units excluded.
        let stays = bucket.units().saturating_sub(bucket.earmarked(now));
        let short = bucket.stock.floor.saturating_sub(stays.saturating_sub(send.quantity));
        let takes_floor = !send.same_region && short > 0 && !planted(Fault::FloorIgnored);
        refuse_transfer_if(takes_floor, "the donor would fall below its region's floor")?;
        // If the floor already exceeds the units, send no more floor than units. Otherwise the
        // receiver's shortfall would grow.
        let short = short.min(send.quantity);
        let overflows = pair.floor_sent.checked_add(short).is_none();
        refuse_transfer_if(overflows, "the transfer counter would overflow")?;
        let demand = Demand { bucket: Some(send.from), quantity: send.quantity, free, buyer: None };
        Ok(SendPlan { floor: short, acked, demand })
    }

    fn demand(plan: &Self::Plan) -> Demand {
        plan.demand
    }

    fn apply(send: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let Some(bucket) = ledger.buckets.get_mut(&send.from) else {
            return Answer::Refused(Refusal::NotOwner);
        };
        bucket.reclaim(send.quantity, &mut ledger.context);
        bucket.touch(&mut ledger.context);
        let Bucket { stock, fault, .. } = bucket;
        shift(&mut stock.available, 0, send.quantity, fault);
        shift(&mut stock.floor, 0, plan.floor, fault);
        bucket.sent = bucket.sent.saturating_add(send.quantity);
        let pair = ledger.set_pair(send.from, send.to, |pair| {
            pair.sent = pair.sent.saturating_add(send.quantity);
            pair.floor_sent = pair.floor_sent.saturating_add(plan.floor);
            pair.acked = plan.acked;
        });
        Answer::Sent { sent: pair.sent, floor_sent: pair.floor_sent }
    }
}

impl Ledger {
    /// Checks the receiver and its region against the layout. Skips a layout of one bucket, which
    /// does not list buckets from `OpenBucket`.
    fn check_receiver(&self, bucket: &Bucket, send: &SendStock) -> Checked<()> {
        let item = self.items.get(&(send.from.home, send.from.item));
        let Some(item) = item.filter(|item| item.record.layout.len() > 1) else { return Ok(()) };
        let Some(to) = item.placement(send.to) else {
            return refuse_transfer("the item has no such bucket");
        };
        let differs = (to.region == bucket.stock.region) != send.same_region;
        refuse_transfer_if(differs, "`same_region` does not match the layout")
    }
}

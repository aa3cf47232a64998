//! The first step of a transfer: the donor gives up units. See `bucket/escrow.rs`.

use super::prelude::*;
use crate::ledger::bucket::escrow::{in_transit, refuse_transfer};
use crate::ledger::bucket::{Bucket, shift};

/// Sends stock; see `escrow.md` for the preconditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendStock {
    /// The donor.
    pub from: BucketRef,
    /// The receiver.
    pub to: BucketId,
    /// Units.
    pub quantity: u64,
    /// Units that the donor is known to have had accepted: A := max(A, acked).
    pub acked: u64,
    /// The R that the puller named; the donor sends only if S equals it.
    pub if_sent: u64,
    /// Whether the receiver belongs to the donor's region.
    pub same_region: bool,
    /// The most units that may be in transit out of the donor.
    pub bound: u64,
}

/// What a send will do.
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
        Destination::Bucket(send.from)
    }

    fn check(send: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::quantity("quantity", send.quantity)?;
        let bucket = ledger.live_bucket(send.from)?;
        let broken = |item: &StoredItem| item.record.invariant_broken;
        if ledger.items.get(&(send.from.home, send.from.item)).is_none_or(broken) {
            return refuse_transfer("a bucket whose law is broken sends nothing");
        }
        if send.to == send.from.bucket {
            return refuse_transfer("a bucket does not send to itself");
        }
        ledger.check_receiver(bucket, send)?;
        let pair = bucket.pair(send.to);
        let acked = pair.acked.max(send.acked);
        if acked > pair.sent {
            return refuse_transfer("more was accepted than was sent");
        }
        if send.if_sent != pair.sent {
            return refuse_transfer(
                "the puller has not accepted all that was sent, or knows of more",
            );
        }
        let Some(sent) = pair.sent.checked_add(send.quantity) else {
            return refuse_transfer("the counter is at its end");
        };
        // What the whole bucket has under way is bounded, not each pair: that is what a partition
        // can strand.
        if send.quantity > send.bound {
            return refuse_transfer("that is more than may be in transit at once");
        }
        let others = in_transit(bucket).saturating_sub(pair.sent.saturating_sub(pair.acked));
        if others.saturating_add(sent.saturating_sub(acked)) > send.bound {
            return refuse_transfer("too much is in transit");
        }
        let (now, sweeps) = (ledger.books.now.0, ledger.books.sweeps_left);
        let free = bucket.reachable(now, send.quantity, sweeps);
        if free < send.quantity {
            return refuse_transfer("fewer units are available");
        }
        // Floor that would be left without units. What is earmarked for a lower total is gone.
        let stays = bucket.units().saturating_sub(bucket.earmarked(now));
        let short = bucket.stock.floor.saturating_sub(stays.saturating_sub(send.quantity));
        if !send.same_region && short > 0 && !planted(Fault::FloorIgnored) {
            return refuse_transfer("the region's floor stays");
        }
        // A bucket whose floor was raised above its units hands on as much floor as units, so that
        // no bucket of the region comes to lack more than before.
        let short = short.min(send.quantity);
        if pair.floor_sent.checked_add(short).is_none() {
            return refuse_transfer("the counter is at its end");
        }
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
        bucket.reclaim(send.quantity, &mut ledger.books);
        bucket.touch(&mut ledger.books);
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
    /// An item that is known to have several buckets trades between those only, and knows their
    /// regions. (A layout of one bucket says nothing of others that were opened by hand.)
    fn check_receiver(&self, bucket: &Bucket, send: &SendStock) -> Checked<()> {
        let item = self.items.get(&(send.from.home, send.from.item));
        let Some(item) = item.filter(|item| item.record.layout.len() > 1) else { return Ok(()) };
        match item.placement(send.to) {
            None => refuse_transfer("the item has no such bucket"),
            Some(to) if (to.region == bucket.stock.region) != send.same_region => {
                refuse_transfer("the receiver's region is another")
            }
            Some(_) => Ok(()),
        }
    }
}

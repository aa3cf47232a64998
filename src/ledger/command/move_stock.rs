//! All three steps of a transfer in one entry, for two buckets of the same shard.

use super::prelude::*;
use super::send_stock::SendPlan;
use crate::holds::item::lookup::first_bucket;
use crate::stock::TransferCounters;

pub(crate) struct MoveStock;

impl Ledger {
    /// Moves units that bucket 0 has just received to another region's bucket, if that is on this
    /// shard. They are never in transit, so no bound applies.
    pub(super) fn move_from_first_bucket(&mut self, key: ItemRef, to: BucketId, quantity: u64) {
        let from = first_bucket(key);
        let TransferCounters { sent: if_sent, acked, .. } = self.pair(from, to);
        let same_region = false;
        let bound = u64::MAX;
        let send = SendStock { from, to, quantity, acked, if_sent, same_region, bound };
        MoveStock::execute(&send, self);
    }
}

impl Handler<SendStock> for MoveStock {
    type Plan = SendPlan;

    fn destination(send: &SendStock) -> Destination<'_> {
        Destination::Bucket(send.from, None)
    }

    fn check(send: &SendStock, ledger: &Ledger) -> Checked<Self::Plan> {
        let plan = SendStock::check(send, ledger)?;
        let to = BucketRef { bucket: send.to, ..send.from };
        let pair = ledger.pair(send.from, send.to);
        let sent = pair.sent.saturating_add(send.quantity);
        let floor_sent = pair.floor_sent.saturating_add(plan.parcel.floor);
        AcceptStock::check(&AcceptStock { to, from: send.from.bucket, sent, floor_sent }, ledger)?;
        Ok(plan)
    }

    fn demand(plan: &Self::Plan) -> Demand {
        plan.demand
    }

    fn apply(send: &SendStock, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let answer = SendStock::apply(send, plan, ledger);
        let pair = ledger.pair(send.from, send.to);
        let to = BucketRef { bucket: send.to, ..send.from };
        let from = send.from.bucket;
        let sent = pair.sent;
        let floor_sent = pair.floor_sent;
        AcceptStock::execute(&AcceptStock { to, from, sent, floor_sent }, ledger);
        SettleStock::execute(&SettleStock { from: send.from, to: send.to, accepted: sent }, ledger);
        answer
    }
}

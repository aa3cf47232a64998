//! The last step of a transfer: the donor records the acknowledgement. Idempotent.

use super::prelude::*;
use crate::holds::bucket::escrow::refuse_transfer_if;

/// Records how many units the receiver has accepted (the donor's shard).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
// Released: its public shape is fixed.
pub struct SettleStock {
    /// The donor.
    pub from: BucketRef,
    /// The receiver.
    pub to: BucketId,
    /// Cumulative units accepted from the donor.
    pub accepted: u64,
}

impl Handler for SettleStock {
    type Plan = ();

    fn destination(settle: &Self) -> Destination<'_> {
        Destination::Bucket(settle.from, None)
    }

    fn check(settle: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let pair = ledger.live_bucket(settle.from)?.pair(settle.to);
        refuse_transfer_if(settle.accepted > pair.sent, "more was accepted than was sent")?;
        if settle.accepted <= pair.acked {
            return answer_now(Answer::Settled);
        }
        Ok(())
    }

    fn apply(settle: &Self, (): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.set_pair(settle.from, settle.to, |pair| pair.acked = settle.accepted);
        Answer::Settled
    }
}

//! The last step of a transfer: the donor records the acknowledgement. Idempotent.

use super::prelude::*;

/// Records how many units the receiver has accepted (the donor's shard).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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
        let stock = &ledger.live_bucket(settle.from)?.stock;
        if !stock.check_settle(settle.to, settle.accepted)? {
            return answer_now(Answer::Settled);
        }
        Ok(())
    }

    fn apply(settle: &Self, (): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.apply_transfer_step(settle.from, settle.to, |stock| {
            stock.settle(settle.to, settle.accepted);
        });
        Answer::Settled
    }
}

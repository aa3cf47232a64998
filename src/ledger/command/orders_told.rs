//! Lets a deleted item's bucket erase its lines, once their orders know (`shop/order/erased.rs`).

use super::prelude::*;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrdersTold(pub BucketRef);

impl Handler for OrdersTold {
    type Plan = ();

    fn destination(OrdersTold(bucket): &Self) -> Destination<'_> {
        Destination::Bucket(*bucket, None)
    }

    fn check(OrdersTold(bucket): &Self, ledger: &Ledger) -> Checked<()> {
        let is_waiting = ledger.buckets.get(bucket).is_some_and(|it| it.must_tell_orders);
        if is_waiting { Ok(()) } else { answer_now(Answer::Noted) }
    }

    fn apply(OrdersTold(bucket): &Self, (): (), ledger: &mut Ledger) -> Answer {
        ledger.set_must_tell_orders(*bucket, false);
        Answer::Noted
    }
}

//! Lets a deleted item's bucket erase its lines, once their orders know (`shop/order/erased.rs`).

use super::prelude::*;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrdersTold(pub BucketRef);

impl Handler for OrdersTold {
    type Plan = ();

    fn destination(told: &Self) -> Destination<'_> {
        Destination::Bucket(told.0, None)
    }

    fn check(told: &Self, ledger: &Ledger) -> Checked<()> {
        let is_waiting = ledger.buckets.get(&told.0).is_some_and(|it| it.must_tell_orders);
        if is_waiting { Ok(()) } else { answer_now(Answer::Noted) }
    }

    fn apply(told: &Self, (): (), ledger: &mut Ledger) -> Answer {
        ledger.set_must_tell_orders(told.0, false);
        Answer::Noted
    }
}

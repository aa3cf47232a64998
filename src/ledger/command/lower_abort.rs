//! Cancels a lowering: the earmarked units go back on sale.

use super::prelude::*;
use crate::holds::item::lookup::first_bucket;

pub(crate) struct LowerAbort;

impl Handler<LowerEnd> for LowerAbort {
    type Plan = ItemRef;

    fn destination(end: &LowerEnd) -> Destination<'_> {
        Destination::Home(end.name.borrowed())
    }

    fn check(end: &LowerEnd, ledger: &Ledger) -> Checked<Self::Plan> {
        ledger.lowering(end).map(|(key, _)| key)
    }

    fn apply(_: &LowerEnd, key: Self::Plan, ledger: &mut Ledger) -> Answer {
        let now = ledger.context.now.0;
        if let Some(bucket) = ledger.buckets.get_mut(&first_bucket(key)) {
            let due = bucket.due(now);
            bucket.touch(&mut ledger.context);
            bucket.stock.lift_earmark(due);
        }
        ledger.set_lowering(key, None);
        ledger.answer_item(key, false, false)
    }
}

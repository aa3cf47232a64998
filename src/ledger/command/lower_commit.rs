//! Completes a lowering: writes the earmarked units off, if bucket 0 has enough.

use super::prelude::*;

use crate::holds::item::lookup::first_bucket;
use crate::holds::item::lowering::adjust_of;
use crate::holds::item::total::TotalDelta;

/// Identifies the lowering to commit or abort (home shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LowerEnd {
    /// The item.
    pub name: ItemName,
    /// The number.
    pub item: ItemNumber,
    /// The key of the [`LowerBegin`].
    pub key: String,
}

pub(crate) struct LowerCommit;

pub(crate) struct LowerCommitPlan {
    item: ItemRef,
    lowering: Lowering,
    demand: Demand,
}

impl Handler<LowerEnd> for LowerCommit {
    type Plan = LowerCommitPlan;

    fn destination(end: &LowerEnd) -> Destination<'_> {
        Destination::Home(end.name.borrowed())
    }

    fn check(end: &LowerEnd, ledger: &Ledger) -> Checked<Self::Plan> {
        let (key, lowering) = ledger.lowering(end)?;
        let Some(bucket) = ledger.buckets.get(&first_bucket(key)) else {
            return refuse(Refusal::NotOwner);
        };
        let now = ledger.context.now.0;
        let units = lowering.units;
        let earmarked = bucket.gathered(now);
        let reach = bucket.reachable_with_earmark(now, units, ledger.context.sweeps_left);
        if earmarked < units || reach < units {
            return refuse(Refusal::StockCommitted {
                needed: units,
                available: earmarked.min(reach),
                held: bucket.live(now),
                sold: bucket.stock.sold(),
            });
        }
        let demand = Demand { bucket: Some(bucket.key), quantity: units, free: reach, buyer: None };
        Ok(LowerCommitPlan { item: key, lowering: lowering.clone(), demand })
    }

    fn demand(plan: &Self::Plan) -> Demand {
        plan.demand
    }

    fn apply(_: &LowerEnd, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let Lowering { begin, units, region } = plan.lowering;
        ledger.set_lowering(plan.item, None);
        let delta = TotalDelta { raise: 0, lower: units, region };
        ledger.change_total(plan.item, &adjust_of(&begin), delta)
    }
}

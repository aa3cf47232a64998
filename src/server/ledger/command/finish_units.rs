//! Confirms or returns the named units of a hold.

use super::prelude::*;
use crate::server::ledger::hold::transitions::{HoldRef, Transition};
use crate::server::ledger::seats::UnitIds;

/// A confirm or return, and its units. Its `quantity` must be their number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FinishUnits {
    Confirm(Confirm, UnitIds),
    Return(Return, UnitIds),
}

impl Handler for FinishUnits {
    type Plan = Transition;

    fn destination(finish: &Self) -> Destination<'_> {
        match finish {
            FinishUnits::Confirm(confirm, _) => Confirm::destination(confirm),
            FinishUnits::Return(returned, _) => Return::destination(returned),
        }
    }

    fn check(finish: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (FinishUnits::Confirm(Confirm { hold, tenant, key, quantity, .. }, ids)
        | FinishUnits::Return(Return { hold, tenant, key, quantity, .. }, ids)) = finish;
        ledger.plan_named(
            &ledger.hold(hold, tenant)?,
            key,
            (ids, *quantity),
            |named| match finish {
                FinishUnits::Confirm(confirm, _) => Confirm::plan(confirm, Some(named), ledger),
                FinishUnits::Return(returned, _) => {
                    Return::plan(returned, Some(named), ReturnOptions::default(), ledger)
                }
            },
        )
    }

    fn demand(plan: &Self::Plan) -> Demand {
        plan.grant.unwrap_or_default()
    }

    fn apply(finish: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        match finish {
            FinishUnits::Confirm(confirm, _) => Confirm::apply(confirm, plan, ledger),
            FinishUnits::Return(returned, _) => Return::apply(returned, plan, ledger),
        }
    }
}

impl Ledger {
    /// Checks an operation on named units of a hold. `plan` gets their bits in the hold's list.
    pub(super) fn plan_named(
        &self,
        hold: &HoldRef<'_>,
        key: &str,
        (ids, quantity): (&UnitIds, Option<u64>),
        plan: impl FnOnce(u64) -> Checked<Transition>,
    ) -> Checked<Transition> {
        let (named, kept) = hold.unit_bits(ids, quantity.unwrap_or(0))?;
        let units = (xxhash_rust::xxh3::xxh3_64(&named.to_le_bytes()) as u32).max(1);
        let (_, known) = self.known_operation(&hold.record, key);
        check_retry(known.filter(|it| it.units != 0 && it.units != units).map(|_| "units"))?;
        let mut change = plan(named)?;
        if change.replayed && kept & !named != 0 {
            return invalid("units", "must be the units that the hold was confirmed for");
        }
        change.operation.units = units;
        Ok(change)
    }
}

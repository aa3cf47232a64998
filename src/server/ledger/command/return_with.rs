//! Returns sold units with options that schema version 5 lacks.

use super::prelude::*;
use crate::server::ledger::hold::transitions::Transition;
use crate::server::ledger::seats::UnitIds;

/// A return with options. With `units`, its `quantity` must be their number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnWith {
    pub returned: Return,
    pub units: Option<UnitIds>,
    pub options: ReturnOptions,
}

/// The options of a return. Its receipt stores them as bits (`record/encoding.rs`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReturnOptions {
    /// Whether the units stay off sale.
    pub write_off: bool,
    /// Whether a cart's lines come back with it.
    pub lines: bool,
}

impl Handler for ReturnWith {
    type Plan = Transition;

    fn destination(with: &Self) -> Destination<'_> {
        Return::destination(&with.returned)
    }

    fn scope(with: &Self) -> Scope<'_> {
        Return::scope(&with.returned)
    }

    fn check(with: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let ReturnWith { returned, units, options } = with;
        let rule = "cannot be combined with `quantity` or `units`: it returns the whole cart";
        require(!options.lines || returned.quantity.is_none(), "lines", rule)?;
        let plan = |named| Return::plan(returned, named, *options, ledger);
        let Some(ids) = units else { return plan(None) };
        let Return { hold, tenant, key, quantity } = returned;
        ledger.plan_named(&ledger.hold(hold, tenant)?, key, (ids, *quantity), |it| plan(Some(it)))
    }

    fn apply(with: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        if !with.options.write_off {
            return ledger.transition(plan, None);
        }
        ledger.without_restock(plan.at, |ledger| ledger.transition(plan, None))
    }
}

//! Returns sold units that have not shipped.

use super::prelude::*;
use crate::server::ledger::cart::ReturnTotals;
use crate::server::ledger::hold::transitions::{HoldEffect, Transition};
use crate::server::ledger::record::{HoldOperation, HoldRecord, OPERATIONS_MAX, RecordStatus};

/// Brings sold units back to stock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Return {
    /// The hold.
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The idempotency key, scope (tenant, hold, key).
    pub key: String,
    /// Units; all that are sold and not shipped when absent.
    pub quantity: Option<u64>,
}

impl Handler for Return {
    type Plan = Transition;

    fn destination(returned: &Self) -> Destination<'_> {
        Destination::of_hold(&returned.hold)
    }

    fn scope(returned: &Self) -> Scope<'_> {
        Scope::Hold { hold: &returned.hold, key: &returned.key }
    }

    fn check(returned: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        Self::plan(returned, None, ReturnOptions::default(), ledger)
    }

    fn apply(_: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.transition(plan, None)
    }
}

impl Return {
    /// Checks the command. `named` selects units by their bits in the hold's list.
    pub(super) fn plan(
        returned: &Self,
        named: Option<u64>,
        options: ReturnOptions,
        ledger: &Ledger,
    ) -> Checked<Transition> {
        if let Some(quantity) = returned.quantity {
            validate::quantity("quantity", quantity)?;
        }
        let arguments = HoldOperation::Return { quantity: returned.quantity.unwrap_or(0), options };
        let (hold, operation) =
            ledger.operation(&returned.hold, &returned.tenant, &returned.key, arguments)?;
        if let Some(change) = hold.return_only_lines(operation, options) {
            return Ok(change);
        }
        let record = hold.record;
        if record.status_at(ledger.context.now.0) != RecordStatus::Sold {
            return ledger.ended(&hold);
        }
        let unshipped = record.unshipped();
        let units = returned.quantity.unwrap_or(unshipped);
        if units > record.sold {
            return infeasible("quantity", Obstacle::Sold(record.sold));
        }
        if unshipped == 0 || units > unshipped {
            return refuse(Refusal::HoldShipped { hold: ledger.view_of(&hold) });
        }
        if options.write_off {
            hold.item.check_write_off()?;
        }
        let check_room = |record: HoldRecord<'_>| {
            let has_room = units == unshipped || record.receipts_used() < OPERATIONS_MAX;
            require(has_room, "key", "a hold keeps at most 40 receipts: return all that is left")
        };
        check_room(record)?;
        let totals = ReturnTotals::of(units, options.write_off);
        let whole = options.lines.then_some(options.write_off);
        let parts = record.owe_returns(hold.return_units(units, named)?, totals, whole);
        if let Some(parts) = &parts {
            check_room(HoldRecord { parts: parts.borrowed(), ..record })?;
        }
        Ok(Transition { parts, ..hold.change(operation, HoldEffect::Return { units }) })
    }
}

//! Confirms a hold, and reacquires an expired one on request.

use super::prelude::*;
use crate::holds::hold::buyer_limit::check_buyer;
use crate::holds::hold::paid::PAID_NOTE;
use crate::holds::hold::transitions::{HoldEffect, HoldRef, Transition};
use crate::holds::key::hashes::optional_text;
use crate::holds::record::unit_ids::UnitIds;
use crate::holds::record::{HoldOperation, RecordStatus};

/// Turns held units into sold ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirm {
    /// The hold.
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The idempotency key, scope (tenant, hold, key).
    pub key: String,
    /// Units to sell; the rest is released. All units when absent.
    pub quantity: Option<u64>,
    /// Whether an expired, never released hold may take stock again in this same entry.
    pub reacquire: bool,
    /// The caller's reference, ≤ 128 bytes.
    pub reference: Option<String>,
    /// The units by name. `quantity` must be their number.
    pub units: Option<UnitIds>,
}

impl Command {
    /// Returns the command if it is a confirm that may take stock again and names no units.
    pub fn reacquisition(&self) -> Option<&Confirm> {
        let Command::Confirm(confirm) = self else { return None };
        (confirm.reacquire && confirm.units.is_none()).then_some(confirm)
    }
}

impl Handler for Confirm {
    type Plan = Transition;

    fn since(confirm: &Self) -> SchemaVersion {
        if confirm.units.is_some() { SchemaVersion(5) } else { SchemaVersion::FIRST }
    }

    fn destination(confirm: &Self) -> Destination<'_> {
        Destination::of_hold(&confirm.hold, &confirm.tenant)
    }

    fn scope(confirm: &Self) -> Scope<'_> {
        Scope::Hold { hold: &confirm.hold, key: &confirm.key }
    }

    fn check(confirm: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let Confirm { hold, tenant, key, quantity, units, .. } = confirm;
        let Some(ids) = units else { return Self::plan(confirm, None, ledger) };
        let hold = ledger.hold(hold, tenant)?;
        let plan = |named| Self::plan(confirm, Some(named), ledger);
        ledger.plan_named(&hold, key, ids, *quantity, plan)
    }

    fn demand(plan: &Self::Plan) -> Demand {
        plan.grant.unwrap_or_default()
    }

    fn apply(confirm: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        if matches!(plan.effect, HoldEffect::Release) {
            return ledger.refuse_as_called_off(plan.at);
        }
        // An expired order must take the stock of its lines again too.
        if plan.grant.is_some() && ledger.head_at(plan.at).is_some() {
            return ledger.confirm_late(confirm, plan).unwrap_or_else(|answer| *answer);
        }
        let item = plan.at.bucket.item_ref();
        if let Some(grant) = plan.grant
            && ledger.has_pool(item)
        {
            if ledger.sweep_pool(item, grant.quantity) {
                return Self::execute(confirm, ledger);
            }
            ledger.borrow(plan.at.bucket, grant.quantity);
        }
        let note = confirm.reference.as_deref();
        if plan.is_cart
            && let Some(answer) = ledger.sell_with_lines(&plan, note)
        {
            return answer;
        }
        ledger.transition(plan, note)
    }
}

impl Confirm {
    /// Returns whether a confirm with another reference has sold the hold.
    fn is_second_payment(&self, hold: &HoldRef<'_>, ledger: &Ledger) -> bool {
        let record = &hold.record;
        let (Some(first), Some(second)) = (record.note, self.reference.as_deref()) else {
            return false;
        };
        if record.confirmed == 0 || first == second {
            return false;
        }
        // A restore may have sold an older hold, with a note that names no payment.
        let may_be_recorded = record.is_recorded_sale()
            || self.key == PAID_NOTE
            || ledger.recovered_at().is_some_and(|at| record.placed_at <= at.0);
        !may_be_recorded && ledger.follows(Rule::SecondPaymentIsRefused)
    }

    /// Checks the command. `named` selects units by their bits in the hold's list.
    fn plan(confirm: &Self, named: Option<u64>, ledger: &Ledger) -> Checked<Transition> {
        if let Some(quantity) = confirm.quantity {
            validate::quantity("quantity", quantity)?;
        }
        validate::reference("reference", confirm.reference.as_deref())?;
        let arguments = HoldOperation::Confirm {
            quantity: confirm.quantity.unwrap_or(0),
            reacquire: confirm.reacquire,
            reference: optional_text(
                &ledger.context.settings.tag_key,
                confirm.reference.as_deref(),
            ),
        };
        let (hold, operation) =
            ledger.operation(&confirm.hold, &confirm.tenant, &confirm.key, arguments)?;
        let rule = "must be left out for an order, which is sold whole: edit it to sell less";
        require(hold.order().is_none() || confirm.quantity.is_none(), "quantity", rule)?;
        if confirm.is_second_payment(&hold, ledger) {
            return refuse(Refusal::PaidTwice { hold: ledger.view_of(&hold) });
        }
        let records_sale = confirm.key == PAID_NOTE;
        if !records_sale && ledger.cancellation_of(&hold).is_some() {
            return Ok(hold.change(operation, HoldEffect::Release));
        }
        let record = hold.record;
        let status = record.status_at(ledger.context.now.0);
        let units = confirm.quantity.unwrap_or(record.quantity);
        match status {
            RecordStatus::Held => {}
            RecordStatus::Expired if confirm.reacquire => {}
            RecordStatus::Sold => {
                if confirm.quantity.is_some_and(|quantity| quantity != record.confirmed) {
                    return infeasible("quantity", Obstacle::Confirmed(record.confirmed));
                }
                return ledger.leave_receipt(&hold, operation);
            }
            RecordStatus::Expired
            | RecordStatus::Released
            | RecordStatus::Returned
            | RecordStatus::Voided
            | RecordStatus::Waiting => return ledger.ended(&hold),
        }
        if units > record.quantity {
            return infeasible("quantity", Obstacle::Held(record.quantity));
        }

        let reacquires = status == RecordStatus::Expired;
        if reacquires {
            ledger.check_may_reacquire(&hold)?;
        } else if hold.item.record.invariant_broken {
            return refuse(Refusal::ItemPaused { reason: PauseReason::Invariant });
        }
        let parts = hold.sell_units(units, named, ledger.context.now.0)?;
        let grant = if reacquires { Some(ledger.grant_again(&hold, units)?) } else { None };
        let sold_at = if records_sale { None } else { ledger.time_of_new_sale() };
        let sale = hold.change(operation, HoldEffect::Confirm { units });
        Ok(Transition { grant, parts, sold_at, ..sale })
    }
}

impl Ledger {
    /// Checks that the item, and those of an order's lines, may be sold to an expired hold.
    fn check_may_reacquire(&self, hold: &HoldRef<'_>) -> Checked<()> {
        if let Some(order) = hold.order() {
            self.plan_late_lines(order)?;
        }
        self.check_on_sale(hold.item, hold.location.region)?;
        self.check_sale_window(hold.item)?;
        check_buyer(hold.item, hold.record.buyer)?;
        if hold.item.is_dormant(hold.bucket.key) {
            return refuse(Refusal::InsufficientStock { available: 0 });
        }
        Ok(())
    }

    /// Checks the buyer's limit and the stock for the units that an expired hold takes again.
    fn grant_again(&self, hold: &HoldRef<'_>, units: u64) -> Checked<Demand> {
        let limit = if self.follows(Rule::ReacquireUsesCurrentLimit) {
            hold.item.rules.limit
        } else {
            hold.record.rules.limit
        };
        self.grant(hold.location, hold.bucket, hold.record.buyer, limit, units)
    }
}

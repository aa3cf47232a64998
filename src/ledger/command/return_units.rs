//! Returns sold units, before or after their shipment. `holds/hold/take_back.rs` has the effect.

use super::prelude::*;
use crate::format::page::tagged::is_default;
use crate::holds::hold::transitions::{HoldEffect, Transition};
use crate::holds::record::cart_parts::ReturnTotals;
use crate::holds::record::unit_ids::UnitIds;
use crate::holds::record::{HoldOperation, HoldRecord, OPERATIONS_MAX, RecordStatus};
use crate::shop::order::Carried;
use crate::shop::order::typed::OrderRef;

/// Brings sold units back to stock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Return {
    /// The hold.
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The idempotency key, scope (tenant, hold, key).
    pub key: String,
    /// Units; when absent, all that a return with these options can take.
    pub quantity: Option<u64>,
    /// The units by name. `quantity` must be their number.
    pub units: Option<UnitIds>,
    #[serde(default)]
    pub options: ReturnOptions,
    /// Whether the sender has found that the hold is a part which no bundle can return any more.
    #[serde(default)]
    pub is_orphan: bool,
    /// The facts of other shards (`shop/order/carried.rs`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub carried: Option<Box<Carried>>,
}

/// The options of a return. Its receipt stores them as bits (`holds/record/encoding.rs`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReturnOptions {
    /// Whether the units stay off sale.
    pub write_off: bool,
    /// Whether a cart's lines come back with it.
    pub lines: bool,
    /// Whether the return takes shipped units instead of unshipped ones.
    #[serde(skip_serializing_if = "is_default")]
    pub after_shipment: bool,
}

impl Handler for Return {
    type Plan = Transition;

    fn since(returned: &Self) -> SchemaVersion {
        let ReturnOptions { write_off, lines, after_shipment } = returned.options;
        if returned.carried.is_some() {
            SchemaVersion(9)
        } else if after_shipment || returned.is_orphan {
            SchemaVersion(7)
        } else if write_off || lines {
            SchemaVersion(6)
        } else if returned.units.is_some() {
            SchemaVersion(5)
        } else {
            SchemaVersion::FIRST
        }
    }

    fn destination(returned: &Self) -> Destination<'_> {
        Destination::of_hold(&returned.hold, &returned.tenant)
    }

    fn scope(returned: &Self) -> Scope<'_> {
        Scope::Hold { hold: &returned.hold, key: &returned.key }
    }

    fn check(returned: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let Return { hold, tenant, key, quantity, units, options, .. } = returned;
        if let Ok(hold) = ledger.hold(hold, tenant)
            && let Some(order) = hold.order()
        {
            return ledger.plan_order_return(order, returned);
        }
        let rule = "cannot be combined with `quantity` or `units`: it returns the whole cart";
        require(!options.lines || quantity.is_none(), "lines", rule)?;
        let rule = "cannot be combined with `after_shipment`: return each line that is in the \
                    parcel, in one batch. A bundle's parts come back without `lines`";
        require(!(options.lines && options.after_shipment), "lines", rule)?;
        let Some(ids) = units else { return returned.plan(None, ledger) };
        let hold = ledger.hold(hold, tenant)?;
        ledger.plan_named(&hold, key, ids, *quantity, |named| returned.plan(Some(named), ledger))
    }

    fn apply(returned: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        if ledger.head_at(plan.at).is_some_and(|head| OrderRef { head: &head }.acts_at_once(ledger))
        {
            return ledger.return_order(plan.at, returned).unwrap_or_else(|answer| *answer);
        }
        ledger.take_back(plan.at, returned.options, |ledger| ledger.transition(plan, None))
    }
}

impl Return {
    /// Checks the command. `named` selects units by their bits in the hold's list.
    fn plan(&self, named: Option<u64>, ledger: &Ledger) -> Checked<Transition> {
        let Return { quantity, options, is_orphan, .. } = *self;
        if let Some(quantity) = quantity {
            validate::quantity("quantity", quantity)?;
        }
        let arguments = HoldOperation::Return { quantity: quantity.unwrap_or(0), options };
        let (hold, operation) = ledger.operation(&self.hold, &self.tenant, &self.key, arguments)?;
        let record = hold.record;
        // One date of a season ticket may be cancelled, while the others take place.
        let leaves_bundle = is_orphan || (hold.item.is_cancelled() && record.is_part());
        record.check_own_return(options, leaves_bundle)?;
        if options.lines && record.has_requested_lines() {
            ledger.check_vouchers_of_cart(&hold)?;
        }
        if record.returns_only_lines(options) {
            let parts = ledger.parts_after_return(&hold, None, ReturnTotals::default(), options);
            return Ok(Transition { parts, ..hold.change(operation, HoldEffect::Nothing) });
        }
        if record.status_at(ledger.context.now.0) != RecordStatus::Sold {
            return ledger.ended(&hold);
        }
        let all = ledger.returnable(&hold, options);
        let units = quantity.unwrap_or(all);
        if units > record.sold {
            return infeasible("quantity", Obstacle::Sold(record.sold));
        }
        ledger.check_returnable(&hold, units, options)?;
        // A bundle that has outlived its cart would take a share of the rest once more.
        let rule = "must be left out: without its bundle, a part comes back whole";
        require(!leaves_bundle || units == all, "quantity", rule)?;
        // The retry of a return without a receipt must find nothing to take. Units never become
        // unshipped again, but the next parcel may have left.
        let units_left = if options.after_shipment { record.sold } else { all };
        let is_last = units == units_left;
        check_room_for_receipt(record, is_last)?;
        let seats = hold.return_units(units, named)?;
        let totals = ReturnTotals::of(units, options.write_off);
        let parts = ledger.parts_after_return(&hold, seats, totals, options);
        if let Some(parts) = &parts {
            check_room_for_receipt(HoldRecord { parts: parts.borrowed(), ..record }, is_last)?;
        }
        Ok(Transition { parts, ..hold.change(operation, HoldEffect::Return { units }) })
    }
}

/// Refuses a return whose receipt would not fit into the record. The last return needs none.
fn check_room_for_receipt(mut record: HoldRecord<'_>, is_last: bool) -> Checked<()> {
    record.make_room();
    let has_room = is_last || record.receipts_used() < OPERATIONS_MAX;
    require(has_room, "key", "a hold keeps at most 40 receipts: return all that is left")
}

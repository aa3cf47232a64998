//! Records that sold units have left.
//!
//! The command carries a running total that never falls, so it needs no receipt. A receipt would
//! end a day after the placement, long before some parcels leave.

use super::prelude::*;
use crate::server::ledger::cart::RecordAddress;
use crate::server::ledger::hold::transitions::HoldRef;
use crate::server::ledger::record::RecordStatus;
use crate::server::ledger::record::parts::OwnedParts;
use crate::server::ledger::shelf::shipments::Shipped;

/// Raises the number of a hold's shipped units.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ship {
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The units that have shipped so far; all sold units when absent.
    pub shipped: Option<u64>,
}

/// A record and its new parts.
pub(super) type ShipPlan = (RecordAddress, OwnedParts);

impl Handler for Ship {
    type Plan = ShipPlan;

    fn destination(ship: &Self) -> Destination<'_> {
        Destination::of_hold(&ship.hold, &ship.tenant)
    }

    fn check(ship: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::name("tenant", &ship.tenant)?;
        let hold = ledger.hold(&ship.hold, &ship.tenant)?;
        let record = hold.record;
        // The report of a parcel may be repeated after that parcel has come back.
        if record.status != RecordStatus::Sold && record.came_back() == 0 {
            return ledger.ended(&ledger.sale_instead_of(&hold)?.unwrap_or(hold));
        }
        let rule =
            "must be left out for an order: to ship a part, send it for the lines, in a batch";
        require(hold.order().is_none() || ship.shipped.is_none(), "shipped", rule)?;
        let all = record.shippable();
        let shipped = ship.shipped.unwrap_or(all);
        if shipped > all {
            return infeasible("shipped", Obstacle::Sold(all));
        }
        if shipped == record.shipped() || (shipped < record.shipped() && !planted(Fault::ShipFalls))
        {
            return ledger.already_done(&hold);
        }
        let is_whole = hold.bucket.hall.is_none() || shipped == all;
        require(is_whole, "shipped", "must be all sold units: named units ship together")?;
        Ok(ledger.plan_shipment(&hold, shipped))
    }

    fn apply(_: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.record_shipment(plan)
    }
}

impl Ledger {
    /// Plans a sold hold's new running total.
    pub(super) fn plan_shipment(&self, hold: &HoldRef<'_>, shipped: u64) -> ShipPlan {
        let mut parts = hold.record.parts.with(&Shipped(shipped));
        if let Some(until) = self.kept_for_retry(hold) {
            parts.set(&until);
        }
        (hold.address(), parts)
    }

    pub(super) fn record_shipment(&mut self, (at, parts): ShipPlan) -> Answer {
        let answer = self.change_at(at, Some(&parts), |_| {});
        self.schedule_forgetting(at.0);
        answer
    }
}

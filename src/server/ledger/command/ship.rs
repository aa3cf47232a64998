//! Records that sold units have left.
//!
//! The command carries a running total that never falls, so it needs no receipt. A receipt would
//! end a day after the placement, long before some parcels leave.

use super::prelude::*;
use crate::server::ledger::cart::RecordAddress;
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

impl Handler for Ship {
    type Plan = (RecordAddress, OwnedParts);

    fn destination(ship: &Self) -> Destination<'_> {
        Destination::of_hold(&ship.hold)
    }

    fn check(ship: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::name("tenant", &ship.tenant)?;
        let hold = ledger.hold(&ship.hold, &ship.tenant)?;
        let record = hold.record;
        if record.status_at(ledger.context.now.0) != RecordStatus::Sold {
            return ledger.ended(&hold);
        }
        let shipped = ship.shipped.unwrap_or(record.sold);
        if shipped > record.sold {
            return infeasible("shipped", Obstacle::Sold(record.sold));
        }
        if shipped == record.shipped() || (shipped < record.shipped() && !planted(Fault::ShipFalls))
        {
            return ledger.already_done(&hold);
        }
        let is_whole = hold.bucket.hall.is_none() || shipped == record.sold;
        require(is_whole, "shipped", "must be all sold units: named units ship together")?;
        Ok((hold.address(), record.parts.with(&Shipped(shipped))))
    }

    fn apply(_: &Self, (at, parts): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.change_at(at, Some(&parts), |_| {})
    }
}

//! Records that sold units have left.
//!
//! The command carries a running total that never falls, so it needs no receipt. A receipt would
//! end a day after the placement, long before some parcels leave.

use super::prelude::*;
use crate::format::page::tagged::is_default;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::RecordStatus;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::line_number;
use crate::shop::order::Carried;
use crate::shop::order::distant::LineTotals;
use crate::shop::order::typed::{HoldKind, OrderRef};
use crate::shop::shelf::shipments::Shipped;

/// Raises the number of a hold's shipped units.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ship {
    pub hold: HoldId,
    /// The requesting tenant. Another tenant's hold is not found.
    pub tenant: String,
    /// The units that have shipped so far; all sold units when absent.
    pub shipped: Option<u64>,
    /// The number of lines that an order had when it was packed (`shop/order/shipping.rs`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub line_count: Option<usize>,
    /// The shippable units that those lines had then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unit_count: Option<u64>,
    /// The facts of other shards (`shop/order/carried.rs`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub carried: Option<Box<Carried>>,
    /// Whether the units have left, whatever the shelf has (`shop/shelf/departure.rs`). This field
    /// and the next matter under later rules alone, so an older build may ignore them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub have_left: bool,
    /// Whether the caller's node goes on to ship the lines of a cart.
    #[serde(default, skip_serializing_if = "is_default")]
    pub with_lines: bool,
}

/// A record and its new parts.
#[derive(Debug)]
pub(crate) struct ShipPlan {
    pub(crate) at: RecordAddress,
    pub(crate) parts: OwnedParts,
}

impl Handler for Ship {
    /// `None` for an order that ships with its lines.
    type Plan = Option<ShipPlan>;

    fn since(ship: &Self) -> SchemaVersion {
        if ship.carried.is_some() {
            return SchemaVersion(9);
        }
        let has_count = ship.line_count.is_some() || ship.unit_count.is_some();
        if has_count { SchemaVersion(8) } else { SchemaVersion(6) }
    }

    fn destination(ship: &Self) -> Destination<'_> {
        Destination::of_hold(&ship.hold, &ship.tenant)
    }

    fn check(ship: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        validate::name("tenant", &ship.tenant)?;
        let lacks_count = ship.unit_count.is_some() && ship.line_count.is_none();
        require(!lacks_count, "line_count", "is required beside `unit_count`")?;
        let hold = ledger.hold(&ship.hold, &ship.tenant)?;
        match hold.kind() {
            HoldKind::Order(order) if ship.includes_lines(order, ledger) => {
                if !order.settles_first(ledger) {
                    ledger.plan_order_shipment(order, ship)?;
                }
                return Ok(None);
            }
            HoldKind::Order(order) => {
                let is_whole = ship.line_count.is_none_or(|count| count == order.line_count());
                require(is_whole, "line_count", "must be the `line_count` of the order")?;
            }
            HoldKind::Single | HoldKind::Cart | HoldKind::Line(_) => {
                require(ship.line_count.is_none(), "line_count", "can only be used for an order")?;
            }
        }
        ship.plan_for_hold(hold, ledger).map(Some)
    }

    fn apply(ship: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        let Some(plan) = plan else {
            let answer = ledger.ship_order(ship.hold.address(), ship);
            return answer.unwrap_or(Answer::Refused(Refusal::HoldNotFound));
        };
        ledger.record_shipment(plan)
    }
}

impl Ship {
    /// Returns whether the hold ships without regard to its order or lines on other shards.
    fn is_alone(&self) -> bool {
        self.carried.as_deref() == Some(&Carried::Nothing)
    }

    /// Returns whether the command ships an order together with its lines.
    fn includes_lines(&self, order: OrderRef<'_>, ledger: &Ledger) -> bool {
        if self.shipped.is_some() {
            return false;
        }
        if !ledger.follows(Rule::OrderDecidesForDistantLines) && !order.acts_at_once(ledger) {
            return false;
        }
        !(self.is_alone() && order.has_distant_lines(ledger))
    }

    /// Plans a shipment that changes only the hold's own record.
    fn plan_for_hold(&self, hold: HoldRef<'_>, ledger: &Ledger) -> Checked<ShipPlan> {
        let record = hold.record;
        // The lines of a cart may ship although its own units have left or come back.
        if self.shipped.is_none() && hold.order().is_none() && record.confirmed > 0 {
            ledger.check_departure_of_hold(self, &hold)?;
        }
        // The report of a parcel may be repeated after that parcel has come back.
        if record.status != RecordStatus::Sold && record.came_back() == 0 {
            return ledger.ended(&ledger.sale_instead_of(&hold)?.unwrap_or(hold));
        }
        let rule =
            "must be left out for an order: to ship a part, send it for the lines, in a batch";
        require(hold.order().is_none() || self.shipped.is_none(), "shipped", rule)?;
        if self.unit_count.is_some() {
            return refuse(Refusal::NotCompared { hold: ledger.view_of(&hold) });
        }
        let all = record.shippable();
        let shipped = self.shipped.unwrap_or(all);
        if shipped > all {
            return infeasible("shipped", Obstacle::Sold(all));
        }
        if shipped <= record.shipped() {
            return ledger.already_done(&hold);
        }
        let is_whole = hold.bucket.hall.is_none() || shipped == all;
        require(is_whole, "shipped", "must be all sold units: named units ship together")?;
        if !self.is_alone()
            && let Some(note) = ledger.note_of_shipment(&hold, shipped)
        {
            return refuse(Refusal::OrderDecides(Box::new(note)));
        }
        Ok(ledger.plan_shipment(&hold, shipped))
    }
}

impl Ledger {
    /// Returns the note for a line's order, if a change on another shard could cancel the units.
    fn note_of_shipment(&self, hold: &HoldRef<'_>, shipped: u64) -> Option<NoteLines> {
        let HoldKind::Line(order) = hold.kind() else { return None };
        let is_distant = hold.item.record.home.is_none() && order.bucket == BucketId(0);
        if !is_distant || !self.keeps_tenants_whole() {
            return None;
        }
        if !self.follows(Rule::DistantShipmentTellsOrder) {
            return None;
        }
        let totals = LineTotals { shipped, ..hold.record.seen_totals() };
        let note = LineNote::Wants { line: line_number(hold.record.key)?.into(), totals };
        Some(NoteLines { order, tenant: hold.item.record.name.tenant.clone(), note })
    }

    pub(crate) fn plan_shipment(&self, hold: &HoldRef<'_>, shipped: u64) -> ShipPlan {
        let mut parts = hold.record.parts.with(&Shipped(shipped));
        if let Some(until) = self.kept_for_retry(hold) {
            parts.set(&until);
        }
        ShipPlan { at: hold.address(), parts }
    }

    pub(crate) fn record_shipment(&mut self, plan: ShipPlan) -> Answer {
        let ShipPlan { at, parts } = plan;
        let answer = self.change_at(at, Some(&parts), |_| {});
        self.schedule_forgetting(at.bucket);
        self.note_parcel(at.bucket);
        answer
    }
}

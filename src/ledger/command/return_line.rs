//! Returns units of a line because its bundle or its whole cart was returned.

use super::prelude::*;
use super::ship::ShipPlan;
use crate::format::page::tagged::is_default;
use crate::holds::hold::transitions::{HoldEffect, HoldRef};
use crate::holds::record::RecordStatus;
use crate::holds::record::cart_parts::{BundleLine, ReturnTotals};
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::{LineRef, ReturnDebt, is_line_key};
use crate::shop::order::distant::LineTotals;

/// Brings a line's returned units up to `totals`, as far as they have not shipped. Answers like
/// [`ReadLine`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnLine {
    pub(crate) line: LineRef,
    pub(crate) totals: ReturnTotals,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) parcels: PartParcels,
    /// Whether the line is a part of a bundle with `ships: false`, whose write-off means the parts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) bundle_never_ships: bool,
    /// The totals of a line whose order is on another shard. The other totals are then zero.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) of_order: Option<LineTotals>,
}

/// A line's share of its bundle's or order's shipments. Empty until a parcel has come back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartParcels {
    /// The running total of shipments. The part's own [`Ship`] may be late, or never come.
    pub(crate) shipped: u64,
    pub(crate) came_back: ReturnTotals,
}

/// The returns after shipment, in their order.
const PARCELS: [ReturnOptions; 2] = [
    ReturnOptions { write_off: true, lines: false, after_shipment: true },
    ReturnOptions { write_off: false, lines: false, after_shipment: true },
];

/// The shipped units that a line gives back, and its new record parts.
struct ParcelReturn {
    units: u64,
    parts: Option<OwnedParts>,
}

/// The unshipped units that a line gives back, and its new record parts.
struct UnshippedReturn {
    totals: ReturnTotals,
    parts: Option<OwnedParts>,
}

impl Handler for ReturnLine {
    /// `None` if the line is absent. As for [`EndLine`], only an entry may conclude that.
    type Plan = Option<RecordAddress>;

    fn since(returned: &Self) -> SchemaVersion {
        if returned.of_order.is_some() {
            SchemaVersion(9)
        } else if returned.bundle_never_ships {
            SchemaVersion(8)
        } else if is_default(&returned.parcels) {
            SchemaVersion(6)
        } else {
            SchemaVersion(7)
        }
    }

    fn destination(returned: &Self) -> Destination<'_> {
        Destination::Shard(returned.line.site.shard)
    }

    fn check(returned: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let line = &returned.line;
        ledger.check_shard(line.site.shard)?;
        let is_valid = is_line_key(&line.key) && validate::is_wide_name(&line.buyer);
        require(is_valid, "line", "is malformed")?;
        let Some(hold) = ledger.line_hold(line) else { return Ok(None) };
        if returned.is_done(&hold, ledger) {
            return answer_now(ledger.answer_line(line));
        }
        Ok(Some(hold.address()))
    }

    fn apply(returned: &Self, at: Self::Plan, ledger: &mut Ledger) -> Answer {
        let Some(at) = at else { return Answer::Noted };
        // The return proves the sale, whose own message may still be on its way.
        EndLine::execute(&EndLine { line: returned.line.clone(), is_sold: true }, ledger);
        let line = &returned.line;
        if let Some(totals) = returned.of_order {
            ledger.follow_order(at, totals);
        }
        // Each step changes the record, so the next one reads it again.
        if let Some(hold) = ledger.line_hold(line)
            && let Some(plan) = returned.shipment_of(&hold, ledger)
        {
            ledger.record_shipment(plan);
        }
        if let Some(hold) = ledger.line_hold(line)
            && let Some(UnshippedReturn { totals, parts }) = returned.change_of(&hold, ledger)
        {
            for (units, write_off) in totals.by_write_off() {
                let options = ReturnOptions { write_off, ..ReturnOptions::default() };
                ledger.return_at(at, units, options, parts.as_ref());
            }
            if totals.units() == 0 {
                ledger.set_parts(at, parts.as_ref());
                ledger.schedule_forgetting(at.bucket);
            }
        }
        for options in PARCELS {
            if let Some(hold) = ledger.line_hold(line)
                && let Some(ParcelReturn { units, parts }) =
                    returned.parcel_of(&hold, options, ledger)
            {
                ledger.return_at(at, units, options, parts.as_ref());
            }
        }
        if let Some(hold) = ledger.line_hold(line)
            && let Some(parts) = returned.reopened(&hold, ledger)
        {
            ledger.set_parts(at, Some(&parts));
            ledger.schedule_forgetting(at.bucket);
        }
        ledger.answer_line(&returned.line)
    }
}

impl ReturnLine {
    /// Returns a command that takes nothing.
    pub(crate) fn of(line: LineRef) -> ReturnLine {
        ReturnLine {
            line,
            totals: ReturnTotals::default(),
            parcels: PartParcels::default(),
            bundle_never_ships: false,
            of_order: None,
        }
    }

    /// Returns whether no step of `apply` would change the line.
    fn is_done(&self, hold: &HoldRef<'_>, ledger: &Ledger) -> bool {
        if hold.record.status == RecordStatus::Held {
            return false;
        }
        let seen = hold.record.seen_totals();
        if self.of_order.is_some_and(|totals| totals.max(seen) != seen) {
            return false;
        }
        self.reopened(hold, ledger).is_none()
            && self.shipment_of(hold, ledger).is_none()
            && self.change_of(hold, ledger).is_none()
            && PARCELS.iter().all(|options| self.parcel_of(hold, *options, ledger).is_none())
    }

    /// Returns the units that this command would take back from its line.
    pub(crate) fn effect_on(&self, line: &HoldRef<'_>, ledger: &Ledger) -> ReturnTotals {
        let mut line = *line;
        if line.record.status == RecordStatus::Held {
            HoldEffect::Confirm { units: line.record.quantity }.on(&mut line.record);
        }
        let shipment = self.shipment_of(&line, ledger);
        if let Some(shipment) = &shipment {
            line.record.parts = shipment.parts.borrowed();
        }
        let [written_off, restocked] = PARCELS
            .map(|options| self.parcel_of(&line, options, ledger).map_or(0, |parcel| parcel.units));
        let restocked = restocked.min(ledger.in_parcels(&line).saturating_sub(written_off));
        let unshipped = self.change_of(&line, ledger).map_or_default(|change| change.totals);
        unshipped.with(ReturnTotals { restocked, written_off }, u64::saturating_add)
    }

    /// Returns the totals that apply to a line. The write-off of a parcel restocks the units that
    /// were not in it, such as the cents of a gift card.
    fn share_of(&self, line: &HoldRef<'_>, totals: ReturnTotals) -> ReturnTotals {
        let follows = line.record.ships() || self.bundle_never_ships;
        if follows { totals } else { ReturnTotals::of(totals.units(), false) }
    }

    /// Returns the record parts with which a distant bundle asks its lines again. Its order's
    /// parcel has brought back the units that they had kept.
    fn reopened(&self, hold: &HoldRef<'_>, ledger: &Ledger) -> Option<OwnedParts> {
        let is_distant = hold.item.record.home.is_none();
        if !is_distant || !ledger.follows(Rule::ParcelReopensDistantBundle) {
            return None;
        }
        let debt: ReturnDebt = hold.record.parts.get()?;
        let has_kept_units = debt.is_delivered && !debt.stayed_sold.is_empty();
        if !has_kept_units || self.parcels.came_back.units() == 0 {
            return None;
        }
        Some(hold.record.parts.with(&ReturnDebt { is_delivered: false, ..debt }))
    }

    /// Plans the shipment that a part has not heard of.
    fn shipment_of(&self, hold: &HoldRef<'_>, ledger: &Ledger) -> Option<ShipPlan> {
        let shipped = self.parcels.shipped.min(hold.record.shippable());
        let is_due = shipped > hold.record.shipped() && !ledger.follows_parcels(&hold.record);
        is_due.then(|| ledger.plan_shipment(hold, shipped))
    }

    /// Returns the shipped units that a bundle's part gives back with these options.
    fn parcel_of(
        &self,
        hold: &HoldRef<'_>,
        options: ReturnOptions,
        ledger: &Ledger,
    ) -> Option<ParcelReturn> {
        let due = self
            .share_of(hold, self.parcels.came_back)
            .with(hold.record.parcel_totals(), u64::saturating_sub);
        let due = if options.write_off { due.written_off } else { due.restocked };
        let units = due.min(ledger.in_parcels(hold));
        if units == 0 {
            return None;
        }
        ledger.check_returnable(hold, units, options).ok()?;
        let seats = hold.return_units(units, None).ok()?;
        let totals = ReturnTotals::of(units, options.write_off);
        let parts = ledger.parts_after_return(hold, seats, totals, options);
        Some(ParcelReturn { units, parts })
    }

    /// Returns the unshipped units that a line gives back and its record parts, if either changes.
    fn change_of(&self, hold: &HoldRef<'_>, ledger: &Ledger) -> Option<UnshippedReturn> {
        let record = hold.record;
        if record.status != RecordStatus::Sold {
            return None;
        }
        let (seen, is_part) = match record.parts.get() {
            Some(BundleLine::Part(seen)) => (seen, true),
            Some(BundleLine::Bundle(_)) | None => (ReturnTotals::default(), false),
        };
        let due = self.totals.with(seen, u64::saturating_sub);
        let due = self.share_of(hold, due);
        // If too few units are left, the damaged ones come first, so that fewer go on sale.
        let damaged = due.written_off.min(record.unshipped());
        let units = ReturnTotals {
            restocked: due.restocked.min(record.unshipped().saturating_sub(damaged)),
            written_off: if ledger.check_write_off(hold.item).is_ok() { damaged } else { 0 },
        };
        let parts = if is_part {
            if due.units() == 0 {
                return None;
            }
            let totals = seen.with(self.totals, u64::max);
            Some(record.parts.with(&BundleLine::Part(totals)))
        } else {
            if units.units() == 0 {
                return None;
            }
            hold.return_units(units.units(), None).ok()?
        };
        let parts = ledger.parts_after_return(hold, parts, units, ReturnOptions::default());
        Some(UnshippedReturn { totals: units, parts })
    }
}

impl Ledger {
    pub(crate) fn line_hold(&self, line: &LineRef) -> Option<HoldRef<'_>> {
        let location = self.locate_line(line)?;
        let item = self.items.get(&location.item)?;
        let bucket = self.buckets.get(&location.bucket)?;
        HoldRef::at((location, item, bucket))
    }

    /// Returns sold units without leaving a receipt.
    pub(crate) fn return_at(
        &mut self,
        at: RecordAddress,
        units: u64,
        options: ReturnOptions,
        parts: Option<&OwnedParts>,
    ) {
        self.take_back(at, options, |ledger| {
            ledger.change_at(at, parts, |record| {
                HoldEffect::Return { units }.on(record);
            })
        });
    }
}

//! The check and the effect that every return shares: the command, an exchange, and a line's.

use super::transitions::HoldRef;
use crate::holds::record::HoldRecord;
use crate::holds::record::cart_parts::{CameBack, Unsent};
use crate::holds::record::cart_parts::{PartSite, ReturnTotals};
use crate::holds::record::parts::OwnedParts;
use crate::validate::{Checked, invalid, refuse};
use crate::{Answer, HoldView, Ledger, RecordAddress, Refusal, ReturnOptions, Rule};

impl ReturnOptions {
    /// Refuses a return of more than the `most` units that these options can take from a hold.
    pub(crate) fn check_units(
        self,
        units: u64,
        most: u64,
        hold: impl FnOnce() -> Box<HoldView>,
    ) -> Checked<()> {
        if (1..=most).contains(&units) {
            Ok(())
        } else if !self.after_shipment {
            refuse(Refusal::HoldShipped { hold: hold() })
        } else if most == 0 {
            let rule = "needs units that have shipped and not come back, and the hold has none: \
                        report the shipment first, or return unshipped units without it";
            invalid("after_shipment", rule)
        } else {
            let rule = format!("must be at most {most}, the shipped units that have not come back");
            invalid("quantity", &rule)
        }
    }
}

impl Ledger {
    /// Returns the units that a return with these options can take.
    pub(crate) fn returnable(&self, hold: &HoldRef<'_>, options: ReturnOptions) -> u64 {
        if options.after_shipment { self.in_parcels(hold) } else { hold.record.unshipped() }
    }

    pub(crate) fn in_parcels(&self, hold: &HoldRef<'_>) -> u64 {
        if !self.follows_parcels(&hold.record) {
            return hold.record.with_buyer();
        }
        let bundle = self.full_view(hold);
        let sites = bundle.bundle_parts();
        let local_part = |part: &PartSite| {
            let line = self.line_hold(&bundle.line_of(*part))?;
            Some((line.record, part.each))
        };
        let is_out_of_reach = |part: &PartSite| {
            let is_distant = part.site.shard != self.context.shard;
            is_distant || (local_part(part).is_none() && self.is_filed_alone(&hold.record))
        };
        if sites.iter().any(is_out_of_reach) {
            // Such a part may have shipped, and otherwise catches up with its bundle.
            return hold.record.sold;
        }
        self.in_parcels_with(&hold.record, sites.iter().filter_map(local_part))
    }

    /// Returns the units that can come back with a parcel, given the parts of a bundle, each with
    /// its units in one bundle. In a bundle, the units that never ship come back with the others.
    pub(crate) fn in_parcels_with<'a>(
        &self,
        record: &HoldRecord<'_>,
        parts: impl Iterator<Item = (HoldRecord<'a>, u64)>,
    ) -> u64 {
        if !self.follows_parcels(record) {
            return record.with_buyer();
        }
        if record.is_part() {
            return record.sold;
        }
        let mut bundles = record.with_buyer();
        for (part, each) in parts {
            if part.ships() {
                bundles = bundles.max(part.with_buyer().div_ceil(each.max(1)));
            }
        }
        bundles.min(record.sold)
    }

    /// Returns whether a hold can have [`Unsent`] units.
    pub(crate) fn follows_parcels(&self, record: &HoldRecord<'_>) -> bool {
        !record.ships() && record.is_bundled() && self.follows(Rule::UnsentUnitsFollowParcel)
    }

    /// Refuses unless a sold hold can give back `units` in this way.
    pub(crate) fn check_returnable(
        &self,
        hold: &HoldRef<'_>,
        units: u64,
        options: ReturnOptions,
    ) -> Checked<()> {
        options.check_units(units, self.returnable(hold, options), || self.view_of(hold))?;
        if options.write_off { self.check_write_off(hold.item) } else { Ok(()) }
    }

    /// Returns as many of `units` as a hold without seats can give back in this way.
    pub(crate) fn take_up_to(&mut self, at: RecordAddress, units: u64, options: ReturnOptions) {
        let Some(hold) = self.hold_at(at) else { return };
        let units = units.min(self.returnable(&hold, options));
        if self.check_returnable(&hold, units, options).is_ok() {
            let totals = ReturnTotals::of(units, options.write_off);
            let parts = self.parts_after_return(&hold, None, totals, options);
            self.return_at(at, units, options, parts.as_ref());
        }
    }

    /// Returns a hold's parts after a return of `units`, if they change. `parts` has the changes
    /// that the caller has made to them.
    pub(crate) fn parts_after_return(
        &self,
        hold: &HoldRef<'_>,
        mut parts: Option<OwnedParts>,
        units: ReturnTotals,
        options: ReturnOptions,
    ) -> Option<OwnedParts> {
        if let Some(until) = self.kept_for_retry(hold) {
            hold.record.parts.amend(&mut parts, &until);
        }
        self.totals_after_return(&hold.record, parts, units, options)
    }

    /// As [`Ledger::parts_after_return`], for a record of any shard.
    pub(crate) fn totals_after_return(
        &self,
        record: &HoldRecord<'_>,
        mut parts: Option<OwnedParts>,
        units: ReturnTotals,
        options: ReturnOptions,
    ) -> Option<OwnedParts> {
        if options.after_shipment {
            let out = if self.follows_parcels(record) { record.with_buyer() } else { u64::MAX };
            let sent = ReturnTotals::of(units.units().min(out), options.write_off);
            let totals = record.came_back_totals().with(sent, u64::saturating_add);
            record.parts.amend(&mut parts, &CameBack(totals));
            if sent != units {
                let all = record.parcel_totals().with(units, u64::saturating_add);
                record.parts.amend(&mut parts, &Unsent(all.with(totals, u64::saturating_sub)));
            }
        }
        if let Some(debt) = record.debt_after(units, options) {
            record.parts.amend(&mut parts, &debt);
        }
        parts
    }

    /// Runs `give_back`, which returns sold units of the record at `at`, and does to the stock
    /// what the options ask for.
    pub(crate) fn take_back(
        &mut self,
        at: RecordAddress,
        options: ReturnOptions,
        give_back: impl FnOnce(&mut Ledger) -> Answer,
    ) -> Answer {
        let shipped = |ledger: &Ledger| ledger.buckets.get(&at.bucket).map(|it| it.shipped());
        let before = shipped(self);
        let answer =
            if options.write_off { self.without_restock(at, give_back) } else { give_back(self) };
        if (options.after_shipment || shipped(self) < before) && !options.write_off {
            self.outdate_counts(at.bucket.item_ref());
        }
        self.schedule_forgetting(at.bucket);
        answer
    }
}

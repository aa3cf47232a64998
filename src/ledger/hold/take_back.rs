//! The check and the effect that every return shares: the command, an exchange, and a line's.

use super::transitions::HoldRef;
use crate::cart::{RecordAddress, ReturnTotals};
use crate::record::parts::OwnedParts;
use crate::shelf::shipments::{CameBack, Unsent};
use crate::validate::{Checked, invalid, refuse};
use crate::{Answer, Ledger, Refusal, ReturnOptions};

impl Ledger {
    /// Returns the units that a return with these options can take.
    pub(crate) fn returnable(&self, hold: &HoldRef<'_>, options: ReturnOptions) -> u64 {
        if options.after_shipment { self.in_parcels(hold) } else { hold.record.unshipped() }
    }

    /// Returns the units that can come back with a parcel. In a bundle, those that never ship come
    /// back with the others.
    pub(crate) fn in_parcels(&self, hold: &HoldRef<'_>) -> u64 {
        let record = &hold.record;
        if !self.follows_parcels(hold) {
            return record.with_buyer();
        } else if record.is_part() {
            return record.sold;
        }
        let bundle = self.full_view(hold);
        let sets = bundle.bundle_parts().into_iter().filter_map(|site| {
            let part = self.line_hold(&bundle.line_of(site)).filter(|it| it.record.ships())?;
            Some(part.record.with_buyer().div_ceil(site.each.max(1)))
        });
        sets.fold(record.with_buyer(), u64::max).min(record.sold)
    }

    /// Returns whether a hold can have [`Unsent`] units.
    pub(crate) fn follows_parcels(&self, hold: &HoldRef<'_>) -> bool {
        !hold.record.ships() && hold.record.is_bundled() && self.has_v9_rules()
    }

    /// Refuses unless a sold hold can give back `units` in this way.
    pub(crate) fn check_returnable(
        &self,
        hold: &HoldRef<'_>,
        units: u64,
        options: ReturnOptions,
    ) -> Checked<()> {
        let most = self.returnable(hold, options);
        if (1..=most).contains(&units) {
            if options.write_off { hold.item.check_write_off() } else { Ok(()) }
        } else if !options.after_shipment {
            refuse(Refusal::HoldShipped { hold: self.view_of(hold) })
        } else if most == 0 {
            let rule = "needs units that have shipped and not come back, and the hold has none: \
                        report the shipment first, or return unshipped units without it";
            invalid("after_shipment", rule)
        } else {
            let rule = format!("must be at most {most}, the shipped units that have not come back");
            invalid("quantity", &rule)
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
        let record = &hold.record;
        if options.after_shipment {
            let out = if self.follows_parcels(hold) { record.with_buyer() } else { u64::MAX };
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
        if let Some(until) = self.kept_for_retry(hold) {
            record.parts.amend(&mut parts, &until);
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
        let shipped = |ledger: &Ledger| ledger.buckets.get(&at.0).map(|it| it.shipped());
        let before = shipped(self);
        let answer =
            if options.write_off { self.without_restock(at, give_back) } else { give_back(self) };
        if (options.after_shipment || shipped(self) < before) && !options.write_off {
            self.outdate_counts((at.0.home, at.0.item));
        }
        self.schedule_forgetting(at.0);
        answer
    }
}

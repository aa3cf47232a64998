//! The check and the effect that every return shares: the command, an exchange, and a line's.

use super::transitions::HoldRef;
use crate::cart::{RecordAddress, ReturnTotals};
use crate::record::HoldRecord;
use crate::record::parts::OwnedParts;
use crate::shelf::shipments::CameBack;
use crate::validate::{Checked, invalid, refuse};
use crate::{Answer, Ledger, Refusal, ReturnOptions};

impl HoldRecord<'_> {
    /// Returns the units that a return with these options can take.
    pub(crate) fn returnable(&self, options: ReturnOptions) -> u64 {
        if options.after_shipment { self.with_buyer() } else { self.unshipped() }
    }
}

impl Ledger {
    /// Refuses unless a sold hold can give back `units` in this way.
    pub(crate) fn check_returnable(
        &self,
        hold: &HoldRef<'_>,
        units: u64,
        options: ReturnOptions,
    ) -> Checked<()> {
        let most = hold.record.returnable(options);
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
            let totals = record.came_back_totals().with(units, u64::saturating_add);
            record.parts.amend(&mut parts, &CameBack(totals));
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

//! Returns units of a line because its bundle or its whole cart was returned.

use super::prelude::*;
use crate::server::ledger::cart::{BundleLine, LineRef, RecordAddress, ReturnTotals, is_line_key};
use crate::server::ledger::hold::transitions::HoldRef;
use crate::server::ledger::record::RecordStatus;
use crate::server::ledger::record::parts::OwnedParts;

/// Brings a line's returned units up to `totals`, as far as they have not shipped. Units that are
/// to be written off stay sold on an item of several buckets. Answers like [`ReadLine`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnLine {
    pub(crate) line: LineRef,
    pub(crate) totals: ReturnTotals,
}

impl Handler for ReturnLine {
    /// `None` if the line is absent. As for [`EndLine`], only an entry may conclude that.
    type Plan = Option<RecordAddress>;

    fn destination(returned: &Self) -> Destination<'_> {
        Destination::Shard(returned.line.site.shard)
    }

    fn check(returned: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let line = &returned.line;
        ledger.check_shard(line.site.shard)?;
        let is_valid = is_line_key(&line.key) && validate::is_wide_name(&line.buyer);
        require(is_valid, "line", "is malformed")?;
        let Some(hold) = ledger.line_hold(line) else { return Ok(None) };
        if hold.record.status != RecordStatus::Held && returned.change_of(&hold).is_none() {
            return answer_now(ledger.answer_line(line));
        }
        Ok(Some(hold.address()))
    }

    fn apply(returned: &Self, at: Self::Plan, ledger: &mut Ledger) -> Answer {
        let Some(at) = at else { return Answer::Noted };
        // The return proves the sale, whose own message may still be on its way.
        EndLine::execute(&EndLine { line: returned.line.clone(), is_sold: true }, ledger);
        let change = ledger.line_hold(&returned.line).and_then(|hold| returned.change_of(&hold));
        if let Some((units, parts)) = change {
            ledger.take_back(at, units, parts.as_ref());
            ledger.schedule_forgetting(at.0);
        }
        ledger.answer_line(&returned.line)
    }
}

impl ReturnLine {
    /// Returns the units that a line gives back and its new parts, unless nothing changes.
    fn change_of(&self, hold: &HoldRef<'_>) -> Option<(ReturnTotals, Option<OwnedParts>)> {
        let record = Some(hold.record).filter(|record| record.status == RecordStatus::Sold)?;
        let (seen, is_part) = match record.parts.get() {
            Some(BundleLine::Part(seen)) => (seen, true),
            Some(BundleLine::Bundle(_)) | None => (ReturnTotals::default(), false),
        };
        let is_repeated = planted(Fault::PartReturnsTwice);
        let due =
            if is_repeated { self.totals } else { self.totals.with(seen, u64::saturating_sub) };
        // If too few units are left, the damaged ones come first, so that fewer go on sale.
        let damaged = due.written_off.min(record.unshipped());
        let units = ReturnTotals {
            restocked: due.restocked.min(record.unshipped().saturating_sub(damaged)),
            written_off: if hold.item.check_write_off().is_ok() { damaged } else { 0 },
        };
        if is_part {
            let parts = record.parts.with(&BundleLine::Part(seen.with(self.totals, u64::max)));
            return (due.units() > 0).then_some((units, Some(parts)));
        }
        let seats = hold.return_units(units.units(), None).ok().filter(|_| units.units() > 0)?;
        Some((units, record.owe_returns(seats, units, None)))
    }
}

impl Ledger {
    fn line_hold(&self, line: &LineRef) -> Option<HoldRef<'_>> {
        let location = self.locate_line(line)?;
        let (item, bucket) = (self.items.get(&location.item)?, self.buckets.get(&location.bucket)?);
        let sequence = location.sequence?;
        let record = bucket.record(location.slot, sequence)?;
        Some(HoldRef { location, sequence, item, bucket, record })
    }

    /// Returns sold units without leaving a receipt.
    fn take_back(&mut self, at: RecordAddress, units: ReturnTotals, parts: Option<&OwnedParts>) {
        let give_back = |ledger: &mut Ledger, units: u64| {
            ledger.change_at(at, parts, |record| {
                record.sold = record.sold.saturating_sub(units);
                if record.sold == 0 {
                    record.status = RecordStatus::Returned;
                }
            })
        };
        if units.written_off > 0 {
            self.without_restock(at, |ledger| give_back(ledger, units.written_off));
        }
        if units.restocked > 0 {
            give_back(self, units.restocked);
        }
        if units.units() == 0 {
            self.set_parts(at, parts);
        }
    }
}

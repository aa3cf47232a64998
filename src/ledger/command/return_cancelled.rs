//! Takes back one sale of a cancelled item, as a step of its bulk return.

use super::prelude::*;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::RecordStatus;
use crate::holds::record::cart_parts::ReturnTotals;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cancellation::ReturnedInBulk;

/// Returns all units that a hold, a line or a part still has. A repeat finds none, and shows the
/// same total, so the command needs no receipt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnCancelled {
    pub hold: HoldId,
    pub tenant: String,
    /// Whether shipped units are taken too. They are written off, because no parcel has come back.
    pub takes_shipped: bool,
}

/// One return, and the record parts after it.
#[derive(Debug)]
pub(crate) struct BulkStep {
    at: RecordAddress,
    units: u64,
    options: ReturnOptions,
    parts: OwnedParts,
}

impl Handler for ReturnCancelled {
    type Plan = BulkStep;

    fn destination(returned: &Self) -> Destination<'_> {
        Destination::of_hold(&returned.hold, &returned.tenant)
    }

    fn check(returned: &Self, ledger: &Ledger) -> Checked<BulkStep> {
        let hold = ledger.hold(&returned.hold, &returned.tenant)?;
        require(hold.item.is_cancelled(), "item", "must be cancelled first")?;
        let Some((units, options)) = returned.next_units(&hold, ledger) else {
            return ledger.already_done(&hold);
        };
        let record = &hold.record;
        let seats = hold.return_units(units, None)?;
        let totals = ReturnTotals::of(units, options.write_off);
        let changed = ledger.parts_after_return(&hold, seats, totals, options);
        let before = record.parts.get().map_or(0, |ReturnedInBulk(units)| units);
        let parts = changed.as_ref().map_or(record.parts, OwnedParts::borrowed);
        let parts = parts.with(&ReturnedInBulk(before.saturating_add(units)));
        Ok(BulkStep { at: hold.address(), units, options, parts })
    }

    fn apply(returned: &Self, step: BulkStep, ledger: &mut Ledger) -> Answer {
        ledger.return_at(step.at, step.units, step.options, Some(&step.parts));
        if !step.options.after_shipment
            && let Ok(shipped) = Self::check(returned, ledger)
        {
            ledger.return_at(shipped.at, shipped.units, shipped.options, Some(&shipped.parts));
        }
        ledger.answer_at(step.at, false)
    }
}

impl ReturnCancelled {
    /// Returns the unshipped units, or else the shipped ones that the command takes.
    fn next_units(&self, hold: &HoldRef<'_>, ledger: &Ledger) -> Option<(u64, ReturnOptions)> {
        if hold.record.status != RecordStatus::Sold {
            return None;
        }
        let shipped = ReturnOptions { write_off: true, lines: false, after_shipment: true };
        let ways = [Some(ReturnOptions::default()), self.takes_shipped.then_some(shipped)];
        let mut ways = ways.into_iter().flatten().map(|it| (ledger.returnable(hold, it), it));
        ways.find(|(units, _)| *units > 0)
    }
}

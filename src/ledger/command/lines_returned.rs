//! Records that every line has acknowledged a hold's returns.

use super::prelude::*;
use crate::format::page::tagged::is_default;
use crate::holds::record::parts::OwnedParts;
use crate::shop::cart::{LineSet, OwedReturns, ReturnDebt};

/// Ends a hold's debt, unless a later return has raised it. Answers with the hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinesReturned {
    pub(crate) hold: HoldId,
    pub(crate) tenant: String,
    /// The returns that were delivered.
    pub(crate) owed: OwedReturns,
    /// The hold's shipped units that had come back by then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) came_back: u64,
    /// The lines that have kept units.
    pub(crate) stayed_sold: LineSet,
    /// The lines that were not found.
    pub(crate) absent: LineSet,
}

impl Handler for LinesReturned {
    type Plan = (RecordAddress, OwnedParts);

    fn since(returned: &Self) -> SchemaVersion {
        if returned.came_back > 0 { SchemaVersion(7) } else { SchemaVersion(6) }
    }

    fn destination(returned: &Self) -> Destination<'_> {
        Destination::of_hold(&returned.hold, &returned.tenant)
    }

    fn check(returned: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let hold = ledger.hold(&returned.hold, &returned.tenant)?;
        let is_open = |debt: &ReturnDebt| {
            let came_back = hold.record.parcel_totals().units();
            let is_all = debt.owed == returned.owed && came_back == returned.came_back;
            !debt.is_delivered && is_all
        };
        let Some(debt) = hold.record.parts.get().filter(is_open) else {
            return ledger.already_done(&hold);
        };
        // A forgotten sale stays sold. A line that is absent earlier has nothing left to return.
        let age_ms = ledger.now().0.saturating_sub(hold.record.placed_at);
        let is_old = age_ms >= ledger.shortest_retention_ms();
        let stayed_sold =
            returned.stayed_sold.union(if is_old { returned.absent } else { LineSet::default() });
        let debt = ReturnDebt { is_delivered: true, stayed_sold, ..debt };
        Ok((hold.address(), hold.record.parts.with(&debt)))
    }

    fn apply(_: &Self, (at, parts): Self::Plan, ledger: &mut Ledger) -> Answer {
        ledger.set_parts(at, Some(&parts));
        ledger.schedule_forgetting(at.bucket);
        let Some(hold) = ledger.view_at(at) else { return Answer::Refused(Refusal::HoldNotFound) };
        Answer::Hold { hold, replayed: false }
    }
}

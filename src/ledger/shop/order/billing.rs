//! The units of an order that its buyer pays for. Charges and refunds follow from this one figure.
//!
//! | units | billable |
//! |---|---|
//! | held or sold | yes |
//! | passed on by an exchange | yes: their money stays with the successor |
//! | of a bundle's part | only shipped ones that the buyer keeps without their bundle |

use serde::{Deserialize, Serialize};

use crate::holds::hold::replace::Successor;
use crate::holds::record::HoldRecord;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::shop::cart::BundleLine;
use crate::{HoldState, HoldView};

/// The record part with the running total of the units that a line has given to exchanges.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ExchangedUnits(pub(crate) u64);

impl RecordPart for ExchangedUnits {
    const TAG: PartTag = PartTag::Exchanged;
}

/// Returns the exchanged ones among the units that a line has `given_back`. Schema version 8 stored
/// only the successor, which took at least one.
fn exchanged(has_successor: bool, counted: Option<u64>, given_back: u64) -> Option<u64> {
    if has_successor { counted.or((given_back == 1).then_some(1)) } else { Some(0) }
}

impl HoldRecord<'_> {
    /// Returns a line's total after an exchange of `units`, unless an earlier one was not counted.
    pub(crate) fn exchanged_with(&self, units: u64) -> Option<ExchangedUnits> {
        let counted = self.parts.get().map(|ExchangedUnits(units)| units);
        let given_back = self.confirmed.saturating_sub(self.sold);
        let before = exchanged(self.parts.has::<Successor>(), counted, given_back)?;
        Some(ExchangedUnits(before.saturating_add(units)))
    }
}

impl HoldView {
    /// Returns the billable units of one of an order's lines, unless they are unknown.
    pub fn billable(&self, line: &HoldView) -> Option<u64> {
        if matches!(self.state, HoldState::Released | HoldState::Expired) {
            return Some(0);
        } else if let Some(BundleLine::Part(due)) = line.bundle().and_then(|it| it.line.as_ref()) {
            let cancelled = line.quantity.saturating_sub(line.shippable());
            let kept = due.units().saturating_sub(cancelled).min(line.with_buyer());
            return Some(if line.ships() { kept } else { 0 });
        }
        let is_returning = self.bundle().is_some_and(|facts| facts.is_returning());
        let kept = match (line.state, self.state) {
            (HoldState::Held, _) => line.quantity,
            // Under schema version 8, a spread line stays sold when it is written off.
            (_, HoldState::Returned) if !is_returning && self.came_back() > 0 => 0,
            (_, HoldState::Returned) if !is_returning => line.with_buyer(),
            (_, _) => line.sold,
        };
        let counted = line.facts.as_ref().and_then(|facts| facts.exchanged);
        let given_back = line.quantity.saturating_sub(line.sold);
        Some(kept.saturating_add(exchanged(line.is_exchanged(), counted, given_back)?))
    }
}

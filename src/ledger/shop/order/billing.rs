//! The units of an order that its buyer pays for. Charges and refunds follow from this one figure.
//!
//! | units | billable |
//! |---|---|
//! | held or sold | yes |
//! | passed on by an exchange | yes: their money stays with the successor |
//! | of a bundle's part | only shipped ones that the buyer keeps without their bundle |

use crate::holds::hold::replace::Successor;
use crate::holds::record::HoldRecord;
pub(crate) use crate::holds::record::order_parts::ExchangedUnits;
use crate::shop::cart::BundleLine;
use crate::{HoldState, HoldView};

/// Returns how many of the units that a line has `given_back` went to exchanges, if that is known.
/// `counted` is the line's [`ExchangedUnits`].
fn exchanged(has_successor: bool, counted: Option<u64>, given_back: u64) -> Option<u64> {
    if !has_successor {
        return Some(0);
    }
    if counted.is_some() {
        return counted;
    }
    // Schema version 8 stored only the successor, which took at least one unit. The count is
    // therefore known only if no other unit has come back.
    (given_back == 1).then_some(1)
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
        }
        let role = line.bundle().and_then(|facts| facts.line.as_ref());
        if let Some(BundleLine::Part(asked_back)) = role {
            return Some(line.kept_without_bundle(asked_back.units()));
        }
        let counted = line.facts.as_ref().and_then(|facts| facts.exchanged);
        let given_back = line.quantity.saturating_sub(line.sold);
        let exchanged_units = exchanged(line.is_exchanged(), counted, given_back)?;
        Some(self.kept_units(line).saturating_add(exchanged_units))
    }

    /// Returns the shipped units of a part that the buyer keeps, although the returns of its bundle
    /// have asked for `asked_back` units of it.
    fn kept_without_bundle(&self, asked_back: u64) -> u64 {
        if !self.ships() {
            return 0;
        }
        let cancelled = self.quantity.saturating_sub(self.shippable());
        asked_back.saturating_sub(cancelled).min(self.with_buyer())
    }

    /// Returns the units of one of the order's lines that are held for the buyer, or stay sold.
    fn kept_units(&self, line: &HoldView) -> u64 {
        if line.state == HoldState::Held {
            return line.quantity;
        }
        let is_returning = self.bundle().is_some_and(|facts| facts.is_returning());
        if self.state != HoldState::Returned || is_returning {
            return line.sold;
        }
        // The whole order has come back. `line.sold` cannot be used: under schema version 8, the
        // line of a spread item stays sold when it is written off.
        if self.came_back() > 0 { 0 } else { line.with_buyer() }
    }
}

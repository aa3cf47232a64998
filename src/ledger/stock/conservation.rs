//! Checks that a bucket has neither made nor lost a unit.
//!
//! A broken equation never panics: every replica would stop at the same entry, again after each
//! restart. The ledger pauses the item instead (`entry/finish.rs`).

use super::StockCounters;

impl StockCounters {
    /// Returns whether the equation holds, and no counter has left its range in this entry.
    pub(crate) fn is_conserved(&self) -> bool {
        let came_in = sum(&[self.received, self.accepted]);
        let accounted_for =
            sum(&[self.available, self.held, self.sold, self.written_off, self.sent]);
        came_in == accounted_for && !self.is_out_of_range
    }

    /// Returns whether bucket 0 agrees with its item's total: the total is all that came in and was
    /// not written off, and covers the units held and sold here.
    pub(crate) fn agrees_with_total(&self, total: u64) -> bool {
        let accounted_for = sum(&[total, self.written_off, self.all_reported()]);
        accounted_for == u128::from(self.received)
            && sum(&[self.held, self.sold]) <= u128::from(total)
    }

    /// Forgets that a counter has left its range, like a replica that loads from its pages.
    pub(crate) fn end_entry(&mut self) {
        self.is_out_of_range = false;
    }

    /// Makes available units out of nothing. Only tests call this.
    pub(crate) fn corrupt(&mut self, units: u64) {
        self.available = self.available.saturating_add(units);
    }
}

/// Adds `plus` and subtracts `minus`. If the result is out of range, saturates and sets `fault`.
pub(crate) fn shift(counter: &mut u64, plus: u64, minus: u64, fault: &mut bool) {
    match counter.checked_add(plus).and_then(|sum| sum.checked_sub(minus)) {
        Some(result) => *counter = result,
        None => {
            *counter = counter.saturating_add(plus).saturating_sub(minus);
            *fault = true;
        }
    }
}

fn sum(counters: &[u64]) -> u128 {
    counters.iter().map(|units| u128::from(*units)).fold(0, u128::saturating_add)
}

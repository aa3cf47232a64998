//! Moves units between available, held and sold as holds change.
//!
//! The caller has checked that a grant fits. These methods only record it.

use super::{StockCounters, shift};

/// The units that one or more holds have taken from their bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct TakenUnits {
    pub(crate) held: u64,
    pub(crate) sold: u64,
}

impl TakenUnits {
    pub(crate) fn sum(self) -> u64 {
        self.held.saturating_add(self.sold)
    }
}

impl StockCounters {
    /// Sets available units aside for new holds.
    pub(crate) fn hold(&mut self, units: u64) {
        self.take_available(units);
        shift(&mut self.held, units, 0, &mut self.is_out_of_range);
    }

    /// Follows any change of a hold: a grant, a sale, a release, an expiry or a return.
    ///
    /// Only the difference moves, so a hold cannot give back more than it has taken.
    #[inline]
    pub(crate) fn replace_taken(&mut self, before: TakenUnits, after: TakenUnits) {
        let given_back = before.sum();
        let freed = given_back.saturating_sub(after.sum());
        self.credit(freed);
        shift(&mut self.available, given_back, after.sum(), &mut self.is_out_of_range);
        shift(&mut self.held, after.held, before.held, &mut self.is_out_of_range);
        shift(&mut self.sold, after.sold, before.sold, &mut self.is_out_of_range);
    }

    /// Returns the part of the sold units that has no record in memory.
    pub(crate) fn sold_forgotten(&self) -> u64 {
        self.sold_forgotten
    }

    /// Notes that the record of sold units has left memory. The units stay sold.
    pub(crate) fn forget_sold(&mut self, units: u64) {
        self.sold_forgotten = self.sold_forgotten.saturating_add(units);
    }

    /// Notes that the record of sold units is in memory again.
    pub(crate) fn recall_sold(&mut self, units: u64) {
        shift(&mut self.sold_forgotten, 0, units, &mut self.is_out_of_range);
    }
}

//! Decides which free units may be sold. Units are *free* if they are available or due.
//!
//! Three figures keep free units off sale. None moves a unit, so a unit that comes back later
//! stays off sale without a further write.
//!
//! - The *excess* is the part of the total that the item does not have, because a count has found
//!   fewer units than are promised.
//! - The *earmark* is the number of units that a lowering of the total waits for, or the number of
//!   blocked seats. It is derived from the item, and not stored.
//! - The *pledges* are new units on their way to another region (`pledge.rs`). An item with an
//!   excess has all its selling buckets on one shard, and so has none.

use super::StockCounters;

impl StockCounters {
    /// Returns the free units, on sale or not.
    pub(crate) fn free(&self, due: u64) -> u64 {
        self.available.saturating_add(due)
    }

    /// Returns the free units that are off sale.
    #[inline]
    pub(crate) fn off_sale(&self, due: u64) -> u64 {
        if self.excess > 0 {
            return self.excess.min(self.free(due));
        }
        self.pledged().saturating_add(self.earmarked(due))
    }

    /// Returns the free units that the earmark takes: none that are pledged, or that the floor
    /// protects.
    #[inline]
    fn earmarked(&self, due: u64) -> u64 {
        if self.earmark == 0 {
            return 0;
        }
        let above_floor = self.units().saturating_sub(self.floor);
        self.earmark.min(self.free(due).min(above_floor).saturating_sub(self.pledged()))
    }

    /// Returns the units that a hold, or a transfer within the region, may take.
    #[inline]
    pub(crate) fn sellable(&self, due: u64) -> u64 {
        self.free(due).saturating_sub(self.off_sale(due))
    }

    pub(crate) fn excess(&self) -> u64 {
        self.excess
    }

    pub(crate) fn set_excess(&mut self, units: u64) {
        self.excess = units;
    }

    pub(crate) fn has_earmark(&self) -> bool {
        self.earmark > 0
    }

    pub(crate) fn set_earmark(&mut self, units: u64) {
        self.earmark = units;
    }

    /// Puts the units of a cancelled lowering on sale again.
    pub(crate) fn lift_earmark(&mut self, due: u64) {
        self.credit(self.off_sale(due).saturating_sub(self.pledged()));
        self.earmark = 0;
    }
}

//! Keeps a region's *floor*: the number of its units that other regions can never take.
//!
//! Each bucket of the region has a share of the floor, and lends to another region only the units
//! above its share. Held and sold units count towards the share, so a floor is a promise of sales
//! and not a reserve that stays free. No check needs another shard.
//!
//! The whole floor is granted to the region's first bucket. A transfer within the region takes
//! along the share that the donor's remaining units would not cover. If an operator lowers the
//! floor after shares have moved away, the first bucket *owes* the difference, and cancels shares
//! as they come back. So the shares, those in transit included, less the debt, equal the floor.

use serde::{Deserialize, Serialize};

use super::{SendRequest, StockCounters, TransferRefusal};

impl StockCounters {
    /// Returns the stock of a new bucket: no units, and this share of its region's floor.
    pub(crate) fn with_floor(floor: u64) -> StockCounters {
        StockCounters { floor, ..StockCounters::default() }
    }

    /// Returns this bucket's share of its region's floor.
    pub(crate) fn floor(&self) -> u64 {
        self.floor
    }

    /// Returns the units that another region may take.
    pub(crate) fn lendable(&self, due: u64) -> u64 {
        let above_floor = self.units_for_floor(due).saturating_sub(self.floor);
        self.sellable(due).min(above_floor)
    }

    /// Enforces the floor for a send. Returns the share of it that must go with the units.
    pub(super) fn floor_to_send(
        &self,
        request: &SendRequest,
        due: u64,
    ) -> Result<u64, TransferRefusal> {
        let unpledged = request.quantity.saturating_sub(self.pledged_to(request.to));
        if unpledged == 0 {
            return Ok(0);
        }
        let units_left = self.units_for_floor(due).saturating_sub(unpledged);
        let uncovered = self.floor.saturating_sub(units_left);
        if uncovered > 0 && !request.is_same_region {
            return Err(TransferRefusal::BelowFloor);
        }
        // A share can exceed the bucket's units. More floor than units would leave the receiver
        // short as well.
        Ok(uncovered.min(request.quantity))
    }

    /// Gives up the bucket's whole share.
    pub(crate) fn end_floor(&mut self) {
        self.lift_floor(self.floor);
    }

    /// Lowers the share by up to `units`, and returns by how many.
    fn lift_floor(&mut self, units: u64) -> u64 {
        let lifted = units.min(self.floor);
        self.floor = self.floor.saturating_sub(lifted);
        // The units become free for other regions.
        self.credit(lifted);
        lifted
    }

    /// Returns the units that count towards the floor.
    fn units_for_floor(&self, due: u64) -> u64 {
        self.units().saturating_sub(self.off_sale(due))
    }
}

/// A region's whole floor, as one shard knows it. Stored by position, in the item's record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RegionFloor {
    units: u64,
    /// Zero unless the region's first bucket is on this shard.
    owed: u64,
}

impl RegionFloor {
    pub(crate) fn new(units: u64) -> RegionFloor {
        RegionFloor { units, owed: 0 }
    }

    pub(crate) fn units(self) -> u64 {
        self.units
    }

    /// Returns the floor that was revoked while its shares were in other buckets.
    pub(crate) fn owed(self) -> u64 {
        self.owed
    }

    /// Sets the floor. `first` is the region's first bucket, if that is on this shard.
    pub(crate) fn set(&mut self, units: u64, first: Option<&mut StockCounters>) {
        let before = std::mem::replace(&mut self.units, units);
        let Some(first) = first else { return };
        if units > before {
            let granted = self.pay_debt(units.abs_diff(before));
            first.floor = first.floor.saturating_add(granted);
        } else {
            let revoked = units.abs_diff(before);
            let lifted = first.lift_floor(revoked);
            self.owed = self.owed.saturating_add(revoked.saturating_sub(lifted));
        }
    }

    /// Cancels floor that reaches the first bucket against its debt. Returns the rest.
    pub(crate) fn pay_debt(&mut self, floor: u64) -> u64 {
        let paid = floor.min(self.owed);
        self.owed = self.owed.saturating_sub(paid);
        floor.saturating_sub(paid)
    }
}

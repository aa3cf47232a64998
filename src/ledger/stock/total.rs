//! Counts the units that enter and leave an item.
//!
//! Only the home shard changes an item's total, so new units enter only at bucket 0. Any bucket
//! can write units off. Another bucket then *reports* its running total of write-offs to bucket 0,
//! and the item's total falls by the difference. The reporting bucket keeps the acknowledged figure
//! under its own number.

use super::StockCounters;
use crate::ids::BucketId;

impl StockCounters {
    /// Returns the units that the item's creation and its adjustments have added.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// Returns the units that have left this bucket without a sale or a transfer.
    pub(crate) fn written_off(&self) -> u64 {
        self.written_off
    }

    /// Adds new units to the available ones.
    pub(crate) fn receive(&mut self, units: u64) {
        self.received = self.received.saturating_add(units);
        self.add_available(units);
    }

    /// Removes available units for good.
    pub(crate) fn write_off(&mut self, units: u64) {
        self.take_available(units);
        self.written_off = self.written_off.saturating_add(units);
    }

    /// Strikes written-off units that never existed from both sides of the equation.
    pub(crate) fn annul_write_off(&mut self, units: u64) {
        self.received = self.received.saturating_sub(units);
        self.written_off = self.written_off.saturating_sub(units);
    }

    /// Returns the running total of write-offs that `bucket` has reported.
    pub(crate) fn reported_by(&self, bucket: BucketId) -> u64 {
        self.reported.get(&bucket).copied().unwrap_or(0)
    }

    /// Iterates over the reports, in the order of their buckets.
    pub(crate) fn reports(&self) -> impl Iterator<Item = (BucketId, u64)> {
        self.reported.iter().map(|(bucket, units)| (*bucket, *units))
    }

    pub(crate) fn has_reports(&self) -> bool {
        !self.reported.is_empty()
    }

    /// Stores the running total of write-offs that `bucket` reports.
    pub(crate) fn note_report(&mut self, bucket: BucketId, units: u64) {
        self.reported.insert(bucket, units);
    }

    /// Returns, for bucket 0, the units of the total that are in other buckets or in transit.
    pub(crate) fn units_elsewhere(&self) -> u64 {
        self.sent.saturating_sub(self.accepted).saturating_sub(self.all_reported())
    }

    pub(super) fn all_reported(&self) -> u64 {
        self.reported.values().copied().fold(0, u64::saturating_add)
    }
}

//! Keeps new units for one bucket until transfers have taken them there.
//!
//! New units enter at bucket 0, and the bound on transit lets them leave only in parcels. Until
//! then they are *pledged*: free, but off sale, and part of no floor. Only a transfer to their
//! bucket may take them, and it takes them before any others.
//!
//! A pledge asks nothing of its receiver, so the home shard's leader can always fulfil it
//! (`server/transfer/distribution.rs`), and no unit stays off sale for good.

use super::StockCounters;
use crate::ids::BucketId;

impl StockCounters {
    /// Takes available units off sale, for the bucket `to`.
    pub(crate) fn pledge(&mut self, to: BucketId, units: u64) {
        let pledged = self.pledges.or_default(to);
        *pledged = pledged.saturating_add(units);
    }

    /// Returns the units that wait for their transfer to any bucket.
    #[inline]
    pub(crate) fn pledged(&self) -> u64 {
        if self.pledges.is_empty() {
            return 0;
        }
        self.pledges.values().copied().fold(0, u64::saturating_add)
    }

    /// Returns the units that wait for their transfer to one bucket.
    pub(crate) fn pledged_to(&self, to: BucketId) -> u64 {
        self.pledges.get(&to).copied().unwrap_or(0)
    }

    /// Iterates over the pledges, in the order of their buckets.
    pub(crate) fn pledges(&self) -> impl Iterator<Item = (BucketId, u64)> {
        self.pledges.iter().map(|(to, units)| (*to, *units))
    }

    /// Counts a parcel against the pledge to its receiver.
    pub(super) fn fulfil_pledge(&mut self, to: BucketId, parcel_units: u64) {
        if self.pledged_to(to) > 0
            && let Some(pledged) = self.pledges.remove(&to)
            && pledged > parcel_units
        {
            self.pledges.insert(to, pledged.saturating_sub(parcel_units));
        }
    }

    /// Puts all pledged units on sale.
    pub(crate) fn end_pledges(&mut self) {
        self.credit(self.pledged());
        self.pledges = Default::default();
    }
}

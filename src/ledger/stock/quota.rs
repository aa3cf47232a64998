//! A region's *quota*: its share of the item's total.
//!
//! A quota is a target, and moves no unit itself. Transfers bring each region's stock towards it
//! (`server/transfer/distribution.rs`), and a region that runs dry borrows beyond it, down to the
//! lender's floor. The home shard keeps two rules: floor ≤ quota for each region, and the quotas
//! sum to at most the total.

use serde::{Deserialize, Serialize};

/// The quota, the floor and the number of buckets of one region.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
// Released: its public shape is fixed.
pub struct RegionPlan {
    /// The region's share of the total. All quotas sum to the total at the item's creation, and to
    /// at most the total later.
    pub quota: u64,
    /// Units that other regions may not take.
    pub floor: u64,
    /// The number of buckets, from 1 to the number of shards. More than one needs `DefineSpread`.
    pub buckets: u16,
}

impl RegionPlan {
    pub(crate) fn covers_floor(&self) -> bool {
        self.floor <= self.quota
    }

    /// Returns the units by which the quota can fall and still cover the floor.
    pub(crate) fn quota_above_floor(&self) -> u64 {
        self.quota.saturating_sub(self.floor)
    }

    /// Returns whether an operator may set this quota while the region has `taken` units held or
    /// sold. A lower quota must cover them, except for 0, which closes the region.
    pub(crate) fn may_set_quota(&self, quota: u64, taken: u64) -> bool {
        quota == 0 || quota >= self.quota || quota >= taken
    }

    /// Lets the quota follow a change of the total in this region.
    pub(crate) fn shift_quota(&mut self, raise: u64, lower: u64) {
        self.quota = self.quota.saturating_add(raise).saturating_sub(lower);
    }

    /// Lowers the quota to at most `units`, and the floor to the quota. Returns whether the floor
    /// has fallen.
    pub(crate) fn fit_into(&mut self, units: u64) -> bool {
        self.quota = self.quota.min(units);
        if self.covers_floor() {
            return false;
        }
        self.floor = self.quota;
        true
    }
}

pub(crate) fn sum_of_quotas<'a>(plans: impl Iterator<Item = &'a RegionPlan>) -> u64 {
    plans.map(|plan| plan.quota).fold(0, u64::saturating_add)
}

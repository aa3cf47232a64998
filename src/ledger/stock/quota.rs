//! A region's *quota*: its share of the item's total.
//!
//! A quota is a target, and moves no unit itself. Transfers bring each region's stock towards it
//! (`server/transfer/distribution.rs`), and a region that runs dry borrows beyond it, down to the
//! lender's floor. The home shard keeps two rules: floor ≤ quota for each region, and the quotas
//! sum to at most the total.

use serde::{Deserialize, Serialize};

use super::{PerBucket, level_down, sum};

/// The quota, the floor and the number of buckets of one region.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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
}

/// Lowers quotas until they sum to at most `total`. The parts above the floors go first. Floors
/// fall only if they alone exceed the total: first that of the region which has lost the units, at
/// the position `lost_in`, and then the greatest.
pub(crate) fn fit_plans(plans: &mut [RegionPlan], total: u64, lost_in: Option<usize>) {
    let mut surplus_floor = sum(plans.iter().map(|plan| plan.floor)).saturating_sub(total);
    if let Some(plan) = lost_in.and_then(|position| plans.get_mut(position)) {
        let given = surplus_floor.min(plan.floor);
        plan.floor = plan.floor.saturating_sub(given);
        surplus_floor = surplus_floor.saturating_sub(given);
    }
    let floors = PerBucket::from_iter(plans.iter().map(|plan| plan.floor));
    for (plan, given) in plans.iter_mut().zip(level_down(&floors, surplus_floor)) {
        plan.floor = plan.floor.saturating_sub(given);
        plan.quota = plan.quota.max(plan.floor);
    }

    let surplus_quota = sum_of_quotas(plans.iter()).saturating_sub(total);
    let above_floors = PerBucket::from_iter(plans.iter().map(RegionPlan::quota_above_floor));
    for (plan, given) in plans.iter_mut().zip(level_down(&above_floors, surplus_quota)) {
        plan.shift_quota(0, given);
    }
}

pub(crate) fn sum_of_quotas<'a>(plans: impl Iterator<Item = &'a RegionPlan>) -> u64 {
    plans.map(|plan| plan.quota).fold(0, u64::saturating_add)
}

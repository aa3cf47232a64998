//! A protected delivery: new units that only one region may sell.
//!
//! A floor counts held and sold units, so the region's floor rises to the units that it has taken,
//! or to its old floor if that is more, plus the new ones. The new units are pledged to the
//! region's first bucket (`stock/pledge.rs`), which is granted the floor. A pool needs no pledge.
//!
//! A region that has borrowed may need more quota than the delivery brings. It gets that from the
//! quotas above the other regions' floors, which it has in effect sold already.

use std::collections::BTreeMap;

use super::prelude::*;
use crate::holds::item::lookup::first_bucket;
use crate::stock::sum_of_quotas;

/// The fact of other shards that a protected delivery brings. A retry may bring another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    /// The units that the region holds or has sold on other shards, as read just now.
    pub taken_elsewhere: u64,
}

/// The regions after a protected delivery.
#[derive(Debug)]
pub(crate) struct ProtectedUnits {
    plans: BTreeMap<String, RegionPlan>,
    region: RegionInfo,
    units: u64,
}

impl Ledger {
    /// Plans the protection of a checked change of the total.
    pub(super) fn plan_protection(
        &self,
        key: ItemRef,
        change: Change,
        protection: Protection,
    ) -> Checked<ProtectedUnits> {
        let Change::RaiseIn { units, region: ordinal } = change else {
            return invalid("protect", "needs a positive `delta` and a `region`");
        };
        let Some(item) = self.live_item(key) else { return refuse(Refusal::ItemNotFound) };
        require(item.record.regions.len() > 1, "protect", "needs an item with several regions")?;
        require(!item.is_collapsed(), "protect", "needs floors, which end with a collapse")?;
        let Some(home) = &item.record.home else { return refuse(Refusal::NotOwner) };
        self.check_idle(home)?;
        let Some(mut region) = item.region_of(ordinal).map(RegionRecord::info) else {
            return refuse(Refusal::RegionNotFound);
        };

        // A pool that is short covers its promises first.
        let first = self.live_bucket(first_bucket(key))?;
        let excess = first.stock.excess();
        let wanted_total = home.total.saturating_add(units).saturating_sub(excess);
        let total = wanted_total.max(home.total.saturating_sub(self.shelf_view(first).available()));
        let units = units.saturating_sub(self.shortage_before_delivery(first));

        let taken = self.taken_before_delivery(key, ordinal, protection);
        if units > 0 {
            region.floor = region.floor.max(taken).saturating_add(units);
        }

        let mut plans = home.plans.to_tree();
        if let Some(plan) = plans.get_mut(&region.name) {
            plan.floor = region.floor;
            plan.quota = plan.quota.saturating_add(units).max(plan.floor);
        }
        let mut surplus = sum_of_quotas(plans.values()).saturating_sub(total);
        for plan in plans.values_mut() {
            let given = surplus.min(plan.quota_above_floor());
            plan.shift_quota(0, given);
            surplus = surplus.saturating_sub(given);
        }
        let rule = format!(
            "would raise the floors to {surplus} above the total, because the region has taken \
             units of other floors. Lower those floors first, or deliver without it"
        );
        require(surplus == 0, "protect", &rule)?;
        Ok(ProtectedUnits { plans, region, units })
    }

    /// Protects the units that bucket 0 has just received.
    pub(super) fn protect(&mut self, key: ItemRef, protected: ProtectedUnits) {
        let ProtectedUnits { plans, region, units } = protected;
        let Some(item) = self.touch_item(key) else { return };
        item.revise_copies();
        if let Some(home) = &mut item.record.home {
            home.plans = plans.into_iter().collect();
        }
        let ordinal = region.ordinal;
        let layout = item.record.layout.clone();
        self.apply_layout(key, &[region], layout);
        self.pledge_to_region(key, ordinal, units);
    }

    /// Keeps units that bucket 0 has just received for a region's first bucket.
    pub(super) fn pledge_to_region(&mut self, key: ItemRef, region: RegionOrdinal, units: u64) {
        let receiver = self.items.get(&key).and_then(|item| Some(item.first_of(region)?.bucket));
        let Some(receiver) = receiver.filter(|bucket| *bucket != BucketId(0)) else { return };
        let Some(first) = self.buckets.get_mut(&first_bucket(key)) else { return };
        if first.is_pooled {
            let units = units.min(first.stock.available());
            self.lend(first_bucket(key), receiver, units);
        } else {
            first.stock.pledge(receiver, units);
            self.move_from_first_bucket(key, receiver, units);
        }
    }
}

//! Applies changes of quotas and floors to an item's regions and buckets on this shard.
//! `stock/quota.rs` and `stock/floor.rs` have the rules.

use super::RegionRecord;
use super::lookup::bucket_ref;
use crate::stock::{RegionFloor, fit_plans};
use crate::{BucketRef, ItemRef, Ledger, RegionInfo, RegionOrdinal, RegionPlan, Rule};

impl Ledger {
    /// Adds or updates a region of a touched item. A change of the floor reaches the region's first
    /// bucket, if that is on this shard.
    pub(super) fn set_region(&mut self, key: ItemRef, info: &RegionInfo) {
        let Ledger { items, buckets, context, .. } = self;
        let Some(item) = items.get_mut(&key) else { return };
        let first = item.first_of(info.ordinal).map(|first| bucket_ref(key, first.bucket));
        let known = item.record.regions.iter_mut().find(|known| known.ordinal == info.ordinal);
        let Some(region) = known else {
            item.record.regions.reserve_exact(1);
            item.record.regions.push(RegionRecord::new(info));
            return;
        };
        region.closed = info.closed;
        if region.floor.units() == info.floor {
            return;
        }
        let mut first = first.and_then(|first| buckets.get_mut(&first));
        if let Some(bucket) = &mut first {
            bucket.touch(context);
        }
        region.floor.set(info.floor, first.map(|bucket| &mut bucket.stock));
    }

    /// Cancels floor that arrives in a bucket against that bucket's debt. Returns the rest.
    pub(crate) fn pay_floor_debt(
        &mut self,
        bucket: BucketRef,
        ordinal: RegionOrdinal,
        floor: u64,
    ) -> u64 {
        let key = bucket.item_ref();
        let owed = self.items.get(&key).map_or(0, |item| item.floor_owed(bucket.bucket, ordinal));
        if owed == 0 || floor == 0 {
            return floor;
        }
        let Some(item) = self.touch_item(key) else { return floor };
        let region = item.record.regions.iter_mut().find(|region| region.ordinal == ordinal);
        region.map_or(floor, |region| region.floor.pay_debt(floor))
    }

    /// Lowers the quotas and floors of a spread item to its total. A region may have written off
    /// units that it had borrowed. `lost_in` is the region of the loss. The item must be touched.
    pub(crate) fn fit_quotas(&mut self, key: ItemRef, lost_in: Option<&str>) {
        let spares_floors = self.follows(Rule::QuotasFallBeforeFloors);
        let item = self.items.get_mut(&key).filter(|item| item.record.layout.len() > 1);
        let Some(item) = item else { return };
        let Some(home) = &mut item.record.home else { return };
        let mut regions = Vec::from_iter(item.record.regions.iter().map(RegionRecord::info));
        regions.retain(|region| home.plans.contains_key(&region.name));
        let plans = regions.iter().filter_map(|region| home.plans.get(&region.name).copied());
        let mut plans = Vec::from_iter(plans);
        if spares_floors {
            let lost_in = regions.iter().position(|region| Some(&*region.name) == lost_in);
            fit_plans(&mut plans, home.total, lost_in);
        } else {
            fit_in_turn(&mut plans, home.total);
        }

        let mut has_lower_floor = false;
        for (region, fitted) in regions.iter_mut().zip(plans) {
            let Some(plan) = home.plans.get_mut(&region.name) else { continue };
            if fitted.floor < plan.floor {
                region.floor = fitted.floor;
                has_lower_floor = true;
            }
            *plan = fitted;
        }
        if has_lower_floor {
            item.revise_copies();
            let layout = item.record.layout.clone();
            self.apply_layout(key, &regions, layout);
        }
    }

    /// Ends a touched item's floors on this shard, at its collapse. Its dormant buckets then begin
    /// to send their stock.
    pub(super) fn end_floors(&mut self, key: ItemRef) {
        if let Some(item) = self.items.get_mut(&key) {
            for region in &mut item.record.regions {
                region.floor = RegionFloor::default();
            }
        }
        for key in Vec::from_iter(self.buckets_of(key).map(|bucket| bucket.key)) {
            let Some(bucket) = self.buckets.get_mut(&key) else { continue };
            bucket.touch(&mut self.context);
            bucket.stock.end_floor();
            bucket.stock.end_pledges();
        }
    }
}

/// The rule before [`Rule::QuotasFallBeforeFloors`]: each region gets what the earlier ones leave.
fn fit_in_turn(plans: &mut [RegionPlan], total: u64) {
    let mut units_left = total;
    for plan in plans {
        plan.quota = plan.quota.min(units_left);
        plan.floor = plan.floor.min(plan.quota);
        units_left = units_left.saturating_sub(plan.quota);
    }
}

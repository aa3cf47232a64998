//! An item's regions and buckets.
//!
//! Region ordinals and bucket numbers are never reused. A region's buckets and the default region
//! never change. Bucket 0 is on the home shard.

use std::collections::{BTreeMap, BTreeSet};

use super::HomeRecord;
use super::lookup::bucket_ref;
use crate::collect::CollectTree;
use crate::holds::bucket::Bucket;
use crate::stock::{StockCounters, sum_of_quotas};
use crate::validate::{Checked, infeasible, invalid, refuse, require};
use crate::{
    BucketId, BucketPlacement, CopyView, ItemRef, ItemSettings, Ledger, Obstacle, Operation,
    Refusal, RegionInfo, RegionOrdinal, RegionPlan, Rule, ShardId, validate,
};

/// The maximum number of regions, closed ones included. Keeps the item's record within a page.
pub(crate) const REGIONS_MAX: usize = 16;
pub(crate) const BUCKETS_MAX: usize = 256;

/// The refusal of a layout that an item with local regions cannot have.
pub const LOCAL_REGIONS_RULE: &str = "must leave each local region with one bucket, on the item's \
    home shard. Buckets never move, so create a new item for another layout";

#[derive(Debug, Clone)]
pub(crate) struct NewRegion {
    pub(crate) name: String,
    pub(crate) plan: RegionPlan,
    pub(crate) shards: Vec<ShardId>,
}

impl Ledger {
    pub(crate) fn new_region(
        &self,
        name: &str,
        plan: &RegionPlan,
        shards: &BTreeMap<String, Vec<ShardId>>,
    ) -> Checked<NewRegion> {
        validate::name("regions", name)?;
        let most = self.context.settings.shards.max(1);
        let rule = format!("must be from 1 to {most}");
        require_in(name, (1..=most).contains(&plan.buckets), "buckets", &rule)?;
        check_floor(name, plan)?;
        let shards = shards.get(name).cloned().unwrap_or_default();
        let distinct: BTreeSet<ShardId> = shards.iter().copied().collect_tree();
        let is_valid = shards.len() == usize::from(plan.buckets)
            && distinct.len() == shards.len()
            && distinct.last().is_some_and(|shard| shard.0 < most);
        require_in(name, is_valid, "shards", "must be as many different shards as buckets")?;
        Ok(NewRegion { name: name.to_owned(), plan: *plan, shards })
    }

    /// Stores regions and layout, grants floors and opens this shard's missing buckets. On the home
    /// shard, also registers new copies. Call `touch_item` first.
    pub(crate) fn apply_layout(
        &mut self,
        key: ItemRef,
        regions: &[RegionInfo],
        layout: Vec<BucketPlacement>,
    ) {
        let shard = self.context.shard;
        let Some(item) = self.items.get_mut(&key) else { return };
        item.record.layout = layout;
        item.record.layout.shrink_to_fit();
        if let Some(home) = &mut item.record.home {
            let known: BTreeSet<ShardId> = home.copies.iter().map(|copy| copy.shard).collect_tree();
            let all: BTreeSet<ShardId> =
                item.record.layout.iter().map(|bucket| bucket.shard).collect_tree();
            let new = all.into_iter().filter(|other| *other != shard && !known.contains(other));
            let copy = |shard| CopyView { shard, revision: 0, held: 0, broken: false };
            home.copies.extend(new.map(copy));
        }
        for info in regions {
            self.set_region(key, info);
        }
        let Some(item) = self.items.get(&key) else { return };
        let here = item.record.layout.iter().filter(|bucket| bucket.shard == shard);
        let mut missing = Vec::new();
        for placement in here {
            let bucket = bucket_ref(key, placement.bucket);
            if self.buckets.contains_key(&bucket) {
                continue;
            }
            let place = item.place_in_region(placement);
            // A region's floor is granted to its first bucket.
            let floor = match item.region_of(placement.region) {
                Some(region) if place.position == 0 => region.floor.units(),
                Some(_) | None => 0,
            };
            let stock = StockCounters::with_floor(floor);
            missing.push(Bucket::new(bucket, placement.region, place, stock));
        }
        for bucket in missing {
            self.add_bucket(bucket);
        }
        self.mark_pool(key);
    }

    /// Returns whether each of these regions has one bucket, on this shard.
    pub(crate) fn are_local(&self, regions: &[NewRegion]) -> bool {
        regions.iter().all(|new| new.shards == [self.context.shard])
    }

    /// Marks the settings of a shop's item whose regions are local, unless they have a choice.
    pub(crate) fn default_to_local(&self, settings: &mut ItemSettings) {
        if self.keeps_tenants_whole() && self.follows(Rule::RegionsAreLocalByDefault) {
            settings.local_regions.get_or_insert(true);
        }
    }

    /// Refuses a bucket on another shard, if the settings keep all regions on the home shard.
    pub(crate) fn check_local_regions(
        &self,
        settings: &ItemSettings,
        field: &str,
        mut shards: impl Iterator<Item = ShardId>,
    ) -> Checked<()> {
        let is_at_home = shards.all(|shard| shard == self.context.shard);
        require(is_at_home || !settings.has_local_regions(), field, LOCAL_REGIONS_RULE)
    }

    /// Refuses while a lowering or a deletion is in progress.
    pub(crate) fn check_idle(&self, home: &HomeRecord) -> Checked<()> {
        if home.deleting.is_some() {
            return refuse(Refusal::UnderWay { operation: Operation::Deletion });
        }
        if home.lowering.is_some() {
            return refuse(Refusal::UnderWay { operation: Operation::Lowering });
        }
        Ok(())
    }
}

/// Refuses the field `part` of a region with `rule` unless `is_valid`.
pub(crate) fn require_in(region: &str, is_valid: bool, part: &str, rule: &str) -> Checked<()> {
    if is_valid { Ok(()) } else { invalid(&format!("regions.{region}.{part}"), rule) }
}

pub(crate) fn check_floor(region: &str, plan: &RegionPlan) -> Checked<()> {
    require_in(region, plan.covers_floor(), "floor", "must be at most the quota")
}

/// Validates the quotas, and returns their sum.
pub(crate) fn check_quotas(regions: &BTreeMap<String, RegionPlan>) -> Checked<u64> {
    for (name, plan) in regions {
        validate::stock(&format!("regions.{name}.quota"), plan.quota)?;
    }
    Ok(sum_of_quotas(regions.values()))
}

pub(crate) fn check_layout_size(
    added: &[NewRegion],
    regions: &[RegionInfo],
    layout: &[BucketPlacement],
) -> Checked<()> {
    let count = added.len().saturating_add(regions.len());
    if count > REGIONS_MAX {
        return infeasible("regions", Obstacle::MostRegions);
    }
    let count = added.iter().map(|new| new.shards.len()).fold(layout.len(), usize::saturating_add);
    if count > BUCKETS_MAX { infeasible("regions", Obstacle::MostBuckets) } else { Ok(()) }
}

/// Returns the regions and layout with `added` appended.
pub(crate) fn extended(
    added: &[NewRegion],
    regions: &[RegionInfo],
    layout: &[BucketPlacement],
) -> (Vec<RegionInfo>, Vec<BucketPlacement>) {
    let mut regions = regions.to_vec();
    let mut layout = layout.to_vec();
    for new in added {
        let count = |len: usize| u16::try_from(len).unwrap_or(u16::MAX);
        let ordinal = RegionOrdinal(count(regions.len()));
        regions.push(RegionInfo {
            ordinal,
            name: new.name.clone(),
            default: ordinal == RegionOrdinal(0),
            closed: false,
            floor: new.plan.floor,
        });
        for shard in &new.shards {
            let bucket = BucketId(count(layout.len()));
            layout.push(BucketPlacement { bucket, shard: *shard, region: ordinal });
        }
    }
    (regions, layout)
}

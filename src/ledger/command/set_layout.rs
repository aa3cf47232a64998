//! Changes an item's regions. Moves no stock: a quota is a target that transfers work towards.

use std::collections::BTreeMap;

use super::prelude::*;
use crate::holds::item::layout::{
    NewRegion, check_floor, check_layout_size, check_quotas, extended,
};

/// Changes quotas and floors, adds regions, closes and reopens them (home shard).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLayout {
    /// The item.
    pub name: ItemName,
    /// The item number that the caller has read.
    pub item: ItemNumber,
    /// The revision that the caller has read.
    pub if_revision: u64,
    /// All regions. An existing region keeps its buckets, and may be omitted only if it is closed.
    /// Setting a quota to 0 closes the region; raising it from 0 reopens it. Any other reduced
    /// quota must cover the region's held and sold units: the ledger checks the home shard's
    /// buckets, and the proposer the others. Quotas sum to at most the total.
    pub regions: BTreeMap<String, RegionPlan>,
    /// The shards of the new regions' buckets, distinct within a region.
    pub shards: BTreeMap<String, Vec<ShardId>>,
}

#[derive(Debug, Clone)]
pub(crate) struct LayoutChange {
    item: ItemRef,
    plans: BTreeMap<String, RegionPlan>,
    /// All regions after the change.
    regions: Vec<RegionInfo>,
    layout: Vec<BucketPlacement>,
}

impl Handler for SetLayout {
    type Plan = LayoutChange;

    fn destination(set: &Self) -> Destination<'_> {
        Destination::Home(set.name.borrowed())
    }

    fn check(set: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        let (key, item, home) = ledger.item_of_number(&set.name, set.item)?;
        check_revision(set.if_revision, item.record.revision)?;
        ledger.check_idle(home)?;
        ledger.check_counted(key)?;
        let exists = |name: &String| home.plans.contains_key(name);
        if item.is_collapsed()
            && let Some(rule) = SetLayout::breach_of_collapse(&set.regions, exists)
        {
            return invalid("regions", rule);
        }
        let quotas = check_quotas(&set.regions)?;
        require(quotas <= home.total, "regions", "the quotas must sum to at most the total")?;
        let mut regions: Vec<RegionInfo> =
            item.record.regions.iter().map(RegionRecord::info).collect();
        let mut plans = home.plans.to_tree();
        for region in &mut regions {
            let Some(was) = home.plans.get(&region.name) else { continue };
            let Some(plan) = set.regions.get(&region.name) else {
                if region.closed {
                    continue;
                }
                return invalid("regions", "a region cannot be removed: close it with quota 0");
            };
            change_region(region, was, plan)?;
            ledger.check_quota_covers_stock(key, region.ordinal, was, plan)?;
            plans.insert(region.name.clone(), *plan);
        }
        let new = set.regions.iter().filter(|(name, _)| !home.plans.contains_key(name));
        let added: Vec<NewRegion> = new
            .map(|(name, plan)| ledger.new_region(name, plan, &set.shards))
            .collect::<Checked<_>>()?;
        if !added.is_empty() {
            if ledger.waiting_for(set.name.borrowed()).is_some() {
                return invalid("regions", "cannot be added to an item with a waiting list");
            }
            ledger.check_shelf_stays_whole(key, item, &added)?;
            let is_one_shelf = ledger.stays_on_one_shard(key, item, &added);
            ledger.check_limit_of_regions(&item.record.definition.terms, is_one_shelf)?;
        }
        let shards = added.iter().flat_map(|new| new.shards.iter().copied());
        ledger.check_local_regions(item.settings(), "regions", shards)?;
        check_layout_size(&added, &regions, &item.record.layout)?;
        let (regions, layout) = extended(&added, &regions, &item.record.layout);
        plans.extend(added.into_iter().map(|new| (new.name, new.plan)));
        if plans == home.plans.to_tree() {
            return ledger.item_unchanged(key);
        }
        Ok(LayoutChange { item: key, plans, regions, layout })
    }

    fn apply(_: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        if let Some(item) = ledger.touch_item(plan.item) {
            item.revise_copies();
            if let Some(home) = &mut item.record.home {
                home.plans = plan.plans.into_iter().collect();
            }
        }
        let had_pool = ledger.has_pool(plan.item);
        ledger.apply_layout(plan.item, &plan.regions, plan.layout);
        if !had_pool && ledger.has_pool(plan.item) {
            ledger.note_local_regions(plan.item);
        }
        if ledger.has_pool(plan.item) && ledger.tracked(plan.item).is_some() {
            ledger.share_shelf(plan.item);
        }
        ledger.note_moved_quotas(plan.item);
        ledger.answer_item(plan.item, false, false)
    }
}

impl SetLayout {
    /// Returns the rule that these regions would break on a collapsed item.
    pub fn breach_of_collapse(
        regions: &BTreeMap<String, RegionPlan>,
        exists: impl Fn(&String) -> bool,
    ) -> Option<&'static str> {
        let rule = "cannot be added, or get a floor, after a collapse: create a new item for that";
        regions.iter().any(|(name, plan)| plan.floor > 0 || !exists(name)).then_some(rule)
    }
}

impl Ledger {
    /// Returns whether all of an item's regions are local, with the `added` ones.
    fn stays_on_one_shard(&self, key: ItemRef, item: &StoredItem, added: &[NewRegion]) -> bool {
        (item.record.layout.len() == 1 || self.has_pool(key)) && self.are_local(added)
    }

    /// Lets an item that has just become a pool keep its later regions local too.
    fn note_local_regions(&mut self, key: ItemRef) {
        let Some(item) = self.items.get(&key) else { return };
        let mut settings = item.settings().clone();
        self.default_to_local(&mut settings);
        if settings != *item.settings() {
            self.change_settings(key, |stored| *stored = settings);
        }
    }

    /// Refuses new regions for a linked item, and regions on other shards for an item whose shelf
    /// was counted or is short.
    fn check_shelf_stays_whole(
        &self,
        key: ItemRef,
        item: &StoredItem,
        added: &[NewRegion],
    ) -> Checked<()> {
        let has_pools = self.follows(Rule::LocalBucketsArePooled);
        if has_pools && self.stays_on_one_shard(key, item, added) {
            return self.check_not_linked(key, "regions");
        }
        if self.tracked(key).is_some() {
            let rule = if has_pools {
                "must be local on an item with `on_hand` or `allowance`: set `local_regions` first"
            } else {
                "cannot be added to an item with `on_hand` or `allowance`"
            };
            return invalid("regions", rule);
        }
        self.check_not_linked(key, "regions")?;
        self.check_no_deficit(key, "regions")
    }

    /// Checks that a reduced quota covers the region's held and sold units on this shard. The
    /// proposer checks the other shards. Closing a region is always allowed.
    fn check_quota_covers_stock(
        &self,
        key: ItemRef,
        region: RegionOrdinal,
        was: &RegionPlan,
        plan: &RegionPlan,
    ) -> Checked<()> {
        let now = self.context.now.0;
        let mut held = 0_u64;
        let mut sold = 0_u64;
        for bucket in self.buckets_of(key).filter(|bucket| bucket.region == region) {
            held = held.saturating_add(bucket.live(now));
            sold = sold.saturating_add(bucket.stock.sold());
        }
        let needed = held.saturating_add(sold);
        if was.may_set_quota(plan.quota, needed) {
            return Ok(());
        }
        refuse(Refusal::StockCommitted { needed, available: plan.quota, held, sold })
    }
}

/// Checks a new plan for an existing region and applies it to `region`.
fn change_region(region: &mut RegionInfo, was: &RegionPlan, plan: &RegionPlan) -> Checked<()> {
    if plan.buckets != was.buckets {
        return infeasible(&format!("regions.{}.buckets", region.name), Obstacle::FixedBuckets);
    }
    check_floor(&region.name, plan)?;
    region.floor = plan.floor;
    if plan.quota != was.quota {
        region.closed = plan.quota == 0;
    }
    Ok(())
}

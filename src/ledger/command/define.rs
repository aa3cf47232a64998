//! Creates an item of one bucket, or changes an item's definition. Never resets a counter.

use std::collections::BTreeMap;

use super::prelude::*;
use crate::events::MovementKind;
use crate::format::page::tagged::is_default;
use crate::holds::item::definition::{DEFAULT_REGION, StoredDefinition};
use crate::holds::item::layout::{NewRegion, check_floor, extended, require_in};
use crate::holds::item::lookup::first_bucket;
use crate::shop::shelf::signed;
use crate::stock::sum_of_quotas;

/// Creates an item, or configures the one that has this name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Define {
    /// The item.
    pub name: ItemName,
    /// The total; required for creation. For an existing item, a different total is refused with
    /// `UseAdjustments`.
    pub total: Option<u64>,
    /// Regions at creation; empty means one region `default` with the whole total in one bucket.
    /// More than one bucket in all needs [`DefineSpread`].
    /// The first by name is the default region unless one is called `default`.
    pub regions: BTreeMap<String, RegionPlan>,
    /// The current definition.
    pub definition: Definition,
    /// The expected revision, from `If-Match`.
    pub if_revision: Option<u64>,
    /// The omitted rules that the caller means to end. With `if_revision`, that is all of them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drops: Vec<ItemRule>,
    /// Whether `includes` may change while bundles are held or sold.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sold_keep_parts: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum DefinePlan {
    Create(Vec<NewRegion>),
    Change(ItemRef),
}

impl Handler for Define {
    type Plan = DefinePlan;

    fn since(define: &Self) -> SchemaVersion {
        // Only the tagged form has these fields. They matter under later rules alone, so an older
        // build may ignore them.
        let is_tagged = !define.drops.is_empty() || define.sold_keep_parts;
        define.definition.since().max(SchemaVersion(if is_tagged { 6 } else { 1 }))
    }

    fn destination(define: &Self) -> Destination<'_> {
        Destination::Home(define.name.borrowed())
    }

    fn scope(define: &Self) -> Scope<'_> {
        Scope::Item(define.name.borrowed())
    }

    fn check(define: &Self, ledger: &Ledger) -> Checked<Self::Plan> {
        ledger.check_definition(define, |total| {
            Ok(vec![single_region(&define.regions, total, ledger.context.shard)?])
        })
    }

    fn apply(define: &Self, plan: Self::Plan, ledger: &mut Ledger) -> Answer {
        match plan {
            DefinePlan::Change(key) => {
                if let Some(item) = ledger.items.get(&key) {
                    let definition = ledger.as_stored(define.definition_for(item));
                    if let Some(item) = ledger.touch_item(key) {
                        item.revise_copies();
                    }
                    ledger.redefine(key, &definition);
                }
                ledger.answer_item(key, false, false)
            }
            DefinePlan::Create(regions) => {
                let key = ledger.create(define, regions);
                ledger.answer_item(key, true, false)
            }
        }
    }
}

impl Define {
    /// Returns the new definition of an existing item. A caller that does not know of the item's
    /// retention must not make it forget its sales, and likewise for the settings after it.
    fn definition_for(&self, item: &StoredItem) -> Definition {
        let mut definition = self.definition.clone();
        let retention = &mut definition.settings.sold_retention_ms;
        *retention = retention.or(item.settings().sold_retention_ms);
        let period = &mut definition.settings.limit_period_ms;
        *period = period.or(item.settings().limit_period_ms);
        definition.settings.ships = definition.settings.ships.or(item.settings().ships);
        let local_regions = &mut definition.settings.local_regions;
        *local_regions = local_regions.or(item.settings().local_regions);
        let per_region = &mut definition.settings.limit_per_region;
        *per_region = per_region.or(item.settings().limit_per_region);
        definition.settings.spares_sales = item.settings().spares_sales;
        definition.settings.cancelled = item.is_cancelled();
        definition.settings.collapsed = item.is_collapsed();
        definition.settings.shares_shelf = item.settings().shares_shelf;
        definition.settings.closed_in_pause = item.settings().closed_in_pause;
        definition
    }

    /// Returns a rule of the item that the request would end unasked.
    fn lost_rule(&self, item: &StoredItem) -> Option<ItemRule> {
        if self.if_revision.is_some() || self.name.stock_item().is_none() {
            return None;
        }
        ItemRule::ALL.into_iter().find(|rule| {
            let is_omitted = !rule.is_in(&self.definition) && !self.drops.contains(rule);
            is_omitted && rule.is_in(&item.record.definition.terms)
        })
    }

    /// Returns whether the request names no regions, or those of an item. After a collapse, the
    /// request that has created the item stays valid.
    fn has_regions_of(&self, item: &StoredItem, home: &HomeRecord) -> bool {
        let mut regions = self.regions.clone();
        if item.is_collapsed() {
            for plan in regions.values_mut() {
                plan.floor = 0;
            }
        }
        regions.is_empty() || regions == home.plans.to_tree()
    }
}

impl Ledger {
    /// Returns a definition without the values that this shard's rules do not store.
    fn as_stored(&self, mut definition: Definition) -> Definition {
        if !self.follows(Rule::RegionsAreLocalByDefault) {
            definition.settings.local_regions.take_if(|is_local| !*is_local);
        }
        definition
    }

    /// Checks a definition. Calls `regions` with the total only if the item is new.
    pub(crate) fn check_definition(
        &self,
        define: &Define,
        regions: impl FnOnce(u64) -> Checked<Vec<NewRegion>>,
    ) -> Checked<DefinePlan> {
        validate::definition(&define.definition)?;
        if let Some(total) = define.total {
            validate::stock("total", total)?;
        }
        let found = match self.item_at_home(&define.name) {
            Ok(found) => Some(found),
            Err(answer) if *answer == Answer::Refused(Refusal::ItemNotFound) => None,
            Err(answer) => return Err(answer),
        };
        let Some((key, item)) = found else {
            if define.if_revision.is_some() {
                return refuse(Refusal::RevisionMismatch { revision: 0 });
            }
            let Some(total) = define.total else {
                return invalid("total", "is needed to create an item");
            };
            if define.name.stock_item().is_some() {
                self.check_room_for_item()?;
            }
            let regions = regions(total)?;
            let buckets = regions.iter().map(|region| region.shards.len()).sum();
            self.check_settings(define, None, buckets)?;
            let shards = regions.iter().flat_map(|region| region.shards.iter().copied());
            self.check_local_regions(&define.definition.settings, "local_regions", shards)?;
            let is_one_shelf = regions.len() == 1 || self.are_local(&regions);
            self.check_limit_of_regions(&define.definition, is_one_shelf)?;
            return Ok(DefinePlan::Create(regions));
        };
        let record = &item.record;
        check_revision(define.if_revision.unwrap_or(record.revision), record.revision)?;
        let Some(home) = &record.home else { return refuse(Refusal::NotOwner) };
        // A distinct item was created with a total of 0, and that request stays repeatable.
        let is_first_total = define.total == Some(0) && self.hall(key).is_some();
        if !is_first_total && define.total.is_some_and(|total| total != home.total) {
            self.check_counted(key)?;
            return refuse(Refusal::UseAdjustments { total: home.total });
        }
        if !define.has_regions_of(item, home) {
            return infeasible("regions", Obstacle::FixedRegions);
        }
        let definition = self.as_stored(define.definition_for(item));
        if StoredDefinition::new(definition.clone()) == record.definition {
            return self.item_unchanged(key);
        }
        self.check_settings(
            define,
            found,
            if item.sells_from_one_bucket() { 1 } else { record.layout.len() },
        )?;
        let shards = record.layout.iter().map(|bucket| bucket.shard);
        self.check_local_regions(&define.definition.settings, "local_regions", shards)?;
        if let Some(rule) = define.lost_rule(item)
            && self.follows(Rule::OmittedRuleIsNotDropped)
        {
            return refuse(Refusal::Undecided(Choice::DroppedRule(rule)));
        }
        if !define.sold_keep_parts && self.changes_sold_parts(define, key, item) {
            return refuse(Refusal::Undecided(Choice::SoldBundles));
        }
        let is_one_shelf = record.regions.len() == 1 || self.has_local_regions(item);
        self.check_limit_of_regions(&definition, is_one_shelf)?;
        Ok(DefinePlan::Change(key))
    }

    /// Creates an item; the first region is the default one.
    fn create(&mut self, define: &Define, added: Vec<NewRegion>) -> ItemRef {
        let shard = self.context.shard;
        let key = ItemRef { home: shard, item: ItemNumber(self.next_item) };
        self.next_item = self.next_item.saturating_add(1);
        let (regions, layout) = extended(&added, &[], &[]);
        let total = sum_of_quotas(added.iter().map(|new| &new.plan));
        let revision = self.first_revision(&define.name);
        let mut definition = self.as_stored(define.definition.clone());
        if added.len() > 1 && self.are_local(&added) {
            self.default_to_local(&mut definition.settings);
        }
        let mut record = ItemRecord::new(&define.name, &definition, revision, self.now());
        let quotas = Vec::from_iter(added.iter().map(|new| new.plan.quota));
        let plans = added.into_iter().map(|new| (new.name, new.plan)).collect();
        record.home = Some(HomeRecord { total, plans, config: revision, ..HomeRecord::default() });
        self.add_item(key, record);
        self.apply_layout(key, &regions, layout);
        if let Some(bucket) = self.buckets.get_mut(&first_bucket(key)) {
            bucket.stock.receive(total);
        }
        self.note_adjustment(key, MovementKind::Created, signed(total), "");
        if definition.settings.has_local_regions() {
            // Each region has one bucket, so their numbers are the regions' ordinals.
            for (to, quota) in (0..=u16::MAX).map(BucketId).zip(quotas).skip(1) {
                self.move_from_first_bucket(key, to, quota);
            }
        } else if !self.has_pool(key) && self.follows(Rule::NewFloorsArePledged) {
            for region in regions.iter().skip(1).filter(|region| region.floor > 0) {
                self.pledge_to_region(key, region.ordinal, region.floor);
            }
        }
        key
    }
}

/// An item that is defined without shards has one region of one bucket.
fn single_region(
    regions: &BTreeMap<String, RegionPlan>,
    total: u64,
    home: ShardId,
) -> Checked<NewRegion> {
    let Some((region, plan)) = regions.first_key_value() else {
        let plan = RegionPlan { quota: total, floor: 0, buckets: 1 };
        return Ok(NewRegion { name: DEFAULT_REGION.to_owned(), plan, shards: vec![home] });
    };
    require(regions.len() == 1, "regions", "multiple regions need shard assignments")?;
    validate::name("regions", region)?;
    require_in(region, plan.buckets == 1, "buckets", "multiple buckets need shard assignments")?;
    require_in(region, plan.quota == total, "quota", "the quotas must sum to the total")?;
    check_floor(region, plan)?;
    Ok(NewRegion { name: region.clone(), plan: *plan, shards: vec![home] })
}

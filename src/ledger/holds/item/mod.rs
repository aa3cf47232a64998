//! An item's state on one shard: definition, layout, adjustments and, on the home shard, the total.
//!
//! Invariants: `rules` and `keys` are derived from the record and the adjustments; a deleted item
//! cannot be found by name. Units are counted in the buckets.

pub(crate) mod adjustments;
pub(crate) mod copies;
pub(crate) mod definition;
pub(crate) mod deletion;
pub(crate) mod distribution;
pub(crate) mod layout;
pub(crate) mod listing;
pub(crate) mod lookup;
pub(crate) mod lowering;
pub(crate) mod map;
pub(crate) mod names;
mod pages;
pub(crate) mod recovery_pause;
mod regions;
pub(crate) mod revisions;
pub(crate) mod rules;
pub(crate) mod sale_window;
pub(crate) mod settings;
mod taken;
pub(crate) mod total;
pub(crate) mod view;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::adjustments::RecordedChange;
use self::definition::StoredDefinition;
use crate::compact::{LazyBox, SmallMap};
use crate::holds::bucket::PlaceInRegion;
use crate::holds::record::RuleSet;
use crate::stock::RegionFloor;
use crate::{
    BucketId, BucketPlacement, Configure, CopyView, Definition, ItemName, ItemRef, ItemView,
    LowerBegin, Mode, RegionInfo, RegionOrdinal, RegionPlan, UnixMs,
};

pub(crate) const ADJUSTMENTS_PER_PAGE: u64 = 16;

/// The stored state of an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ItemRecord {
    pub(crate) name: ItemName,
    pub(crate) definition: StoredDefinition,
    /// Increases with every change of definition, total, mode or layout. A copy has the revision of
    /// its last `Configure`.
    pub(crate) revision: u64,
    pub(crate) mode: Mode,
    /// Whether a broken invariant has paused the item.
    pub(crate) invariant_broken: bool,
    /// Deleted: its name is free, and its records are being erased.
    pub(crate) retired: bool,
    /// A deleted copy is kept until this time, so late messages cannot recreate it.
    pub(crate) erase_after: UnixMs,
    /// The greatest lifetime that any of its holds was ever allowed, in ms.
    pub(crate) lifetime_ms_ever: u64,
    /// The regions, as far as this shard knows them.
    pub(crate) regions: Vec<RegionRecord>,
    /// Where its buckets live, as far as this shard knows.
    pub(crate) layout: Vec<BucketPlacement>,
    /// Ledger time of its creation here.
    pub(crate) created_at: UnixMs,
    /// The state that only the home shard has.
    pub(crate) home: Option<HomeRecord>,
    /// Whether the last recovery's pause is over, or never began (`recovery_pause.rs`). `pages.rs`
    /// has its encoding.
    #[serde(skip)]
    pub(crate) is_reopened: bool,
    /// Whether the stock has yet to follow a change of quotas (`distribution.rs`). `pages.rs` has
    /// its encoding.
    #[serde(skip)]
    pub(crate) has_moved_quotas: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RegionRecord {
    pub(crate) ordinal: RegionOrdinal,
    pub(crate) name: Arc<str>,
    pub(crate) default: bool,
    /// Whether the region refuses new holds. Existing holds and keys remain valid.
    pub(crate) closed: bool,
    pub(crate) floor: RegionFloor,
}

impl RegionRecord {
    pub(crate) fn new(info: &RegionInfo) -> RegionRecord {
        let RegionInfo { ordinal, name, default, closed, floor } = info.clone();
        RegionRecord { ordinal, name: name.into(), default, closed, floor: RegionFloor::new(floor) }
    }

    pub(crate) fn info(&self) -> RegionInfo {
        let RegionRecord { ordinal, name, default, closed, floor } = self.clone();
        RegionInfo { ordinal, name: (*name).to_owned(), default, closed, floor: floor.units() }
    }
}

/// The state that only the home shard has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HomeRecord {
    /// The total number of units.
    pub(crate) total: u64,
    /// Quota, floor and bucket count by region name.
    pub(crate) plans: SmallMap<String, RegionPlan>,
    /// The revision of the last change of definition, mode or layout. Every copy must acknowledge
    /// it. Also serves as the version of the layout.
    pub(crate) config: u64,
    /// The last reported state of each copy that is not yet erased.
    pub(crate) copies: Vec<CopyView>,
    /// The lowering in progress.
    pub(crate) lowering: Option<Box<Lowering>>,
    /// The previous mode, while a deletion is in progress.
    pub(crate) deleting: Option<Mode>,
    pub(crate) next_adjustment: u64,
}

/// A lowering of the total in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lowering {
    pub(crate) begin: LowerBegin,
    /// Units to remove.
    pub(crate) units: u64,
    /// The region whose quota changes with the total.
    pub(crate) region: Option<String>,
}

/// The receipt of an adjustment. `adjustments.rs` has its encoding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AdjustmentRecord {
    pub(crate) key: String,
    pub(crate) change: RecordedChange,
    pub(crate) reason: String,
    pub(crate) at: UnixMs,
    /// The total that a `Change::Set` replaced, under `Rule::AdjustmentsStayAsHistory`.
    pub(crate) total_before: Option<u64>,
}

/// An item's record, adjustments and derived state.
#[derive(Debug)]
pub(crate) struct StoredItem {
    pub(crate) record: ItemRecord,
    /// The rules of holds placed from now on.
    pub(crate) rules: Arc<RuleSet>,
    /// Receipts of adjustments by number.
    pub(crate) adjustments: LazyBox<SmallMap<u64, AdjustmentRecord>>,
    /// Receipts of adjustments by key.
    pub(crate) keys: LazyBox<SmallMap<String, u64>>,
    /// The hash currently included in the digest.
    pub(crate) digest_share: u128,
    /// Whether the current entry has made a change.
    pub(crate) touched: bool,
    /// The item's timer in `context.window_events`.
    pub(crate) window_event_at: Option<u64>,
}

impl StoredItem {
    pub(crate) fn new(record: ItemRecord) -> StoredItem {
        let rules = rules_of(&record.definition.terms);
        StoredItem {
            record,
            rules,
            adjustments: LazyBox::default(),
            keys: LazyBox::default(),
            digest_share: 0,
            touched: false,
            window_event_at: None,
        }
    }

    /// Returns the region of this name, or the default one.
    pub(crate) fn region(&self, name: Option<&str>) -> Option<&RegionRecord> {
        self.record.regions.iter().find(|region| match name {
            Some(name) => *region.name == *name,
            None => region.default,
        })
    }

    pub(crate) fn region_name(&self, ordinal: RegionOrdinal) -> Arc<str> {
        let found = self.region_of(ordinal);
        found.map_or_else(|| Arc::from(""), |region| Arc::clone(&region.name))
    }

    pub(crate) fn define(&mut self, definition: Definition) {
        self.rules = rules_of(&definition);
        self.record.lifetime_ms_ever =
            self.record.lifetime_ms_ever.max(definition.longest_life_ms());
        self.record.definition = StoredDefinition::new(definition);
    }

    pub(crate) fn revise(&mut self) {
        self.record.revision = self.record.revision.saturating_add(1);
    }

    /// Increments the revision, and requires every copy to acknowledge it.
    pub(crate) fn revise_copies(&mut self) {
        self.revise();
        let revision = self.record.revision;
        if let Some(home) = &mut self.record.home {
            home.config = revision;
        }
    }

    pub(crate) fn region_of(&self, ordinal: RegionOrdinal) -> Option<&RegionRecord> {
        self.record.regions.iter().find(|region| region.ordinal == ordinal)
    }

    pub(crate) fn placement(&self, bucket: BucketId) -> Option<&BucketPlacement> {
        self.record.layout.iter().find(|placement| placement.bucket == bucket)
    }

    /// Returns a region's first bucket, which its floor is granted to.
    pub(crate) fn first_of(&self, region: RegionOrdinal) -> Option<&BucketPlacement> {
        self.record.layout.iter().find(|placement| placement.region == region)
    }

    /// Returns the floor that a bucket owes. Only a region's first bucket can owe any.
    pub(crate) fn floor_owed(&self, bucket: BucketId, region: RegionOrdinal) -> u64 {
        let is_first = self.first_of(region).is_some_and(|first| first.bucket == bucket);
        if !is_first {
            return 0;
        }
        self.region_of(region).map_or(0, |region| region.floor.owed())
    }

    pub(crate) fn place_in_region(&self, placement: &BucketPlacement) -> PlaceInRegion {
        let mut place = PlaceInRegion { position: 0, buckets: 0 };
        for other in self.record.layout.iter().filter(|other| other.region == placement.region) {
            place.buckets = place.buckets.saturating_add(1);
            if other.bucket < placement.bucket {
                place.position = place.position.saturating_add(1);
            }
        }
        place
    }

    /// Returns whether the home shard's leader has pending work for the item.
    pub(crate) fn has_duties(&self) -> bool {
        let Some(home) = &self.record.home else { return false };
        if self.record.retired {
            return !home.copies.is_empty();
        }
        let behind = home.copies.iter().any(|copy| copy.revision < home.config);
        behind || home.lowering.is_some() || home.deleting.is_some()
    }

    /// Returns the view for callers, or `None` on a copy.
    pub(crate) fn view(&self, key: ItemRef) -> Option<ItemView> {
        let home = self.record.home.as_ref()?;
        Some(ItemView {
            name: self.record.name.clone(),
            number: key.item,
            home: key.home,
            total: home.total,
            revision: self.record.revision,
            mode: self.record.mode,
            invariant_broken: self.record.invariant_broken,
            definition: self.record.definition.to_definition(),
            default_region: self.region(None).map_or_else(String::new, |r| (*r.name).to_owned()),
            regions: home.plans.to_tree(),
            buckets: self.record.layout.clone(),
            created_at: self.record.created_at,
            region_list: self.record.regions.iter().map(RegionRecord::info).collect(),
            config: home.config,
            copies: home.copies.clone(),
            lowering: home.lowering.as_ref().map(|lowering| lowering.begin.clone()),
            deleting: home.deleting.is_some(),
            shelf: None,
            untracked_short: None,
        })
    }
}

fn rules_of(definition: &Definition) -> Arc<RuleSet> {
    Arc::new(RuleSet { hold: definition.rules, limit: definition.limit_per_buyer })
}

impl ItemRecord {
    /// Returns the record of an open item that has no regions yet.
    pub(crate) fn new(
        name: &ItemName,
        definition: &Definition,
        revision: u64,
        now: UnixMs,
    ) -> Self {
        ItemRecord {
            name: name.clone(),
            definition: StoredDefinition::new(definition.clone()),
            revision,
            mode: Mode::Open,
            invariant_broken: false,
            retired: false,
            erase_after: UnixMs(0),
            lifetime_ms_ever: definition.longest_life_ms(),
            regions: Vec::new(),
            layout: Vec::new(),
            created_at: now,
            home: None,
            is_reopened: false,
            has_moved_quotas: false,
        }
    }

    /// Returns the command that sets a copy to this record at `revision`.
    fn to_configure(&self, item: ItemRef, revision: u64) -> Configure {
        let ItemRecord { name, mode, layout, .. } = self.clone();
        let definition = self.definition.to_definition();
        let regions = self.regions.iter().map(RegionRecord::info).collect();
        Configure { item, name, revision, mode, definition, regions, layout }
    }
}

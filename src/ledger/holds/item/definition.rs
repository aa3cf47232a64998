//! An item's definition and mode, and the functions that add items and buckets to the ledger.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ItemRecord, StoredItem};
use crate::compact::SmallMap;
use crate::format::page::{PageId, PageKind};
use crate::holds::bucket::Bucket;
use crate::{ItemNumber, ItemRef, ItemSettings, Ledger, SchemaVersion, UnixMs};

/// The region of an item that names none.
pub const DEFAULT_REGION: &str = "default";

/// Rules that a hold gets at its placement and keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldRules {
    /// The default lifetime in ms, from 1 to `ttl_ms_max`.
    pub ttl_ms: u64,
    /// The longest lifetime that a placement or an extension may ask for, in ms.
    pub ttl_ms_max: u64,
    /// How many times a hold may be extended.
    pub extends_max: u32,
    /// The longest time from placement to the last deadline, in ms; ≥ `ttl_ms_max`.
    pub lifetime_ms_max: u64,
}

impl Default for HoldRules {
    /// Ten minutes by default, at most an hour per request, one extension, two hours in total.
    fn default() -> HoldRules {
        HoldRules {
            ttl_ms: 600_000,
            ttl_ms_max: 3_600_000,
            extends_max: 1,
            lifetime_ms_max: 7_200_000,
        }
    }
}

impl HoldRules {
    /// Completes the given durations, in ms, with defaults that do not conflict with them.
    pub fn fitted(ttl: Option<u64>, ttl_max: Option<u64>, lifetime: Option<u64>) -> Self {
        let defaults = HoldRules::default();
        let longest = defaults.ttl_ms_max.min(lifetime.unwrap_or(u64::MAX)).max(ttl.unwrap_or(0));
        let ttl_ms_max = ttl_max.unwrap_or(longest);
        HoldRules {
            ttl_ms: ttl.unwrap_or(defaults.ttl_ms.min(ttl_ms_max)),
            ttl_ms_max,
            lifetime_ms_max: lifetime.unwrap_or(defaults.lifetime_ms_max.max(ttl_ms_max)),
            ..defaults
        }
    }
}

/// The settings of an item, apart from its total and regions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Definition {
    /// The rules for holds placed from now on.
    pub rules: HoldRules,
    /// How many units a buyer may have held and sold at once; none when absent.
    pub limit_per_buyer: Option<u64>,
    /// Whether a placement without a buyer is refused.
    pub buyer_required: bool,
    /// No hold is placed before this moment.
    pub opens_at: Option<UnixMs>,
    /// No hold is placed from this moment on.
    pub closes_at: Option<UnixMs>,
    pub settings: ItemSettings,
    /// The caller's metadata, at most 4 KiB in total, stored unchanged.
    pub metadata: BTreeMap<String, String>,
}

impl Definition {
    /// Returns the first schema version that has this definition.
    pub(crate) fn since(&self) -> SchemaVersion {
        // Exhaustive, so that a new field must state its version here.
        let Definition {
            rules: _,
            limit_per_buyer: _,
            buyer_required,
            opens_at: _,
            closes_at: _,
            settings,
            metadata: _,
        } = self;
        let ItemSettings {
            draw,
            waiting,
            includes,
            sold_retention_ms,
            hold_for_payment_ms: payment_ms,
            ships,
            collapsed,
            local_regions,
            shares_shelf,
            closed_in_pause,
            limit_period_ms,
            limit_per_region,
            spares_sales,
            cancelled,
        } = settings;
        let has_terms_of_limit = limit_period_ms.is_some() || limit_per_region.is_some();
        if *closed_in_pause || *spares_sales || *cancelled || has_terms_of_limit {
            SchemaVersion(12)
        } else if local_regions.is_some() || *shares_shelf {
            SchemaVersion(10)
        } else if *collapsed {
            SchemaVersion(9)
        } else if payment_ms.is_some() || ships.is_some() {
            SchemaVersion(8)
        } else if sold_retention_ms.is_some() {
            SchemaVersion(7)
        } else if includes.is_some() {
            SchemaVersion(6)
        } else if draw.is_some() || waiting.is_some() {
            SchemaVersion(5)
        } else if *buyer_required {
            SchemaVersion::BUYER_REQUIRED
        } else {
            SchemaVersion::FIRST
        }
    }
}

/// A [`Definition`] in less memory. `holds/item/pages.rs` has its encoding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredDefinition {
    /// The definition without its metadata, which most items of a shop have in common.
    pub(crate) terms: Arc<Definition>,
    pub(crate) metadata: SmallMap<String, String>,
}

impl StoredDefinition {
    pub(crate) fn new(mut definition: Definition) -> StoredDefinition {
        definition.settings.includes.take_if(|parts| parts.is_empty());
        definition.settings.sold_retention_ms.take_if(|ms| *ms == 0);
        definition.settings.limit_period_ms.take_if(|ms| *ms == 0);
        definition.settings.ships.take_if(|ships| *ships);
        definition.settings.limit_per_region.take_if(|is_per_region| !*is_per_region);
        let metadata = std::mem::take(&mut definition.metadata).into_iter().collect();
        StoredDefinition { terms: Arc::new(definition), metadata }
    }

    pub(crate) fn to_definition(&self) -> Definition {
        Definition { metadata: self.metadata.to_tree(), ..Definition::clone(&self.terms) }
    }
}

/// Determines which operations an item allows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mode {
    /// Holds are placed, extended, confirmed and released.
    #[default]
    Open,
    /// Place, extend and reacquire are refused. Release, return, void and expiry continue. So does
    /// confirm, which takes no stock and whose buyer has paid.
    Paused,
    /// New holds are refused. Existing holds run their course, as far as a pause before allowed.
    Closed,
}

impl Ledger {
    /// Replaces an item's definition. Retention may grow, so the timers are reset to match those of
    /// a replica that loads from pages.
    pub(crate) fn redefine(&mut self, key: ItemRef, definition: &Definition) {
        let Some(item) = self.items.get_mut(&key) else { return };
        let was_collapsed = item.is_collapsed();
        item.define(definition.clone());
        if was_collapsed != definition.settings.collapsed {
            self.end_floors(key);
        }
        if definition.settings.shares_shelf {
            self.mark_shared_shelf(key);
        }
        if definition.settings.cancelled {
            self.begin_calling_off(key);
        }
        self.schedule_forgetting_of(key);
    }

    /// Lets a new or changed item share equal values with one of the items just before it.
    pub(crate) fn share_terms(&mut self, key: ItemRef) {
        const NEIGHBOURS: u64 = 8;
        let Some(item) = self.items.get(&key) else { return };
        let alike = (key.item.0.saturating_sub(NEIGHBOURS)..key.item.0)
            .rev()
            .filter_map(|number| {
                self.items.get(&ItemRef { home: key.home, item: ItemNumber(number) })
            })
            .find(|other| other.record.definition.terms == item.record.definition.terms);
        let Some(alike) = alike else { return };
        let terms = Arc::clone(&alike.record.definition.terms);
        let rules = Arc::clone(&alike.rules);
        let region_name = alike.record.regions.first().map(|region| Arc::clone(&region.name));
        let Some(item) = self.items.get_mut(&key) else { return };
        item.record.definition.terms = terms;
        item.rules = rules;
        if let Some(own) = item.record.regions.first_mut()
            && let Some(name) = region_name
            && own.name == name
        {
            own.name = name;
        }
    }

    /// Adds an item under its name.
    pub(crate) fn add_item(&mut self, key: ItemRef, record: ItemRecord) {
        let page = PageId::of_item(PageKind::Item, key, 0);
        self.context.pages.touch(page, || None);
        self.names.insert(&record.name, key);
        let mut item = StoredItem::new(record);
        item.touched = true;
        self.context.touched_items.push(key);
        self.context.may_have_cancelled_items |= item.is_cancelled();
        self.items.insert(key, item);
    }

    pub(crate) fn add_bucket(&mut self, mut bucket: Bucket) {
        let key = bucket.key;
        let page = PageId::of_bucket(PageKind::Bucket, key, 0, 0);
        self.context.pages.touch(page, || None);
        if let Some(item) = self.items.get(&key.item_ref()) {
            bucket.belongs_to(&item.record.name);
            bucket.tenant_hash = self.context.tenant_hash(&item.record.name.tenant);
        }
        bucket.touched = true;
        self.context.touched_buckets.push(key);
        self.buckets.insert(bucket);
    }
}

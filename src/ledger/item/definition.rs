//! Items at their home shard: define, adjust, pause, resume, close, retire.
//!
//! Promises: defining never resets a counter; the total changes only together with bucket 0's
//! received or written-off count; a retired item's number is never given again.
//!
//! Closing is final: a closed item is not opened or paused again (`ItemClosed`). A closed item that
//! a broken law paused is told `Open` to end that pause, and stays closed. `Open` ends such a pause
//! only when the equations hold again at that entry.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ItemKey, ItemRecord, StoredItem};
use crate::ledger::bucket::{Bucket, StockCounters};
use crate::ledger::page::{PageId, PageKind};
use crate::ledger::{BucketRef, Ledger, UnixMs};

/// The region of an item that names none.
pub(crate) const DEFAULT_REGION: &str = "default";
/// Items of a shard, deleted ones until they are forgotten and other shards' spread ones among
/// them. Each is in memory, some kilobytes with its slots.
pub(crate) const ITEMS_MAX: usize = 65_536;

/// Rules that a hold gets at its placement and keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldRules {
    /// Lifetime of a hold that names none, in ms. 1 … `ttl_ms_max`.
    pub ttl_ms: u64,
    /// The longest lifetime that a placement or an extension may ask for, in ms.
    pub ttl_ms_max: u64,
    /// How many times a hold may be extended.
    pub extends_max: u32,
    /// The longest time from placement to the last deadline, in ms; ≥ `ttl_ms_max`.
    pub lifetime_ms_max: u64,
}

impl Default for HoldRules {
    /// Ten minutes, at most an hour a step, one extension, two hours in all.
    fn default() -> HoldRules {
        HoldRules {
            ttl_ms: 600_000,
            ttl_ms_max: 3_600_000,
            extends_max: 1,
            lifetime_ms_max: 7_200_000,
        }
    }
}

/// A region of an item at its creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionPlan {
    /// Units of the total that the region starts with; the quotas of all regions sum to the total.
    pub quota: u64,
    /// Units that other regions may not take.
    pub floor: u64,
    /// Over how many buckets it is spread, 1 … shards. `Define` creates one, `DefineSpread` many.
    pub buckets: u16,
}

/// What an item is, apart from its total.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The rules for holds placed from now on.
    pub rules: HoldRules,
    /// How many units a buyer may have held and sold at once within a region; none when absent.
    /// After [`Definition::requiring_buyer`], read it with [`Definition::buyer_limit`].
    pub limit_per_buyer: Option<u64>,
    /// No hold is placed before this moment.
    pub opens_at: Option<UnixMs>,
    /// No hold is placed from this moment on.
    pub closes_at: Option<UnixMs>,
    /// The caller's own words, at most 4 KiB in all, kept as they are.
    pub metadata: BTreeMap<String, String>,
}

/// What an item lets its buyers do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mode {
    /// Holds are placed, extended, confirmed and released.
    Open,
    /// An operator paused it: nothing is granted, so place, extend and re-acquire are refused. What
    /// was granted goes on: confirm (it takes nothing from stock, and its buyer has paid), release,
    /// return and void work, and holds expire.
    Paused,
    /// No more holds; those that exist run their course.
    Closed,
}

impl Ledger {
    /// Gives an item another definition. Its receipts may be kept for longer from now on: a replica
    /// that is loaded would find so, and this one has to forget as that one does.
    pub(in crate::ledger) fn redefine(&mut self, key: ItemKey, definition: &Definition) {
        let Some(item) = self.items.get_mut(&key) else { return };
        item.define(definition.clone());
        let buckets: Vec<BucketRef> = self.buckets_of(key).map(|bucket| bucket.key).collect();
        for bucket in buckets {
            self.schedule_forgetting(bucket);
        }
    }

    /// Adds an item under its name.
    pub(in crate::ledger) fn add_item(&mut self, key: ItemKey, record: ItemRecord) {
        let page = PageId::of_item(PageKind::Item, key, 0);
        self.books.pages.touch(page, || None);
        self.names.insert(record.name.clone(), key);
        let mut item = StoredItem::new(record);
        item.touched = true;
        self.books.touched_items.push(key);
        self.items.insert(key, item);
    }

    /// Adds a bucket.
    pub(in crate::ledger) fn add_bucket(&mut self, key: BucketRef, stock: StockCounters) {
        let page = PageId::of_bucket(PageKind::Bucket, key, 0, 0);
        self.books.pages.touch(page, || None);
        let mut bucket = Bucket::new(key, stock, self.books.settings.slots);
        bucket.touched = true;
        self.books.touched_buckets.push(key);
        self.buckets.insert(key, bucket);
    }
}

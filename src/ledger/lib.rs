//! The ledger: one shard's deterministic state machine.
//!
//! The same state and entry give the same new state and answers on every replica and in every
//! replay. The ledger uses no I/O, clock, randomness, async, logging or floats, and never iterates
//! over a randomly seeded map. This crate promises nothing: programs use `holdfast`.
//!
//! | folder | content |
//! |---|---|
//! | `stock/` | the counters of a bucket, escrow transfers, quotas and floors; begin here |
//! | `holds/` | items, their buckets and holds, keys, records, the collapse |
//! | `shop/` | carts, orders, seats, shelves, waiting lists, draws, paid sales, history, links |
//! | `cluster/` | the roster, access, webhooks, limits, schema versions, homes |
//! | `format/` | pages, payloads, and the formats of older schema versions |
//! | `command/` | one file per command; `mod.rs` explains how to add one |
//! | `entry/` | applying a log entry |
//! | `query/` | reads |
//! | `events/` | the changes that an entry makes, for consumers |
//! | `compact/` | containers that keep an item small |
//!
//! A hold is *due* from its deadline until it is *swept*, that is, stored as expired. A record is
//! *forgotten* when its retention ends. A *cut* is the set of pages of one checkpoint.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![allow(missing_docs, reason = "`pub` only reaches our other crates; `holdfast` offers the API")]
#![allow(rustdoc::private_intra_doc_links, reason = "`make docs` shows the private items too")]
#![cfg_attr(not(test), deny(clippy::arithmetic_side_effects, clippy::float_arithmetic))]

// The test kit names this crate as the other crates do.
#[cfg(test)]
extern crate self as holdfast_ledger;

mod answer;
pub mod cluster;
// The client needs this file and `printable` as well, and neither crate may depend on the other.
#[path = "../../clients/rust/src/collect.rs"]
#[expect(unreachable_pub, reason = "the client exports it")]
mod collect;
mod command;
mod compact;
mod context;
mod entry;
pub mod events;
pub mod format;
pub mod holds;
mod ids;
#[path = "../../clients/rust/src/printable.rs"]
#[expect(unreachable_pub, reason = "the client exports it")]
mod printable;
mod query;
mod refusal;
pub mod shop;
mod stock;
#[cfg(test)]
#[path = "tests/unit/mod.rs"]
mod tests;
mod validate;

pub use answer::*;
pub use cluster::capacity::LimitChange;
pub use cluster::homes::{DEFAULT_TENANT, HomeRule, Homes};
pub use cluster::regroup::regroup;
pub use cluster::roster::*;
pub use cluster::schema::{SchemaRange, SchemaVersion};
pub use command::*;
pub use entry::budget::EntryBudget;
pub use entry::prefetch::{KeyHasher, PREFETCH_MAX, Prefetched};
pub use entry::rules::Rule;
pub use format::page::load::PageLoader;
pub use holds::collapse::Referral;
pub use holds::hold::facts::HoldFacts;
pub use holds::hold::id::{HoldId, HoldIdText, NotAHoldId};
pub use holds::hold::options::PlaceOptions;
pub use holds::hold::paid::PAID_NOTE;
pub use holds::hold::replace::{GivenBack, ReplaceObstacle, ReturnedUnits};
pub use holds::hold::restored::RestoredShard;
pub(crate) use holds::hold::substitutes::paid_key;
pub use holds::hold::substitutes::paid_line_key;
pub use holds::hold::view::{HoldState, HoldView};
pub use holds::item::adjustments::{AdjustmentStep, AdjustmentView, fold_reason};
pub use holds::item::definition::{DEFAULT_REGION, Definition, HoldRules, Mode};
pub use holds::item::distribution::Distribution;
pub use holds::item::layout::LOCAL_REGIONS_RULE;
pub use holds::item::listing::{ItemCursor, ItemSummary};
pub use holds::item::rules::ItemRule;
pub use holds::item::settings::ItemSettings;
pub use holds::item::view::{BucketPlacement, CopyView, ItemView, RegionInfo};
pub use holds::key::hashes::home_shard;
pub use holds::key::quotes::{respelled, unquoted};
pub use holds::key::usage::KeyUse;
pub use holds::record::RecordAddress;
pub use holds::spread_changes::SpreadChanges;
pub use ids::*;
pub use query::attainable::Attainable;
pub use query::catalog::CatalogFigures;
pub use query::duties::DutyCursor;
pub use query::hold_list::{HoldListStep, HoldListing};
pub use query::search::{FoundHolds, HoldSearch, SearchPoint};
pub use query::sold_out::SoldOutStep;
pub use query::tenants::{DoomedItem, TenantFigures};
pub use query::*;
pub use refusal::*;
pub use shop::lack::Lack;
pub use shop::order::OrderBook;
pub use shop::shelf::ShelfFigures;
pub(crate) use shop::waiting::HoldWait;
pub use shop::waiting::rules::WaitingRules;
pub use shop::waiting::{WaitingFigures, WaitingTotals};
pub use stock::RegionPlan;
pub use validate::REFERENCE_BYTES_MAX;

use serde::{Deserialize, Serialize};

use self::cluster::access::AccessPages;
use self::cluster::capacity::StoredLimits;
use self::cluster::webhooks::WebhookPages;
use self::context::LedgerContext;
use self::format::page::singleton::Singleton;
use self::format::page::tagged::Tagged;
use self::format::page::{PageId, PageKind};
use self::holds::bucket::map::BucketMap;
use self::holds::item::StoredItem;
use self::holds::item::map::ItemMap;
use self::holds::item::names::ItemNames;
use self::holds::item::revisions::DeletedRevisions;
use self::shop::draw::DrawPages;
use self::shop::link::LinkPages;
use self::validate::Checked;

/// Whether this is a debug build, which also runs the slow checks.
pub const IS_DEV_PROFILE: bool = cfg!(dev_profile);

/// Settings that are fixed at the cluster's creation and equal on all replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// How many shards the cluster has.
    pub shards: u16,
    /// The key of the hold ids' tags.
    pub tag_key: [u8; 16],
    /// Slots per bucket.
    pub slots: u16,
    /// The maximum number of due holds that one entry sweeps, in addition to those its commands
    /// need.
    pub sweep_max: u32,
    /// How long a receipt outlives the greatest lifetime that its hold could have had, in ms.
    pub receipt_retention_ms: u64,
    /// How long a sold hold keeps its record, in ms, until an operator changes that.
    pub sold_retention_ms: u64,
}

/// One shard's ledger.
///
/// Invariants: `names` has every item that is not deleted; every bucket's item is in `items`;
/// derived state (indexes, sums, deadlines, digest) agrees with the records.
#[derive(Debug)]
pub struct Ledger {
    items: ItemMap<StoredItem>,
    names: ItemNames,
    buckets: BucketMap,
    /// The number of the next item that is created here; never reused.
    next_item: u64,
    draws: DrawPages,
    links: LinkPages,
    context: LedgerContext,
    meta_digest_share: u128,
    roster: Singleton<Roster>,
    schema: Singleton<SchemaVersion>,
    /// Ledger time at each recovery, in ascending order.
    recoveries: Singleton<Vec<UnixMs>>,
    /// Has a page from the first entry of schema version 4 on.
    revisions: Singleton<DeletedRevisions>,
    /// The greatest version that an entry has named. Has a page from schema version 6 on.
    rules_version: Singleton<SchemaVersion>,
    /// Has a page from schema version 6 on.
    last_change: Singleton<LogIndex>,
    /// Has a page from the first step of the clocks on.
    calendar_offset: Singleton<i64>,
    limits: Singleton<Tagged<StoredLimits>>,
    /// Has a page unless the rule is implied.
    home_rule: Singleton<HomeRule>,
    access: AccessPages,
    webhooks: WebhookPages,
    volumes: shop::history::VolumeList,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LedgerMeta {
    shard: ShardId,
    shards: u16,
    slots: u16,
    now: UnixMs,
    index: LogIndex,
    next_item: u64,
}

/// The result of checking a command against applied state, before it is proposed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Precheck {
    /// Applied state alone decides: a replay or a refusal. Nothing needs to be proposed.
    Answer(Answer),
    /// The command would succeed if no other command were in flight.
    Admit(Demand),
}

impl From<Checked<Demand>> for Precheck {
    fn from(decided: Checked<Demand>) -> Precheck {
        match decided {
            Ok(demand) => Precheck::Admit(demand),
            Err(answer) => Precheck::Answer(*answer),
        }
    }
}

/// The stock that a command would take. The gate compares it with the commands in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Demand {
    /// The bucket that supplies the units; `None` if the command takes none.
    pub bucket: Option<BucketRef>,
    /// Units requested.
    pub quantity: u64,
    /// Units that the bucket could give now (available and due).
    pub free: u64,
    /// A stable hash of (item number, region, buyer), and the buyer's remaining allowance in units;
    /// `None` without a limit.
    pub buyer: Option<(u64, u64)>,
}

/// A page's stable name. Ordered, opaque, ≤ 64 bytes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PageKey(pub Vec<u8>);

/// One of the two databases that checkpoints are written to in turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Turn {
    /// The first database.
    A,
    /// The second database.
    B,
}

/// The pages are damaged or inconsistent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot load the ledger from its pages: {0}")]
pub struct LoadError(pub String);

impl Ledger {
    /// Returns an empty ledger of one shard.
    pub fn new(shard: ShardId, settings: Settings) -> Ledger {
        let mut ledger = Ledger {
            items: ItemMap::default(),
            names: ItemNames::new(&settings),
            buckets: BucketMap::default(),
            next_item: 1,
            draws: DrawPages::default(),
            links: LinkPages::default(),
            context: LedgerContext::new(shard, settings),
            meta_digest_share: 0,
            roster: Singleton::new(PageKind::Roster),
            schema: Singleton::new(PageKind::Schema),
            recoveries: Singleton::new(PageKind::Recoveries),
            revisions: Singleton::new(PageKind::Revisions),
            rules_version: Singleton::new(PageKind::RulesVersion),
            last_change: Singleton::new(PageKind::LastChange),
            calendar_offset: Singleton::new(PageKind::Calendar),
            limits: Singleton::new(PageKind::Limits),
            home_rule: Singleton::new(PageKind::Homes),
            access: AccessPages::new(),
            webhooks: WebhookPages::new(PageKind::Webhooks),
            volumes: shop::history::VolumeList::new(),
        };
        ledger.context.pages.touch(PageId::META, || None);
        ledger.finish_entry();
        ledger
    }

    /// Returns ledger time: the greatest stamp applied.
    pub fn now(&self) -> UnixMs {
        self.context.now
    }

    /// Returns the index of the entry that was applied last; 0 before the first.
    pub fn applied(&self) -> LogIndex {
        self.context.index
    }

    /// Returns the earliest deadline of an unswept hold, which may be in the past, or `None` if
    /// there is no such hold. Pending work of a waiting list counts as a deadline.
    pub fn next_due(&self) -> Option<UnixMs> {
        let held = self.context.due.first().map(|first| first.0);
        held.into_iter().chain(self.context.waiting.next_due()).min().map(UnixMs)
    }

    /// Returns the digest: the wrapping sum of the 128-bit hashes of all records.
    pub fn digest(&self) -> u128 {
        self.context.digest.sum()
    }

    /// Adds `units` to an item's first local bucket without accounting for them. Tests use this to
    /// break conservation, which no command can.
    pub fn corrupt_for_test(&mut self, name: &ItemName, units: u64) {
        let Some(key) = self.names.get(name) else { return };
        let Some(bucket) = self.buckets_of(*key).next().map(|bucket| bucket.key) else { return };
        let Some(bucket) = self.buckets.get_mut(&bucket) else { return };
        bucket.touch(&mut self.context);
        bucket.stock.corrupt(units);
    }

    fn meta(&self) -> LedgerMeta {
        LedgerMeta {
            shard: self.context.shard,
            shards: self.context.settings.shards,
            slots: self.context.settings.slots,
            now: self.context.now,
            index: self.context.index,
            next_item: self.next_item,
        }
    }
}

/// Counts for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Figures {
    /// Items that exist.
    pub items: u64,
    /// Live holds, due ones included.
    pub holds_held: u64,
    /// Holds that are sold.
    pub holds_sold: u64,
    /// Holds that ended otherwise and are still remembered.
    pub holds_ended: u64,
    /// Units held, due ones included.
    pub units_held: u64,
    /// Units sold.
    pub units_sold: u64,
    /// Units available.
    pub units_available: u64,
    /// Holds expired since this ledger was loaded.
    pub expired: u64,
    /// Pages dirty for the next checkpoint.
    pub pages_dirty: u64,
    /// Items paused by a broken invariant.
    pub invariant_broken: u64,
}

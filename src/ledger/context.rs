//! State that every change updates: ledger time, the digest, dirty pages and timers.
//!
//! Changed items and buckets are listed here and hashed once, at the end of the entry
//! (`entry/finish.rs`).

use std::collections::BTreeSet;

use crate::compact::BlockSet;
use crate::entry::slot_order::SlotOrder;
use crate::events::recorder::EventRecorder;
use crate::format::page::digest::DigestSum;
use crate::format::page::dirty::DirtyPages;
use crate::format::page::{NAME_BYTES, PageId};
use crate::holds::bucket::buyers::BuyerEntry;
use crate::holds::bucket::expiry::SWEPT_FOR_COMMANDS_MAX;
use crate::holds::item::recovery_pause::PausedItems;
use crate::holds::key::hashes::SlotHasher;
use crate::holds::spread_changes::SpreadChanges;
use crate::holds::totals::RunningTotals;
use crate::shop::cart::index::CartIndex;
use crate::shop::order::erased::ErasedLine;
use crate::shop::order::references::ReferenceIndex;
use crate::shop::order::unshipped::ShippingIndex;
use crate::shop::shelf::claims::ClaimIndex;
use crate::shop::waiting::WaitLists;
use crate::{BucketRef, EntryBudget, ItemRef, LogIndex, Prefetched, Settings, ShardId, UnixMs};

#[derive(Debug)]
pub(super) struct LedgerContext {
    pub(super) shard: ShardId,
    pub(super) settings: Settings,
    pub(super) hasher: SlotHasher,
    /// Ledger time.
    pub(super) now: UnixMs,
    /// Calendar time minus ledger time, in ms (`entry/calendar.rs`).
    pub(super) calendar_offset_ms: i64,
    /// The index of the entry applied last, or being applied.
    pub(super) index: LogIndex,
    pub(super) pages: DirtyPages,
    pub(super) digest: DigestSum,
    pub(super) totals: RunningTotals,
    pub(super) spread_changes: SpreadChanges,
    /// Buckets by the earliest deadline of a live hold.
    pub(super) due: BTreeSet<(u64, BucketRef)>,
    /// Buckets by the time at which their oldest records reach the end of their retention.
    pub(super) forget: BTreeSet<(u64, BucketRef)>,
    pub(super) buyers: BlockSet<BuyerEntry>,
    pub(super) carts: CartIndex,
    pub(super) references: ReferenceIndex,
    pub(super) shipping: ShippingIndex,
    pub(super) claims: ClaimIndex,
    /// Collects the unshipped lines while a deleted item's records are being erased.
    pub(super) erased_lines: Option<Vec<ErasedLine>>,
    /// Buckets with unacknowledged transfers.
    pub(super) unsettled: BTreeSet<BucketRef>,
    /// Items at home whose copies are behind, or that are being lowered or deleted.
    pub(super) items_with_duties: BTreeSet<ItemRef>,
    pub(super) paused_items: PausedItems,
    /// Items by the ledger time at which their sale opens or closes next.
    pub(super) window_events: BTreeSet<(u64, ItemRef)>,
    pub(super) waiting: WaitLists,
    /// Pooled items that have changed since they were last balanced. Empty between entries.
    pub(super) changed_pools: Vec<ItemRef>,
    /// Buckets that this entry has changed.
    pub(super) touched_buckets: Vec<BucketRef>,
    /// Items that this entry has changed.
    pub(super) touched_items: Vec<ItemRef>,
    /// False only if the shard has no cancelled item. Only saves lookups.
    pub(super) may_have_cancelled_items: bool,
    /// Whether the ledger follows [`crate::Rule::SalesAreRetainedAlone`], for the buckets.
    pub(super) retains_sales_alone: bool,
    /// Whether an emptied slot gives up its own watermark in this entry
    /// (`holds/bucket/watermarks.rs`).
    pub(super) shares_watermarks: bool,
    /// The budget of the entry being applied.
    pub(super) budget: EntryBudget,
    /// Holds that this entry's commands may still sweep because they need the units.
    pub(super) sweeps_left: u32,
    /// Holds that this entry has swept.
    pub(super) swept: u32,
    /// Holds that expired since the ledger was loaded.
    pub(super) expired: u64,
    /// Holds that batch placement has made since the ledger was loaded.
    pub(super) placed_in_runs: u64,
    /// Whether the answers of the current entry are discarded.
    pub(super) unanswered: bool,
    /// A reusable buffer with one element per command.
    pub(super) prefetched: Vec<Prefetched>,
    /// A reusable buffer for batch placement.
    pub(super) slot_order: SlotOrder,
    /// The notes of the current entry, if events are recorded.
    pub(super) events: Option<Box<EventRecorder>>,
    /// Disables batch placement.
    #[cfg(test)]
    pub(super) one_by_one: bool,
    pub(super) scratch: Vec<u8>,
}

impl LedgerContext {
    pub(super) fn new(shard: ShardId, settings: Settings) -> LedgerContext {
        LedgerContext {
            shard,
            hasher: SlotHasher::new(&settings),
            settings,
            now: UnixMs(0),
            calendar_offset_ms: 0,
            index: LogIndex(0),
            pages: DirtyPages::new(),
            digest: DigestSum::default(),
            totals: RunningTotals::default(),
            spread_changes: SpreadChanges::default(),
            due: BTreeSet::new(),
            forget: BTreeSet::new(),
            buyers: BlockSet::default(),
            carts: CartIndex::default(),
            references: ReferenceIndex::default(),
            shipping: ShippingIndex::default(),
            claims: ClaimIndex::default(),
            erased_lines: None,
            unsettled: BTreeSet::new(),
            items_with_duties: BTreeSet::new(),
            paused_items: PausedItems::default(),
            window_events: BTreeSet::new(),
            waiting: WaitLists::default(),
            changed_pools: Vec::new(),
            touched_buckets: Vec::new(),
            touched_items: Vec::new(),
            may_have_cancelled_items: false,
            retains_sales_alone: false,
            shares_watermarks: false,
            budget: EntryBudget::implied(0),
            sweeps_left: SWEPT_FOR_COMMANDS_MAX,
            swept: 0,
            expired: 0,
            placed_in_runs: 0,
            unanswered: false,
            prefetched: Vec::new(),
            slot_order: SlotOrder::default(),
            events: None,
            #[cfg(test)]
            one_by_one: false,
            scratch: Vec::new(),
        }
    }

    pub(super) fn note_changed_pool(&mut self, key: ItemRef) {
        if self.changed_pools.last() != Some(&key) {
            self.changed_pools.push(key);
        }
    }

    /// Returns false in the tests' twin, against which the faster paths are compared.
    #[inline]
    pub(super) fn takes_shortcuts(&self) -> bool {
        cfg_select! {
            test => !self.one_by_one,
            _ => true,
        }
    }

    /// Hashes one record: its name, followed by the bytes that `encode` appends.
    pub(super) fn hash(&mut self, name: PageId, encode: impl FnOnce(&mut Vec<u8>)) -> u128 {
        self.scratch.clear();
        self.scratch.extend_from_slice(&name.bytes());
        encode(&mut self.scratch);
        xxhash_rust::xxh3::xxh3_128(&self.scratch)
    }

    /// Adds a record to the digest.
    #[inline]
    pub(super) fn add_to_digest(&mut self, name: PageId, encode: impl FnOnce(&mut Vec<u8>)) {
        let hash = self.hash(name, encode);
        self.digest.replace(0, hash);
    }

    /// Removes a record from the digest.
    #[inline]
    pub(super) fn remove_from_digest(&mut self, name: PageId, encode: impl FnOnce(&mut Vec<u8>)) {
        let hash = self.hash(name, encode);
        self.digest.replace(hash, 0);
    }

    /// Returns the bytes of the record that was hashed last.
    pub(super) fn last_encoded(&self) -> &[u8] {
        self.scratch.get(NAME_BYTES..).unwrap_or_default()
    }
}

/// Moves `key` from one time to another in an index ordered by time. `None` means not listed.
pub(super) fn reschedule<K: Ord + Copy>(
    index: &mut BTreeSet<(u64, K)>,
    key: K,
    old: Option<u64>,
    new: Option<u64>,
) {
    if old != new {
        if let Some(at) = old {
            index.remove(&(at, key));
        }
        index.extend(new.map(|at| (at, key)));
    }
}

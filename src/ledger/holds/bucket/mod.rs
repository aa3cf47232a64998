//! A bucket: a share of an item's stock that one shard may spend alone, and its holds.
//!
//! Invariant: the stock's held and sold units equal the sums over the records, plus the sales that
//! have left memory. `records.rs` keeps that. The commands decide what is allowed; a bucket only
//! records it.

pub(crate) mod buyers;
mod contribution;
pub(crate) mod deadlines;
pub(crate) mod expiry;
pub(crate) mod filed_units;
mod generations;
mod holds;
pub(crate) mod map;
pub(crate) mod pages;
mod records;
mod retained;
pub(crate) mod retention;
pub(crate) mod sale_times;
mod slots;
pub(crate) mod transfers;
pub(crate) mod watermarks;

pub(crate) use self::contribution::Contribution;
use self::holds::BucketHolds;
use crate::compact::LazyBox;
use crate::context::LedgerContext;
use crate::format::page::{PageId, PageKind};
use crate::holds::record::summary::status_of;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::holds::slot::HoldSlot;
use crate::shop::seats::Hall;
use crate::shop::shelf::TrackedShelf;
use crate::stock::StockCounters;
use crate::{BucketRef, RecordAddress, RegionOrdinal};

/// One hour in ms. Records placed in the same hour are forgotten together.
pub(crate) const HOUR_MS: u64 = 3_600_000;

/// A bucket's position among the buckets of its region. It decides which buyers the bucket serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct PlaceInRegion {
    pub(crate) position: u16,
    pub(crate) buckets: u16,
}

#[derive(Debug, Default)]
pub(crate) struct Bucket {
    pub(crate) key: BucketRef,
    pub(crate) region: RegionOrdinal,
    pub(crate) place: PlaceInRegion,
    pub(crate) stock: StockCounters,
    /// Whether a sum or an index over the records has become wrong in this entry.
    pub(crate) fault: bool,
    /// Present if the item is tracked.
    pub(crate) shelf: Option<TrackedShelf>,
    /// Whether the bucket is not the first, and its item is tracked (`shop/shelf/dormant.rs`).
    pub(crate) shares_shelf: bool,
    /// Whether the records of a deleted item wait for `OrdersTold`.
    pub(crate) must_tell_orders: bool,
    /// Whether a shipment was ever reported (`shop/shelf/parcels.rs`).
    pub(crate) reports_parcels: bool,
    /// The named units, if the item is distinct.
    pub(crate) hall: Option<Box<Hall>>,
    /// Whether the item is an order book. Derived.
    pub(crate) is_book: bool,
    /// Whether the bucket borrows and lends within a command (`holds/pool/mod.rs`). Derived.
    pub(crate) is_pooled: bool,
    /// Whether `shop/shelf/claims.rs` follows the unshipped sales. Derived.
    pub(crate) has_claim_queue: bool,
    /// Keeps the tenants apart in the index of buyers. Derived.
    pub(crate) tenant_hash: u32,
    /// Allocated with the first record.
    pub(crate) holds: LazyBox<BucketHolds>,
    /// The hash currently included in the digest.
    pub(crate) digest_share: u128,
    /// The available units currently included in the running totals.
    pub(crate) counted_available: u64,
    /// Whether the current entry has made a change.
    pub(crate) touched: bool,
    /// Whether a record may have a key in quotes. Only saves lookups.
    pub(crate) has_quoted_keys: bool,
    /// The last epoch in which the bucket registered dirty pages. Only an optimisation.
    pub(crate) tracked_epoch: u32,
    /// The last epoch in which the counters' page was marked dirty. Only an optimisation.
    pub(crate) marked_epoch: u32,
}

impl Bucket {
    pub(crate) fn new(
        key: BucketRef,
        region: RegionOrdinal,
        place: PlaceInRegion,
        stock: StockCounters,
    ) -> Bucket {
        Bucket { key, region, place, stock, ..Bucket::default() }
    }

    /// Returns a slot, if it has records.
    #[inline]
    pub(crate) fn slot(&self, number: u16) -> Option<&HoldSlot> {
        self.holds.slots.get(number)
    }

    /// Iterates over all records, by slot and sequence.
    pub(crate) fn records(&self) -> impl Iterator<Item = (RecordAddress, HoldRecord<'_>)> {
        self.holds.slots.iter().flat_map(move |(number, slot)| {
            let address =
                move |sequence| RecordAddress { bucket: self.key, slot: number, sequence };
            slot.records_from(0).map(move |(sequence, record)| (address(sequence), record))
        })
    }

    pub(crate) fn record(&self, slot: u16, sequence: u64) -> Option<HoldRecord<'_>> {
        self.slot(slot)?.record(sequence)
    }

    /// Returns a record's stored status, without decoding the rest.
    pub(crate) fn status(&self, slot: u16, sequence: u64) -> Option<RecordStatus> {
        status_of(self.slot(slot)?.bytes(sequence)?)
    }

    /// Marks the counters dirty. Call this before changing them.
    pub(crate) fn touch(&mut self, context: &mut LedgerContext) {
        context.waiting.notice(self.key);
        if self.is_pooled {
            context.note_changed_pool(self.key.item_ref());
        }
        if !self.touched {
            self.touch_first(context);
        }
    }

    #[cold]
    fn touch_first(&mut self, context: &mut LedgerContext) {
        self.touched = true;
        if std::mem::replace(&mut self.marked_epoch, context.pages.epoch) != context.pages.epoch {
            let name = PageId::of_bucket(PageKind::Bucket, self.key, 0, 0);
            context.pages.touch(name, || Some(self.encode_page()));
        }
        context.touched_buckets.push(self.key);
        if let Some(events) = &mut context.events {
            events.before_bucket(self);
        }
        if let Some(holds) = self.holds.allocated() {
            holds.deadlines.advance(context.now.0);
        }
    }
}

//! A shard's unfinished carts and lines. Derived from the records, and never stored.
//!
//! A line is *unfinished* while it is held, and a cart until its lines have acknowledged its end.
//! Either is unfinished again until its lines have acknowledged a return (`returns.rs`).
//! An unfinished record is not forgotten, and its item cannot be deleted. Its bucket counts it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use super::CartProgress;
use super::settle::SETTLED_LINES_MAX;
use crate::holds::bucket::{Bucket, HOUR_MS};
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::{BucketRef, HoldId, HoldView, ItemRef, Ledger, NameRef, RecordAddress, UnixMs};

impl HoldId {
    /// Returns the place of the hold's record, whether or not the id is genuine.
    pub fn address(self) -> RecordAddress {
        let HoldId { home, item, bucket, slot, sequence, .. } = self;
        RecordAddress { bucket: BucketRef { home, item, bucket }, slot, sequence }
    }

    /// Returns the hold's item.
    #[inline]
    pub(crate) fn item_ref(self) -> ItemRef {
        ItemRef { home: self.home, item: self.item }
    }
}

#[derive(Debug, Default)]
pub(crate) struct CartIndex {
    /// The holds that owe lines an end or a return, each with the time of its decision or load.
    pub(crate) owing: BTreeMap<RecordAddress, UnixMs>,
    /// The holds that have begun to owe during this entry, and await `settle.rs`.
    pub(super) newly_owing: VecDeque<RecordAddress>,
    /// The lines that this entry may still settle.
    pub(super) lines_left: usize,
}

/// One record's entries in the index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CartShare {
    /// The hour of placement, if the record is unfinished.
    unfinished: Option<u64>,
    owes: bool,
}

impl CartShare {
    #[inline]
    pub(crate) fn of(record: &HoldRecord<'_>) -> CartShare {
        if record.parts.is_empty() {
            return CartShare::default();
        }
        let is_held = record.status == RecordStatus::Held;
        let is_cart = CartProgress::of(record).is_some_and(|cart| !cart.lines_ended);
        let owes_returns = record.owes_returns();
        let is_unfinished = owes_returns || is_cart || (is_held && record.is_line());
        CartShare {
            unfinished: is_unfinished.then_some(record.placed_at / HOUR_MS),
            owes: owes_returns || (is_cart && !is_held),
        }
    }
}

impl CartIndex {
    /// Drops the holds that a load or an older entry has listed, and renews the budget.
    pub(crate) fn begin_entry(&mut self) {
        self.newly_owing.clear();
        self.lines_left = SETTLED_LINES_MAX;
    }

    /// Follows a change of one record.
    #[inline]
    pub(crate) fn replace(
        &mut self,
        at: RecordAddress,
        old: CartShare,
        new: CartShare,
        now: UnixMs,
    ) {
        if old == new {
            return;
        }
        if new.owes {
            self.owing.insert(at, now);
            self.newly_owing.push_back(at);
        } else if old.owes {
            self.owing.remove(&at);
        }
    }
}

impl Bucket {
    /// Follows a change of one record. If a record becomes finished or unfinished, its command must
    /// call `Ledger::schedule_forgetting`.
    #[inline]
    pub(crate) fn count_unfinished(&mut self, old: CartShare, new: CartShare) {
        if old.unfinished == new.unfinished {
            return;
        }
        let by_hour = &mut self.holds.unfinished;
        if let Some(hour) = new.unfinished {
            let count = by_hour.or_default(hour);
            *count = count.saturating_add(1);
        }
        if let Some(hour) = old.unfinished
            && let Some(count) = by_hour.get_mut(&hour)
        {
            *count = count.saturating_sub(1);
            if *count == 0 {
                by_hour.remove(&hour);
            }
        }
    }

    /// Returns the number of records that forbid deleting the bucket.
    pub(crate) fn unfinished_records(&self) -> u64 {
        self.holds.unfinished.values().fold(0, |sum, count| sum.saturating_add(*count))
    }
}

impl Ledger {
    /// Updates a bucket's timer after a live record of `hour` has become unfinished, or finished.
    /// That matters only for the first or the last such record, and only in the oldest hour.
    #[inline]
    pub(crate) fn schedule_after_cart(&mut self, key: BucketRef, hour: u64, is_finished: bool) {
        let Some(Bucket { holds, .. }) = self.buckets.get(&key) else { return };
        let unfinished = holds.unfinished.get(&hour).copied().unwrap_or(0);
        let oldest = holds.generations.first_key();
        if oldest.is_none_or(|oldest| *oldest >= hour) && unfinished == u64::from(!is_finished) {
            self.schedule_forgetting(key);
        }
    }

    /// Returns the view of a record, unless it is a voided key.
    pub(crate) fn view_at(&self, at: RecordAddress) -> Option<Box<HoldView>> {
        let item = self.items.get(&at.bucket.item_ref())?;
        let bucket = self.buckets.get(&at.bucket)?;
        if self.context.unanswered {
            return (bucket.status(at.slot, at.sequence)? != RecordStatus::Voided)
                .then(Box::default);
        }
        let record = bucket.record(at.slot, at.sequence)?;
        if record.status == RecordStatus::Voided {
            return None;
        }
        Some(self.view(item, bucket, at.slot, at.sequence, &record))
    }

    /// Iterates over the holds that owe lines an end or a return, from the one behind `after`.
    pub fn owing_carts(
        &self,
        after: Option<RecordAddress>,
    ) -> impl Iterator<Item = (RecordAddress, Box<HoldView>)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let owing = self.context.carts.owing.range((from, Bound::Unbounded));
        owing.filter_map(|(at, _)| Some((*at, self.view_at(*at)?)))
    }

    pub fn has_owing_carts(&self) -> bool {
        !self.context.carts.owing.is_empty()
    }

    /// Returns the number of [`Ledger::owing_carts`], and the time of the oldest debt.
    pub fn cart_backlog(&self) -> (usize, Option<UnixMs>) {
        let owing = &self.context.carts.owing;
        (owing.len(), owing.values().min().copied())
    }

    /// Returns whether an item has unfinished carts or lines on this shard.
    pub fn has_unfinished_carts(&self, name: NameRef<'_>) -> bool {
        let Some((item, _)) = self.named(name) else { return false };
        self.buckets_of(item).any(|bucket| bucket.unfinished_records() > 0)
    }
}

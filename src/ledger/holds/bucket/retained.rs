//! *Retained* records: those that the clean-up by hours has passed on to `Archive`.
//!
//! Under `Rule::SalesAreRetainedAlone`, `generations.rs` retains these records where it would
//! forget them:
//!
//! | record | retained from | reason |
//! |---|---|---|
//! | an unsold record of a book | the end of its receipts | an absent key was never used |
//! | a released hold, or a void | the end of its receipts | a refunded key never buys |
//! | a paid order, or its line on the only shard | the end of its sale | they go together |
//! | a sale that is still to ship, or has just changed | the same | it keeps no other |
//! | with history, any sale | the same | it is filed |
//! | any sale, until an operator chooses (`capacity.rs`) | the same | history may yet begin |
//!
//! A retained record belongs to no hour, so it delays no other. It does not count against its
//! tenant's limit on holds.

use serde::{Deserialize, Serialize};

use super::generations::Stage;
use super::retention::KeptUntil;
use super::{Bucket, Contribution, HOUR_MS};
use crate::context::LedgerContext;
use crate::format::page::{PageId, PageKind};
use crate::holds::key::hashes::KeyHashes;
use crate::holds::record::HoldRecord;
use crate::holds::record::cart_parts::LinePart;
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::{BucketRef, ItemRef, Ledger, OrderBook, RecordAddress, Rule};

/// The record part of a retained record.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Retained;

impl RecordPart for Retained {
    const TAG: PartTag = PartTag::Retained;
}

impl HoldRecord<'_> {
    #[inline]
    pub(crate) fn is_retained(&self) -> bool {
        self.compacted && self.parts.has::<Retained>()
    }
}

/// Chooses the records of one bucket that are retained.
#[derive(Debug, Clone, Copy)]
pub(super) struct RetainRule {
    /// The tenant's book, if its orders have all their lines on this shard.
    book: Option<ItemRef>,
    keeps_all_sales: bool,
    keeps_ended_keys: bool,
    keeps_unshipped: bool,
    now: u64,
}

impl RetainRule {
    /// Returns whether a record that would now be forgotten must be retained.
    pub(super) fn covers(self, bucket: &Bucket, record: &HoldRecord<'_>) -> bool {
        if bucket.keeps_every_key() {
            return true;
        }
        if self.keeps_all_sales && record.compacted {
            return true;
        }
        if record.confirmed == 0 {
            let is_ended = self.keeps_ended_keys && record.has_ended_its_key();
            return is_ended || record.parts.has::<KeptUntil>();
        }
        let is_ordered = |LinePart { cart, .. }| self.book == Some(cart.item_ref());
        let is_kept = |KeptUntil(until)| self.now < until;
        record.parts.get().is_some_and(is_ordered)
            || record.parts.get().is_some_and(is_kept)
            || bucket.has_on_shelf(record)
            || (self.keeps_unshipped && record.awaits_shipment())
    }
}

impl Ledger {
    /// Returns `None` if a bucket retains nothing: its item is deleted, or the rules are too old.
    pub(super) fn retain_rule(&self, key: BucketRef) -> Option<RetainRule> {
        if !self.follows(Rule::SalesAreRetainedAlone) {
            return None;
        }
        let item = self.live_item(key.item_ref())?;
        let book = if self.keeps_tenants_whole() {
            self.named(OrderBook::of(&item.record.name.tenant)).map(|(key, _)| key)
        } else {
            None
        };
        Some(RetainRule {
            book,
            keeps_all_sales: self.has_history() || self.awaits_choice(),
            keeps_ended_keys: self.follows(Rule::EndedKeyIsKept),
            keeps_unshipped: self.reports_parcels(self.buckets.get(&key)?),
            now: self.settled_time().0,
        })
    }
}

impl Bucket {
    /// Takes a record out of its hour, and forgets its receipts other than those of returns.
    pub(super) fn retain(&mut self, slot: u16, sequence: u64, context: &mut LedgerContext) {
        let Some(record) = self.record(slot, sequence) else { return };
        let stage = Stage::of(&record);
        let hour = record.placed_at / HOUR_MS;
        let parts = record.parts.with(&Retained);
        self.update_with(slot, sequence, None, Some(&parts), context, |it| it.compact(true));
        self.leave_generation(stage, hour);
    }

    /// Undoes [`Bucket::forget`] for a retained record. The hold gets no event.
    pub(crate) fn put_back(
        &mut self,
        hashes: KeyHashes,
        sequence: u64,
        record: HoldRecord<'_>,
        context: &mut LedgerContext,
    ) {
        let slot = hashes.slot;
        if self.slot(slot).is_none() {
            // A load would otherwise continue the slot after this record.
            self.set_watermark(slot, Some(self.holds.slots.next_sequence(slot)), context);
        }
        self.touch(context);
        self.mark(slot, sequence, context);
        let name = PageId::of_bucket(PageKind::Records, self.key, slot, sequence);
        context.add_to_digest(name, |out| record.encode(out));
        self.holds.slots.get_or_new(slot).insert(sequence, context.last_encoded());
        let contribution = Contribution::of(&record);
        self.stock.recall_sold(record.sold);
        self.uncount(&record, context);
        self.count(Contribution::default(), contribution);
        self.index_record(hashes, sequence, &record, contribution, context);
    }

    /// Forgets up to `budget` records of a deleted item that has only retained ones left. Returns
    /// how many.
    pub(super) fn forget_retained(&mut self, budget: usize, context: &mut LedgerContext) -> usize {
        let retained = self.records().take(budget).filter(|(_, record)| record.is_retained());
        let retained = Vec::from_iter(retained.map(|(at, _)| at));
        for &RecordAddress { slot, sequence, .. } in &retained {
            self.forget(slot, sequence, context);
        }
        retained.len()
    }
}

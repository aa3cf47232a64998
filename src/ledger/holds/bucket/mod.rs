//! A bucket: a share of an item's stock that one shard may spend alone, and its holds.
//!
//! Invariants: received + accepted = available + held + sold + written off + sent. Units move only
//! in [`Bucket::account`], batch placement, transfers and changes of the total. `held` and `sold`
//! equal the sums over the records, plus `sold_forgotten`. An underflow stops at zero and sets
//! `fault`, which `entry/finish.rs` detects. The commands decide what is allowed; a bucket only
//! records it.

pub(crate) mod buyers;
pub(crate) mod deadlines;
pub(crate) mod escrow;
pub(crate) mod expiry;
pub(crate) mod floors;
mod holds;
pub(crate) mod map;
pub(crate) mod pages;
mod retained;
pub(crate) mod retention;
mod slots;

use self::holds::BucketHolds;
use crate::compact::{LazyBox, SmallMap};
use crate::context::{LedgerContext, reschedule};
use crate::events::recorder::HoldMark;
use crate::format::page::{PageId, PageKind};
use crate::holds::key::hashes::KeyHashes;
use crate::holds::key::usage::OperationKeys;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::summary::status_of;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::holds::slot::buyer_counts::BuyerShare;
use crate::holds::slot::chunk::chunk_of;
use crate::holds::slot::{HoldSlot, chunk};
use crate::planted::{Fault, planted};
use crate::shop::cart::LinePart;
use crate::shop::cart::index::{CartShare, RecordAddress};
use crate::shop::history::Recalled;
use crate::shop::order::OrderPosition;
use crate::shop::order::erased::ErasedLine;
use crate::shop::order::references::ReferenceShare;
use crate::shop::seats::{Hall, UnitShare};
use crate::shop::shelf::TrackedShelf;
use crate::shop::shelf::claims::Claim;
use crate::shop::shelf::shipments::ShipShare;
use crate::shop::waiting::WaitListEntry;
use crate::{BucketRef, RegionOrdinal};

/// One hour in ms. Records placed in the same hour are forgotten together.
pub(crate) const HOUR_MS: u64 = 3_600_000;

/// The stored counters of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct StockCounters {
    /// The region.
    pub(crate) region: RegionOrdinal,
    /// The bucket's position among its region's buckets, and their number.
    pub(crate) place: (u16, u16),
    /// The share of the region's floor.
    pub(crate) floor: u64,
    /// Units added by creation and adjustments.
    pub(crate) received: u64,
    /// Units removed by adjustments.
    pub(crate) written_off: u64,
    /// Units that can be held.
    pub(crate) available: u64,
    /// Units held, due ones included.
    pub(crate) held: u64,
    /// Units sold.
    pub(crate) sold: u64,
    /// The part of `sold` whose records are forgotten.
    pub(crate) sold_forgotten: u64,
    /// The cumulative sum of all increases of free stock.
    pub(crate) credits: u64,
    /// Present if the item is tracked.
    pub(crate) shelf: Option<TrackedShelf>,
    /// The part of the total that the item does not have. See `shop/shelf/mod.rs`.
    pub(crate) excess: u64,
    /// Whether the records of a deleted item wait for `OrdersTold`.
    pub(crate) must_tell_orders: bool,
}

/// Cumulative counters with one other bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct TransferCounters {
    /// S: cumulative units sent to the peer.
    pub(crate) sent: u64,
    /// F: cumulative floor sent to the peer.
    pub(crate) floor_sent: u64,
    /// A: cumulative units that the peer has acknowledged.
    pub(crate) acked: u64,
    /// R: cumulative units accepted from the peer.
    pub(crate) accepted: u64,
    /// Cumulative floor accepted from the peer.
    pub(crate) floor_accepted: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Bucket {
    pub(crate) key: BucketRef,
    pub(crate) stock: StockCounters,
    /// Counters by peer.
    pub(crate) pairs: LazyBox<SmallMap<u16, TransferCounters>>,
    /// By bucket, the write-offs that the total reflects. See `shop/shelf/write_off.rs`.
    pub(crate) reported: LazyBox<SmallMap<u16, u64>>,
    /// Units accepted from all peers.
    pub(crate) accepted: u64,
    /// Units sent to all peers.
    pub(crate) sent: u64,
    /// Whether a subtraction had to stop at zero.
    pub(crate) fault: bool,
    /// Units needed by the lowering in progress, or a hall's blocked free units. Derived.
    pub(crate) earmark: u64,
    /// The named units, if the item is distinct.
    pub(crate) hall: Option<Box<Hall>>,
    /// Whether the item is an order book. Derived.
    pub(crate) is_book: bool,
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

/// One record's contribution to the bucket's sums.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Contribution {
    held: u64,
    sold: u64,
    /// Units waited for. They count for the buyer only.
    waiting: u64,
    deadline: Option<u64>,
    /// One in the place of its kind: live, sold or ended.
    counts: (u8, u8, u8),
    is_retained: bool,
    is_recalled: bool,
}

impl Contribution {
    /// Returns the contribution of a new hold.
    pub(crate) fn of_hold(units: u64, expires_at: u64) -> Contribution {
        let deadline = Some(expires_at);
        Contribution { held: units, deadline, counts: (1, 0, 0), ..Contribution::default() }
    }

    fn of(record: &HoldRecord<'_>) -> Contribution {
        let (held, is_retained) = (record.open(), record.is_retained());
        let counts = match record.status {
            RecordStatus::Held | RecordStatus::Waiting => (1, 0, 0),
            RecordStatus::Sold => (0, 1, 0),
            RecordStatus::Released | RecordStatus::Expired | RecordStatus::Returned => (0, 0, 1),
            RecordStatus::Voided => (0, 0, is_retained.into()),
        };
        // A line ends with its cart, so no timer needs to list it.
        let never_expires = record.expires_at == u64::MAX && record.parts.has::<LinePart>();
        let expires = record.status == RecordStatus::Held && !never_expires;
        let deadline = expires.then_some(record.expires_at);
        let waiting = record.claimed().saturating_sub(held);
        let (sold, is_recalled) = (record.sold, record.parts.has::<Recalled>());
        Contribution { held, sold, waiting, deadline, counts, is_retained, is_recalled }
    }

    fn units(&self) -> u64 {
        self.held.saturating_add(self.sold)
    }

    fn share(&self) -> BuyerShare {
        let live = self.counts.0 > 0;
        let sold = if self.is_recalled { 0 } else { self.sold };
        BuyerShare { held: self.held.saturating_add(self.waiting), sold, live }
    }
}

impl Bucket {
    pub(crate) fn new(key: BucketRef, stock: StockCounters) -> Bucket {
        Bucket { key, stock, ..Bucket::default() }
    }

    /// Returns a slot, if it has records.
    #[inline]
    pub(crate) fn slot(&self, number: u16) -> Option<&HoldSlot> {
        self.holds.slots.get(number)
    }

    /// Iterates over all records, by slot and sequence.
    pub(crate) fn records(&self) -> impl Iterator<Item = (RecordAddress, HoldRecord<'_>)> {
        self.holds.slots.iter().flat_map(move |(number, slot)| {
            slot.records_from(0).map(move |(sequence, it)| ((self.key, number, sequence), it))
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

    /// Writes a new record and returns its sequence.
    pub(crate) fn insert(
        &mut self,
        hashes: KeyHashes,
        record: HoldRecord<'_>,
        context: &mut LedgerContext,
    ) -> u64 {
        let slot = hashes.slot;
        let sequence = self.holds.slots.get_or_new(slot).next;
        self.touch(context);
        self.mark(slot, sequence, context);
        let name = PageId::of_bucket(PageKind::Records, self.key, slot, sequence);
        context.add_to_digest(name, |out| record.encode(out));
        if let Some(records) = self.holds.slots.get_mut(slot) {
            records.append(sequence, context.last_encoded());
        }
        let contribution = Contribution::of(&record);
        self.account(Contribution::default(), contribution);
        if let Some(events) = &mut context.events {
            events.hold((self.key, slot, sequence), None, &record);
        }
        self.move_units((slot, sequence), None, UnitShare::of(&record).as_ref(), context);
        self.index_record(hashes, sequence, &record, contribution, context);
        sequence
    }

    /// Loads and indexes a page of records. Leaves the stock counters alone: they have their own
    /// page. Returns `None` for a malformed record, an occupied or invalid position, or a record
    /// placed before `newest`, the placement time of the slot's previous record.
    pub(crate) fn load(
        &mut self,
        slot: u16,
        number: u64,
        body: &[u8],
        newest: &mut u64,
        context: &mut LedgerContext,
    ) -> Option<()> {
        let first = number.checked_mul(chunk::CHUNK_RECORDS)?;
        self.merge_buyers(slot, first, context);
        let records = self.holds.slots.get_or_loaded(slot);
        if slot >= context.settings.slots || body.is_empty() || records.chunk(number).is_some() {
            return None;
        }
        records.take_chunk(number, body, context.pages.plan());
        let mut entries = chunk::entries(body);
        let mut least = 0;
        for (position, bytes) in entries.by_ref() {
            let sequence = first.checked_add(position)?;
            let record = HoldRecord::decode(bytes)?;
            let empty = record.status == RecordStatus::Held && record.quantity == 0;
            if empty || position < least || sequence == 0 || sequence == u64::MAX {
                return None;
            }
            if std::mem::replace(newest, record.placed_at) > record.placed_at {
                return None;
            }
            least = position.saturating_add(1);
            let name = PageId::of_bucket(PageKind::Records, self.key, slot, sequence);
            context.add_to_digest(name, |out| out.extend_from_slice(bytes));
            let contribution = Contribution::of(&record);
            self.count(Contribution::default(), contribution);
            let hashes = context.hasher.hashes(record.buyer, record.key);
            self.index_record(
                KeyHashes { slot, ..hashes },
                sequence,
                &record,
                contribution,
                context,
            );
            if planted(Fault::ReceiptsLostAtLoad)
                && contribution.units() == 0
                && let Some(records) = self.holds.slots.get_mut(slot)
            {
                records.remove_key(hashes.fragment, sequence);
            }
        }
        entries.is_done().then_some(())
    }

    /// Adds a stored record to every index.
    fn index_record(
        &mut self,
        hashes: KeyHashes,
        sequence: u64,
        record: &HoldRecord<'_>,
        contribution: Contribution,
        context: &mut LedgerContext,
    ) {
        let KeyHashes { slot, fragment, buyer, .. } = hashes;
        let at = (self.key, slot, sequence);
        context.carts.replace(at, CartShare::default(), CartShare::of(record), context.now);
        if record.awaits_shipment() {
            context.shipping.note(at, record, true);
        }
        if self.has_claim_queue {
            context.claims.note(at, None, Claim::of(record));
        }
        if self.is_book {
            context.claims.note_head(at);
            let references = ReferenceShare::of(at, record, &context.hasher);
            context.references.replace(self.key, ReferenceShare::default(), references);
        }
        if !contribution.is_retained {
            self.join_generation(record.compacted, record.placed_at / HOUR_MS);
        }
        let Some(records) = self.holds.slots.get_mut(slot) else {
            return;
        };
        records.next = records.next.max(sequence.saturating_add(1));
        records.insert_key(fragment, sequence);
        if !record.has_key() {
            records.remove_key(fragment, sequence);
        }
        if record.operations.len() > 0 && !planted(Fault::OperationKeysLost) {
            OperationKeys::default().replace(&OperationKeys::of(record), sequence, records);
        }
        if let Some(buyer) = buyer.filter(|_| records.is_small()) {
            self.list_buyer(slot, buyer, context);
        }
        self.has_quoted_keys |= record.key.starts_with('"');
        if record.status == RecordStatus::Waiting {
            let hold = WaitListEntry::of(slot, sequence, record);
            self.fault |= !hold.is_some_and(|hold| context.waiting.insert(self.key, hold));
        }
        self.count_shipments(slot, ShipShare::default(), ShipShare::of(record));
        self.update_slot(slot, sequence, buyer, Contribution::default(), contribution, context);
    }

    /// Changes a record and all state derived from it, and stores `note` if given. Does nothing if
    /// the record does not exist.
    pub(crate) fn update(
        &mut self,
        slot: u16,
        sequence: u64,
        note: Option<&str>,
        context: &mut LedgerContext,
        change: impl FnOnce(&mut HoldRecord<'_>),
    ) {
        self.update_with(slot, sequence, note, None, context, change);
    }

    /// Like [`Bucket::update`], and replaces the record's parts if `parts` is given.
    pub(crate) fn update_with(
        &mut self,
        slot: u16,
        sequence: u64,
        note: Option<&str>,
        parts: Option<&OwnedParts>,
        context: &mut LedgerContext,
        change: impl FnOnce(&mut HoldRecord<'_>),
    ) {
        if self.slot(slot).is_none_or(|records| records.bytes(sequence).is_none()) {
            return;
        }
        self.touch(context);
        self.mark(slot, sequence, context);
        let name = PageId::of_bucket(PageKind::Records, self.key, slot, sequence);
        let Some(records) = self.holds.slots.get_mut(slot) else {
            return;
        };
        let Some(bytes) = records.bytes(sequence) else { return };
        let Some(mut record) = HoldRecord::decode(bytes) else { return };
        let (before, shipments_before) = (Contribution::of(&record), ShipShare::of(&record));
        let units_before = UnitShare::of(&record);
        let listed = WaitListEntry::of(slot, sequence, &record);
        let old = context.hash(name, |out| out.extend_from_slice(bytes));
        let mark = HoldMark::of(&record);
        let (keys, cart) = (OperationKeys::of(&record), CartShare::of(&record));
        let at = (self.key, slot, sequence);
        let references = self.is_book.then(|| ReferenceShare::of(at, &record, &context.hasher));
        let awaited_shipment = record.awaits_shipment();
        let claim = self.has_claim_queue.then(|| Claim::of(&record));
        record.parts = parts.map_or(record.parts, OwnedParts::borrowed);
        record.make_room();
        change(&mut record);
        record.note = note.or(record.note);
        if let Some(events) = &mut context.events {
            events.hold(at, Some(mark), &record);
        }
        let (after, shipments) = (Contribution::of(&record), ShipShare::of(&record));
        let units_after = UnitShare::of(&record);
        if let Some(hold) = listed.filter(|_| record.status != RecordStatus::Waiting) {
            context.waiting.remove(self.key, hold);
        }
        let new = context.hash(name, |out| record.encode(out));
        context.digest.replace(old, new);
        let KeyHashes { buyer, .. } = context.hasher.hashes(record.buyer, record.key);
        if let Some(old) = references {
            let new = ReferenceShare::of(at, &record, &context.hasher);
            context.references.replace(self.key, old, new);
        }
        context.carts.replace(at, cart, CartShare::of(&record), context.now);
        if record.awaits_shipment() != awaited_shipment {
            context.shipping.note(at, &record, !awaited_shipment);
        }
        if let Some(old) = claim {
            context.claims.note(at, old, Claim::of(&record));
        }
        keys.replace(&OperationKeys::of(&record), sequence, records);
        records.rewrite(sequence, context.last_encoded());
        self.account(before, after);
        self.count_shipments(slot, shipments_before, shipments);
        self.move_units((slot, sequence), units_before.as_ref(), units_after.as_ref(), context);
        self.update_slot(slot, sequence, buyer, before, after, context);
    }

    /// Removes a record. A live hold must be swept first. Sold units stay sold.
    pub(crate) fn forget(&mut self, slot: u16, sequence: u64, context: &mut LedgerContext) {
        if self.slot(slot).is_none_or(|records| records.bytes(sequence).is_none()) {
            return;
        }
        self.touch(context);
        self.mark(slot, sequence, context);
        let name = PageId::of_bucket(PageKind::Records, self.key, slot, sequence);
        let Some(records) = self.holds.slots.get_mut(slot) else {
            return;
        };
        let Some(bytes) = records.bytes(sequence) else { return };
        let Some(record) = HoldRecord::decode(bytes) else { return };
        let KeyHashes { fragment, buyer, .. } = context.hasher.hashes(record.buyer, record.key);
        let (contribution, shipments) = (Contribution::of(&record), ShipShare::of(&record));
        let at = (self.key, slot, sequence);
        context.carts.replace(at, CartShare::of(&record), CartShare::default(), context.now);
        if self.has_claim_queue {
            context.claims.note(at, Claim::of(&record), None);
        }
        if self.is_book {
            context.claims.note_head(at);
            let references = ReferenceShare::of(at, &record, &context.hasher);
            context.references.replace(self.key, references, ReferenceShare::default());
            context.shipping.remove(self.key, OrderPosition::of(at, &record));
        } else if record.awaits_shipment() {
            context.shipping.note(at, &record, false);
            if let Some(erased) = &mut context.erased_lines {
                erased.extend(ErasedLine::of(&record));
            }
        }
        let (compacted, hour) = (record.compacted, record.placed_at / HOUR_MS);
        context.remove_from_digest(name, |out| out.extend_from_slice(bytes));
        OperationKeys::of(&record).replace(&OperationKeys::default(), sequence, records);
        records.remove_key(fragment, sequence);
        self.stock.sold_forgotten = self.stock.sold_forgotten.saturating_add(contribution.sold);
        if !contribution.is_retained {
            self.leave_generation(compacted, hour);
        }
        self.count_shipments(slot, shipments, ShipShare::default());
        self.count(contribution, Contribution::default());
        self.update_slot(slot, sequence, buyer, contribution, Contribution::default(), context);
        let records = self.holds.slots.get_mut(slot);
        if records.is_some_and(|records| records.remove(sequence)) {
            let number = chunk_of(sequence);
            context.pages.mark_deleted(PageId::of_bucket(
                PageKind::Records,
                self.key,
                slot,
                number,
            ));
        }
        self.unlist_buyer(slot, buyer, context);
        self.retire_sequence(slot, sequence, context);
    }

    /// Moves units between available, held and sold to match a changed record.
    fn account(&mut self, before: Contribution, after: Contribution) {
        self.count(before, after);
        let (was, is) = (before.units(), after.units());
        let credit = was.saturating_sub(is);
        let was = if planted(Fault::DoubleCredit) { was.saturating_add(credit) } else { was };
        self.stock.credits = self.stock.credits.saturating_add(credit);
        let Bucket { stock, fault, .. } = self;
        shift(&mut stock.available, was, is, fault);
        shift(&mut stock.held, after.held, before.held, fault);
        shift(&mut stock.sold, after.sold, before.sold, fault);
    }

    /// Updates the hold counts and the sums by deadline.
    fn count(&mut self, before: Contribution, after: Contribution) {
        let (counts, fault) = (&mut self.holds.counts, &mut self.fault);
        let ((a, b, c), (x, y, z)) = (after.counts, before.counts);
        shift(&mut counts.held, a.into(), x.into(), fault);
        shift(&mut counts.sold, b.into(), y.into(), fault);
        shift(&mut counts.ended, c.into(), z.into(), fault);
        shift(&mut counts.retained, after.is_retained.into(), before.is_retained.into(), fault);
        if before.deadline != after.deadline || before.held != after.held {
            if let Some(at) = before.deadline {
                self.holds.deadlines.remove(at, before.held);
            }
            if let Some(at) = after.deadline {
                self.holds.deadlines.add(at, after.held);
            }
        }
    }

    /// Updates a slot's sums, buyer counts and expiry queue to match a changed record.
    #[inline(always)] // For a new hold, inlining removes half of the branches.
    pub(crate) fn update_slot(
        &mut self,
        slot: u16,
        sequence: u64,
        buyer: Option<u64>,
        before: Contribution,
        after: Contribution,
        context: &mut LedgerContext,
    ) {
        let Some(records) = self.holds.slots.get_mut(slot) else {
            return;
        };
        shift(&mut records.units.0, after.held, before.held, &mut self.fault);
        shift(&mut records.units.1, after.sold, before.sold, &mut self.fault);
        if let Some(buyer) = buyer
            && before.share() != after.share()
        {
            records.count(buyer, sequence, (before.share(), after.share()), &mut self.fault);
        }
        if before.deadline == after.deadline {
            return;
        }
        if let (None, Some(at)) = (before.deadline, after.deadline)
            && records.is_due_by(at)
        {
            // The common case: a new hold that does not change the slot's earliest deadline.
            return records.schedule_expiry((at, sequence));
        }
        let was = records.first_due().map(|first| first.0);
        if let Some(at) = before.deadline {
            records.cancel_expiry((at, sequence));
        }
        if let Some(at) = after.deadline {
            records.schedule_expiry((at, sequence));
        }
        let is = records.first_due().map(|first| first.0);
        if was != is {
            let earliest = self.next_due();
            if let Some(at) = is {
                self.holds.due_order.insert((at, slot), ());
            }
            if let Some(at) = was {
                self.holds.due_order.remove(&(at, slot));
            }
            reschedule(&mut context.due, self.key, earliest, self.next_due());
        }
    }
}

/// Adds `plus` and subtracts `minus`. On overflow or underflow, saturates and sets `fault`.
pub(crate) fn shift(counter: &mut u64, plus: u64, minus: u64, fault: &mut bool) {
    match counter.checked_add(plus).and_then(|sum| sum.checked_sub(minus)) {
        Some(result) => *counter = result,
        None => {
            *counter = counter.saturating_add(plus).saturating_sub(minus);
            *fault = true;
        }
    }
}

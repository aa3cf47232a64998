//! Adds, loads, changes and removes a bucket's records, with everything that is derived from them.
//!
//! Apart from a run of placements (`entry/batch_placement.rs`), every change of a hold passes
//! through here. `contribution.rs` then moves its units, and `shop/record_indexes.rs` tells the
//! shop's features.

use super::generations::Stage;
use super::{Bucket, Contribution, HOUR_MS};
use crate::RecordAddress;
use crate::context::LedgerContext;
use crate::events::recorder::HoldMark;
use crate::format::page::{PageId, PageKind};
use crate::holds::key::hashes::KeyHashes;
use crate::holds::key::usage::OperationKeys;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::holds::slot::chunk::{self, chunk_of};

impl Bucket {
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
        let at = RecordAddress { bucket: self.key, slot, sequence };
        if let Some(events) = &mut context.events {
            events.hold(at, None, &record);
        }
        self.take_seats(at, &record, context);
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
            if record.status == RecordStatus::Held && record.quantity == 0 {
                return None;
            }
            if position < least || sequence == 0 || sequence == u64::MAX {
                return None;
            }
            let previous = std::mem::replace(newest, record.placed_at);
            if record.placed_at < previous {
                return None;
            }
            least = position.saturating_add(1);
            let name = PageId::of_bucket(PageKind::Records, self.key, slot, sequence);
            context.add_to_digest(name, |out| out.extend_from_slice(bytes));
            let contribution = Contribution::of(&record);
            self.count(Contribution::default(), contribution);
            let hashes = KeyHashes { slot, ..context.hasher.hashes(record.buyer, record.key) };
            self.index_record(hashes, sequence, &record, contribution, context);
        }
        entries.is_done().then_some(())
    }

    /// Adds a stored record to every index.
    pub(super) fn index_record(
        &mut self,
        hashes: KeyHashes,
        sequence: u64,
        record: &HoldRecord<'_>,
        contribution: Contribution,
        context: &mut LedgerContext,
    ) {
        let KeyHashes { slot, fragment, buyer, .. } = hashes;
        if !contribution.is_retained {
            self.join_generation(Stage::of(record), record.placed_at / HOUR_MS);
        }
        let Some(records) = self.holds.slots.get_mut(slot) else {
            return;
        };
        records.next = records.next.max(sequence.saturating_add(1));
        records.insert_key(fragment, sequence);
        if !record.has_key() {
            records.remove_key(fragment, sequence);
        }
        if record.operations.len() > 0 {
            OperationKeys::default().replace(&OperationKeys::of(record), sequence, records);
        }
        if let Some(buyer) = buyer
            && records.is_small()
        {
            self.list_buyer(slot, buyer, context);
        }
        self.has_quoted_keys |= record.key.starts_with('"');
        self.index_for_shop(RecordAddress { bucket: self.key, slot, sequence }, record, context);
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
        let at = RecordAddress { bucket: self.key, slot, sequence };
        let indexes = self.optional_indexes();
        let Some(records) = self.holds.slots.get_mut(slot) else {
            return;
        };
        let Some(bytes) = records.bytes(sequence) else { return };
        let Some(mut record) = HoldRecord::decode(bytes) else { return };
        let before = Contribution::of(&record);
        let shares_before = indexes.shares_of(at, &record, context);
        let keys = OperationKeys::of(&record);
        let mark = HoldMark::of(&record);
        let old_hash = context.hash(name, |out| out.extend_from_slice(bytes));

        record.parts = parts.map_or(record.parts, OwnedParts::borrowed);
        record.make_room();
        change(&mut record);
        record.note = note.or(record.note);

        if let Some(events) = &mut context.events {
            events.hold(at, Some(mark), &record);
        }
        let after = Contribution::of(&record);
        let shares_after = shares_before.replace_in_indexes(at, &record, context);
        let new_hash = context.hash(name, |out| record.encode(out));
        context.digest.replace(old_hash, new_hash);
        let KeyHashes { buyer, .. } = context.hasher.hashes(record.buyer, record.key);
        keys.replace(&OperationKeys::of(&record), sequence, records);
        records.rewrite(sequence, context.last_encoded());
        self.account(before, after);
        self.replace_shop_shares(at, &shares_before, &shares_after, context);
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
        let at = RecordAddress { bucket: self.key, slot, sequence };
        let indexes = self.optional_indexes();
        let Some(records) = self.holds.slots.get_mut(slot) else {
            return;
        };
        let Some(bytes) = records.bytes(sequence) else { return };
        let Some(record) = HoldRecord::decode(bytes) else { return };
        let KeyHashes { fragment, buyer, .. } = context.hasher.hashes(record.buyer, record.key);
        let contribution = Contribution::of(&record);
        let shares = indexes.remove(at, &record, context);
        let stage = Stage::of(&record);
        let hour = record.placed_at / HOUR_MS;
        context.remove_from_digest(name, |out| out.extend_from_slice(bytes));
        OperationKeys::of(&record).replace(&OperationKeys::default(), sequence, records);
        records.remove_key(fragment, sequence);
        self.stock.forget_sold(contribution.taken().sold);
        if !contribution.is_retained {
            self.leave_generation(stage, hour);
        }
        self.remove_shop_shares(at, &shares);
        self.count(contribution, Contribution::default());
        self.update_slot(slot, sequence, buyer, contribution, Contribution::default(), context);
        let records = self.holds.slots.get_mut(slot);
        let is_page_empty = records.is_some_and(|records| records.remove(sequence));
        if is_page_empty {
            let page = PageId::of_bucket(PageKind::Records, self.key, slot, chunk_of(sequence));
            context.pages.mark_deleted(page);
        }
        self.unlist_buyer(slot, buyer, context);
        self.retire_sequence(slot, sequence, context);
    }
}

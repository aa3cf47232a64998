//! A slot: one partition of a bucket's holds. Partitioning keeps tables and pages small.
//!
//! Invariants: sequences start at 1 and are never reused, even after records are forgotten.
//! Placement time never decreases with the sequence. Receipts are forgotten in sequence, so
//! compacted records precede all other records. `units` and the indexes agree with the records.
//!
//! A slot is small until it needs a second chunk. The form never affects a result: a replica that
//! loads its pages may use the other one.
//!
//! A *cut* is the set of pages that one checkpoint writes (`format/page/dirty.rs`).

pub(crate) mod buyer_counts;
pub(crate) mod chunk;
pub(crate) mod expiry_queue;
mod large;
mod marks;
mod segment;
mod small;
pub(crate) mod table;

use self::SlotForm::{Large, Small};
use self::buyer_counts::{BuyerShare, BuyerUsage};
use self::chunk::{chunk_of, position_in_chunk};
use self::expiry_queue::{Expiry, ExpiryCursor};
use self::large::LargeSlot;
use self::marks::{PageMarks, chunk_bit};
use self::segment::segment_of;
use self::small::SmallSlot;
use crate::compact::LazyBox;
use crate::format::page::dirty::CutStatus;
use crate::holds::key::hashes::{KeyIndex, full_sequence};
use crate::holds::record::HoldRecord;
use crate::holds::record::summary::{RecordSummary, key_and_buyer_of};
use crate::stock::TakenUnits;

/// The maximum number of one buyer's holds checked for expiry. The rest count as unexpired.
const BUYERS_HOLDS_MAX: usize = 1_024;
/// The bytes by which its sale lengthens a line. With room for them, its chunk need not move.
const SALE_BYTES: usize = 8;

/// A bucket's records whose buyer (or key) hashes here.
#[derive(Debug)]
pub(crate) struct HoldSlot {
    pub(crate) next: u64,
    /// Units held (due ones included) and sold by its records.
    pub(crate) units: TakenUnits,
    /// Units shipped by its records.
    pub(crate) shipped: u64,
    /// Records by the keys of their operations.
    pub(crate) operations: LazyBox<KeyIndex>,
    /// All records below this sequence are compacted. Only an optimisation.
    pub(crate) forget_from: u64,
    /// All records below this sequence are retained. Only an optimisation.
    sales_from: u64,
    form: SlotForm,
}

#[derive(Debug)]
enum SlotForm {
    Small(SmallSlot),
    Large(Box<LargeSlot>),
}

impl HoldSlot {
    pub(crate) fn starting_at(next: u64) -> HoldSlot {
        let form = Small(SmallSlot::default());
        HoldSlot {
            next,
            units: TakenUnits::default(),
            shipped: 0,
            operations: LazyBox::default(),
            forget_from: 1,
            sales_from: 1,
            form,
        }
    }

    pub(crate) fn is_small(&self) -> bool {
        matches!(self.form, Small(_))
    }

    /// Returns whether [`HoldSlot::open_page`] would change the form.
    pub(crate) fn is_enlarged_by(&self, sequence: u64) -> bool {
        self.is_small() && !self.is_empty() && self.chunk(chunk_of(sequence)).is_none()
    }

    // Reading records.

    pub(crate) fn is_empty(&self) -> bool {
        match &self.form {
            Small(small) => small.chunk.is_empty(),
            Large(large) => large.segments.is_empty(),
        }
    }

    #[inline]
    pub(crate) fn chunk(&self, number: u64) -> Option<&[u8]> {
        let sequence = number.saturating_mul(chunk::CHUNK_RECORDS);
        let bytes = match &self.form {
            Small(small) => small.chunk_of(sequence),
            Large(large) => large.chunk_of(sequence),
        };
        (!bytes.is_empty()).then_some(bytes)
    }

    #[inline]
    pub(crate) fn bytes(&self, sequence: u64) -> Option<&[u8]> {
        chunk::record(self.chunk(chunk_of(sequence))?, position_in_chunk(sequence))
    }

    pub(crate) fn record(&self, sequence: u64) -> Option<HoldRecord<'_>> {
        HoldRecord::decode(self.bytes(sequence)?)
    }

    pub(crate) fn summary(&self, sequence: u64) -> Option<RecordSummary> {
        RecordSummary::read(self.bytes(sequence)?)
    }

    pub(crate) fn records_from(&self, from: u64) -> impl Iterator<Item = (u64, HoldRecord<'_>)> {
        let all = self.bytes_from(from);
        #[cfg(test)]
        let all = all.inspect(|_| crate::tests::read_counter::note_record_read());
        all.filter_map(|(sequence, bytes)| Some((sequence, HoldRecord::decode(bytes)?)))
    }

    pub(crate) fn summaries_from(&self, from: u64) -> impl Iterator<Item = (u64, RecordSummary)> {
        let all = self.bytes_from(from);
        all.filter_map(|(sequence, bytes)| Some((sequence, RecordSummary::read(bytes)?)))
    }

    /// Returns the last record below the sequence `end`.
    pub(crate) fn summary_before(&self, end: u64) -> Option<(u64, RecordSummary)> {
        #[cfg(test)]
        crate::tests::read_counter::note_record_read();
        let (sequence, bytes) = match &self.form {
            Small(_) => self.bytes_from(0).take_while(|(sequence, _)| *sequence < end).last(),
            Large(large) => large.record_before(end),
        }?;
        Some((sequence, RecordSummary::read(bytes)?))
    }

    /// Returns the first record that is not compacted, and remembers its position.
    pub(crate) fn first_receipt(&mut self) -> Option<(u64, RecordSummary)> {
        let first = self.summaries_from(self.forget_from).find(|(_, summary)| !summary.compacted);
        self.forget_from = first.map_or(self.next, |(sequence, _)| sequence);
        first
    }

    /// Passes over the retained records for good, and returns the next one if it is compacted.
    pub(crate) fn first_sale(&mut self) -> Option<(u64, RecordSummary)> {
        let first = self.records_from(self.sales_from).find(|(_, record)| !record.is_retained());
        self.sales_from = first.map_or(self.next, |(sequence, _)| sequence);
        let summary = self.summary(self.sales_from)?;
        summary.compacted.then_some((self.sales_from, summary))
    }

    fn bytes_from(&self, from: u64) -> impl Iterator<Item = (u64, &[u8])> {
        // A small slot has only a chunk, and a large one only segments.
        let (first, only, segments) = match &self.form {
            Small(small) => (small.first_sequence(), &small.chunk[..], &[][..]),
            Large(large) => (0, &[][..], large.segments_from(from)),
        };
        chunk::entries(only)
            .map(move |(position, record)| (first | position, record))
            .chain(segments.iter().flat_map(move |segment| segment.records(from)))
            .filter(move |(sequence, _)| *sequence >= from)
    }

    // Writing records.

    /// Returns whether a record's page is marked dirty already, since the last cut began.
    #[inline]
    pub(crate) fn is_marked(&self, sequence: u64, epoch: u32) -> bool {
        let marks = match &self.form {
            Small(small) => (small.number == chunk_of(sequence)).then_some(&small.marks),
            Large(large) => large.segment(segment_of(sequence)).map(|segment| &segment.marks),
        };
        marks.is_some_and(|marks| marks.is_marked(sequence, epoch))
    }

    /// Makes room for a record's page, and returns the dirty bits, updated to the latest cut.
    pub(crate) fn open_page(&mut self, sequence: u64, plan: CutStatus<'_>) -> &mut PageMarks {
        if let Small(small) = &mut self.form {
            if small.chunk.is_empty() {
                small.number = chunk_of(sequence);
                small.marks = PageMarks::new(plan);
            } else if small.number != chunk_of(sequence) {
                self.form = Large(small.enlarge());
            }
        }
        match &mut self.form {
            Small(small) => {
                small.marks.catch_up(plan, || chunk_bit(sequence));
                &mut small.marks
            }
            Large(large) => large.segment_or_new(segment_of(sequence), plan).marks_at(plan),
        }
    }

    /// Appends a record. Its page must be open.
    #[inline]
    pub(crate) fn append(&mut self, sequence: u64, record: &[u8]) {
        self.next = self.next.max(sequence.saturating_add(1));
        match &mut self.form {
            Small(small) => {
                let room = chunk::HEAD_BYTES_MAX + SALE_BYTES;
                small.chunk.reserve_exact(record.len().saturating_add(room));
                chunk::append(&mut small.chunk, position_in_chunk(sequence), record);
            }
            Large(large) => large.append(sequence, record),
        }
    }

    /// Inserts a retained record at a sequence that it has had before. Its page must be open.
    pub(crate) fn insert(&mut self, sequence: u64, record: &[u8]) {
        if let Some(chunk) = self.chunk_mut(sequence) {
            chunk::insert(chunk, position_in_chunk(sequence), record);
        }
    }

    /// Stores a chunk from a page. The chunk must not exist yet.
    pub(crate) fn take_chunk(&mut self, number: u64, bytes: &[u8], plan: CutStatus<'_>) {
        let sequence = number.saturating_mul(chunk::CHUNK_RECORDS);
        self.open_page(sequence, plan);
        if let Some(chunk) = self.chunk_mut(sequence) {
            *chunk = bytes.to_vec();
        }
    }

    pub(crate) fn rewrite(&mut self, sequence: u64, record: &[u8]) {
        if let Some(chunk) = self.chunk_mut(sequence) {
            chunk::replace(chunk, position_in_chunk(sequence), record);
        }
    }

    /// Frees a chunk's spare room if the clean-up has passed its last record with `sequence`. The
    /// remaining records will hardly change again.
    pub(crate) fn shrink_behind(&mut self, sequence: u64) {
        let Some(chunk) = self.chunk_mut(sequence) else { return };
        if chunk.capacity() == chunk.len() {
            return;
        }
        if chunk::entries(chunk).all(|(position, _)| position <= position_in_chunk(sequence)) {
            // An allocator may keep the whole block for a `shrink_to_fit`.
            *chunk = chunk.as_slice().to_vec();
        }
    }

    fn chunk_mut(&mut self, sequence: u64) -> Option<&mut Vec<u8>> {
        match &mut self.form {
            Small(small) => (small.number == chunk_of(sequence)).then_some(&mut small.chunk),
            Large(large) => Some(large.segment_mut(segment_of(sequence))?.chunk_mut(sequence)),
        }
    }

    /// Removes a record, which must exist. Returns whether its chunk became empty.
    pub(crate) fn remove(&mut self, sequence: u64) -> bool {
        match &mut self.form {
            Small(small) => {
                small.unlist(sequence);
                chunk::remove(&mut small.chunk, position_in_chunk(sequence));
                if small.chunk.is_empty() {
                    small.marks.mark_deleted(sequence);
                }
                small.chunk.is_empty()
            }
            Large(large) => large.remove(sequence),
        }
    }

    /// Takes the next pending chunk from segment `from` on. Returns the numbers of segment and
    /// chunk.
    pub(crate) fn take_pending(&mut self, from: u64, plan: CutStatus<'_>) -> Option<(u64, u64)> {
        match &mut self.form {
            Small(small) => {
                let first = small.first_sequence();
                let segment = segment_of(first);
                Some((segment, self.open_page(first, plan).take_pending(segment)?))
            }
            Large(large) => large.take_pending(from, plan),
        }
    }

    // Keys.

    #[inline]
    pub(crate) fn find(&self, fragment: u32, buyer: Option<&str>, key: &str) -> Option<u64> {
        let wanted = Some((key.as_bytes(), buyer.map(str::as_bytes)));
        let answers = |sequence| self.bytes(sequence).and_then(key_and_buyer_of) == wanted;
        match &self.form {
            Small(small) => small.with_key(fragment).find(|sequence| answers(*sequence)),
            Large(large) => large.index.find(fragment, self.next, answers),
        }
    }

    /// Indexes a new record by its key. Call this before counting or scheduling the record.
    #[inline]
    pub(crate) fn insert_key(&mut self, fragment: u32, sequence: u64) {
        match &mut self.form {
            Small(small) => small.list(fragment, sequence),
            Large(large) => large.index.insert(fragment, sequence),
        }
    }

    pub(crate) fn remove_key(&mut self, fragment: u32, sequence: u64) {
        match &mut self.form {
            Small(small) => small.remove_key(sequence),
            Large(large) => large.index.remove(fragment, sequence),
        }
    }

    // Buyers.

    /// Updates a buyer's counts for a changed record, from its shares before and after.
    #[inline]
    pub(crate) fn count(
        &mut self,
        buyer: u64,
        sequence: u64,
        before: BuyerShare,
        after: BuyerShare,
        fault: &mut bool,
    ) {
        match &mut self.form {
            Small(small) => small.set_share(sequence, buyer, after),
            Large(large) => large.buyers.update(buyer, sequence as u32, before, after, fault),
        }
    }

    /// Returns a buyer's units at `now`: (in unexpired holds, sold).
    pub(crate) fn usage(&self, hash: u64, buyer: &str, now: u64) -> (u64, u64) {
        match &self.form {
            Small(small) => {
                let mut held = 0_u64;
                let mut sold = 0_u64;
                for (sequence, share) in small.shares(hash) {
                    let due = self.due_units(sequence, buyer, now);
                    held = held.saturating_add(share.held.saturating_sub(due));
                    sold = sold.saturating_add(share.sold);
                }
                (held, sold)
            }
            Large(large) => match large.buyers.of(hash) {
                BuyerUsage::Nothing => (0, 0),
                BuyerUsage::One(low) => {
                    let sequence = full_sequence(low, self.next);
                    let held = large.units(sequence);
                    (held.saturating_sub(self.due_units(sequence, buyer, now)), 0)
                }
                BuyerUsage::Units { held: 0, sold } => (0, sold),
                BuyerUsage::Units { mut held, sold } => {
                    for low in large.buyers.live(hash, BUYERS_HOLDS_MAX) {
                        let sequence = full_sequence(low, self.next);
                        held = held.saturating_sub(self.due_units(sequence, buyer, now));
                    }
                    (held, sold)
                }
            },
        }
    }

    /// Returns the units of a hold if it is this buyer's and past its deadline, or else zero.
    fn due_units(&self, sequence: u64, buyer: &str, now: u64) -> u64 {
        let Some(record) = self.record(sequence) else { return 0 };
        if record.is_due(now) && record.buyer == Some(buyer) { record.claimed() } else { 0 }
    }

    // Deadlines.

    /// Returns the live hold whose deadline comes first.
    pub(crate) fn first_due(&self) -> Option<Expiry> {
        match &self.form {
            Small(small) => small.due_after(None),
            Large(large) => large.first_due(),
        }
    }

    /// Returns true only if some deadline is at or before `at`. May miss one.
    #[inline]
    pub(crate) fn is_due_by(&self, at: u64) -> bool {
        matches!(&self.form, Large(large) if large.is_due_by(at))
    }

    pub(crate) fn cursor(&self) -> ExpiryCursor {
        match &self.form {
            Small(small) => ExpiryCursor { overflow: small.due_after(None), ..Default::default() },
            Large(large) => large.cursor(),
        }
    }

    pub(crate) fn step(&self, cursor: &mut ExpiryCursor) -> Option<Expiry> {
        match &self.form {
            Small(small) => {
                let next = cursor.overflow?;
                cursor.overflow = small.due_after(Some(next));
                Some(next)
            }
            Large(large) => large.step(cursor),
        }
    }

    /// Adds a live hold. Its record must exist.
    #[inline]
    pub(crate) fn schedule_expiry(&mut self, expiry: Expiry) {
        match &mut self.form {
            Small(small) => small.set_deadline(expiry.sequence, Some(expiry.deadline)),
            Large(large) => large.schedule_expiry(expiry),
        }
    }

    /// Removes a live hold. Its record must exist.
    pub(crate) fn cancel_expiry(&mut self, expiry: Expiry) {
        match &mut self.form {
            Small(small) => small.set_deadline(expiry.sequence, None),
            Large(large) => large.cancel_expiry(expiry),
        }
    }

    // Prefetching. The results only keep the reads alive.

    #[inline]
    pub(crate) fn prefetch_buyer(&self, buyer: Option<u64>) -> bool {
        matches!(&self.form, Large(large) if large.buyers.prefetch(buyer))
    }

    #[inline]
    pub(crate) fn prefetch_group(&self, buyer: Option<u64>) -> bool {
        matches!(&self.form, Large(large) if large.buyers.prefetch_group(buyer) > 0)
    }

    #[inline]
    pub(crate) fn prefetch_key(&self, fragment: u32) -> bool {
        matches!(&self.form, Large(large) if large.index.prefetch(fragment))
    }

    /// Prefetches the memory where the next record will be written.
    #[inline]
    pub(crate) fn prefetch_tail(&self) -> usize {
        let tail = self.chunk(chunk_of(self.next)).and_then(<[u8]>::last);
        usize::from(tail.copied().unwrap_or(0))
    }
}

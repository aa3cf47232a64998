//! A slot: one partition of a bucket's holds. Partitioning keeps tables and pages small.
//!
//! Invariants: sequences start at 1 and are never reused, even after records are forgotten
//! (`floor`). Placement time never decreases with the sequence. Receipts are forgotten in sequence,
//! so compacted sales precede all other records. `units`, `index`, `buyers` and `expiry_queue`
//! agree with the records. Segments are sorted by number and never empty.

pub(super) mod buyer_counts;
pub(super) mod chunk;
pub(super) mod expiry_queue;
pub(super) mod segment;
pub(super) mod table;

use self::buyer_counts::{BuyerCounts, BuyerShare, BuyerUsage};
use self::chunk::position_in_chunk;
use self::expiry_queue::ExpiryQueue;
use self::segment::{SlotSegment, segment_of};
use super::key::hashes::{KeyIndex, full_sequence};
use super::page::dirty::CutStatus;
use super::record::HoldRecord;
use super::record::summary::RecordSummary;

/// The maximum number of one buyer's holds checked for expiry. The rest count as unexpired.
const BUYERS_HOLDS_MAX: usize = 1_024;

/// A bucket's records whose buyer (or key) hashes here.
#[derive(Debug)]
pub(super) struct HoldSlot {
    /// The next sequence.
    pub(super) next: u64,
    /// A lower bound for `next` after a load. Set when the newest record is forgotten.
    pub(super) floor: u64,
    /// The records.
    #[expect(clippy::vec_box, reason = "segments are large, so only pointers should move")]
    pub(super) segments: Vec<Box<SlotSegment>>,

    /// Units held (due ones included) and sold by its records.
    pub(super) units: (u64, u64),
    /// Records by buyer and key.
    pub(super) index: KeyIndex,
    /// Records by the keys of their operations.
    pub(super) operations: KeyIndex,
    /// Units by buyer.
    pub(super) buyers: BuyerCounts,
    /// Live holds, due ones included, by deadline and sequence.
    pub(super) expiry_queue: ExpiryQueue,
    /// All records below this sequence are compacted. Only an optimisation.
    pub(super) forget_from: u64,
}

impl Default for HoldSlot {
    fn default() -> HoldSlot {
        HoldSlot {
            next: 1,
            floor: 1,
            segments: Vec::new(),

            units: (0, 0),
            index: KeyIndex::default(),
            operations: KeyIndex::default(),
            buyers: BuyerCounts::default(),
            expiry_queue: ExpiryQueue::default(),
            forget_from: 1,
        }
    }
}

impl HoldSlot {
    /// Returns the record of a sequence, as bytes.
    #[inline]
    pub(super) fn bytes(&self, sequence: u64) -> Option<&[u8]> {
        let segment = self.segments.get(self.find_segment(segment_of(sequence)).ok()?)?;
        chunk::record(segment.chunk(sequence), position_in_chunk(sequence))
    }

    pub(super) fn record(&self, sequence: u64) -> Option<HoldRecord<'_>> {
        HoldRecord::decode(self.bytes(sequence)?)
    }

    /// Finds the sequence of the record with this buyer and key.
    #[inline]
    pub(super) fn find(&self, fragment: u32, buyer: Option<&str>, key: &str) -> Option<u64> {
        self.index.find(fragment, self.next, |sequence| {
            self.record(sequence).is_some_and(|record| record.answers(buyer, key))
        })
    }

    pub(super) fn summary(&self, sequence: u64) -> Option<RecordSummary> {
        RecordSummary::read(self.bytes(sequence)?)
    }

    pub(super) fn records_from(&self, from: u64) -> impl Iterator<Item = (u64, HoldRecord<'_>)> {
        let all = self.bytes_from(from);
        all.filter_map(|(sequence, bytes)| Some((sequence, HoldRecord::decode(bytes)?)))
    }

    pub(super) fn summaries_from(&self, from: u64) -> impl Iterator<Item = (u64, RecordSummary)> {
        let all = self.bytes_from(from);
        all.filter_map(|(sequence, bytes)| Some((sequence, RecordSummary::read(bytes)?)))
    }

    /// Returns the first record that is not compacted, and remembers its position.
    pub(super) fn first_receipt(&mut self) -> Option<(u64, RecordSummary)> {
        let first = self.summaries_from(self.forget_from).find(|(_, summary)| !summary.compacted);
        self.forget_from = first.map_or(self.next, |(sequence, _)| sequence);
        first
    }

    /// Returns the first record if it is a compacted sale.
    pub(super) fn first_sale(&self) -> Option<(u64, RecordSummary)> {
        self.summaries_from(0).next().filter(|(_, summary)| summary.compacted)
    }

    fn bytes_from(&self, from: u64) -> impl Iterator<Item = (u64, &[u8])> {
        let first = self.find_segment(segment_of(from)).unwrap_or_else(|position| position);
        let segments = self.segments.iter().skip(first);
        let records = segments.flat_map(move |segment| segment.records(from));
        records.filter(move |(sequence, _)| *sequence >= from)
    }

    /// Returns a chunk's bytes, if the chunk exists.
    #[inline]
    pub(super) fn chunk(&self, number: u64) -> Option<&[u8]> {
        let sequence = number.saturating_mul(chunk::CHUNK_RECORDS);
        let segment = self.segments.get(self.find_segment(segment_of(sequence)).ok()?)?;
        Some(segment.chunk(sequence)).filter(|bytes| !bytes.is_empty())
    }

    pub(super) fn segment_mut(&mut self, number: u64) -> Option<&mut SlotSegment> {
        let position = self.find_segment(number).ok()?;
        self.segments.get_mut(position).map(Box::as_mut)
    }

    pub(super) fn segment_or_new(&mut self, number: u64, plan: CutStatus<'_>) -> &mut SlotSegment {
        let position = match self.find_segment(number) {
            Ok(position) => position,
            Err(position) => {
                self.segments.insert(position, Box::new(SlotSegment::new(number, plan)));
                position
            }
        };
        &mut self.segments[position]
    }

    /// Returns whether a record's page is marked dirty already, since the last cut began.
    #[inline]
    pub(super) fn is_marked(&self, sequence: u64, epoch: u32) -> bool {
        let segment = self.find_segment(segment_of(sequence)).ok();
        segment.is_some_and(|position| self.segments[position].is_marked(sequence, epoch))
    }

    /// Finds a segment's index, or its insertion point. Tries the last segment first, then assumes
    /// that numbers have no gaps, then searches.
    pub(super) fn find_segment(&self, number: u64) -> Result<usize, usize> {
        let Some(last) = self.segments.last() else { return Err(0) };
        if last.number == number {
            return Ok(self.segments.len().saturating_sub(1));
        }
        let behind = usize::try_from(last.number.wrapping_sub(number)).unwrap_or(usize::MAX);
        let guess = self.segments.len().wrapping_sub(1).wrapping_sub(behind);
        if self.segments.get(guess).is_some_and(|segment| segment.number == number) {
            return Ok(guess);
        }
        self.segments.binary_search_by_key(&number, |segment| segment.number)
    }

    /// Prefetches the memory where the next record will be written.
    #[inline]
    pub(super) fn prefetch_tail(&self) -> usize {
        let Some(last) = self.segments.last() else { return 0 };
        usize::from(last.chunk(self.next).last().copied().unwrap_or(0))
    }

    /// Appends a record. Its segment must exist.
    pub(super) fn append(&mut self, sequence: u64, record: &[u8]) {
        if position_in_chunk(sequence) == 0 {
            self.seal(sequence);
        }
        self.next = self.next.max(sequence.saturating_add(1));
        if let Some(segment) = self.segment_mut(segment_of(sequence)) {
            chunk::append(segment.chunk_mut(sequence), position_in_chunk(sequence), record);
        }
    }

    /// Shrinks the full chunk before `sequence` to fit, and reuses its buffer for the next chunk.
    fn seal(&mut self, sequence: u64) {
        let mut buffer = Vec::new();
        let full = sequence.saturating_sub(1);
        if let Some(segment) = self.segment_mut(segment_of(full)) {
            let chunk = segment.chunk_mut(full);
            if chunk.capacity() > chunk.len() {
                let exact = chunk.as_slice().to_vec();
                buffer = std::mem::replace(chunk, exact);
            }
        }
        buffer.clear();
        if let Some(segment) = self.segment_mut(segment_of(sequence)) {
            *segment.chunk_mut(sequence) = buffer;
        }
    }

    /// Stores a chunk from a page. The chunk must not exist yet.
    pub(super) fn take_chunk(&mut self, number: u64, bytes: &[u8], plan: CutStatus<'_>) {
        let sequence = number.saturating_mul(chunk::CHUNK_RECORDS);
        let segment = self.segment_or_new(segment_of(sequence), plan);
        *segment.chunk_mut(sequence) = bytes.to_vec();
    }

    pub(super) fn rewrite(&mut self, sequence: u64, record: &[u8]) {
        if let Some(segment) = self.segment_mut(segment_of(sequence)) {
            chunk::replace(segment.chunk_mut(sequence), position_in_chunk(sequence), record);
        }
    }

    /// Removes a record. Returns whether its chunk became empty.
    pub(super) fn remove(&mut self, sequence: u64) -> bool {
        let Ok(position) = self.find_segment(segment_of(sequence)) else { return false };
        let Some(segment) = self.segments.get_mut(position) else { return false };
        chunk::remove(segment.chunk_mut(sequence), position_in_chunk(sequence));
        let gone = segment.chunk(sequence).is_empty();
        if gone {
            segment.mark_deleted(sequence);
            if segment.is_empty() {
                self.segments.remove(position);
            }
        }
        gone
    }

    /// Takes the next pending chunk from segment `from` on. Returns the numbers of segment and
    /// chunk.
    pub(super) fn take_pending(&mut self, from: u64, plan: CutStatus<'_>) -> Option<(u64, u64)> {
        let first = self.find_segment(from).unwrap_or_else(|position| position);
        self.segments.iter_mut().skip(first).find_map(|segment| {
            segment.catch_up(plan);
            Some((segment.number, segment.take_pending()?))
        })
    }

    /// Updates a buyer's counts for a changed record.
    pub(super) fn count(
        &mut self,
        buyer: u64,
        low: u32,
        (before, after): (BuyerShare, BuyerShare),
        fault: &mut bool,
    ) {
        if before == BuyerShare::default() && self.buyers.insert_first(buyer, low, after) {
            return;
        }
        // Moves the counts out, so the closure can borrow the records.
        let mut buyers = std::mem::take(&mut self.buyers);
        buyers.update(buyer, low, (before, after), |low| self.units(low), fault);
        self.buyers = buyers;
    }

    /// Returns a buyer's units at `now`: (in unexpired holds, sold).
    pub(super) fn usage(&self, hash: u64, buyer: &str, now: u64) -> (u64, u64) {
        let due = |low: u32| {
            let record = self.record(full_sequence(low, self.next));
            let record = record.filter(|it| it.is_due(now) && it.buyer == Some(buyer));
            record.map_or(0, |record| record.claimed())
        };
        match self.buyers.of(hash) {
            BuyerUsage::Nothing => (0, 0),
            BuyerUsage::One(low) => (self.units(low).saturating_sub(due(low)), 0),
            BuyerUsage::Units(0, sold) => (0, sold),
            BuyerUsage::Units(held, sold) => {
                let holds = self.buyers.live(hash, BUYERS_HOLDS_MAX).into_iter();
                let due = holds.fold(0_u64, |sum, low| sum.saturating_add(due(low)));
                (held.saturating_sub(due), sold)
            }
        }
    }

    /// Returns the units held by the hold with these low bits of its sequence.
    fn units(&self, low: u32) -> u64 {
        self.summary(full_sequence(low, self.next)).map_or(0, |summary| summary.claimed())
    }
}

//! The form of a slot with more than one chunk: segments of records, and their indexes.
//!
//! Segments are sorted by number and never empty.

use super::buyer_counts::BuyerCounts;
use super::chunk::{self, position_in_chunk};
use super::expiry_queue::ExpiryQueue;
use super::marks::PageMarks;
use super::segment::{SlotSegment, segment_of};
use crate::format::page::dirty::CutStatus;
use crate::holds::key::hashes::KeyIndex;
use crate::holds::record::summary::RecordSummary;

#[derive(Debug, Default)]
pub(super) struct LargeSlot {
    #[expect(clippy::vec_box, reason = "segments are large, so only pointers should move")]
    pub(super) segments: Vec<Box<SlotSegment>>,
    /// Records by buyer and key.
    pub(super) index: KeyIndex,
    /// Units by buyer.
    pub(super) buyers: BuyerCounts,
    /// Live holds, due ones included, by deadline and sequence.
    pub(super) expiry_queue: ExpiryQueue,
}

impl LargeSlot {
    /// Returns a slot with the chunk of `sequence` and empty indexes.
    pub(super) fn of_chunk(sequence: u64, chunk: Vec<u8>, marks: PageMarks) -> LargeSlot {
        let mut segment = Box::new(SlotSegment::new(segment_of(sequence), marks));
        *segment.chunk_mut(sequence) = chunk;
        LargeSlot { segments: vec![segment], ..LargeSlot::default() }
    }

    /// Returns the chunk of a sequence, which is empty if it does not exist.
    #[inline]
    pub(super) fn chunk_of(&self, sequence: u64) -> &[u8] {
        self.segment(segment_of(sequence)).map_or(&[], |segment| segment.chunk(sequence))
    }

    pub(super) fn summary(&self, sequence: u64) -> Option<RecordSummary> {
        RecordSummary::read(chunk::record(self.chunk_of(sequence), position_in_chunk(sequence))?)
    }

    /// Returns the segments from that of `sequence` on.
    pub(super) fn segments_from(&self, sequence: u64) -> &[Box<SlotSegment>] {
        let (Ok(first) | Err(first)) = self.find_segment(segment_of(sequence));
        &self.segments[first..]
    }

    /// Returns the sequence and the bytes of the last record below the sequence `end`.
    pub(super) fn record_before(&self, end: u64) -> Option<(u64, &[u8])> {
        let following = segment_of(end).saturating_add(1);
        let (Ok(count) | Err(count)) = self.find_segment(following);
        self.segments[..count].iter().rev().find_map(|segment| segment.record_before(end))
    }

    #[inline]
    pub(super) fn segment(&self, number: u64) -> Option<&SlotSegment> {
        self.segments.get(self.find_segment(number).ok()?).map(Box::as_ref)
    }

    #[inline]
    pub(super) fn segment_mut(&mut self, number: u64) -> Option<&mut SlotSegment> {
        let position = self.find_segment(number).ok()?;
        self.segments.get_mut(position).map(Box::as_mut)
    }

    pub(super) fn segment_or_new(&mut self, number: u64, plan: CutStatus<'_>) -> &mut SlotSegment {
        let position = match self.find_segment(number) {
            Ok(position) => position,
            Err(position) => {
                let segment = SlotSegment::new(number, PageMarks::new(plan));
                self.segments.insert(position, Box::new(segment));
                position
            }
        };
        &mut self.segments[position]
    }

    /// Finds a segment's index, or its insertion point. Tries the last segment first, then assumes
    /// that numbers have no gaps, then searches.
    #[inline]
    fn find_segment(&self, number: u64) -> Result<usize, usize> {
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

    /// Appends a record. Its segment must exist.
    pub(super) fn append(&mut self, sequence: u64, record: &[u8]) {
        if position_in_chunk(sequence) == 0 {
            self.seal(sequence);
        }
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

    /// Removes a record. Returns whether its chunk became empty.
    pub(super) fn remove(&mut self, sequence: u64) -> bool {
        let Ok(position) = self.find_segment(segment_of(sequence)) else { return false };
        let Some(segment) = self.segments.get_mut(position) else { return false };
        chunk::remove(segment.chunk_mut(sequence), position_in_chunk(sequence));
        let gone = segment.chunk(sequence).is_empty();
        if gone {
            segment.marks.mark_deleted(sequence);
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
            let number = segment.number;
            Some((number, segment.marks_at(plan).take_pending(number)?))
        })
    }

    /// Returns the units that a hold has or waits for.
    pub(super) fn units(&self, sequence: u64) -> u64 {
        self.summary(sequence).map_or(0, |summary| summary.claimed())
    }
}

//! A segment: consecutive chunks of a slot, with bitmaps of expiry runs and dirty pages.

use super::chunk;
use super::chunk::CHUNK_RECORDS;
use super::expiry_queue::RUNS;
use super::marks::{PageMarks, SEGMENT_CHUNKS, chunk_position};
use crate::format::page::dirty::CutStatus;

/// Records per segment: the width of a run's bitmap.
const SEGMENT_RECORDS: u64 = SEGMENT_CHUNKS * CHUNK_RECORDS;

pub(crate) fn segment_of(sequence: u64) -> u64 {
    sequence / SEGMENT_RECORDS
}

#[derive(Debug, Default)]
pub(crate) struct SlotSegment {
    /// The sequence of any of the records, divided by [`SEGMENT_RECORDS`].
    pub(crate) number: u64,
    chunks: [Vec<u8>; SEGMENT_CHUNKS as usize],
    /// A bitmap of the live holds in each run (`holds/slot/expiry_queue.rs`).
    runs: [u128; RUNS],
    pub(super) marks: PageMarks,
}

impl SlotSegment {
    pub(crate) fn new(number: u64, marks: PageMarks) -> SlotSegment {
        SlotSegment { number, marks, ..SlotSegment::default() }
    }

    pub(crate) fn chunk(&self, sequence: u64) -> &[u8] {
        &self.chunks[chunk_position(sequence)]
    }

    pub(crate) fn chunk_mut(&mut self, sequence: u64) -> &mut Vec<u8> {
        &mut self.chunks[chunk_position(sequence)]
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.iter().all(Vec::is_empty)
    }

    /// Iterates over sequences and records, starting at the chunk of `from`.
    pub(crate) fn records(&self, from: u64) -> impl Iterator<Item = (u64, &[u8])> {
        let first = self.number.saturating_mul(SEGMENT_RECORDS);
        let skip = chunk::chunk_of(from.saturating_sub(first));
        let chunks =
            self.chunks.iter().skip(usize::try_from(skip).unwrap_or(usize::MAX)).zip(skip..);
        chunks.flat_map(move |(bytes, number)| {
            let first = first.saturating_add(number.saturating_mul(CHUNK_RECORDS));
            chunk::entries(bytes)
                .map(move |(position, record)| (first.saturating_add(position), record))
        })
    }

    /// Returns the sequence and the bytes of the last record below the sequence `end`.
    pub(crate) fn record_before(&self, end: u64) -> Option<(u64, &[u8])> {
        let first = self.number.saturating_mul(SEGMENT_RECORDS);
        let chunks = end.saturating_sub(first).min(SEGMENT_RECORDS).div_ceil(CHUNK_RECORDS);
        (0..chunks).rev().find_map(|number| {
            let start = first.saturating_add(number.saturating_mul(CHUNK_RECORDS));
            chunk::entries(self.chunk(start))
                .map(|(position, record)| (start.saturating_add(position), record))
                .take_while(|(sequence, _)| *sequence < end)
                .last()
        })
    }

    // Expiry runs.

    pub(crate) fn run_of(&self, sequence: u64) -> Option<usize> {
        self.runs.iter().position(|run| run & record_bit(sequence) != 0)
    }

    pub(crate) fn enter_run(&mut self, run: usize, sequence: u64) {
        self.runs[run] |= record_bit(sequence);
    }

    pub(crate) fn leave_run(&mut self, run: usize, sequence: u64) {
        self.runs[run] &= !record_bit(sequence);
    }

    /// Returns the first hold of a run after a sequence.
    pub(crate) fn next_in_run(&self, run: usize, after: u64) -> Option<u64> {
        let first = self.number.saturating_mul(SEGMENT_RECORDS);
        let left = match after.checked_sub(first) {
            None => self.runs[run],
            Some(position) if position < SEGMENT_RECORDS - 1 => {
                self.runs[run] & u128::MAX << position.saturating_add(1)
            }
            Some(_) => 0,
        };
        (left != 0).then(|| first.saturating_add(u64::from(left.trailing_zeros())))
    }

    /// Returns the dirty bits, updated to the latest cut.
    pub(crate) fn marks_at(&mut self, plan: CutStatus<'_>) -> &mut PageMarks {
        let exists = self.chunks.iter().zip(0_u32..).filter(|(bytes, _)| !bytes.is_empty());
        self.marks.catch_up(plan, || exists.fold(0, |bits, (_, position)| bits | 1 << position));
        &mut self.marks
    }
}

fn record_bit(sequence: u64) -> u128 {
    1 << (sequence % SEGMENT_RECORDS)
}

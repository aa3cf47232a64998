//! A segment: consecutive chunks of a slot, with bitmaps of expiry runs and dirty pages.
//!
//! The dirty bits cover existing pages; `DirtyPages` lists deleted ones. The bits belong to
//! `epoch`. [`SlotSegment::catch_up`] updates them before each use, so beginning a cut touches no
//! segment.

use super::chunk;
use super::chunk::CHUNK_RECORDS;
use super::expiry_queue::RUNS;
use crate::ledger::page::dirty::CutStatus;

/// Chunks per segment.
const SEGMENT_CHUNKS: u64 = 16;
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
    /// A bitmap of the live holds in each run (`slot/expiry_queue.rs`).
    runs: [u128; RUNS],
    epoch: u32,
    /// Pages that are dirty for the next cut of each turn.
    dirty: [u16; 2],
    /// Pages of the current cut that are not yet encoded.
    pending: [u16; 2],
    /// All pages of the current cut.
    cut: [u16; 2],
}

impl SlotSegment {
    pub(crate) fn new(number: u64, plan: CutStatus<'_>) -> SlotSegment {
        SlotSegment { number, epoch: plan.epoch, ..SlotSegment::default() }
    }

    pub(crate) fn chunk(&self, sequence: u64) -> &[u8] {
        &self.chunks[chunk_position(sequence)]
    }

    pub(crate) fn chunk_mut(&mut self, sequence: u64) -> &mut Vec<u8> {
        &mut self.chunks[chunk_position(sequence)]
    }

    /// Returns whether no record is left.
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

    // Dirty pages.

    /// Updates the bits to the latest cut.
    pub(crate) fn catch_up(&mut self, plan: CutStatus<'_>) {
        if self.epoch == plan.epoch {
            return;
        }
        let failed = plan.has_failed(self.epoch);
        for turn in 0..2 {
            // Unwritten pages, and all pages of a failed cut, are dirty again.
            self.dirty[turn] |= if failed { self.cut[turn] } else { self.pending[turn] };
            self.pending[turn] = 0;
            self.cut[turn] = 0;
        }
        if let Some((turn, whole)) = plan.cut {
            let turn = turn as usize;
            let pages = if whole { self.existing() } else { self.dirty[turn] };
            self.pending[turn] = pages;
            self.cut[turn] = pages;
            self.dirty[turn] = 0;
        }
        self.epoch = plan.epoch;
    }

    fn existing(&self) -> u16 {
        let exists = self.chunks.iter().zip(0_u32..).filter(|(bytes, _)| !bytes.is_empty());
        exists.fold(0, |bits, (_, position)| bits | 1 << position)
    }

    /// Returns whether a page is marked dirty already, since the last cut began.
    pub(crate) fn is_marked(&self, sequence: u64, epoch: u32) -> bool {
        let bit = chunk_bit(sequence);
        self.epoch == epoch && self.dirty[0] & self.dirty[1] & bit != 0
    }

    /// Marks a page dirty for both databases. Returns for each whether the page was clean.
    pub(crate) fn mark(&mut self, sequence: u64) -> [bool; 2] {
        let bit = chunk_bit(sequence);
        self.dirty.each_mut().map(|dirty| {
            let was = *dirty & bit != 0;
            *dirty |= bit;
            !was
        })
    }

    /// Claims a page that is about to change. Returns whether the cut still needs its old content.
    pub(crate) fn claim(&mut self, sequence: u64) -> bool {
        let bit = chunk_bit(sequence);
        let pending = (self.pending[0] | self.pending[1]) & bit != 0;
        self.pending = self.pending.map(|pages| pages & !bit);
        pending
    }

    /// Takes the number of the next pending page.
    pub(crate) fn take_pending(&mut self) -> Option<u64> {
        let turn = usize::from(self.pending[0] == 0);
        let position = self.pending[turn].trailing_zeros();
        let bit = 1_u16.checked_shl(position)?;
        self.pending[turn] &= !bit;
        Some(self.number.saturating_mul(SEGMENT_CHUNKS).saturating_add(u64::from(position)))
    }

    /// Clears the bits of a deleted page.
    pub(crate) fn mark_deleted(&mut self, sequence: u64) {
        let bit = chunk_bit(sequence);
        for marks in [&mut self.dirty, &mut self.pending, &mut self.cut] {
            *marks = marks.map(|pages| pages & !bit);
        }
    }
}

fn chunk_position(sequence: u64) -> usize {
    (chunk::chunk_of(sequence) % SEGMENT_CHUNKS) as usize
}

fn chunk_bit(sequence: u64) -> u16 {
    1 << chunk_position(sequence)
}

fn record_bit(sequence: u64) -> u128 {
    1 << (sequence % SEGMENT_RECORDS)
}

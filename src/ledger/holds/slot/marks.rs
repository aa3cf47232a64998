//! The dirty bits of one segment's pages.
//!
//! The bits cover existing pages; `DirtyPages` lists deleted ones. The bits belong to `epoch`.
//! [`PageMarks::catch_up`] updates them before each use, so beginning a cut touches no slot.

use super::chunk::chunk_of;
use crate::format::page::dirty::CutStatus;

/// Chunks per segment: the width of the bitmaps.
pub(super) const SEGMENT_CHUNKS: u64 = 16;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PageMarks {
    epoch: u32,
    /// Pages that are dirty for the next cut of each turn.
    dirty: [u16; 2],
    /// Pages of the current cut that are not yet encoded.
    pending: [u16; 2],
    /// All pages of the current cut.
    cut: [u16; 2],
}

impl PageMarks {
    pub(crate) fn new(plan: CutStatus<'_>) -> PageMarks {
        PageMarks { epoch: plan.epoch, ..PageMarks::default() }
    }

    /// Updates the bits to the latest cut. `existing` returns the bits of all existing pages.
    pub(crate) fn catch_up(&mut self, plan: CutStatus<'_>, existing: impl FnOnce() -> u16) {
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
            let pages = if whole { existing() } else { self.dirty[turn] };
            self.pending[turn] = pages;
            self.cut[turn] = pages;
            self.dirty[turn] = 0;
        }
        self.epoch = plan.epoch;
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
    pub(crate) fn take_pending(&mut self, segment: u64) -> Option<u64> {
        let turn = usize::from(self.pending[0] == 0);
        let position = self.pending[turn].trailing_zeros();
        let bit = 1_u16.checked_shl(position)?;
        self.pending[turn] &= !bit;
        Some(segment.saturating_mul(SEGMENT_CHUNKS).saturating_add(u64::from(position)))
    }

    pub(crate) fn mark_deleted(&mut self, sequence: u64) {
        let bit = chunk_bit(sequence);
        for marks in [&mut self.dirty, &mut self.pending, &mut self.cut] {
            *marks = marks.map(|pages| pages & !bit);
        }
    }
}

pub(super) fn chunk_position(sequence: u64) -> usize {
    (chunk_of(sequence) % SEGMENT_CHUNKS) as usize
}

pub(super) fn chunk_bit(sequence: u64) -> u16 {
    1 << chunk_position(sequence)
}

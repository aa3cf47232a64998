//! A hall's rows from best to worst, with the sizes of the groups that fit into each.
//!
//! A summary of every [`BLOCK`] rows lets a search skip the part of the hall that is full.

use super::HOLD_UNITS_MAX;
use super::section::{NameTag, Section};

/// Rows per summary.
const BLOCK: usize = 32;
/// Any hold fits into a run of this length and leaves two units, so longer runs count as this.
const RUN_MAX: usize = HOLD_UNITS_MAX + 2;

/// A set of group sizes: bit n stands for n units side by side.
pub(super) type GroupSizes = u128;

#[derive(Debug, Default)]
pub(super) struct RowRanking {
    /// Sorted by [`RankedRow::key`].
    rows: Vec<RankedRow>,
    /// The union of [`RankedRow::sizes`] over each block.
    blocks: Vec<GroupSizes>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct RankedRow {
    pub(super) rank: u16,
    pub(super) section: u16,
    pub(super) row: u8,
    pub(super) category: NameTag,
    /// Twice the longest free run, plus 1 if another run is exactly one unit shorter.
    space: u8,
}

impl RankedRow {
    fn key(&self) -> (u16, u16, u8) {
        (self.rank, self.section, self.row)
    }

    /// Returns the sizes that fit without leaving a single free unit. The largest is the longest
    /// run, and only the size below it can be missing.
    fn sizes(&self) -> GroupSizes {
        let longest: GroupSizes = 1 << (self.space / 2);
        let all = 2 * longest - 1;
        if self.space % 2 == 1 { all } else { all - longest / 2 }
    }
}

impl RowRanking {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn insert(&mut self, number: usize, section: &Section) {
        let count = section.rows().len();
        self.rows.reserve_exact(count);
        self.rows.extend((0..count).map(|row| RankedRow {
            rank: section.rank(row),
            section: number as u16,
            row: row as u8,
            category: NameTag::of(section.category(row)),
            space: space_in(section, row),
        }));
        // The stable sort merges the new rows into the sorted ones in linear time.
        self.rows.sort_by_key(RankedRow::key);
        self.summarise();
    }

    pub(super) fn remove(&mut self, number: usize) {
        self.rows.retain(|row| usize::from(row.section) != number);
        self.summarise();
    }

    /// Updates a row after its units have changed.
    pub(super) fn refresh(&mut self, number: usize, section: &Section, row: usize) {
        let key = (section.rank(row), number as u16, row as u8);
        let Ok(at) = self.rows.binary_search_by_key(&key, RankedRow::key) else { return };
        let space = space_in(section, row);
        if std::mem::replace(&mut self.rows[at].space, space) != space {
            self.blocks[at / BLOCK] = self.rows.chunks(BLOCK).nth(at / BLOCK).map_or(0, union);
        }
    }

    /// Returns all rows, best first.
    pub(super) fn all(&self) -> &[RankedRow] {
        &self.rows
    }

    /// Returns the indexes in [`RowRanking::all`] of the rows that fit any of `sizes`.
    pub(super) fn fitting(&self, sizes: GroupSizes) -> impl Iterator<Item = usize> {
        (0..self.blocks.len())
            .filter(move |block| self.blocks[*block] & sizes != 0)
            .flat_map(|block| block * BLOCK..self.rows.len().min((block + 1) * BLOCK))
            .filter(move |at| self.rows[*at].sizes() & sizes != 0)
    }

    fn summarise(&mut self) {
        self.blocks = self.rows.chunks(BLOCK).map(union).collect();
    }
}

fn union(rows: &[RankedRow]) -> GroupSizes {
    rows.iter().fold(0, |sizes, row| sizes | row.sizes())
}

/// Computes [`RankedRow::space`].
fn space_in(section: &Section, row: usize) -> u8 {
    let runs = section.free_runs(row);
    let lengths: GroupSizes = runs.fold(1, |lengths, run| lengths | (1 << run.len().min(RUN_MAX)));
    let longest = lengths.ilog2();
    2 * longest as u8 + u8::from(lengths & ((1 << longest) / 2) != 0)
}

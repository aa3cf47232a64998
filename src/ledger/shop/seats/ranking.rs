//! A hall's rows from best to worst, with the sizes of the groups that fit into each.
//!
//! A summary of every [`BLOCK`] rows lets a search skip the part of the hall that is full. It
//! omits the rows on request, which tend to stay free.

use std::ops::Range;

use super::HOLD_UNITS_MAX;
use super::on_request::RowAccess;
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
    /// The union of [`RankedRow::sizes`] over the open rows of each block.
    blocks: Vec<GroupSizes>,
    /// The key of each block's first row. A search here stays in the CPU cache.
    first_keys: Vec<u64>,
    has_on_request: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct RankedRow {
    pub(super) rank: u16,
    pub(super) section: u16,
    pub(super) row: u8,
    pub(super) category: NameTag,
    pub(super) access: RowAccess,
    /// Twice the longest free run, plus 1 if another run is exactly one unit shorter.
    space: u8,
}

impl RankedRow {
    fn key(&self) -> u64 {
        sort_key(self.rank, self.section.into(), self.row.into())
    }

    pub(super) fn has_free_units(&self) -> bool {
        self.sizes() > 1
    }

    fn sizes(&self) -> GroupSizes {
        SIZES[usize::from(self.space)]
    }
}

/// Orders rows by rank, section and position.
fn sort_key(rank: u16, section: usize, row: usize) -> u64 {
    u64::from(rank) << 32 | (section as u64) << 16 | row as u64
}

/// For each [`RankedRow::space`], the sizes that fit without leaving a single free unit. The
/// largest is the longest run, and only the size below it can be missing.
static SIZES: [GroupSizes; 2 * RUN_MAX + 2] = {
    let mut sizes = [0; 2 * RUN_MAX + 2];
    let mut space = 0;
    while space < sizes.len() {
        let longest: GroupSizes = 1 << (space / 2);
        let all = 2 * longest - 1;
        sizes[space] = if space % 2 == 1 { all } else { all - longest / 2 };
        space += 1;
    }
    sizes
};

impl RowRanking {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn has_on_request(&self) -> bool {
        self.has_on_request
    }

    /// Adds the rows of the sections with these numbers.
    pub(super) fn insert(&mut self, numbers: Range<usize>, sections: &[Section]) {
        let mut added = Vec::new();
        for (section, number) in sections[numbers.clone()].iter().zip(numbers) {
            added.extend((0..section.rows().len()).map(|row| RankedRow {
                rank: section.rank(row),
                section: number as u16,
                row: row as u8,
                category: NameTag::of(section.category(row)),
                access: section.access(row),
                space: space_in(section, row),
            }));
        }
        added.sort_unstable_by_key(RankedRow::key);
        // Merges from the back, which moves each old row at most once.
        let mut old = self.rows.len();
        self.rows.reserve_exact(added.len());
        self.rows.extend_from_slice(&added);
        for (earlier, row) in added.into_iter().enumerate().rev() {
            let at = self.rows[..old].partition_point(|other| other.key() < row.key());
            self.rows.copy_within(at..old, at + earlier + 1);
            self.rows[at + earlier] = row;
            old = at;
        }
        self.summarise();
    }

    pub(super) fn remove(&mut self, number: usize) {
        self.rows.retain(|row| usize::from(row.section) != number);
        self.summarise();
    }

    /// Updates a row after its units have changed.
    pub(super) fn refresh(&mut self, number: usize, section: &Section, row: usize) {
        let key = sort_key(section.rank(row), number, row);
        let block = self.first_keys.partition_point(|first| *first <= key).saturating_sub(1);
        let Some(rows) = self.rows.chunks_mut(BLOCK).nth(block) else { return };
        let Some(ranked) = rows.iter_mut().find(|ranked| ranked.key() == key) else { return };
        let space = space_in(section, row);
        if std::mem::replace(&mut ranked.space, space) != space {
            self.blocks[block] = union(rows);
        }
    }

    /// Returns all rows, best first.
    pub(super) fn all(&self) -> &[RankedRow] {
        &self.rows
    }

    /// Returns the indexes in [`RowRanking::all`] of the rows that fit any of `sizes`. May omit
    /// rows that `access` does not open.
    pub(super) fn fitting(
        &self,
        sizes: GroupSizes,
        access: RowAccess,
    ) -> impl Iterator<Item = usize> {
        (0..self.blocks.len())
            .filter(move |block| self.blocks[*block] & sizes != 0 || access != RowAccess::Open)
            .flat_map(|block| block * BLOCK..self.rows.len().min((block + 1) * BLOCK))
            .filter(move |at| self.rows[*at].sizes() & sizes != 0)
    }

    fn summarise(&mut self) {
        self.blocks = self.rows.chunks(BLOCK).map(union).collect();
        self.first_keys = self.rows.iter().step_by(BLOCK).map(RankedRow::key).collect();
        self.has_on_request = self.rows.iter().any(|row| row.access != RowAccess::Open);
    }
}

fn union(rows: &[RankedRow]) -> GroupSizes {
    rows.iter()
        .filter(|row| row.access == RowAccess::Open)
        .fold(0, |sizes, row| sizes | row.sizes())
}

/// Computes [`RankedRow::space`].
fn space_in(section: &Section, row: usize) -> u8 {
    let runs = section.free_runs(row);
    let lengths: GroupSizes = runs.fold(1, |lengths, run| lengths | (1 << run.len().min(RUN_MAX)));
    let longest = lengths.ilog2();
    2 * longest as u8 + u8::from(lengths & ((1 << longest) / 2) != 0)
}

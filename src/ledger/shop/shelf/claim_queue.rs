//! The unshipped sales of one bucket in the order of their claims, and the end of the covered ones.
//!
//! The queue remembers that end. So a change costs one step for each sale that gains or loses its
//! cover, and a read costs none.

use std::collections::BTreeMap;

/// A sale's place in the queue of its item. The order comes before the line, so two orders have
/// the same sequence at each of their items.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClaimRank {
    /// The time of the sale's order if this shard has that, and else the sale's own.
    pub(super) placed_at: u64,
    /// `None` unless the sale is a line.
    pub(super) order_slot: Option<u16>,
    pub(super) order_sequence: u64,
    pub(super) slot: u16,
    pub(super) sequence: u64,
}

/// The first sale that a shelf does not cover in full.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct FirstUncovered {
    pub(super) rank: ClaimRank,
    /// The units that the earlier sales leave for it.
    pub(super) units_left: u64,
}

/// Invariant: `covered` is the sum of the units whose ranks are below `boundary`.
#[derive(Debug, Default)]
pub(super) struct ClaimQueue {
    units: BTreeMap<ClaimRank, u64>,
    boundary: ClaimRank,
    covered: u64,
    first_uncovered: Option<FirstUncovered>,
}

impl ClaimQueue {
    /// Adds a sale that the queue does not have.
    pub(super) fn insert(&mut self, rank: ClaimRank, units: u64) {
        self.units.insert(rank, units);
        if rank < self.boundary {
            self.covered = self.covered.saturating_add(units);
        }
    }

    pub(super) fn remove(&mut self, rank: ClaimRank) {
        if let Some(units) = self.units.remove(&rank)
            && rank < self.boundary
        {
            self.covered = self.covered.saturating_sub(units);
        }
    }

    /// Gives the units on the shelf to the oldest sales.
    pub(super) fn cover(&mut self, on_hand: u64) {
        for (rank, units) in self.units.range(..self.boundary).rev() {
            if self.covered <= on_hand {
                break;
            }
            self.boundary = *rank;
            self.covered = self.covered.saturating_sub(*units);
        }
        self.first_uncovered = None;
        let mut before = self.covered;
        for (rank, units) in self.units.range(self.boundary..) {
            self.boundary = *rank;
            self.covered = before;
            let units_left = on_hand.saturating_sub(before);
            if *units > units_left {
                self.first_uncovered = Some(FirstUncovered { rank: *rank, units_left });
                break;
            }
            before = before.saturating_add(*units);
        }
    }

    /// Returns the result of the last [`ClaimQueue::cover`], or `None` if that covered every sale.
    pub(super) fn first_uncovered(&self) -> Option<FirstUncovered> {
        self.first_uncovered
    }
}

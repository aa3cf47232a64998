//! The unshipped sales of one shelf, oldest first, and the point at which the shelf runs out.
//!
//! A sale is *covered* if the shelf has its units after all earlier sales have taken theirs. The
//! queue remembers where the covered sales end. So a change costs one step for each sale that gains
//! or loses its cover, and a read costs none.

use std::collections::BTreeMap;

/// A sale's place in the queue of its item. The fields compare from top to bottom. The order's
/// fields come before the line's, so two orders have the same sequence at each of their items.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClaimRank {
    /// The time of the sale's order if this shard has that, and else the sale's own.
    pub(super) placed_at: u64,
    /// `None` unless the sale is a line.
    pub(super) order_slot: Option<u16>,
    pub(super) order_sequence: u64,
    pub(super) bucket: u16,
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
    /// The unshipped units of each sale.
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
        self.move_boundary_back(on_hand);
        self.first_uncovered = self.move_boundary_forward(on_hand);
    }

    /// Moves the boundary to earlier sales until the shelf has all units before it.
    fn move_boundary_back(&mut self, on_hand: u64) {
        for (rank, units) in self.units.range(..self.boundary).rev() {
            if self.covered <= on_hand {
                break;
            }
            self.boundary = *rank;
            self.covered = self.covered.saturating_sub(*units);
        }
    }

    /// Moves the boundary to the first sale that the shelf does not cover, and returns that sale.
    /// If there is none, the boundary stops at the last sale.
    fn move_boundary_forward(&mut self, on_hand: u64) -> Option<FirstUncovered> {
        let mut units_before = self.covered;
        for (rank, units) in self.units.range(self.boundary..) {
            self.boundary = *rank;
            self.covered = units_before;
            let units_left = on_hand.saturating_sub(units_before);
            if *units > units_left {
                return Some(FirstUncovered { rank: *rank, units_left });
            }
            units_before = units_before.saturating_add(*units);
        }
        None
    }

    /// Returns the result of the last [`ClaimQueue::cover`], or `None` if that covered every sale.
    pub(super) fn first_uncovered(&self) -> Option<FirstUncovered> {
        self.first_uncovered
    }
}

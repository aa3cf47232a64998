//! Log positions in response bodies, which a tenant with `hide_positions` may not see.
//!
//! A body takes each position from the caller's [`Positions`], so it cannot be built without them.
//! `tests/http/bodies.rs` lists the members that are positions, and fails for a new one.
//! `HttpState::conclude` removes `Holdfast-Commit` on every route.

use holdfast_ledger::CommitPoint;
use serde::{Serialize, Serializer};

/// Whether a caller sees log positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Positions {
    Hidden,
    Visible,
}

impl Positions {
    /// Returns a log index for a mandatory member.
    pub(crate) fn index(self, index: u64) -> Position {
        Position { index, positions: self }
    }

    /// Returns a commit point for an optional member, which is absent if it is hidden.
    pub(crate) fn commit(self, commit: Option<CommitPoint>) -> Option<CommitPoint> {
        commit.filter(|_| self == Positions::Visible)
    }
}

/// A log index in a body. A hidden one is written as 0, so that clients still decode the body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    index: u64,
    positions: Positions,
}

impl Position {
    /// Sets the visibility of a position that was built before its caller was known.
    pub(crate) fn show(&mut self, positions: Positions) {
        self.positions = positions;
    }

    /// Returns the number that the caller sees.
    pub(crate) fn visible(self) -> u64 {
        match self.positions {
            Positions::Hidden => 0,
            Positions::Visible => self.index,
        }
    }
}

impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.visible())
    }
}

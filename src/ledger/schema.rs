//! The schema version: which kinds of entries and records the cluster may write.
//!
//! Every build reads the versions from [`SchemaVersion::FIRST`] to [`SchemaVersion::NEWEST`]. The
//! cluster writes one of them, its *active* version, which stands in the ledger of shard 0, in a
//! page of its own; a ledger without that page writes the first. Whatever a later version brings
//! may be proposed only when the active version is that one.
//!
//! It goes up by one, and never back: whoever proposes it has asked every member of every shard
//! whether it reads the next one, and names the revision of the roster that he asked by. It raises
//! that revision, so that a machine which is let in at the same time is judged anew.
//!
//! | version | what it brought |
//! |---|---|
//! | 1 | everything before this table |
//! | 2 | this entry and its page; invitations that are for one region; moves of stock by hand |
//! | 3 | entries in which placements stand in rows |
//! | 4 | budgets in entries (`entry/rules.rs`); `buyer_required`; deletion at a revision |

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Ledger;

/// A version of what is written to the log and to the pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SchemaVersion(pub u16);

impl SchemaVersion {
    /// What a cluster writes whose ledger names no version.
    pub const FIRST: SchemaVersion = SchemaVersion(1);
    /// The newest that this build reads and writes.
    pub const NEWEST: SchemaVersion = SchemaVersion(4);
    /// The first with Unicode and `/` in items and buyers, `/` in keys, and optional key quotes.
    pub const WIDE_NAMES: SchemaVersion = SchemaVersion(4);
    /// The first in which an invitation may be for one region.
    pub const REGION_INVITED: SchemaVersion = SchemaVersion(2);
    /// The first in which an operator moves stock by hand.
    pub const MOVE_BY_HAND: SchemaVersion = SchemaVersion(2);
    /// The first in which an entry's placements stand in rows.
    pub const PLACES_IN_ROWS: SchemaVersion = SchemaVersion(3);
    /// The first in which an entry carries its [`super::EntryBudget`].
    pub const BUDGET_IN_ENTRY: SchemaVersion = SchemaVersion(4);
    /// The first in which an item may require a buyer.
    pub const BUYER_REQUIRED: SchemaVersion = SchemaVersion(4);
    /// The first in which a deletion may depend on a revision.
    pub const DELETE_AT_REVISION: SchemaVersion = SchemaVersion(4);
    /// The first with commands in envelopes.
    pub(crate) const ENVELOPES: SchemaVersion = SchemaVersion(5);

    /// Says that something needs another version than this one, which the cluster writes, and what
    /// to do; `since` is what would come of it.
    pub fn lacks(self, what: &str, needs: SchemaVersion, since: &str) -> String {
        format!(
            "{what} needs schema version {needs}, and the cluster writes {self}: {since}. Bring \
             every node to a version that reads {needs}, then run `holdfast cluster upgrade`"
        )
    }

    /// Returns the version after it.
    pub fn next(self) -> SchemaVersion {
        SchemaVersion(self.0.saturating_add(1))
    }
}

impl Default for SchemaVersion {
    fn default() -> SchemaVersion {
        SchemaVersion::FIRST
    }
}

impl fmt::Display for SchemaVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The versions that a node reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaRange {
    /// The oldest.
    pub oldest: SchemaVersion,
    /// The newest.
    pub newest: SchemaVersion,
}

impl SchemaRange {
    /// Returns all versions up to this one.
    pub fn up_to(newest: SchemaVersion) -> SchemaRange {
        SchemaRange { oldest: SchemaVersion::FIRST, newest }
    }

    /// Says why a node that reads these cannot go on in a cluster that writes another one.
    pub fn beyond(&self, active: SchemaVersion) -> String {
        format!(
            "the cluster's schema version is {active}, and this node reads {self}: a node that \
             cannot read what the others write takes no part. Install a holdfast here that reads \
             {active} (`node.schema_max` may hold this one back), and start it again; nothing in \
             its directory is lost"
        )
    }

    /// Tells whether it has a version.
    pub fn has(&self, version: SchemaVersion) -> bool {
        (self.oldest..=self.newest).contains(&version)
    }
}

impl fmt::Display for SchemaRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.oldest, self.newest)
    }
}

impl Ledger {
    /// Returns the version that the cluster writes. Only shard 0 says more than the first.
    pub fn schema(&self) -> SchemaVersion {
        *self.schema.get()
    }
}

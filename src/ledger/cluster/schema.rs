//! The schema version, which determines the entries and records that the cluster may write.
//!
//! A build reads [`SchemaVersion::FIRST`] to [`SchemaVersion::NEWEST`]. The cluster writes its
//! *active* version, stored in one page on shard 0. Without that page, the first version is active.
//! A feature may be proposed only once its version is active.
//!
//! The version rises by one and never falls. The proposer first verifies that every member of every
//! shard reads the next version, and passes the roster revision that it used. The upgrade raises
//! that revision, so a concurrent join is checked again.
//!
//! This table lists the additions to the formats. `entry/rules.rs` lists the changed rules.
//!
//! | version | additions |
//! |---|---|
//! | 1 | the initial format |
//! | 2 | `SetSchema` and its page; invitations for one region; manual transfers |
//! | 3 | packed rows of placements in entries |
//! | 4 | budgets in entries (`entry/budget.rs`); `buyer_required`; deletion at a revision |
//! | 5 | tokens and tenants, webhooks, seats, carts, waiting lists, draws |
//! | 6 | tagged values; shipments, counts, replacements, bundles, seats on request |
//! | 7 | lasting keys of returns, returns after shipment, successors, paid sales, movements |
//! | 8 | lasting verdicts, renewals, deadlines of payments, whole orders, history |
//! | 9 | counts of exchanged units, notes of erased lines, parcels with lines that never ship |
//! | 10 | local regions, moved quotas, protected deliveries, counts of a collapsed item's sales |
//! | 11 | counts of local regions, regions in joint adjustments |
//! | 12 | refusals that name a choice, lasting limits and keys, the first report of a parcel |

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Ledger;

/// A version of the log and page formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SchemaVersion(pub u16);

impl SchemaVersion {
    /// The active version until the first upgrade.
    pub const FIRST: SchemaVersion = SchemaVersion(1);
    /// The newest that this build reads and writes.
    pub const NEWEST: SchemaVersion = SchemaVersion(12);
    /// The oldest under whose rules a node serves callers. It only replays and upgrades older data.
    pub const OLDEST_SERVED: SchemaVersion = SchemaVersion(11);
    /// The first with Unicode and `/` in items and buyers, `/` in keys, and optional key quotes.
    pub const WIDE_NAMES: SchemaVersion = SchemaVersion(4);
    /// The first with manual transfers.
    pub const MOVE_BY_HAND: SchemaVersion = SchemaVersion(2);
    /// The first with packed rows of placements in entries.
    pub(crate) const PLACES_IN_ROWS: SchemaVersion = SchemaVersion(3);
    /// The first in which an entry carries its [`crate::EntryBudget`].
    pub(crate) const BUDGET_IN_ENTRY: SchemaVersion = SchemaVersion(4);
    /// The first in which an item may require a buyer.
    pub const BUYER_REQUIRED: SchemaVersion = SchemaVersion(4);
    /// The first in which a deletion may depend on a revision.
    pub const DELETE_AT_REVISION: SchemaVersion = SchemaVersion(4);
    /// An entry can move the calendar.
    pub const CALENDAR: SchemaVersion = SchemaVersion(12);
    /// Returns the message for a change that needs a newer version than this active one.
    pub fn lacks(self, needs: SchemaVersion) -> String {
        format!(
            "this change needs schema version {needs}, and the cluster writes {self}. Bring every \
             node to a version that reads {needs}, then run `holdfast cluster upgrade`"
        )
    }

    /// Returns the next version.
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

    /// Returns the message for a node that cannot read the active version.
    pub fn beyond(&self, active: SchemaVersion) -> String {
        format!(
            "the cluster's schema version is {active}, and this node reads {self}: the node \
             takes no part in the cluster. Install a build that reads {active}, check that \
             `node.schema_max` allows it, and restart the node. Its data is intact"
        )
    }

    /// Returns whether the range contains `version`.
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
    /// Returns the active version on shard 0, and the first version on other shards.
    pub fn schema(&self) -> SchemaVersion {
        *self.schema.get()
    }
}

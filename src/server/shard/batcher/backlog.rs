//! Proposes fewer entries while a waiting list has a backlog.
//!
//! Every entry then makes a full share of the list's offers, which is costly on every replica. At
//! the usual rate of entries the slowest replica would fall ever further behind, and so would the
//! requests that wait for it.

use std::time::Duration;

use super::linger::WELL_FILLED;
use crate::raft::Replica;

/// The longest pause between two entries that only advance time.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Returns whether `waiting` commands must stay queued while another entry is in flight. A second
/// small entry would only queue behind the first on every replica.
pub(super) fn delays(replica: &Replica, waiting: usize) -> bool {
    waiting < WELL_FILLED && exists(replica)
}

/// Returns the pause after an entry that advanced time and `took` this long, if one is needed.
pub(crate) fn pause_after(replica: &Replica, took: Duration) -> Option<Duration> {
    exists(replica).then(|| took.min(PAUSE_MAX))
}

fn exists(replica: &Replica) -> bool {
    replica.read().ledger.has_list_backlog()
}

//! Keeps a follower's committed entries from a leader whose log lacks them.
//!
//! Raft rules such a leader out, but a node on an old copy can elect one while every witness is
//! away (`acknowledged.rs`). openraft would join the two logs without a word, or panic in a debug
//! build. This replica may have the only record of some sales, so it refuses that leader instead.
//!
//! A restarted replica has applied only its checkpoint, so the node tells it how far its log was
//! committed. openraft's `save_committed` would apply those entries before the node is running.

use std::iter::once;
use std::sync::Arc;

use holdfast_ledger::LeaderId;
use openraft::entry::RaftEntry as _;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use super::entry::{TypeConfig, leader_of, position_of};
use super::group::Group;
use crate::storage::LogPosition;

/// A replica's guard against a leader of another history. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Fork(Arc<Mutex<ForkState>>);

#[derive(Debug, Default)]
struct ForkState {
    /// The last entry that an earlier process knew as committed.
    recalled: Option<LogPosition>,
    contradicted_by: Option<LeaderId>,
}

impl Fork {
    /// Returns the last leadership whose log has contradicted this replica's committed entries.
    pub(crate) fn leadership(&self) -> Option<LeaderId> {
        self.0.lock().contradicted_by
    }

    pub(crate) fn recall_commit(&self, committed: Option<LogPosition>) {
        self.0.lock().recalled = committed;
    }
}

impl Group {
    /// Returns the last entry that this replica knows as committed.
    pub(crate) fn known_commit(&self) -> Option<LogPosition> {
        let applied = self.replica.read().applied;
        applied.max(self.fork.0.lock().recalled)
    }

    /// Returns whether this replica and a member that knows `theirs` as committed have two
    /// histories.
    pub(crate) async fn has_other_history(&self, theirs: LogPosition) -> bool {
        let Some(own) = self.known_commit() else { return false };
        if contradicts(once(theirs), own) || contradicts(once(own), theirs) {
            return true;
        }
        let found = self.raft.with_raft_state(move |state| state.log_ids.get(theirs.index.0)).await;
        theirs.index <= own.index
            && found.ok().flatten().is_some_and(|it| position_of(&it) != theirs)
    }

    /// Returns whether this process has followed a leader, or has committed as one.
    pub(crate) fn has_taken_part(&self) -> bool {
        self.replica.leader_contact.silence().is_some() || self.state().quorum_age_ms.is_some()
    }

    /// Returns whether the sender of an append lacks entries that this replica knows as committed.
    pub(super) async fn is_forked_from(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let sender = leader_of(request.vote.leader_id());
        if self.fork.leadership() == Some(sender) {
            return true;
        }
        let Some(committed) = self.known_commit() else { return false };
        let entries = request.entries.iter().map(|entry| position_of(&entry.log_id()));
        let positions = request.prev_log_id.iter().map(position_of).chain(entries);
        if !contradicts(positions, committed) {
            return false;
        }
        // A deposed leader may have entries that never committed. openraft rejects its vote.
        let vote = self.raft.with_raft_state(|state| leader_of(state.vote_ref().leader_id())).await;
        if !vote.is_ok_and(|vote| vote <= sender) {
            return false;
        }
        self.fork.0.lock().contradicted_by = Some(sender);
        crate::error!(
            shard = %self.shard(),
            "node {} leads without entries that this node has applied, so sales may be lost: keep \
             this node's directory, and run `holdfast status`",
            sender.node
        );
        true
    }
}

/// Returns whether a later leader's entry has the place of an applied one. Leaderships only grow
/// along a log, so the log that ends in `applied` has no such entry.
fn contradicts(positions: impl Iterator<Item = LogPosition>, applied: LogPosition) -> bool {
    positions.take_while(|at| at.index <= applied.index).any(|at| at.leader > applied.leader)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::position;

    #[test]
    fn only_a_later_leaders_entry_in_the_place_of_an_applied_one_is_a_fork() {
        let forks = |log: &[(u64, u64)]| {
            contradicts(log.iter().map(|(term, index)| position(*term, *index)), position(2, 5))
        };
        assert!(!forks(&[(1, 3), (2, 4), (2, 5), (3, 6)]));
        assert!(forks(&[(2, 4), (3, 5)]));
        assert!(forks(&[(3, 2)]));
    }
}

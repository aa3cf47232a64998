//! Keeps a follower's applied entries from a leader whose log lacks them.
//!
//! Raft rules such a leader out, but a node on an old copy can elect one while every witness is
//! away (`acknowledged.rs`). openraft would join the two logs without a word, or panic in a debug
//! build. This replica may have the only record of some sales, so it refuses that leader instead.

use std::sync::Arc;

use holdfast_ledger::LeaderId;
use openraft::entry::RaftEntry as _;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use super::entry::{TypeConfig, leader_of, position_of};
use super::group::Group;
use crate::storage::LogPosition;

/// The last leadership whose log has contradicted this replica's applied entries. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Fork(Arc<Mutex<Option<LeaderId>>>);

impl Fork {
    pub(crate) fn leadership(&self) -> Option<LeaderId> {
        *self.0.lock()
    }
}

impl Group {
    /// Returns whether the sender of an append lacks entries that this replica has applied.
    pub(super) async fn is_forked_from(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let sender = leader_of(request.vote.leader_id());
        if self.fork.leadership() == Some(sender) {
            return true;
        }
        let Some(applied) = self.replica.read().applied else { return false };
        let entries = request.entries.iter().map(|entry| position_of(&entry.log_id()));
        let positions = request.prev_log_id.iter().map(position_of).chain(entries);
        if !contradicts(positions, applied) {
            return false;
        }
        // A deposed leader may have entries that never committed. openraft rejects its vote.
        let vote = self.raft.with_raft_state(|state| leader_of(state.vote_ref().leader_id())).await;
        if !vote.is_ok_and(|vote| vote <= sender) {
            return false;
        }
        *self.fork.0.lock() = Some(sender);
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

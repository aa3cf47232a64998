//! A member's acknowledgements in one shard, and the proof that it has lost some of them.
//!
//! A log that was put back to an earlier snapshot is whole, so only another node can show that it
//! is old. That *witness* remembers the member's acknowledgements. The member compares them with
//! its own state, and no node judges another (`node/health/witness/mod.rs`).
//!
//! # A healthy node is never condemned
//!
//! A member acknowledges only what it has synced, so a *power cut* takes none of it. Each rule
//! below holds at every later moment, so a *late* or repeated message proves nothing false.
//!
//! 1. A vote only grows. The member's vote is at least the leadership that it acknowledged.
//! 2. A leader never removes an entry that matches its own log. Only a later leader *truncates an
//!    uncommitted tail*, and the member then has that leader's vote, or a checkpoint with its
//!    entry. A member with neither still has every entry that it acknowledged under the leadership.
//! 3. No later leader lacks a committed entry, and the member follows no earlier one. So it keeps
//!    an acknowledged entry that was committed, in its log or in a checkpoint.
//!
//! A *restore* founds a cluster with another id and new logs, to which no old evidence applies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_ledger::{LeaderId, NodeId, ShardId};
use openraft::RaftState;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::entry::{TypeConfig, leader_of, position_of};
use super::group::Group;
use crate::storage::LogPosition;

/// The state that a member has called durable. Part of the peer format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Acknowledged {
    /// The latest leader or candidate that the member has accepted.
    pub(super) leadership: LeaderId,
    /// The member's last entry that matches the log of that leadership.
    pub(super) matched: Option<LogPosition>,
    /// The member's last entry that is known to be committed.
    pub(super) committed: Option<LogPosition>,
}

/// An acknowledged write that a member lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LostWrite {
    Vote(LeaderId),
    Entry(LogPosition),
}

impl Acknowledged {
    pub(super) fn vote(leadership: LeaderId) -> Acknowledged {
        Acknowledged { leadership, matched: None, committed: None }
    }

    /// Returns whether this covers the entry `at` in the log of `leadership`.
    pub(super) fn covers(&self, leadership: LeaderId, at: LogPosition) -> bool {
        self.leadership == leadership && self.matched >= Some(at)
    }

    /// Keeps the later parts of two acknowledgements, in whichever order they have arrived.
    pub(crate) fn merge(&mut self, other: Acknowledged) {
        if (other.leadership, other.matched) > (self.leadership, self.matched) {
            self.leadership = other.leadership;
            self.matched = other.matched;
        }
        self.committed = self.committed.max(other.committed);
    }

    /// Applies the three rules of this module.
    fn lost_from(&self, state: &RaftState<TypeConfig>) -> Option<LostWrite> {
        let vote = leader_of(state.vote_ref().leader_id());
        if vote < self.leadership {
            return Some(LostWrite::Vote(self.leadership));
        }
        let last = state.log_ids.last().map(position_of);
        let lacks = |entry: &LogPosition| match state.log_ids.get(entry.index.0) {
            Some(found) => position_of(&found) != *entry,
            // An entry before the log's start is part of a checkpoint.
            None => last.is_none_or(|last| last.index < entry.index),
        };
        let has_later_leader =
            vote > self.leadership || last.is_some_and(|last| last.leader > self.leadership);
        let matched = self.matched.filter(|_| !has_later_leader);
        matched.into_iter().chain(self.committed).find(lacks).map(LostWrite::Entry)
    }
}

/// The acknowledgements of a shard's other members since this process began. Clones share them.
///
/// A node id stands for one log, because a wiped node gets a new id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Acknowledgements(Arc<AcknowledgementsState>);

#[derive(Debug, Default)]
struct AcknowledgementsState {
    by_member: Mutex<BTreeMap<NodeId, Acknowledged>>,
    /// The members that have denied an entry.
    deniers: Mutex<BTreeSet<NodeId>>,
    denied: Notify,
}

impl Acknowledgements {
    pub(crate) fn note(&self, member: NodeId, acknowledged: Acknowledged) {
        self.0.by_member.lock().entry(member).or_default().merge(acknowledged);
    }

    pub(crate) fn of(&self, member: NodeId) -> Option<Acknowledged> {
        self.0.by_member.lock().get(&member).copied()
    }

    pub(crate) fn all(&self) -> BTreeMap<NodeId, Acknowledged> {
        self.0.by_member.lock().clone()
    }

    /// Records that a member has denied an entry that it had acknowledged.
    pub(super) fn note_denial(&self, shard: ShardId, member: NodeId) {
        if self.0.deniers.lock().insert(member) {
            crate::error!(
                %shard,
                "node {member} denies entries that it has acknowledged, so it runs on an old copy \
                 of its directory: stop it, and run `holdfast node replace {member}`"
            );
            self.0.denied.notify_one();
        }
    }

    /// Waits for a member's first denial.
    pub(crate) async fn denial(&self) {
        self.0.denied.notified().await;
    }
}

impl Group {
    /// Returns what this replica has synced. A leader acknowledges to nobody, so only this gives it
    /// witnesses.
    pub(crate) fn durable_state(&self) -> Option<Acknowledged> {
        let applied = self.replica.read().applied;
        let synced = self.raft.watch_log_progress().get()?;
        let leadership = leader_of(synced.vote.leader_id());
        // An earlier leader's entries may be a tail that the present one will still truncate.
        let is_of_leadership = |at: &LogPosition| at.leader == leadership;
        let matched = synced.last_log_id.as_ref().map(position_of).filter(is_of_leadership);
        let committed = applied.filter(is_of_leadership).min(matched);
        Some(Acknowledged { leadership, matched, committed })
    }

    /// Becomes a witness of a member's own claim, as far as it stands in this replica's log. A
    /// copy of that member may have a history that the member itself never had.
    pub(crate) fn witness_claim(&self, member: NodeId, claim: Acknowledged) {
        let last = self.context.log.state().last.filter(|last| last.leader == claim.leadership);
        if let Some(matched) = claim.matched.min(last) {
            let matched = Some(matched);
            let committed = claim.committed.min(matched);
            self.acknowledgements.note(member, Acknowledged { matched, committed, ..claim });
        }
    }

    /// Returns a write that this replica lacks, although a witness shows that it was acknowledged.
    pub(crate) async fn lost_write(&self, shown: Acknowledged) -> Option<LostWrite> {
        // This spares a quiet shard's thread.
        if self.durable_state() == Some(shown) {
            return None;
        }
        // The core changes its vote and its log in one step. A core that has stopped votes no more.
        self.raft.with_raft_state(move |state| shown.lost_from(state)).await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;
    use std::time::Duration;

    use openraft::raft::AppendEntriesRequest;
    use openraft::type_config::alias::VoteOf;

    use super::*;
    use crate::raft::entry::log_id_of;
    use crate::raft::fixtures::{Site, entry, network, options, position, run, until};
    use crate::raft::{PeerDirectory, StartOptions, start_group};
    use crate::storage::pages::SimPages;
    use crate::storage::{NodeLog, SimDisk};

    /// Node 3, whose leaders are node 1 in different terms.
    struct Follower {
        group: Group,
        disk: SimDisk,
        _log: NodeLog,
    }

    impl Follower {
        /// Starts with the entries 0 to 4 of term 1, none of them committed.
        async fn start() -> Follower {
            let node = NodeId(3);
            let disk = SimDisk::new();
            let site = Site::simulated(node, &disk, &SimPages::new(1));
            let opened = site.open().await.expect("the site opens");
            let options = StartOptions {
                election_max: Duration::from_secs(600),
                electable: false,
                ..options(node, PeerDirectory::default())
            };
            let log = opened.shard_log();
            let started =
                start_group(log, opened.checkpoints, opened.page_worker, network(node), options);
            let group = Box::pin(started).await.expect("it starts");
            let follower = Follower { group, disk, _log: opened.log };
            follower.append(1, None, 0..=4, None).await;
            follower
        }

        async fn append(
            &self,
            term: u64,
            after: Option<LogPosition>,
            indexes: RangeInclusive<u64>,
            committed: Option<LogPosition>,
        ) {
            let request = AppendEntriesRequest {
                vote: VoteOf::<TypeConfig>::new_committed(term, 1),
                prev_log_id: after.map(log_id_of),
                entries: indexes.map(|index| entry(term, index)).collect(),
                leader_commit: committed.map(log_id_of),
            };
            assert!(self.group.raft.append_entries(request).await.expect("it runs").is_ok());
        }
    }

    fn leadership(term: u64) -> LeaderId {
        position(term, 0).leader
    }

    /// The acknowledgement of an entry of `term`, while the one at `committed` was committed.
    fn shown(term: u64, matched: u64, committed: u64) -> Acknowledged {
        Acknowledged {
            leadership: leadership(term),
            matched: Some(position(term, matched)),
            committed: Some(position(term, committed)),
        }
    }

    #[test]
    fn lost_vote_and_lost_entries_are_found() {
        run(async {
            let Follower { group, _log, .. } = Follower::start().await;
            let vote = group.lost_write(Acknowledged::vote(leadership(2))).await;
            assert_eq!(vote, Some(LostWrite::Vote(leadership(2))));
            let entry = group.lost_write(shown(1, 5, 2)).await;
            assert_eq!(entry, Some(LostWrite::Entry(position(1, 5))), "it need not be committed");
            for whole in [shown(1, 4, 4), shown(1, 2, 0), Acknowledged::vote(leadership(1))] {
                assert_eq!(group.lost_write(whole).await, None, "{whole:?}");
            }
            group.shutdown().await;
        });
    }

    #[test]
    fn later_leader_may_have_truncated_only_uncommitted_entries() {
        run(async {
            let follower = Follower::start().await;
            follower.append(2, Some(position(1, 2)), 3..=3, None).await;
            let group = &follower.group;
            assert_eq!(group.lost_write(shown(1, 4, 2)).await, None);
            for committed in [3, 4] {
                let lost = group.lost_write(shown(1, 4, committed)).await;
                assert_eq!(lost, Some(LostWrite::Entry(position(1, committed))));
            }
            group.shutdown().await;
        });
    }

    /// The new leader's entries may arrive long after its truncation.
    #[test]
    fn later_vote_alone_excuses_an_uncommitted_entry() {
        run(async {
            let follower = Follower::start().await;
            follower.append(2, None, RangeInclusive::new(1, 0), None).await;
            assert_eq!(follower.group.lost_write(shown(1, 9, 4)).await, None);
            let claimed = follower.group.durable_state().expect("it has voted");
            assert_eq!(claimed.matched, None, "the new leader has not matched the old tail");
            follower.group.shutdown().await;
        });
    }

    #[test]
    fn purged_entries_are_not_lost() {
        run(async {
            let follower = Follower::start().await;
            let group = &follower.group;
            let end = Some(position(1, 600));
            follower.append(1, Some(position(1, 4)), 5..=600, end).await;
            until("the entries", || group.replica.read().applied == end).await;
            for _ in 0..2 {
                group.checkpoint().await.expect("a checkpoint");
            }
            until("the purge", || group.state().purged.0 > 4).await;
            assert_eq!(group.lost_write(shown(1, 4, 4)).await, None);
            group.shutdown().await;
        });
    }

    /// A power cut may take the entries that were applied before their sync.
    #[test]
    fn replica_claims_only_entries_that_it_has_synced() {
        run(async {
            let follower = Follower::start().await;
            let group = &follower.group;
            let end = Some(position(1, 9));
            follower.disk.set_hung(true);
            tokio::select! {
                () = follower.append(1, Some(position(1, 4)), 5..=9, end) => panic!("no sync"),
                () = until("the entries", || group.replica.read().applied == end) => {}
            }
            assert_eq!(group.durable_state(), Some(shown(1, 4, 4)));
            follower.disk.set_hung(false);
            until("the sync", || group.durable_state() == Some(shown(1, 9, 9))).await;
            group.shutdown().await;
        });
    }

    #[test]
    fn claim_counts_only_as_far_as_it_stands_in_the_witnesses_log() {
        run(async {
            let Follower { group, _log, .. } = Follower::start().await;
            let member = NodeId(2);
            for foreign in [shown(7, 3, 3), Acknowledged::vote(leadership(7))] {
                group.witness_claim(member, foreign);
                assert_eq!(group.acknowledgements.of(member), None, "{foreign:?}");
            }
            group.witness_claim(member, shown(1, 9, 8));
            assert_eq!(group.acknowledgements.of(member), Some(shown(1, 4, 4)));
            group.shutdown().await;
        });
    }

    #[test]
    fn witness_keeps_the_later_parts_in_any_order() {
        let vote = Acknowledged::vote(leadership(2));
        for order in
            [[shown(1, 9, 7), vote, shown(1, 4, 4)], [vote, shown(1, 4, 4), shown(1, 9, 7)]]
        {
            let witness = Acknowledgements::default();
            order.into_iter().for_each(|acknowledged| witness.note(NodeId(2), acknowledged));
            let committed = Some(position(1, 7));
            assert_eq!(witness.of(NodeId(2)), Some(Acknowledged { committed, ..vote }));
        }
    }
}

//! Reads and changes a group's membership.
//!
//! A change is proposed only if both the membership and the leadership are still those it was based
//! on, so a stalled leader cannot undo later changes. Voters change through a joint membership. If
//! the leader dies halfway, the membership stays joint until the next leader repeats the change.
//!
//! A change also waits until an entry of its leadership is applied. Before that, an uncommitted
//! change of an earlier leader can still win, and the two memberships may have disjoint majorities.
//! openraft does not check this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{LeaderId, LogIndex, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, raft::Precondition};

use super::Group;
use crate::raft::entry::{Member, TypeConfig, index_of, log_id_of, position_of, raft_leader};
use crate::runtime;
use crate::storage::LogPosition;

/// A group's latest membership entry, committed or not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Membership {
    /// The entry's position.
    pub at: Option<LogPosition>,
    /// Whether the entry is committed.
    pub committed: bool,
    /// The voter sets: two in a joint membership.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// All voters and learners.
    pub members: BTreeMap<NodeId, Member>,
}

impl Membership {
    /// Returns whether a change of voters is in progress or was interrupted.
    pub(crate) fn is_joint(&self) -> bool {
        self.voters.len() > 1
    }

    /// Returns the union of the voter sets.
    pub(crate) fn all_voters(&self) -> BTreeSet<NodeId> {
        self.voters.iter().flatten().copied().collect_tree()
    }
}

/// A change of a group's members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds learners.
    Learners(BTreeMap<NodeId, Member>),
    /// Changes members' addresses but not their roles.
    Addresses(BTreeMap<NodeId, Member>),
    /// Makes exactly these members voters. Former voters become learners.
    Voters(BTreeSet<NodeId>),
    /// Removes learners.
    Forget(BTreeSet<NodeId>),
}

/// A change of members is not known to be committed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MemberChangeError {
    /// Definite: nothing was proposed.
    #[error("refused: no entry of this leadership is applied yet")]
    LeadershipNotEstablished,
    /// The leadership or the membership is not the expected one, or the change is invalid.
    #[error("refused: {0}")]
    Refused(Box<ClientWriteError<TypeConfig>>),
    /// Unknown: the change may still take effect.
    #[error("{0}")]
    Failed(Box<RaftError<TypeConfig, ClientWriteError<TypeConfig>>>),
    /// Unknown: the change may still take effect.
    #[error("not committed in time")]
    TimedOut,
}

pub(super) fn by_raft_id(members: BTreeMap<NodeId, Member>) -> BTreeMap<u64, Member> {
    members.into_iter().map(|(node, member)| (node.0, member)).collect_tree()
}

fn ids(nodes: BTreeSet<NodeId>) -> BTreeSet<u64> {
    nodes.into_iter().map(|node| node.0).collect_tree()
}

impl Group {
    /// Returns the latest membership.
    pub fn membership(&self) -> Membership {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let stored = &metrics.membership_config;
        let voters = stored.membership().get_joint_config().iter();
        Membership {
            at: stored.log_id().as_ref().map(position_of),
            committed: stored.log_id() == metrics.committed_membership_config.log_id(),
            voters: voters.map(|set| set.iter().copied().map(NodeId).collect_tree()).collect(),
            members: stored
                .nodes()
                .map(|(id, member)| (NodeId(*id), member.clone()))
                .collect_tree(),
        }
    }

    /// Returns the position of the membership, unless a change is still uncommitted.
    pub(crate) fn committed_membership_at(&self) -> Option<LogPosition> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let at = metrics.membership_config.log_id();
        at.as_ref().filter(|_| at == metrics.committed_membership_config.log_id()).map(position_of)
    }

    /// Blocks membership changes until the guard is dropped. Returns `None` while a change is
    /// incomplete. A leadership transfer needs the guard, so that its target is not demoted
    /// meanwhile.
    pub(crate) fn keep_members(&self) -> Option<tokio::sync::OwnedMutexGuard<()>> {
        let membership_lock = Arc::clone(&self.membership_lock).try_lock_owned().ok()?;
        let membership = self.membership();
        (membership.committed && !membership.is_joint()).then_some(membership_lock)
    }

    /// Returns the last index that is known to be committed here.
    pub fn committed(&self) -> LogIndex {
        index_of(self.raft.metrics().borrow_watched().local_committed)
    }

    /// Changes the membership if `leader` still leads and the latest membership entry is still
    /// `at`. Waits up to `within` for the change to be committed and applied.
    pub(crate) async fn commit_member_change(
        &self,
        change: MemberChange,
        leader: LeaderId,
        at: Option<LogPosition>,
        within: Duration,
    ) -> Result<(), MemberChangeError> {
        let change = match change {
            MemberChange::Learners(members) => ChangeMembers::AddNodes(by_raft_id(members)),
            MemberChange::Addresses(members) => ChangeMembers::SetNodes(by_raft_id(members)),
            MemberChange::Voters(voters) => ChangeMembers::ReplaceAllVoters(ids(voters)),
            MemberChange::Forget(nodes) => ChangeMembers::RemoveNodes(ids(nodes)),
        };
        let guards: [Precondition<TypeConfig>; 2] = [
            Precondition::CommittedLeaderId { committed_leader_id: raft_leader(leader) },
            Precondition::LastMembershipLogId { last_membership_log_id: at.map(log_id_of) },
        ];
        let deadline = runtime::now() + within;
        let mut progress = self.replica.progress();
        // An entry of a later leader ends the wait too: the first guard then refuses the change.
        let established = async {
            progress.wait_for(|at| at.is_some_and(|at| at.leader >= leader)).await.is_ok()
        };
        if runtime::timeout_at(deadline, established).await != Ok(true) {
            return Err(MemberChangeError::LeadershipNotEstablished);
        }
        let changed = Box::pin(async {
            let _guard = self.membership_lock.lock().await;
            self.raft.change_membership_if(change, true, guards).await
        });
        match runtime::timeout_at(deadline, changed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(RaftError::APIError(
                error @ (ClientWriteError::ForwardToLeader(_)
                | ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_)),
            ))) => Err(MemberChangeError::Refused(Box::new(error))),
            Ok(Err(error)) => Err(MemberChangeError::Failed(Box::new(error))),
            Err(_) => Err(MemberChangeError::TimedOut),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::{Alone, member, position, run};

    #[test]
    fn membership_change_waits_for_an_applied_entry_of_its_leadership() {
        run(async {
            let alone = Alone::start().await;
            let group = &alone.group;
            let own = group.replica.read().applied.expect("the leader's first entry");
            let before = group.membership().at;
            let add = |within| {
                let learners = BTreeMap::from([(NodeId(2), member(NodeId(2), ""))]);
                let change = MemberChange::Learners(learners);
                group.commit_member_change(change, own.leader, before, within)
            };
            group.replica.announce(position(0, 0));
            let refusal = add(Duration::from_millis(100)).await.expect_err("it is too early");
            assert!(matches!(refusal, MemberChangeError::LeadershipNotEstablished), "{refusal}");
            assert_eq!(group.membership().at, before);

            let apply = async { group.replica.announce(own) };
            let (added, ()) = futures_util::future::join(add(Duration::from_secs(30)), apply).await;
            added.expect("the change is committed");
        });
    }
}

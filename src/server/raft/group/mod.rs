//! The interface of a Raft group to the rest of the node.

pub(super) mod candidacy;
pub(super) mod membership;
pub(super) mod start;
mod succession;
mod votes;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{LeaderId, LogIndex, NodeId, ShardId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::type_config::alias::OneshotReceiverOf;
use openraft::{Instant as _, ReadPolicy, ServerState};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::candidacy::Candidacy;
use self::start::StartOptions;
use super::Payload;
use super::acknowledged::Acknowledgements;
use super::checkpoint::throttle::Throttle;
use super::checkpoint::{CheckpointPace, make_checkpoint};
use super::entry::{Applied, Member, TypeConfig, index_of, leader_of, raft_leader};
use super::fork::Fork;
use super::network::leases::MemberLeases;
use super::network::pacing::Pacing;
use super::network::silence::Silence;
use super::replica::Replica;
use super::replica::state_machine::StateMachine;
use crate::peer::{Link, Network};
use crate::runtime::{self, Instant, suspend};
use crate::storage::{Checkpoints, LogPosition, PageWorker, ShardLog};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// One shard's Raft group on this node. Clones share it.
#[derive(Clone)]
pub struct Group {
    pub(super) raft: Arc<Raft>,
    pub(super) replica: Arc<Replica>,
    pub(super) checkpoints: Arc<Checkpoints>,
    pub(super) context: Arc<GroupContext>,
    pub(super) throttle: Throttle,
    pub(crate) pacing: Pacing,
    pub(crate) candidacy: Candidacy,
    pub(super) silence: Silence,
    pub(crate) acknowledgements: Acknowledgements,
    pub(crate) fork: Fork,
    pub(crate) leases: Arc<MemberLeases>,
    /// Serialises membership changes and leadership transfers.
    pub(super) membership_lock: Arc<tokio::sync::Mutex<()>>,
}

/// The resources that a group keeps from its start, to compare and rebuild its state.
pub(super) struct GroupContext {
    pub(super) log: ShardLog,
    pub(super) page_worker: PageWorker,
    pub(super) network: Network,
    pub(super) options: StartOptions,
    /// Connections for requests that are not Raft's own, by node.
    pub(super) links: Mutex<BTreeMap<NodeId, Link>>,
    pub(super) electable: AtomicBool,
}

/// A leadership that this node believes it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// Term and node.
    pub id: LeaderId,
    /// The send time of the last messages that a quorum acknowledged. It is earlier if that quorum
    /// needs a voter whose lease is shorter than this node's.
    pub acked: Option<Instant>,
}

/// The reason a proposal was not applied on this node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The entry was definitely not appended.
    #[error("not appended: this node does not lead (the leader is {leader:?})")]
    NotAppended {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The entry may still commit.
    #[error("outcome unknown: {0}")]
    Unknown(String),
}

/// A pending proposal. Resolves when its entry is applied locally or openraft gives up on it.
/// Without a quorum it may never resolve.
pub struct Proposal {
    answer: OneshotReceiverOf<TypeConfig, ClientWriteResult<TypeConfig>>,
}

impl Future for Proposal {
    type Output = Result<Applied, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.answer).poll(cx).map(|answer| match answer {
            Ok(Ok(response)) => Ok(response.data),
            Ok(Err(ClientWriteError::ForwardToLeader(to))) => {
                Err(ProposeError::NotAppended { leader: to.leader_id.map(NodeId) })
            }
            Ok(Err(error)) => Err(ProposeError::Unknown(error.to_string())),
            Err(_) => Err(ProposeError::Unknown("the Raft core has stopped".to_owned())),
        })
    }
}

/// A replica's Raft role.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Leads the group.
    Leader,
    /// Replicates the log and votes.
    Follower,
    /// Stands for election.
    Candidate,
    /// Replicates the log without a vote.
    #[default]
    Learner,
    /// Has shut down.
    Stopped,
}

/// A group's state, for monitoring.
#[derive(Debug, Clone, Default)]
pub struct GroupState {
    /// The Raft term.
    pub term: u64,
    /// Leader, follower, candidate, learner or shut down.
    pub role: Role,
    /// The leadership that this node follows or holds.
    pub leader: Option<LeaderId>,
    /// Voters.
    pub voters: Vec<NodeId>,
    /// Learners.
    pub learners: Vec<NodeId>,
    /// On the leader: the last index that each member acknowledged.
    pub matched: BTreeMap<NodeId, LogIndex>,
    /// On the leader: ms since each member last answered a heartbeat.
    pub heard_ms: BTreeMap<NodeId, u64>,
    /// The last index in the log.
    pub last_log: LogIndex,
    /// The last index applied.
    pub applied: LogIndex,
    /// The index purged up to.
    pub purged: LogIndex,
    /// On the leader: ms since a quorum last acknowledged it.
    pub quorum_age_ms: Option<u64>,
    /// The error that stopped the group, if any.
    pub failed: Option<String>,
}

impl GroupState {
    /// On the leader: returns whether `node` has answered within the last `period`.
    pub(crate) fn has_heard(&self, node: NodeId, period: Duration) -> bool {
        self.heard_ms.get(&node).is_some_and(|ms| Duration::from_millis(*ms) <= period)
    }
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("shard", &self.shard()).finish_non_exhaustive()
    }
}

impl Group {
    /// Returns the shard.
    pub fn shard(&self) -> ShardId {
        self.replica.shard()
    }

    /// Returns the state in memory.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// Returns the page databases.
    pub fn checkpoints(&self) -> &Arc<Checkpoints> {
        &self.checkpoints
    }

    /// Returns this node's leadership, if it leads.
    pub fn leadership(&self) -> Option<Leadership> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.vote.is_committed().then(|| metrics.vote.leader_id())?;
        // A restarted leader still has its committed vote but no longer leads.
        if id.node_id != metrics.id || metrics.state != ServerState::Leader {
            return None;
        }
        // A sole voter is its own quorum and receives no acknowledgements.
        let voters = metrics.membership_config.membership().get_joint_config();
        let is_alone = voters.iter().all(|some| some.len() == 1 && some.contains(&metrics.id));
        let mut acked = metrics.last_quorum_acked.map(|at| at.into_inner());
        if self.leases.may_differ() {
            let now = suspend::now();
            let acked_by = |voter| {
                if voter == metrics.id {
                    return Some(now);
                }
                metrics.heartbeat.as_ref()?.get(&voter)?.map(|at| at.into_inner())
            };
            acked = acked.min(self.leases.acked_by_quorum(voters, acked_by, now));
        }
        Some(Leadership {
            id: leader_of(id),
            acked: if is_alone { Some(runtime::now()) } else { acked },
        })
    }

    /// Returns the current leader, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader.map(NodeId)
    }

    /// Waits until another leader than `former` is known. Never ends once the group has stopped.
    pub(crate) async fn wait_for_other_leader(&self, former: NodeId) {
        let mut metrics = self.raft.server_metrics();
        while metrics.borrow_watched().current_leader.is_none_or(|leader| leader == former.0) {
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns the last index in the log.
    pub(crate) fn last_log(&self) -> LogIndex {
        LogIndex(self.raft.metrics().borrow_watched().last_log_index.unwrap_or_default())
    }

    /// Returns whether this node had all of a leader's committed entries within an election
    /// timeout.
    pub(crate) fn follows_leader(&self) -> bool {
        self.replica.leader_contact.was_caught_up_within(self.context.options.election_max)
    }

    /// Returns whether a message from the leader arrived within `time`.
    pub(crate) fn heard_leader_within(&self, time: Duration) -> bool {
        self.replica.leader_contact.within(time)
    }

    /// Proposes an entry, but only under the leadership `leader`: a change of leader would
    /// invalidate the caller's view of the entries in flight. After this call a failure means an
    /// unknown outcome, unless it is [`ProposeError::NotAppended`].
    ///
    /// # Errors
    ///
    /// [`ProposeError::Unknown`] if the Raft core has stopped.
    pub async fn submit(
        &self,
        payload: Payload,
        leader: LeaderId,
    ) -> Result<Proposal, ProposeError> {
        let (responder, answer) = ProgressResponder::complete_only();
        let leader = raft_leader(leader);
        match self.raft.write(payload).responder(responder).with_leader(leader).await {
            Ok(()) => Ok(Proposal { answer }),
            Err(fatal) => Err(ProposeError::Unknown(fatal.to_string())),
        }
    }

    /// Confirms leadership with a quorum, then waits until every entry committed before the call is
    /// applied.
    ///
    /// # Errors
    ///
    /// A message if this node does not lead or no quorum responds by `deadline`.
    pub(crate) async fn read_index(&self, deadline: Instant) -> Result<(), String> {
        // Boxed so that this large, rarely used future does not enlarge every request's future.
        let read_index = Box::pin(self.raft.ensure_linearizable(ReadPolicy::ReadIndex));
        match runtime::timeout_at(deadline, read_index).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(elapsed) => Err(elapsed.to_string()),
        }
    }

    /// Asks openraft to transfer leadership to `node`. The caller must close the gate first.
    ///
    /// # Errors
    ///
    /// A message if the Raft core has stopped.
    pub(crate) async fn transfer_to(&self, node: NodeId) -> Result<(), String> {
        self.raft.trigger().transfer_leader(node.0).await.map_err(|fatal| fatal.to_string())
    }

    /// Sets whether this node may stand for election.
    pub(crate) fn set_electable(&self, electable: bool) {
        self.context.electable.store(electable, Ordering::Release);
        self.raft.runtime_config().elect(electable);
    }

    /// Returns whether this node may stand for election.
    pub(crate) fn is_electable(&self) -> bool {
        self.context.electable.load(Ordering::Acquire)
    }

    /// Initialises the group with these voters. Repeating the call is not an error.
    ///
    /// # Errors
    ///
    /// A message if the membership is invalid or the Raft core has stopped.
    pub async fn found(&self, members: BTreeMap<NodeId, Member>) -> Result<(), String> {
        match self.raft.initialize(membership::by_raft_id(members)).await {
            Ok(()) => {
                runtime::spawn(self.clone().retry_first_election());
                Ok(())
            }
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Retries a new group's first election. openraft stands immediately, possibly before the other
    /// members have started, and would then wait a full election timeout. The retries use pre-votes
    /// and back off, so they do not disturb an election in progress.
    ///
    /// They end with the first leader's entry. A node knows no leader during a handover either, and
    /// a retry would then take the leadership back.
    async fn retry_first_election(self) {
        let mut every = self.context.options.heartbeat;
        while every < self.context.options.election_max {
            runtime::sleep(every).await;
            let was_led = self.leader().is_some() || self.last_log() > LogIndex(0);
            if was_led || self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            every *= 2;
        }
    }

    /// Creates a checkpoint, reports it to openraft and purges the log up to the older checkpoint.
    ///
    /// # Errors
    ///
    /// The page store's error. The previous checkpoint stays current.
    pub async fn checkpoint(&self) -> std::io::Result<LogPosition> {
        self.checkpoint_at(None).await
    }

    /// Like [`Group::checkpoint`], but throttled while the node is busy, until the replica's volume
    /// is `next_due`.
    pub(crate) async fn checkpoint_before(
        &self,
        next_due: (u64, u64),
    ) -> std::io::Result<LogPosition> {
        self.checkpoint_at(Some(CheckpointPace { throttle: &self.throttle, next_due })).await
    }

    async fn checkpoint_at(
        &self,
        pace: Option<CheckpointPace<'_>>,
    ) -> std::io::Result<LogPosition> {
        let nothing = || std::io::Error::other("no entry is applied yet");
        let cut_pages = self.context.options.cut_pages;
        let made = make_checkpoint(&self.replica, &self.checkpoints, cut_pages, pace);
        let position = made.await?.ok_or_else(nothing)?;
        self.raft.trigger().snapshot().await.map_err(std::io::Error::other)?;
        self.purge().await.map_err(std::io::Error::other)?;
        Ok(position)
    }

    /// Purges the log up to the older checkpoint, keeping the entries after any checkpoint that is
    /// being sent to a member.
    ///
    /// # Errors
    ///
    /// A message if the Raft core has stopped.
    pub async fn purge(&self) -> Result<(), String> {
        if let Some(limit) = self.checkpoints.purge_limit() {
            let kept = self.throttle.lowest_pin();
            let upto = kept.map_or(limit.index, |kept| kept.min(limit.index));
            let purge = self.raft.trigger().purge_log(upto.0).await;
            purge.map_err(|fatal| fatal.to_string())?;
        }
        Ok(())
    }

    /// Like [`Group::checkpoint`], but also purges entries that the receiver of a checkpoint still
    /// needs. That member will be sent a newer checkpoint.
    ///
    /// # Errors
    ///
    /// As [`Group::checkpoint`].
    pub(crate) async fn checkpoint_to_make_room(&self) -> std::io::Result<LogPosition> {
        self.throttle.drop_pins();
        self.checkpoint().await
    }

    /// Waits until the Raft core has handled a message.
    ///
    /// # Errors
    ///
    /// The reason why the core has stopped.
    pub(crate) async fn probe(&self) -> Result<(), String> {
        self.raft.with_raft_state(|_| ()).await.map_err(|fatal| fatal.to_string())
    }

    /// Stops the group.
    pub async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            crate::warn!(shard = %self.shard(), %error, "the Raft core did not stop cleanly");
        }
    }

    /// Returns the group's state, for monitoring.
    pub fn state(&self) -> GroupState {
        let acked = self.leadership().and_then(|leadership| leadership.acked);
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let vote = &metrics.vote;
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        };
        let leader = vote.is_committed().then(|| leader_of(vote.leader_id()));

        let matched = metrics.replication.iter().flatten();
        let age_ms = |at: Instant| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let heard = metrics.heartbeat.iter().flatten();
        let heard =
            heard.filter_map(|(node, at)| Some((NodeId(*node), age_ms((*at)?.into_inner()))));
        GroupState {
            term: metrics.current_term,
            role,
            leader,
            voters: membership.voter_ids().map(NodeId).collect(),
            learners: membership.non_write_voter_ids().map(NodeId).collect(),
            matched: matched.map(|(node, id)| (NodeId(*node), index_of(*id))).collect_tree(),
            heard_ms: heard.collect_tree(),
            last_log: LogIndex(metrics.last_log_index.unwrap_or_default()),
            applied: index_of(metrics.last_applied),
            purged: index_of(metrics.purged),
            quorum_age_ms: acked.map(age_ms),
            failed: metrics.running_state.as_ref().err().map(ToString::to_string),
        }
    }
}

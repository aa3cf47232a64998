//! A Raft group as the rooms above see it.

pub(super) mod membership;
pub(super) mod start;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::{ClientWriteResult, VoteRequest};
use openraft::type_config::alias::{OneshotReceiverOf, VoteOf};
use openraft::{Instant as _, ReadPolicy, ServerState};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::start::StartOptions;
use super::checkpoint::make_checkpoint;
use super::checkpoint::throttle::Throttle;
use super::entry::{Applied, Member, Payload, TypeConfig, index_of, leader_of, raft_leader};
use super::replica::Replica;
use super::replica::state_machine::StateMachine;
use crate::collect::CollectTree;
use crate::ledger::{LeaderId, LogIndex, NodeId, ShardId};
use crate::peer::{Link, Network};
use crate::planted::{Fault, planted};
use crate::runtime::{self, Instant};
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
    /// Whoever changes the members, or hands leadership to one of them.
    pub(super) membership_lock: Arc<tokio::sync::Mutex<()>>,
}

/// What a group was started from, and needs again to compare and rebuild its state.
pub(super) struct GroupContext {
    pub(super) log: ShardLog,
    pub(super) page_worker: PageWorker,
    pub(super) network: Network,
    pub(super) options: StartOptions,
    /// Connections on which replicas compare digests, by node.
    pub(super) links: Mutex<BTreeMap<NodeId, Link>>,
    pub(super) electable: AtomicBool,
}

/// This node leads, as far as it knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// Term and node.
    pub id: LeaderId,
    /// When a quorum last acknowledged it: the moment at which the acknowledged messages were sent.
    pub acked: Option<Instant>,
}

/// Why a proposal was not applied here.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// It was certainly not appended.
    #[error("not appended: this node does not lead (the leader is {leader:?})")]
    NotAppended {
        /// Who leads, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// It may still commit.
    #[error("outcome unknown: {0}")]
    Unknown(String),
}

/// A proposal under way. Resolves when its entry is applied here or its fate is known not to come
/// this way; without a quorum it may never resolve.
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
            Err(_) => Err(ProposeError::Unknown("the Raft core has gone".to_owned())),
        })
    }
}

/// What part a replica plays.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// It leads.
    Leader,
    /// It follows and votes.
    Follower,
    /// It asks for votes.
    Candidate,
    /// It follows and does not vote.
    #[default]
    Learner,
    /// It is stopped.
    Stopped,
}

/// What a group's state is, for those who watch it.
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
    /// On the leader: how far each member has acknowledged.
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
    /// Why the group stopped, when it did.
    pub failed: Option<String>,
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

    /// Tells whether this node leads and when a quorum last acknowledged it.
    pub fn leadership(&self) -> Option<Leadership> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.vote.is_committed().then(|| metrics.vote.leader_id())?;
        // A leader that was restarted finds its vote as it was, and leads nobody.
        if id.node_id != metrics.id || metrics.state != ServerState::Leader {
            return None;
        }
        // A voter alone is its own quorum; nobody sends it acknowledgements.
        let voters = metrics.membership_config.membership().get_joint_config();
        let is_alone = voters.iter().all(|some| some.len() == 1 && some.contains(&metrics.id));
        let acked = metrics.last_quorum_acked.map(|at| at.into_inner());
        Some(Leadership {
            id: leader_of(id),
            acked: if is_alone { Some(runtime::now()) } else { acked },
        })
    }

    /// Tells who leads, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader.map(NodeId)
    }

    /// Tells whether the leader that this node follows was heard within this time.
    pub fn heard_leader_within(&self, time: Duration) -> bool {
        self.replica.leader_contact.within(time)
    }

    /// Hands an entry to the log under this very leadership and no other: one that came between
    /// would make "decided" mean something else to the caller. From the moment of the call its
    /// failure is unknown, unless the error says that it was not appended.
    ///
    /// # Errors
    ///
    /// [`ProposeError::Unknown`] when the Raft core has stopped.
    pub async fn propose(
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

    /// Waits until this replica has applied everything that was committed before the call, having
    /// asked a quorum whether this node still leads.
    ///
    /// # Errors
    ///
    /// Words, when it does not lead, or no quorum answered by the deadline.
    pub async fn read_index(&self, deadline: Instant) -> Result<(), String> {
        let policy =
            if planted(Fault::LeaseRead) { ReadPolicy::LeaseRead } else { ReadPolicy::ReadIndex };
        // Boxed: it is large, and a part of the future of every question, which seldom asks for it.
        let asked = Box::pin(self.raft.ensure_linearizable(policy));
        match runtime::timeout_at(deadline, asked).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(elapsed) => Err(elapsed.to_string()),
        }
    }

    /// Asks openraft to hand leadership to `node`. The caller has closed the gate before.
    ///
    /// # Errors
    ///
    /// Words, when the Raft core has stopped.
    pub async fn transfer_to(&self, node: NodeId) -> Result<(), String> {
        self.raft.trigger().transfer_leader(node.0).await.map_err(|fatal| fatal.to_string())
    }

    /// Ends this node's leadership of `term`, for whoever is elected next, also this node: gives
    /// its vote in the next term to `to`, as if that stood for it. A leader that was asked to hand
    /// over takes no entry any more, and cannot be elected again while it leads: if nobody else may
    /// stand it would lead for ever and grant nothing.
    ///
    /// # Errors
    ///
    /// Words, when the Raft core has stopped.
    pub async fn step_down(&self, term: u64, to: NodeId) -> Result<(), String> {
        let known = self.raft.with_raft_state(|state| state.log_ids.last().cloned()).await;
        let last_log_id = known.map_err(|fatal| fatal.to_string())?;
        let vote = VoteOf::<TypeConfig>::new(term + 1, to.0);
        let request = VoteRequest { vote, last_log_id, leadership_transfer: true };
        self.raft.vote(request).await.map(|_| ()).map_err(|error| error.to_string())
    }

    /// Lets this node stand for election, or not.
    pub fn set_electable(&self, electable: bool) {
        self.context.electable.store(electable, Ordering::Release);
        self.raft.runtime_config().elect(electable);
    }

    /// Tells whether this node may stand for election.
    pub fn is_electable(&self) -> bool {
        self.context.electable.load(Ordering::Acquire)
    }

    /// Founds the group with these voters. Founding it again with the same is no error.
    ///
    /// # Errors
    ///
    /// Words, when the members do not make a group or the core has stopped.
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

    /// Stands for election again as soon as a majority of a new group's members would vote.
    /// openraft stands at once, but the members begin one after the other: whom it asks too early
    /// it would ask again only after an election timeout. Asks beforehand whether they would vote,
    /// and less and less often, so that it does not overtake an election that is under way.
    async fn retry_first_election(self) {
        let mut every = self.context.options.heartbeat;
        while every < self.context.options.election_max {
            runtime::sleep(every).await;
            if self.leader().is_some() || self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            every *= 2;
        }
    }

    /// Makes a checkpoint, tells openraft of it, and purges the log behind the older one.
    ///
    /// # Errors
    ///
    /// What the page store said; the checkpoint that was current stays current.
    pub async fn checkpoint(&self) -> std::io::Result<LogPosition> {
        self.checkpoint_at(None).await
    }

    /// Makes a checkpoint as [`Group::checkpoint`] does, with rests while its node is busy: nobody
    /// waits for it.
    ///
    /// # Errors
    ///
    /// As [`Group::checkpoint`].
    pub async fn regular_checkpoint(&self) -> std::io::Result<LogPosition> {
        self.checkpoint_at(Some(&self.throttle)).await
    }

    async fn checkpoint_at(&self, throttle: Option<&Throttle>) -> std::io::Result<LogPosition> {
        let nothing = || std::io::Error::other("nothing is applied yet that could be kept");
        let cut_pages = self.context.options.cut_pages;
        let made = make_checkpoint(&self.replica, &self.checkpoints, cut_pages, throttle);
        let position = made.await?.ok_or_else(nothing)?;
        self.raft.trigger().snapshot().await.map_err(std::io::Error::other)?;
        self.purge().await.map_err(std::io::Error::other)?;
        Ok(position)
    }

    /// Purges the log up to the older of the two checkpoints, and not beyond one that is on its way
    /// to a member: it needs what follows.
    ///
    /// # Errors
    ///
    /// Words, when the core has stopped.
    pub async fn purge(&self) -> Result<(), String> {
        if let Some(limit) = self.checkpoints.purge_limit() {
            let kept = self.throttle.lowest_pin();
            let upto = kept.map_or(limit.index, |kept| kept.min(limit.index));
            let purge = self.raft.trigger().purge_log(upto.0).await;
            purge.map_err(|fatal| fatal.to_string())?;
        }
        Ok(())
    }

    /// Tells whether entries are applied that not both checkpoints cover. The log keeps them, and
    /// with them everything that the node's other shards have written since.
    pub fn holds_log_back(&self) -> bool {
        let covered = self.checkpoints.purge_limit().map(|at| at.index);
        self.replica.read().applied.map(|at| at.index) > covered
    }

    /// Makes a checkpoint and purges the log behind the older one, also when a member that is sent
    /// a checkpoint needs that log: it will be sent another.
    ///
    /// # Errors
    ///
    /// As [`Group::checkpoint`].
    pub async fn checkpoint_to_make_room(&self) -> std::io::Result<LogPosition> {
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
            tracing::warn!(shard = %self.shard(), %error, "the Raft core ended badly");
        }
    }

    /// Returns the group's state for those who watch it.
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
            learners: membership.learner_ids().map(NodeId).collect(),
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

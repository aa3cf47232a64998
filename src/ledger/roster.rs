//! The roster: which nodes the cluster has, what each is to be, and the operations that change it.
//!
//! It stands in the ledger of shard 0, in one page of its own, and every node has a replica of it.
//! It says what is *wanted*: the leader of each shard makes its shard's membership so, and the
//! leader of shard 0 takes an operation on to its next step when every shard has come that far. So
//! an operation outlives the node that drives it and the operator who asked for it.
//!
//! It is changed as a whole, by one who names the revision that he has read. What the ledger itself
//! promises, whoever asks: a node's id and an operation's are never given twice, a log uuid once
//! recorded never changes, a removed node stays removed, at most one operation runs, and the page
//! keeps its bounds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Ledger, NodeId, ShardId, UnixMs};

/// The shard whose ledger has the roster.
pub const ROSTER_SHARD: ShardId = ShardId(0);

/// The most nodes that are not removed.
pub const ROSTER_NODES_MAX: usize = 32;
/// Operations that have ended and are still remembered.
pub const ENDED_OPERATIONS_MAX: usize = 16;

/// The nodes of a cluster and what happens to them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// Counts its changes. 0: nobody has changed the membership since `cluster init`, and what
    /// the shards' memberships say is all there is.
    pub revision: u64,
    /// The id of the next node; never given twice.
    pub next_node: u64,
    /// The id of the next operation; never given twice.
    pub next_operation: u64,
    /// The nodes, the removed ones included.
    pub nodes: BTreeMap<NodeId, RosterNode>,
    /// Operations by their ids: all that have not ended, and the last that have.
    pub operations: BTreeMap<u64, NodeOperation>,
}

/// One node in the roster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RosterNode {
    /// What the node is to be.
    pub role: RosterRole,
    /// It is to lead nothing.
    pub drained: bool,
    /// Its log; zeros before its machine has come.
    pub log_uuid: [u8; 16],
    /// Where its peers reach it.
    pub peer_addr: String,
    /// Where services reach it.
    pub http_addr: String,
    /// Its region.
    pub region: String,
    /// Ledger time of its last change of role.
    pub since: UnixMs,
}

/// What a node is to be.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RosterRole {
    /// Its id is given, and its machine has not come yet.
    #[default]
    Invited,
    /// It follows every shard and does not vote.
    Learner,
    /// It votes in every shard.
    Voter,
    /// It is to be in no shard any more.
    Leaving,
    /// It is in no shard, and for good.
    Removed,
}

impl RosterRole {
    /// Tells whether the node is there: it has come, and was not removed.
    pub fn is_present(self) -> bool {
        matches!(self, RosterRole::Learner | RosterRole::Voter | RosterRole::Leaving)
    }
}

/// Something that an operator wants to become of the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeOperation {
    /// What it is to do.
    pub kind: OperationKind,
    /// The node that it is about; of a replacement the new one.
    pub node: NodeId,
    /// The node that a replacement takes out.
    pub replaces: Option<NodeId>,
    /// How it stands.
    pub state: OperationState,
    /// The step that it has come to.
    pub step: OperationStep,
    /// What holds it up, or how it ended, in words.
    pub note: String,
    /// The ticket of the machine that is to come.
    pub ticket: Option<Ticket>,
    /// Ledger time of its beginning.
    pub begun_at: UnixMs,
    /// Ledger time of its last step.
    pub changed_at: UnixMs,
}

/// What an operation is to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationKind {
    /// Brings a machine in, to vote.
    Add,
    /// Brings a machine in, to follow.
    AddLearner,
    /// Lets a learner vote.
    Promote,
    /// Takes the vote from a voter.
    Demote,
    /// Hands the leaderships of a node over and gives it none.
    Drain,
    /// Lets a drained node lead again.
    Undrain,
    /// Takes a node out for good.
    Remove,
    /// Brings a machine in and takes another node out.
    Replace,
}

/// How an operation stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperationState {
    /// It waits for its machine; others may run meanwhile.
    Waiting,
    /// Its machine has come; it runs when the one that runs has ended.
    Queued,
    /// It runs.
    Running,
    /// It is done.
    Done,
    /// It was given up.
    Cancelled,
}

impl OperationState {
    /// Tells whether nothing more will come of it.
    pub fn has_ended(self) -> bool {
        match self {
            OperationState::Waiting | OperationState::Queued | OperationState::Running => false,
            OperationState::Done | OperationState::Cancelled => true,
        }
    }
}

/// A step of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperationStep {
    /// The machine starts with its token and gets its id.
    AwaitMachine,
    /// Every shard's leader takes the node in as a learner.
    Learn,
    /// The node installs checkpoints and applies what it lacks.
    CatchUp,
    /// Every shard's leader gives the node its vote (and takes the replaced one's).
    Promote,
    /// The node's leaderships go to others.
    HandOver,
    /// Every shard's leader takes the node's vote.
    Demote,
    /// Every shard's leader forgets the node.
    Forget,
    /// The node is told that it was removed.
    Tell,
    /// Nothing is left to do.
    End,
}

/// What lets one machine in, once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The token's print under the cluster's secret: who reads the roster cannot join by it.
    pub print: u128,
    /// Ledger time from which on it lets nobody in.
    pub expires_at: UnixMs,
}

impl Roster {
    /// Returns the operation that runs.
    pub fn running(&self) -> Option<(u64, &NodeOperation)> {
        let mut all = self.operations.iter();
        let running = all.find(|(_, one)| one.state == OperationState::Running);
        running.map(|(id, one)| (*id, one))
    }

    /// Returns the nodes that are to be that, in the order of their ids.
    pub fn seated(&self, role: RosterRole) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes.iter().filter(move |(_, member)| member.role == role).map(|(id, _)| *id)
    }

    /// Returns the nodes that are there, in the order of their ids: not those that have not come
    /// yet, nor those that were removed.
    pub fn present(&self) -> impl Iterator<Item = (NodeId, &RosterNode)> + '_ {
        let there = self.nodes.iter().filter(|(_, member)| member.role.is_present());
        there.map(|(id, member)| (*id, member))
    }

    /// Forgets the oldest of the operations that have ended, beyond those that are remembered.
    pub fn forget_old(&mut self) {
        let ended = self.operations.iter().filter(|(_, one)| one.state.has_ended());
        let ended: Vec<u64> = ended.map(|(id, _)| *id).collect();
        let beyond = ended.len().saturating_sub(ENDED_OPERATIONS_MAX);
        for id in ended.into_iter().take(beyond) {
            self.operations.remove(&id);
        }
    }
}

impl Ledger {
    /// Returns the roster. Only shard 0 has one.
    pub fn roster(&self) -> &Roster {
        self.roster.get()
    }
}

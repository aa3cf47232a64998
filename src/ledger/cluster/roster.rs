//! The roster: the cluster's nodes, their desired roles, and the operations that change them.
//!
//! The roster is one page in the ledger of shard 0, which every node replicates. Each shard's
//! leader moves its membership towards the roster. The leader of shard 0 advances an operation when
//! all shards have completed the current step, so an operation survives the loss of the node or
//! client that started it.
//!
//! `SetRoster` replaces the whole roster and enforces these rules: node and operation ids are never
//! reused, a recorded log uuid never changes, a removed node stays removed, at most one operation
//! runs, and the roster fits its page.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Ledger, NodeId, ShardId, UnixMs};

/// The shard whose ledger has the roster.
pub const ROSTER_SHARD: ShardId = ShardId(0);

/// The maximum number of nodes that are not removed.
pub const ROSTER_NODES_MAX: usize = 32;
/// The number of finished operations that are kept.
pub const ENDED_OPERATIONS_MAX: usize = 16;

/// The nodes of a cluster and the operations on them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// The number of changes. At 0, the membership is unchanged since `cluster init`, and only the
    /// shards record it.
    pub revision: u64,
    /// The id of the next node; never reused.
    pub next_node: u64,
    /// The id of the next operation; never reused.
    pub next_operation: u64,
    /// The nodes, the removed ones included.
    pub nodes: BTreeMap<NodeId, RosterNode>,
    /// All unfinished operations and the most recent finished ones, by id.
    pub operations: BTreeMap<u64, NodeOperation>,
}

/// One node in the roster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RosterNode {
    /// The desired role of a node.
    pub role: RosterRole,
    /// Whether the node must not lead any shard.
    pub drained: bool,
    /// The uuid of the node's log; zeros until the node joins.
    pub log_uuid: [u8; 16],
    /// The address for peer connections.
    pub peer_addr: String,
    /// The address of the HTTP API.
    pub http_addr: String,
    /// The region.
    pub region: String,
    /// Ledger time of its last change of role.
    pub since: UnixMs,
}

/// The desired role of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RosterRole {
    /// The node has an id but has not joined yet.
    #[default]
    Invited,
    /// The node replicates every shard and does not vote.
    Learner,
    /// The node votes in every shard.
    Voter,
    /// The node is being removed from every shard.
    Leaving,
    /// The node is permanently removed.
    Removed,
}

impl RosterRole {
    /// Returns whether the node has joined and is not removed.
    pub fn is_present(self) -> bool {
        matches!(self, RosterRole::Learner | RosterRole::Voter | RosterRole::Leaving)
    }
}

/// A membership change that an operator has requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeOperation {
    /// The type of an operation.
    pub kind: OperationKind,
    /// The affected node; for a replacement, the new one.
    pub node: NodeId,
    /// The node that a replacement removes.
    pub replaces: Option<NodeId>,
    /// The state of an operation.
    pub state: OperationState,
    /// The current step.
    pub step: OperationStep,
    /// A description of the current obstacle or of the result.
    pub note: String,
    /// The ticket of the invited machine.
    pub ticket: Option<Ticket>,
    /// Ledger time of the start.
    pub begun_at: UnixMs,
    /// Ledger time of its last step.
    pub changed_at: UnixMs,
}

/// The type of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationKind {
    /// Adds a voter.
    Add,
    /// Adds a learner.
    AddLearner,
    /// Lets a learner vote.
    Promote,
    /// Turns a voter into a learner.
    Demote,
    /// Moves all leadership away from a node and keeps it away.
    Drain,
    /// Lets a drained node lead again.
    Undrain,
    /// Removes a node permanently.
    Remove,
    /// Adds one node and removes another.
    Replace,
}

/// The state of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperationState {
    /// The operation waits for its machine to join. Others may run meanwhile.
    Waiting,
    /// The machine has joined. The operation waits for the running one to end.
    Queued,
    /// The operation is running.
    Running,
    /// The operation has completed.
    Done,
    /// The operation was cancelled.
    Cancelled,
}

impl OperationState {
    /// Returns whether the operation is done or cancelled.
    pub fn has_ended(self) -> bool {
        matches!(self, OperationState::Done | OperationState::Cancelled)
    }
}

/// A step of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperationStep {
    /// The machine starts with its token and gets its id.
    AwaitMachine,
    /// Every shard adds the node as a learner.
    Learn,
    /// The node installs checkpoints and applies missing entries.
    CatchUp,
    /// Every shard makes the node a voter, and demotes a replaced node.
    Promote,
    /// The node's leaderships go to others.
    HandOver,
    /// Every shard demotes the node to a learner.
    Demote,
    /// Every shard removes the node from its membership.
    Forget,
    /// The cluster notifies the node of its removal.
    Tell,
    /// Nothing is left to do.
    End,
}

/// A single-use permission for one machine to join.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The token's hash, keyed with the cluster's secret. Reading it is not enough to join.
    pub print: u128,
    /// The ledger time at which the ticket expires.
    pub expires_at: UnixMs,
}

impl Roster {
    /// Returns the operation that runs.
    pub fn running(&self) -> Option<(u64, &NodeOperation)> {
        let mut all = self.operations.iter();
        let running = all.find(|(_, one)| one.state == OperationState::Running);
        running.map(|(id, one)| (*id, one))
    }

    /// Returns the nodes with this role, ordered by id.
    pub fn seated(&self, role: RosterRole) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes.iter().filter(move |(_, member)| member.role == role).map(|(id, _)| *id)
    }

    /// Returns the nodes that have joined and are not removed, ordered by id.
    pub fn present(&self) -> impl Iterator<Item = (NodeId, &RosterNode)> + '_ {
        let there = self.nodes.iter().filter(|(_, member)| member.role.is_present());
        there.map(|(id, member)| (*id, member))
    }

    /// Drops the oldest finished operations beyond [`ENDED_OPERATIONS_MAX`].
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

//! The nodes of a cluster, the operations that change them, and the shards, on the wire.

use serde::{Deserialize, Serialize};

use super::cluster::{ClusterSettings, Member, SchemaRange};
use super::time::Timestamp;

/// The nodes of the cluster (`GET /admin/v1/nodes`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeList {
    /// The schema version that the cluster writes.
    #[serde(default)]
    pub schema_version: u16,
    /// The nodes, the removed ones included.
    pub nodes: Vec<NodeSeat>,
    /// Unfinished operations, and the most recently finished ones.
    pub operations: Vec<NodeOperation>,
}

/// A node in the roster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeSeat {
    /// The node's id, which is never reused.
    pub id: u64,
    /// `invited`, `joining` (a member of some shards), `learner`, `promoting`, `voter`, `draining`,
    /// `drained`, `leaving` or `removed`.
    pub state: String,
    /// The node's HTTP address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub http_addr: String,
    /// The node's peer address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub peer_addr: String,
    /// The region's name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub region: String,
    /// Whether the node responded to this poll.
    pub answers: bool,
    /// The shards that the node leads.
    pub leads: Vec<u16>,
    /// The shards in which the node votes.
    pub votes: Vec<u16>,
    /// The largest lag of the node's replicas behind the commit index, in entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub lag: Option<u64>,
    /// The time at which the node entered its current role.
    pub since: Timestamp,
    /// The schema versions that the node reads, if it responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub reads_schema: Option<SchemaRange>,
}

/// A membership operation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeOperation {
    /// The unique id.
    pub id: u64,
    /// `add`, `add-learner`, `promote`, `demote`, `drain`, `undrain`, `remove` or `replace`.
    pub kind: String,
    /// The affected node; for a replacement, the new node.
    pub node: u64,
    /// The node that is being replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub replaces: Option<u64>,
    /// `waiting` (for its machine), `queued`, `running`, `done` or `cancelled`.
    pub state: String,
    /// The steps, in order.
    pub steps: Vec<OperationStep>,
    /// The result, or the latest status message.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
    /// The start time of the operation.
    pub begun_at: Timestamp,
    /// The start time of the latest step.
    pub changed_at: Timestamp,
    /// The expiry time of the join token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub token_expires_at: Option<Timestamp>,
}

/// A step of an operation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OperationStep {
    /// `await-machine`, `learn`, `catch-up`, `promote`, `hand-over`, `demote`, `forget` or `tell`.
    pub step: String,
    /// A description of the step.
    pub title: String,
    /// `done`, `running` or `to-come`.
    pub state: String,
    /// The step's progress, or the reason why it is blocked.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

/// Operations (`GET /admin/v1/operations`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OperationList {
    /// Unfinished operations, and the most recently finished ones.
    pub operations: Vec<NodeOperation>,
}

/// An accepted membership change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeChange {
    /// The operation.
    pub operation: NodeOperation,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
    /// The single-use join token for the new machine. It is shown only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub token: Option<String>,
}

/// The plan of a membership change (`?dry_run=true`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodePlan {
    /// The steps, in order.
    pub steps: Vec<String>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

/// A change that completed immediately.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeDone {
    /// A description of the change.
    pub done: String,
}

/// Requests a join token for a new machine (`POST /admin/v1/nodes`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AddNode {
    /// Whether the node stays a non-voting learner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub learner: Option<bool>,
    /// The token's lifetime in ms; one hour by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1_000, maximum = 604_800_000)
    )]
    pub valid_ms: Option<u64>,
    /// Restricts the token to machines of this region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, min_length = 1, max_length = 255))]
    pub region: Option<String>,
}

/// Requests a join token for a machine that replaces a node (`POST /admin/v1/nodes/{id}/replace`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReplaceNode {
    /// The token's lifetime in ms; one hour by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "openapi",
        schema(nullable = false, minimum = 1_000, maximum = 604_800_000)
    )]
    pub valid_ms: Option<u64>,
}

/// Transfers a shard's leadership (`POST /admin/v1/shards/{shard}/leader`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MoveLeader {
    /// The new leader; by default any voter that can win the election.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, minimum = 1))]
    pub node: Option<u64>,
}

/// An invitation for a running, empty node (`POST /admin/v1/invitation`).
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct JoinInvitation {
    /// The token of `holdfast node add`.
    #[cfg_attr(feature = "openapi", schema(min_length = 1, max_length = 255))]
    pub token: String,
}

/// A new machine's request to join (`POST /admin/v1/join`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Join {
    /// The token of `holdfast node add`.
    pub token: String,
    /// The id of the node's log: 16 random bytes in hex.
    #[cfg_attr(feature = "openapi", schema(min_length = 32, max_length = 32))]
    pub log_uuid: String,
    /// The node's peer address.
    pub peer_addr: String,
    /// The node's HTTP address.
    pub http_addr: String,
    /// The region's name.
    pub region: String,
    /// The newest schema version that the node reads; 1 when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false, minimum = 1))]
    pub schema_newest: Option<u16>,
}

/// The response to a successful join.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Joined {
    /// The cluster id.
    pub cluster_id: String,
    /// The unique id.
    pub node: u64,
    /// The operation that adds the node.
    pub operation: u64,
    /// The cluster's fixed settings.
    pub settings: ClusterSettings,
    /// The members, including the new node.
    pub members: Vec<Member>,
}

/// The shards as reported by their leaders (`GET /admin/v1/shards`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ShardList {
    /// The shards.
    pub shards: Vec<ShardMembers>,
}

/// A shard and its replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ShardMembers {
    /// The shard.
    pub shard: u16,
    /// The leader, if it has a fresh quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub leader: Option<u64>,
    /// The preferred leader. Leadership returns to this node once it has caught up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub preferred: Option<u64>,
    /// The voting members.
    pub voters: Vec<u64>,
    /// The non-voting members.
    pub learners: Vec<u64>,
    /// Whether a change of the voters is under way.
    pub changing: bool,
    /// The last index that is committed.
    pub committed: u64,
    /// The replicas that answered.
    pub replicas: Vec<ReplicaOf>,
}

/// One replica of a shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReplicaOf {
    /// The node.
    pub node: u64,
    /// The last index applied.
    pub applied: u64,
    /// The index of the replica's newest checkpoint.
    pub checkpoint: u64,
}

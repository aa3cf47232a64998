//! The cluster as operators see it, and the two steps of `cluster init`, on the wire.

use serde::{Deserialize, Serialize};

use super::time::Timestamp;

/// The cluster as one node sees it (`GET /admin/v1/cluster`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Cluster {
    /// The cluster's id in hex; absent before `cluster init`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub cluster_id: Option<String>,
    /// The id of the answering node; 0 if it has none.
    pub node: u64,
    /// The node's configured name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub name: Option<String>,
    /// The node's HTTP address.
    #[serde(default)]
    pub http_addr: String,
    /// The node's data directory.
    #[serde(default)]
    pub data_dir: String,
    /// The members known to the node.
    pub nodes: Vec<Node>,
    /// The node's shards.
    pub shards: Vec<Shard>,
    /// How many more nodes may fail before some shard has no quorum, as far as this node sees.
    pub failures_tolerated: u64,
    /// The version that the answering node runs.
    #[serde(default)]
    pub version: String,
    /// The schema version that the cluster writes, and those that the answering node reads.
    #[serde(default)]
    pub schema: Schema,
    /// The answering node's log and the disk under it.
    #[serde(default)]
    pub disk: NodeDisk,
    /// The node's clock compared with the other members' clocks.
    #[serde(default)]
    pub clock: NodeClock,
    /// The node's Raft timers, which are the same on every node.
    #[serde(default)]
    pub timers: NodeTimers,
    /// The faults that the node sees, the most severe first.
    #[serde(default)]
    pub troubles: Vec<Trouble>,
    /// The answering node's wall clock.
    pub wall_clock: Timestamp,
    /// The time since the node started, in ms.
    pub uptime_ms: u64,
    /// The reason why the node has stopped serving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub stopped: Option<String>,
}

/// The schema version: which kinds of entries and records the cluster writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Schema {
    /// The version that the cluster writes, as far as the answering node has applied it.
    pub active: u16,
    /// The versions that the answering node reads.
    pub reads: SchemaRange,
}

/// Schema versions that a node reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SchemaRange {
    /// The oldest supported version.
    pub oldest: u16,
    /// The newest supported version.
    pub newest: u16,
}

/// The severity of the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Service continues, but an operator should act.
    Warning,
    /// Part of the service is unavailable.
    Broken,
}

/// A fault report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Trouble {
    /// The severity of the fault.
    pub severity: Severity,
    /// The symptom.
    pub what: String,
    /// The impact.
    pub why: String,
    /// The remedy, with a command where possible.
    pub act: String,
}

/// A node's log and the disk under it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeDisk {
    /// Bytes that may still be written.
    pub free_bytes: u64,
    /// The size of the disk; 0 when it is not known.
    pub total_bytes: u64,
    /// The free space below which new holds are shed, in bytes.
    pub floor_bytes: u64,
    /// Whether new holds are shed for lack of space.
    pub full: bool,
    /// Whether the ballast file was released.
    pub ballast_released: bool,
    /// How long the log has been waiting for room, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub waits_for_room_ms: Option<u64>,
    /// The error that stopped the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub log_failed: Option<String>,
    /// The age of the oldest append that is not synced, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub oldest_unsynced_ms: Option<u64>,
    /// The median time of a sync of the log, in µs.
    pub sync_p50_us: u64,
    /// The 99th percentile of that time, in µs.
    pub sync_p99_us: u64,
}

/// The node's clock compared with the other members' clocks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeClock {
    /// Whether a majority of all members, the node included, agrees with this clock.
    pub agrees: bool,
    /// Whether the offset from a majority exceeds the limit. Such a node does not lead.
    pub wild: bool,
    /// The largest allowed offset, in ms.
    pub offset_ms_max: u64,
}

/// A node's Raft timers, in ms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NodeTimers {
    /// `raft.heartbeat_ms`
    pub heartbeat_ms: u64,
    /// `raft.election_min_ms`
    pub election_min_ms: u64,
    /// `raft.election_max_ms`
    pub election_max_ms: u64,
    /// `raft.pause_after_ms`
    pub pause_after_ms: u64,
}

/// A member of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Node {
    /// The unique id.
    pub id: u64,
    /// The node's HTTP address, as `host:port`.
    pub http_addr: String,
    /// The node's peer address.
    pub peer_addr: String,
    /// The region's name.
    pub region: String,
    /// Whether the member has responded in the last few seconds. True for the answering node.
    #[serde(default)]
    pub answers: bool,
    /// The member's clock minus the answering node's, in ms, if measured recently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub clock_offset_ms: Option<i64>,
    /// The shards that the member leads, as far as the answering node knows.
    pub leads: Vec<u16>,
    /// The member's largest lag in log entries over the shards that the answering node leads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub lag: Option<u64>,
}

/// A shard on the answering node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Shard {
    /// The shard.
    pub shard: u16,
    /// This replica's role: leader, follower, candidate, learner or stopped.
    pub role: String,
    /// The node that leads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub leader: Option<u64>,
    /// The preferred leader. Leadership returns to this node once it has caught up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub preferred: Option<u64>,
    /// The Raft term.
    pub term: u64,
    /// The voting members.
    pub voters: Vec<u64>,
    /// The non-voting members.
    pub learners: Vec<u64>,
    /// The last index in this replica's log.
    pub last_log: u64,
    /// The last index applied here.
    pub applied: u64,
    /// On the leader: how long ago a quorum last acknowledged it, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub quorum_age_ms: Option<u64>,
    /// How long ago this replica made or received its last checkpoint, in ms; absent when it has
    /// not since it started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub checkpoint_age_ms: Option<u64>,
    /// The reason why the shard is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub paused: Option<String>,
    /// The error that stopped this replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub failed: Option<String>,
}

/// Digests of one node's replicas (`GET /admin/v1/digest`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Digests {
    /// The node.
    pub node: u64,
    /// The node's shards.
    pub shards: Vec<Digest>,
}

/// The digest of one replica: equal on every replica at the same index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Digest {
    /// The shard.
    pub shard: u16,
    /// The index applied.
    pub applied: u64,
    /// The digest in hex.
    pub digest: String,
    /// Ledger time.
    pub ledger_now: Timestamp,
}

/// First step of `cluster init`: the identity that an empty node takes
/// (`POST /admin/v1/adopt`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Adopt {
    /// The cluster id: 16 random bytes in hex.
    #[cfg_attr(feature = "openapi", schema(min_length = 32, max_length = 32))]
    pub cluster_id: String,
    /// The node's id from now on.
    #[cfg_attr(feature = "openapi", schema(minimum = 1))]
    pub node: u64,
    /// The cluster's fixed settings.
    pub settings: ClusterSettings,
}

/// The settings that all replicas share for the life of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ClusterSettings {
    /// How many shards the cluster has.
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 256))]
    pub shards: u16,
    /// The key of the hold ids' tags, 16 random bytes in hex.
    #[cfg_attr(feature = "openapi", schema(min_length = 32, max_length = 32))]
    pub tag_key: String,
    /// The number of slots per bucket.
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 4_096))]
    pub slots: u16,
    /// The most due holds that one entry sweeps, beyond what its own commands need.
    #[cfg_attr(feature = "openapi", schema(minimum = 1, maximum = 100_000))]
    pub sweep_max: u32,
    /// How long a receipt outlives the greatest lifetime of its hold, in ms.
    #[cfg_attr(feature = "openapi", schema(minimum = 1))]
    pub receipt_retention_ms: u64,
    /// How long a sold hold keeps its record, in ms.
    #[cfg_attr(feature = "openapi", schema(minimum = 1))]
    pub sold_retention_ms: u64,
}

/// The response to `POST /admin/v1/adopt`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Adopted {
    /// The id of the node's log: 16 random bytes in hex.
    pub log_uuid: String,
    /// The node's peer address.
    pub peer_addr: String,
    /// The node's HTTP address.
    pub http_addr: String,
    /// The region's name.
    pub region: String,
}

/// Second step of `cluster init`: the members (`POST /admin/v1/begin`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Begin {
    /// The members.
    #[cfg_attr(feature = "openapi", schema(min_items = 1, max_items = 64))]
    pub members: Vec<Member>,
}

/// A member of a new cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// The unique id.
    #[cfg_attr(feature = "openapi", schema(minimum = 1))]
    pub node: u64,
    /// The id of the node's log: 16 random bytes in hex.
    #[cfg_attr(feature = "openapi", schema(min_length = 32, max_length = 32))]
    pub log_uuid: String,
    /// The node's peer address.
    pub peer_addr: String,
    /// The node's HTTP address.
    pub http_addr: String,
    /// The region's name.
    pub region: String,
}

/// The response to `POST /admin/v1/begin`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Begun {
    /// The number of members in the request.
    pub members: u64,
}

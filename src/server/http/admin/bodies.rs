//! The responses that show the cluster to an operator or to a new node.

use holdfast_client::api;
use holdfast_ledger::HomeRule;
use holdfast_ledger::cluster::access::AccessMark;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::health::alerts::NodeAlert;
use crate::http::health::history::HistoryReport;
use crate::http::health::restore::RestoreHealth;
use crate::http::health::tenants::TenantHealth;

/// The cluster as one node sees it (`GET /admin/v1/cluster`).
#[derive(Serialize, ToSchema)]
#[schema(as = Cluster)]
pub(crate) struct ClusterBody {
    /// The cluster's id in hex; absent before `cluster init`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cluster_id: Option<String>,
    /// A value in hex that a restore or a recovery keeps, although it changes `cluster_id`.
    /// Clusters with the same value have the same stock. Absent until the node runs its shards.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lineage: Option<String>,
    /// The id of the answering node; 0 if it has none.
    pub node: u64,
    /// The node's configured name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub name: Option<String>,
    /// The node's HTTP address.
    #[schema(required = false)]
    pub http_addr: String,
    /// The node's data directory.
    #[schema(required = false)]
    pub data_dir: String,
    /// The members known to the node.
    pub nodes: Vec<api::Node>,
    /// The node's shards.
    pub shards: Vec<api::Shard>,
    /// `tenant` if all items of a tenant share a shard, as in a shop; otherwise `item`.
    #[schema(value_type = String, pattern = "^(item|tenant)$", required = false)]
    pub homes: HomeRule,
    /// How many more nodes may fail before some shard has no quorum, as far as this node sees.
    pub failures_tolerated: u64,
    /// The version that the answering node runs.
    #[schema(required = false)]
    pub version: String,
    /// The schema version that the cluster writes, and those that the answering node reads.
    #[schema(required = false)]
    pub schema: api::Schema,
    /// How long this node has been able to read a later schema version than the cluster's, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub upgradable_for_ms: Option<u64>,
    /// The answering node's log and the disk under it.
    #[schema(required = false)]
    pub disk: api::NodeDisk,
    /// The node's clock compared with the other members' clocks.
    #[schema(required = false)]
    pub clock: api::NodeClock,
    /// The node's Raft timers, which are the same on every node.
    #[schema(required = false)]
    pub timers: api::NodeTimers,
    /// The faults that the node sees, the most severe first.
    #[schema(required = false)]
    pub troubles: Vec<NodeAlert>,
    /// The answering node's wall clock.
    pub wall_clock: api::Timestamp,
    /// The time since the node started, in ms.
    pub uptime_ms: u64,
    /// The age of the last backup that was reported to this node, in ms; absent if none was.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub backup_age_ms: Option<u64>,
    /// How late the next file of a following backup job is, in ms; absent after a week without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub backup_overdue_ms: Option<u64>,
    /// The answering node's resident memory, in bytes; absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub memory_resident_bytes: Option<u64>,
    /// The least of its machine's memory and its control group's limits, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub memory_limit_bytes: Option<u64>,
    #[doc = "The records that are kept only for a verdict or a whole order; absent if there \
             is none. They take memory, and count against no tenant's limit."]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub retained_records: Option<u64>,
    /// This node's files of each shard that has filed sales; absent if none has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<HistoryReport>,
    /// The first 32 tenants that have items, by name; absent if there is none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tenants: Vec<TenantHealth>,
    /// Present if a restore or a recovery has made this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub restore: Option<RestoreHealth>,
    /// The reason why the node has stopped serving.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stopped: Option<String>,
    /// True if this node listens beyond the loopback and requires no token; absent otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    // An alert instead would fail `holdfast status`.
    pub open_on_public_address: bool,
    /// True if this node listens beyond the loopback without `--insecure`; absent otherwise. The
    /// cluster cannot be opened then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub insists_on_tokens: bool,
}

/// The cluster as each member sees it. Only a node itself knows its disk and its version.
#[derive(Serialize, ToSchema)]
pub(crate) struct ClusterViews {
    /// This node's view, then those that arrived in time.
    #[schema(value_type = Vec<ClusterBody>)]
    pub views: Vec<serde_json::Value>,
}

/// First step of `cluster init`: the identity that an empty node takes
/// (`POST /admin/v1/adopt`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Adopt)]
pub struct AdoptBody {
    /// The cluster id: 16 random bytes in hex.
    #[schema(min_length = 32, max_length = 32)]
    pub cluster_id: String,
    /// The node's id from now on.
    #[schema(minimum = 1)]
    pub node: u64,
    /// The cluster's fixed settings.
    pub settings: api::ClusterSettings,
    /// The cluster's `cluster.homes`. The default is `item`.
    #[serde(skip_serializing_if = "HomeRule::is_implied")]
    #[schema(value_type = String, pattern = "^(item|tenant)$", required = false)]
    pub homes: HomeRule,
}

/// The response to a successful join.
#[derive(Serialize, ToSchema)]
#[schema(as = Joined)]
pub(crate) struct JoinedBody {
    /// The cluster id.
    pub cluster_id: String,
    /// The unique id.
    pub node: u64,
    /// The operation that adds the node.
    pub operation: u64,
    /// The cluster's fixed settings.
    pub settings: api::ClusterSettings,
    /// The cluster's `cluster.homes`, unless that is `item`.
    #[serde(skip_serializing_if = "HomeRule::is_implied")]
    #[schema(value_type = String, pattern = "^(item|tenant)$", required = false)]
    pub homes: HomeRule,
    /// The members, including the new node.
    pub members: Vec<api::Member>,
    /// The cluster's access revision and mode, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Object)]
    // It keeps the new node closed until the node has caught up.
    pub access: Option<AccessMark>,
}

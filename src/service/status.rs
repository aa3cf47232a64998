//! The status of a node, for `/readyz`, `/metrics`, `/admin/v1/cluster` and `holdfast status`.

use serde::{Deserialize, Serialize};

use crate::ledger::{NodeId, SchemaRange, SchemaVersion, UnixMs};
use crate::routing::MemberSpec;
use crate::shard::ShardStatus;
use crate::transfer::StockTraffic;

/// One node, as it sees itself and its cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The cluster in hex; `None` before `cluster init`.
    pub cluster_id: Option<String>,
    /// This node.
    pub node: NodeId,
    /// Where services reach it.
    pub http_addr: String,
    /// Its region.
    pub region: String,
    /// The directory of its data.
    pub data_dir: String,
    /// The members that this node knows, in the order of their ids.
    pub members: Vec<MemberSpec>,
    /// One for each shard, in order.
    pub shards: Vec<ShardStatus>,
    /// The write-ahead log.
    pub log: LogStatus,
    /// Why the node takes no part any more, when it does not.
    pub stopped: Option<String>,
    /// Whether its part has ended for good: it was removed from its cluster, or was wiped.
    pub ended_for_good: bool,
    /// Milliseconds since it started.
    pub uptime_ms: u64,
    /// Its wall clock.
    pub wall_clock: UnixMs,
    /// What people call it.
    pub name: Option<String>,
    /// Its wall clock beside those of the others.
    pub clocks: ClockStatus,
    /// How long it waits for the others.
    pub timers: Timers,
    /// Why this node does not stand for election, when it does not.
    pub abstains: Option<String>,
    /// Stock between the buckets of spread items.
    pub stock: StockTraffic,
    /// The schema version.
    pub schema: SchemaStatus,
}

/// The schema version that the cluster writes, and those that a node reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaStatus {
    /// What the cluster writes, as far as it has been applied here.
    pub active: SchemaVersion,
    /// What this node reads.
    pub reads: SchemaRange,
}

impl Default for SchemaStatus {
    fn default() -> SchemaStatus {
        let reads = SchemaRange::up_to(SchemaVersion::NEWEST);
        SchemaStatus { active: SchemaVersion::FIRST, reads }
    }
}

/// The write-ahead log of a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct LogStatus {
    /// Segment files.
    pub segments: u64,
    /// Bytes in them.
    pub bytes: u64,
    /// Syncs done.
    pub syncs: u64,
    /// Age of the oldest append that is not synced, in ms.
    pub oldest_unsynced_ms: Option<u64>,
    /// Why the log takes nothing any more, when it does not.
    pub failed: Option<String>,
    /// The median time of a sync, in µs.
    pub sync_p50_us: u64,
    /// The 99th percentile of the time of a sync, in µs.
    pub sync_p99_us: u64,
    /// The longest sync, in µs.
    pub sync_max_us: u64,
    /// Why the next segment could not be prepared or a dead one removed, when it could not.
    pub housekeeping: Option<String>,
    /// How long the log has been waiting for room on the disk, in ms; `None` when it does not.
    pub waits_for_room_ms: Option<u64>,
    /// Free bytes on its disk.
    pub disk_free_bytes: u64,
    /// The size of its disk, in bytes; zero when it is not known.
    pub disk_total_bytes: u64,
    /// The free bytes below which new places are shed.
    pub disk_floor_bytes: u64,
    /// The disk is full: new places are shed until there is room again.
    pub disk_full: bool,
    /// The ballast was given up and could not be taken back yet.
    pub ballast_released: bool,
}

/// How long a node waits for the others: the keys `[raft]` of its configuration, in ms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timers {
    /// Between two heartbeats.
    pub heartbeat: u64,
    /// The least before it stands for election.
    pub election_min: u64,
    /// The most before that, and how long it votes for nobody else after a leader's last word.
    pub election_max: u64,
    /// After which, as a leader without its quorum, it answers nothing from memory.
    pub pause_after: u64,
}

/// The wall clocks of the members, as this node sees them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClockStatus {
    /// Of each other member that answered lately: its clock minus this node's, in ms.
    pub offset_ms: Vec<(NodeId, i64)>,
    /// Whether a majority of all members, this node included, agrees within the bound.
    pub agrees: bool,
    /// Whether this node is further than the bound from a majority of all members: then it does not
    /// lead.
    pub wild: bool,
    /// The bound, in ms.
    pub offset_ms_max: u64,
    /// Members that have failed to answer several times in a row.
    pub silent: Vec<NodeId>,
}

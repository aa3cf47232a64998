//! The status of a node, for `/readyz`, `/metrics`, `/admin/v1/cluster` and `holdfast status`.

use holdfast_ledger::{NodeId, SchemaRange, SchemaVersion, UnixMs};
use serde::{Deserialize, Serialize};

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
    /// The address for HTTP clients.
    pub http_addr: String,
    /// The node's region.
    pub region: String,
    /// The data directory.
    pub data_dir: String,
    /// The members that this node knows, in the order of their ids.
    pub members: Vec<MemberSpec>,
    /// The status of each shard, ordered by id.
    pub shards: Vec<ShardStatus>,
    /// The write-ahead log.
    pub log: LogStatus,
    /// The reason why the node has stopped serving, if it has.
    pub stopped: Option<String>,
    /// Whether the node has left its cluster permanently, by removal or a wiped log.
    pub ended_for_good: bool,
    /// Milliseconds since the node started.
    pub uptime_ms: u64,
    /// The node's wall clock.
    pub wall_clock: UnixMs,
    /// The node's display name.
    pub name: Option<String>,
    /// The offsets of the other members' clocks.
    pub clocks: ClockStatus,
    /// The Raft timers.
    pub timers: Timers,
    /// The reason why the node does not stand for election, if any.
    pub abstains: Option<String>,
    /// Metrics of transfers between buckets.
    pub stock: StockTraffic,
    /// The schema version.
    pub schema: SchemaStatus,
}

/// The reason why a node does not stand for election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Abstention {
    /// An operator has drained the node.
    Drained,
    /// A running operation takes the node's vote.
    Demoted,
    /// A running operation removes or replaces the node.
    Removed,
    /// The node's disk or clock is faulty, or the node is stopping, as the message says.
    Unfit(String),
}

impl Abstention {
    /// Returns the text of [`NodeStatus::abstains`].
    pub(crate) fn message(&self) -> &str {
        match self {
            Abstention::Drained => "it is drained: `holdfast node undrain` lets it lead again",
            Abstention::Demoted => "it is being demoted: it will follow, without a vote",
            Abstention::Removed => "it is being removed from the cluster",
            Abstention::Unfit(why) => why,
        }
    }

    /// Inverts [`Abstention::message`], for a node that reports only a [`NodeStatus`].
    pub(crate) fn of_message(message: String) -> Abstention {
        let known = [Abstention::Drained, Abstention::Demoted, Abstention::Removed];
        known.into_iter().find(|it| it.message() == message).unwrap_or(Abstention::Unfit(message))
    }
}

/// The schema version that the cluster writes, and those that a node reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaStatus {
    /// The version that the cluster writes, as applied on this node.
    pub active: SchemaVersion,
    /// The versions that this node reads.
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
    /// The number of segment files.
    pub segments: u64,
    /// The size of all segments, in bytes.
    pub bytes: u64,
    /// The number of completed syncs.
    pub syncs: u64,
    /// Age of the oldest append that is not synced, in ms.
    pub oldest_unsynced_ms: Option<u64>,
    /// The reason why the log accepts no more writes, if any.
    pub failed: Option<String>,
    /// The median time of a sync, in µs.
    pub sync_p50_us: u64,
    /// The 99th percentile of the time of a sync, in µs.
    pub sync_p99_us: u64,
    /// The longest sync, in µs.
    pub sync_max_us: u64,
    /// The error from preparing the next segment or deleting an old one, if any.
    pub housekeeping: Option<String>,
    /// The time that the log has waited for disk space, in ms, if it is waiting.
    pub waits_for_room_ms: Option<u64>,
    /// Free bytes on the log's disk.
    pub disk_free_bytes: u64,
    /// The size of the log's disk in bytes, or zero if unknown.
    pub disk_total_bytes: u64,
    /// New placements are shed below this many free bytes.
    pub disk_floor_bytes: u64,
    /// Whether new placements are shed for lack of disk space.
    pub disk_full: bool,
    /// Whether the ballast file was released and has not been restored yet.
    pub ballast_released: bool,
}

/// The timers from the `[raft]` section of the configuration, in ms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timers {
    /// The heartbeat interval.
    pub heartbeat: u64,
    /// The minimum election timeout.
    pub election_min: u64,
    /// The maximum election timeout. A follower also refuses other candidates for this long after
    /// hearing from its leader.
    pub election_max: u64,
    /// The time without a quorum after which a leader stops answering from memory.
    pub pause_after: u64,
}

/// The wall clocks of the members, as this node sees them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClockStatus {
    /// Each recently reached member's clock minus this node's, in ms.
    pub offset_ms: Vec<(NodeId, i64)>,
    /// Whether a majority of all members, this node included, agrees within the bound.
    pub agrees: bool,
    /// Whether this node's clock is beyond the bound from a majority. Such a node does not lead.
    pub wild: bool,
    /// The bound, in ms.
    pub offset_ms_max: u64,
    /// Members that have failed to answer several times in a row.
    pub silent: Vec<NodeId>,
}

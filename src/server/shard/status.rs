//! The status and metrics of one shard.

use holdfast_ledger::{Figures, LeaderId, LogIndex, NodeId, PauseReason, ShardId, UnixMs};
use serde::{Deserialize, Serialize};

pub use crate::raft::Role;

/// One shard on this node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The shard.
    pub shard: ShardId,
    /// This replica's Raft role.
    pub role: Role,
    /// The current leadership, if known.
    pub leader: Option<LeaderId>,
    /// The preferred leader.
    pub preferred: Option<NodeId>,
    /// The number of handovers from this node to the preferred leader since startup.
    pub homecomings: u64,
    /// The Raft term.
    pub term: u64,
    /// The voting members.
    pub voters: Vec<NodeId>,
    /// The non-voting members.
    pub learners: Vec<NodeId>,
    /// On the leader: each follower's last acknowledged index.
    pub matched: Vec<(NodeId, LogIndex)>,
    /// The last index in this replica's log.
    pub last_log: LogIndex,
    /// The last index applied here.
    pub applied: LogIndex,
    /// The index up to which the log is purged.
    pub purged: LogIndex,
    /// On the leader: how long ago a quorum last acknowledged it, in ms.
    pub quorum_age_ms: Option<u64>,
    /// The reason why the shard is paused, as this node sees it.
    pub paused: Option<PauseReason>,
    /// Ledger time.
    pub ledger_now: UnixMs,
    /// The digest at `applied`, in hex.
    pub digest: String,
    /// The ledger's counters.
    pub figures: Figures,
    /// Metrics of the gate and the batcher.
    pub traffic: Traffic,
    /// The last checkpoint's index.
    pub checkpoint: LogIndex,
    /// The age in ms of the last checkpoint that this node made or received since startup.
    pub checkpoint_age_ms: Option<u64>,
    /// Bytes of the two page databases.
    pub checkpoint_bytes: u64,
    /// The number of failed checkpoints since startup.
    pub checkpoint_failures: u64,
    /// The error of the last checkpoint, if it failed.
    pub checkpoint_trouble: Option<String>,
    /// The error that stopped this replica, if any.
    pub failed: Option<String>,
    /// The comparison of digests between the replicas.
    pub digests: DigestStatus,
}

/// The results of digest comparisons on this node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DigestStatus {
    /// The number of successful comparisons that this node ran as leader.
    pub compared: u64,
    /// The log index of the last successful comparison.
    pub compared_at: LogIndex,
    /// Replicas found that differ from a majority, and comparisons without a majority.
    pub mismatches: u64,
    /// The number of times that this replica was rebuilt because it differed.
    pub rebuilt: u64,
    /// A description of the current problem, if any.
    pub trouble: Option<String>,
}

/// One shard's request metrics on this node since startup.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Traffic {
    /// Holds granted.
    pub granted: u64,
    /// Replays answered.
    pub replayed: u64,
    /// Refusals from the gate and the ledger, by problem slug.
    pub refused: Vec<(String, u64)>,
    /// Refusals and replays that were answered from memory, with nothing proposed.
    pub from_memory: u64,
    /// Requests answered `outcome-unknown`.
    pub unknown: u64,
    /// Requests refused because the shard was paused.
    pub paused: u64,
    /// Requests shed.
    pub shed: u64,
    /// Requests forwarded to the leader elsewhere.
    pub forwarded: u64,
    /// Commands proposed.
    pub commands: u64,
    /// Entries proposed.
    pub entries: u64,
    /// Requests waiting in the gate now.
    pub queued: u64,
    /// Keys in flight now.
    pub in_flight: u64,
    /// Requests parked now.
    pub parked: u64,
    /// The time from proposal to answer.
    pub commit_seconds: Histogram,
    /// The time to apply an entry.
    pub apply_seconds: Histogram,
    /// Commands per entry.
    pub batch_commands: Histogram,
}

/// A histogram with fixed bounds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Histogram {
    /// Ascending upper bounds. A last, infinite bound is implied.
    pub bounds: Vec<f64>,
    /// The non-cumulative count for each bound, including the implied one.
    pub counts: Vec<u64>,
    /// Sum of all values.
    pub sum: f64,
}

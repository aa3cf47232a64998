//! How a node and its shards are, for `/readyz`, `/metrics`, `/admin/v1/cluster` and `status`.

use serde::{Deserialize, Serialize};

use crate::ledger::{Figures, LeaderId, LogIndex, NodeId, PauseReason, ShardId, UnixMs};

pub use crate::raft::Role;

/// One shard on this node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The shard.
    pub shard: ShardId,
    /// This replica's part.
    pub role: Role,
    /// The leadership that it knows.
    pub leader: Option<LeaderId>,
    /// The node that is meant to lead it when all is well.
    pub preferred: Option<NodeId>,
    /// How often this node has handed the leadership to that one since its start.
    pub homecomings: u64,
    /// Its Raft term.
    pub term: u64,
    /// Who votes.
    pub voters: Vec<NodeId>,
    /// Who follows without a vote.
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
    /// Why the shard grants nothing now, as this node sees it.
    pub paused: Option<PauseReason>,
    /// Ledger time.
    pub ledger_now: UnixMs,
    /// The digest at `applied`, in hex.
    pub digest: String,
    /// Counts of the ledger.
    pub figures: Figures,
    /// Counts and times of the gate and the batcher.
    pub traffic: Traffic,
    /// The last checkpoint's index.
    pub checkpoint: LogIndex,
    /// How long ago this node made or received its last checkpoint, in ms; `None` when it has not
    /// since it started.
    pub checkpoint_age_ms: Option<u64>,
    /// Bytes of the two page databases.
    pub checkpoint_bytes: u64,
    /// Checkpoints that could not be made since the start.
    pub checkpoint_failures: u64,
    /// Why the last attempt at a checkpoint failed, when it did.
    pub checkpoint_trouble: Option<String>,
    /// Why this replica failed, when it did.
    pub failed: Option<String>,
    /// The comparison of digests between the replicas.
    pub digests: DigestStatus,
}

/// What the comparison of digests found on this node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DigestStatus {
    /// Comparisons in which this node, as leader, had a majority's word.
    pub compared: u64,
    /// The index of the last of them.
    pub compared_at: LogIndex,
    /// Replicas found that differ from a majority, and comparisons without a majority.
    pub mismatches: u64,
    /// Times that this replica was built anew because it differed.
    pub rebuilt: u64,
    /// What is wrong now, in words.
    pub trouble: Option<String>,
}

/// Counts since the start of one shard on this node, as leader.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Traffic {
    /// Holds granted.
    pub granted: u64,
    /// Replays answered.
    pub replayed: u64,
    /// Refusals by the word of the problem, from gate and ledger.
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
    /// Proposal to answer.
    pub commit_seconds: Histogram,
    /// Time that applying an entry took.
    pub apply_seconds: Histogram,
    /// Commands an entry.
    pub batch_commands: Histogram,
}

/// A histogram with fixed bounds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Histogram {
    /// Upper bounds, rising; an implicit one of infinity follows.
    pub bounds: Vec<f64>,
    /// How many fell at or below each bound and above the one before; one more than bounds.
    pub counts: Vec<u64>,
    /// Sum of all values.
    pub sum: f64,
}

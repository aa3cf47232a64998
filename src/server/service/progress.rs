//! Whether a node keeps pace: its replicas, its commits, its links and its process.
//!
//! These facts complete the released `NodeStatus`, which cannot grow.

use std::time::Duration;

use holdfast_ledger::{NodeId, ShardId, UnixMs};

use crate::config::NodeConfig;
use crate::shard::leadership::FitnessSurvey;
use crate::shard::{ShardHandle, TimeError};

/// One node's progress, as it sees it.
#[derive(Debug, Clone, Default)]
pub struct NodeProgress {
    pub(crate) shards: Vec<ShardProgress>,
    pub(crate) links: FitnessSurvey,
    pub(crate) peer_timeouts: PeerTimeouts,
    pub(crate) unresolved: Vec<UnresolvedName>,
    pub(crate) departure: Option<Departure>,
    /// When the node first ran this build, if its cluster then had an older schema version.
    pub(crate) upgradable_since: Option<UnixMs>,
    /// The free bytes that end a shortage of disk space.
    pub(crate) free_bytes_to_recover: u64,
    /// `None` if the file system has no fixed number of them.
    pub(crate) inodes: Option<Inodes>,
    pub(crate) memory_shortage: Option<MemoryShortage>,
}

impl NodeProgress {
    /// Returns the worst error of each time among the shards that the node leads.
    pub(crate) fn time_error(&self) -> TimeError {
        let errors = || self.shards.iter().filter_map(|shard| shard.time_error);
        let worst = |of: fn(TimeError) -> i64| errors().map(of).max_by_key(|ms| ms.unsigned_abs());
        TimeError {
            ledger_ms: worst(|error| error.ledger_ms).unwrap_or(0),
            calendar_ms: worst(|error| error.calendar_ms).unwrap_or(0),
            is_disputed: errors().any(|error| error.is_disputed),
        }
    }
}

/// The reason why a node has left its cluster for good.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Departure {
    Removed,
    /// It lacks writes that it acknowledged.
    LostWrites,
    /// Its files were removed or replaced while it ran.
    LostFiles,
}

/// The files that the data directory's file system can still create.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Inodes {
    pub(crate) free: u64,
    /// The number that ends a shortage.
    pub(crate) to_recover: u64,
}

/// The figures of a node that refuses new orders for lack of memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemoryShortage {
    pub(crate) used_bytes: u64,
    pub(crate) limit_bytes: u64,
    /// The used memory below which the shortage ends.
    pub(crate) ends_below_bytes: u64,
}

/// The timeouts of `[peer]` that a slow link can exceed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PeerTimeouts {
    pub(crate) connect_ms: u64,
    pub(crate) handshake_ms: u64,
    pub(crate) tcp_user_ms: u64,
}

impl PeerTimeouts {
    pub(crate) fn of(config: &NodeConfig) -> PeerTimeouts {
        PeerTimeouts {
            connect_ms: config.peer.connect_timeout_ms,
            handshake_ms: config.peer.handshake_timeout_ms,
            tcp_user_ms: config.peer.tcp_user_timeout_ms,
        }
    }
}

/// A member's address that the resolver cannot look up.
#[derive(Debug, Clone)]
pub(crate) struct UnresolvedName {
    pub(crate) peer_addr: String,
    pub(crate) why: String,
}

/// One replica's progress.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ShardProgress {
    pub(crate) shard: ShardId,
    /// The committed entries that a follower lacks, unless that is its usual lag.
    pub(crate) entries_behind: Option<u64>,
    /// How long the oldest proposal of a leader has waited for its commit. Zero on a follower,
    /// and without a fresh quorum.
    pub(crate) commit_wait: Duration,
    /// A node that has led without entries that this replica has applied.
    pub(crate) forked_leader: Option<NodeId>,
    /// Only a leader reports this.
    pub(crate) time_error: Option<TimeError>,
}

impl ShardProgress {
    pub(crate) fn of(shard: &ShardHandle) -> ShardProgress {
        let forked_leader = shard.group().fork.leadership().map(|leadership| leadership.node);
        let idle =
            ShardProgress { shard: shard.shard(), forked_leader, ..ShardProgress::default() };
        if shard.fence.is_stale() {
            // The others may have elected a leader that sells. If not, the pause is the finding.
            idle
        } else if shard.is_leader() {
            let time_error = shard.time_check.error(&shard.replica().read());
            ShardProgress { commit_wait: shard.meter.commit_wait(), time_error, ..idle }
        } else {
            ShardProgress { entries_behind: shard.replica().entries_behind(), ..idle }
        }
    }
}

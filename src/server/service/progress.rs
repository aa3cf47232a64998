//! Whether a node keeps pace: its replicas, its commits, its links and its process.
//!
//! These facts complete the released `NodeStatus`, which cannot grow.

use std::time::Duration;

use holdfast_ledger::{NodeId, ShardId};

use crate::config::NodeConfig;
use crate::shard::ShardHandle;
use crate::shard::leadership::FitnessSurvey;

/// One node's progress, as it sees it.
#[derive(Debug, Clone, Default)]
pub struct NodeProgress {
    pub(crate) shards: Vec<ShardProgress>,
    pub(crate) links: FitnessSurvey,
    pub(crate) peer_timeouts: PeerTimeouts,
    pub(crate) unresolved: Vec<UnresolvedName>,
    /// Whether the node has stopped for good, because it lacks writes that it acknowledged.
    pub(crate) has_lost_writes: bool,
    /// The free bytes that end a shortage of disk space.
    pub(crate) free_bytes_to_recover: u64,
    pub(crate) memory_shortage: Option<MemoryShortage>,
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
            ShardProgress { commit_wait: shard.meter.commit_wait(), ..idle }
        } else {
            ShardProgress { entries_behind: shard.replica().entries_behind(), ..idle }
        }
    }
}

//! The configuration of the background duties.

use std::time::Duration;

use holdfast_ledger::NodeId;

/// The thresholds and intervals of a shard's background duties.
#[derive(Debug, Clone, Copy)]
pub struct MaintenanceConfig {
    /// A checkpoint is due after this many bytes of log.
    pub checkpoint_log_bytes: u64,
    /// A checkpoint is due after this many commands.
    pub checkpoint_commands: u64,
    /// A checkpoint is due after this time, unless both existing checkpoints cover every change.
    pub checkpoint_every: Duration,
    /// Replicas are compared this often while anything changes.
    pub compare_every: Duration,
    /// Leadership moves to its preferred node at most this often.
    pub prefer_every: Duration,
    /// This node.
    pub own: NodeId,
}

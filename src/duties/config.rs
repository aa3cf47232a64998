//! The configuration of the background duties.

use std::time::Duration;

use crate::ledger::NodeId;

/// What a steward goes by.
#[derive(Debug, Clone, Copy)]
pub struct MaintenanceConfig {
    /// A checkpoint is due after so many bytes of log.
    pub checkpoint_log_bytes: u64,
    /// A checkpoint is due after so many commands.
    pub checkpoint_commands: u64,
    /// A checkpoint is due after so long with a change that not both of the last two cover.
    pub checkpoint_every: Duration,
    /// Replicas are compared this often while anything changes.
    pub compare_every: Duration,
    /// Leadership moves to its preferred node at most this often.
    pub prefer_every: Duration,
    /// This node.
    pub own: NodeId,
}

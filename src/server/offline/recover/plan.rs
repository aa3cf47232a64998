//! The description of a recovery for its operator, and the operator's overrides.

use std::path::Path;

use holdfast_ledger::{ItemName, LeaderId, Ledger, LogIndex, NodeId, ShardId};
use serde::Serialize;

use super::{RetiredDirectory, Voters};
use crate::storage::LogPosition;

/// The recovered state of one shard.
#[derive(Debug, Clone, Serialize)]
pub struct RecoveredShard {
    /// The shard.
    pub shard: ShardId,
    /// The directory with the most advanced state.
    pub from: String,
    /// The index of the checkpoint from which the log was replayed.
    pub checkpoint: Option<u64>,
    /// The last recovered index. Later entries on other nodes are lost.
    pub last: u64,
    /// The leadership that wrote it.
    pub leader: LeaderId,
    /// Ledger time at that index, in Unix ms. Writes acknowledged later may be missing.
    pub ledger_now_ms: u64,
    /// The number of items whose home is this shard.
    pub items: usize,
    /// Units held.
    pub held: u64,
    /// Units sold.
    pub sold: u64,
}

impl RecoveredShard {
    /// Describes a ledger that was read `from` a path, up to the entry at `last`.
    pub(super) fn of(
        ledger: &Ledger,
        shard: ShardId,
        from: &Path,
        last: LogPosition,
    ) -> RecoveredShard {
        let figures = ledger.figures();
        RecoveredShard {
            shard,
            from: from.display().to_string(),
            checkpoint: None,
            last: last.index.0,
            leader: last.leader,
            ledger_now_ms: ledger.now().0,
            items: ledger.stock_items().filter(|entry| entry.is_home).count(),
            held: figures.units_held,
            sold: figures.units_sold,
        }
    }

    /// Returns the last recovered position.
    pub(super) fn end(&self) -> LogPosition {
        LogPosition { leader: self.leader, index: LogIndex(self.last) }
    }
}

/// An item that needs an operator's decision before it is resumed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ItemWarning {
    /// The tenant.
    pub tenant: String,
    /// The item id.
    pub item: String,
    /// Units that are held and sold beyond its total.
    pub units_over: u64,
    /// The problem and its remedy.
    pub why: String,
}

impl ItemWarning {
    pub(super) fn new(name: &ItemName, units_over: u64, why: String) -> ItemWarning {
        ItemWarning { tenant: name.tenant.clone(), item: name.item.clone(), units_over, why }
    }
}

/// The state that a recovery would preserve.
#[derive(Debug, Clone, Serialize)]
pub struct RecoveryPlan {
    /// The cluster id, in hex.
    pub cluster_id: String,
    /// The members recorded in the directories.
    pub members: Vec<u64>,
    /// The nodes whose directories were given.
    pub given: Vec<u64>,
    /// The shards, in order.
    pub shards: Vec<RecoveredShard>,
    /// The number of items that the recovery pauses.
    pub paused: usize,
    /// The items that need an operator's decision.
    pub doubts: Vec<ItemWarning>,
    /// Directories retired by an earlier recovery.
    pub given_up: Vec<RetiredDirectory>,
    /// The voters, and whether a majority survives.
    pub voters: Voters,
}

/// Operator overrides for the safety checks of a recovery.
#[derive(Debug, Clone, Copy, Default)]
pub struct RecoverOverrides {
    /// The cluster previously recovered from these directories is permanently gone.
    pub again: bool,
    /// Recover even though a majority of the old cluster survives.
    pub despite_majority: bool,
}

/// The cluster that a recovery created.
#[derive(Debug, Clone, Serialize)]
pub struct RecoveredCluster {
    /// The new cluster id, in hex.
    pub cluster_id: String,
    /// The cluster's only node.
    pub node: NodeId,
    /// The new data directory.
    pub dir: String,
}

//! The tenants that are deleted, or once were. Stored on shard 0 from schema version 12 on.
//!
//! A deleted tenant's name stays barred, because a late callback would find its order missing, and
//! refund it. The order of fields and variants is part of the format.

use serde::{Deserialize, Serialize};

use crate::ShardId;
use crate::events::{EventCursor, EventPosition};

/// The most names that were ever deleted.
pub(crate) const REMOVALS_MAX: usize = 65_536;

/// The state of a name that a deletion has concerned.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantRemoval {
    pub tenant: String,
    pub stage: TenantStage,
    /// The end of the events of the name's last deleted owner.
    pub hidden_until: Option<EventCursor>,
}

/// Only an open tenant gets answers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TenantStage {
    #[default]
    Open,
    /// Nothing is erased yet. The deletion checks what the last calls have left.
    Blocked,
    Deleted,
}

impl TenantRemoval {
    /// Returns whether the events of a log entry belong to a deleted owner of the name.
    pub fn hides(&self, cluster: u32, shard: ShardId, index: u64) -> bool {
        self.stage == TenantStage::Deleted || index <= self.hidden_end(cluster, shard).index
    }

    /// Returns the point after which a shard's events belong to the name's present owner. The
    /// events of a restored or regrouped cluster begin anew.
    pub fn hidden_end(&self, cluster: u32, shard: ShardId) -> EventPosition {
        let cursor = self.hidden_until.as_ref().filter(|cursor| cursor.cluster == cluster);
        cursor.and_then(|it| it.shards.get(usize::from(shard.0))).copied().unwrap_or_default()
    }
}

//! A node's view of its cluster (`GET /admin/v1/cluster`), as far as the command line reads it.
//!
//! The client's `api::Cluster` is released, so it lacks the newer members.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::alert::StatusAlert;
use crate::cli::response::decode;
use crate::client::{CallError, Client};
use crate::server::ledger::HomeRule;

/// The cluster as one node sees it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct NodeView {
    pub(in crate::cli) cluster_id: Option<String>,
    /// 0 if the node is empty.
    pub(in crate::cli) node: u64,
    pub(in crate::cli) name: String,
    pub(in crate::cli) http_addr: String,
    pub(in crate::cli) data_dir: Option<String>,
    pub(in crate::cli) version: String,
    pub(in crate::cli) stopped: Option<String>,
    pub(in crate::cli) nodes: Vec<MemberView>,
    pub(in crate::cli) shards: Vec<ShardView>,
    pub(in crate::cli) homes: HomeRule,
    pub(in crate::cli) schema: SchemaView,
    pub(in crate::cli) disk: DiskView,
    pub(in crate::cli) clock: ClockView,
    /// By name, so that the timers of newer nodes are compared too.
    pub(in crate::cli) timers: BTreeMap<String, Value>,
    pub(in crate::cli) troubles: Vec<StatusAlert>,
    pub(in crate::cli) backup_age_ms: Option<u64>,
    pub(in crate::cli) backup_overdue_ms: Option<u64>,
    pub(in crate::cli) memory_resident_bytes: Option<u64>,
    pub(in crate::cli) memory_limit_bytes: Option<u64>,
    pub(in crate::cli) retained_records: Option<u64>,
    pub(in crate::cli) tenants: Vec<TenantView>,
    pub(in crate::cli) restore: Option<RestoreView>,
    pub(in crate::cli) open_on_public_address: bool,
    /// The body as the node sent it.
    #[serde(skip)]
    pub(in crate::cli) raw: Value,
    /// No node reports these: a poll adds them to the view that it shows.
    #[serde(skip)]
    pub(in crate::cli) unknown_nodes: Vec<UnknownNode>,
}

impl NodeView {
    pub(in crate::cli) async fn fetch(client: &Client) -> Result<NodeView, CallError> {
        NodeView::read(client.get("/admin/v1/cluster").await?.body)
    }

    pub(in crate::cli) fn read(raw: Value) -> Result<NodeView, CallError> {
        let view: NodeView = decode(&raw)?;
        Ok(NodeView { raw, ..view })
    }

    pub(in crate::cli) fn takes_part(&self) -> bool {
        self.cluster_id.is_some() && self.stopped.is_none()
    }

    /// Describes each shard that cannot grant.
    pub(in crate::cli) fn unavailable_shards(&self) -> Vec<String> {
        let message = |it: &ShardView| Some(format!("shard {} {}", it.shard, it.outage()?));
        self.shards.iter().filter_map(message).collect()
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct MemberView {
    pub(in crate::cli) id: u64,
    pub(in crate::cli) http_addr: String,
    pub(in crate::cli) region: String,
    pub(in crate::cli) leads: Vec<u16>,
    pub(in crate::cli) lag: Option<u64>,
    pub(in crate::cli) clock_offset_ms: Option<i64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct ShardView {
    pub(in crate::cli) shard: u16,
    pub(in crate::cli) leader: Option<u64>,
    pub(in crate::cli) preferred: Option<u64>,
    pub(in crate::cli) voters: Vec<u64>,
    pub(in crate::cli) applied: Option<u64>,
    pub(in crate::cli) quorum_age_ms: Option<u64>,
    pub(in crate::cli) checkpoint_age_ms: Option<u64>,
    pub(in crate::cli) paused: Option<String>,
}

impl ShardView {
    /// Returns the reason why the shard cannot grant, if any.
    pub(super) fn outage(&self) -> Option<String> {
        match self.leader {
            None => Some("has no leader".to_owned()),
            Some(_) => self.paused.as_ref().map(|reason| format!("is paused ({reason})")),
        }
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct SchemaView {
    pub(in crate::cli) active: Option<u64>,
    pub(in crate::cli) reads: ReadableSchemas,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct ReadableSchemas {
    pub(in crate::cli) oldest: Option<u64>,
    pub(in crate::cli) newest: Option<u64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct DiskView {
    pub(in crate::cli) free_bytes: Option<u64>,
    pub(in crate::cli) total_bytes: Option<u64>,
    pub(in crate::cli) full: bool,
    pub(in crate::cli) waits_for_room_ms: Option<u64>,
    pub(in crate::cli) log_failed: Option<String>,
    pub(in crate::cli) oldest_unsynced_ms: Option<u64>,
    pub(in crate::cli) sync_p50_us: Option<u64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct ClockView {
    pub(in crate::cli) offset_ms_max: Option<u64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct TenantView {
    pub(in crate::cli) tenant: String,
    pub(in crate::cli) lacks_seller: bool,
    pub(in crate::cli) at_holds_limit: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct RestoreView {
    pub(in crate::cli) age_ms: u64,
    /// The webhooks whose cursor belongs to the lost cluster.
    pub(in crate::cli) webhooks: Vec<TenantWebhook>,
    /// The first tenants whose order books are paused.
    pub(in crate::cli) books: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct TenantWebhook {
    pub(in crate::cli) tenant: String,
    pub(in crate::cli) name: String,
    pub(in crate::cli) undelivered_since: Option<String>,
}

/// A node that responds, but is empty or belongs to another cluster.
#[derive(Debug, Clone, Serialize)]
pub(in crate::cli) struct UnknownNode {
    pub(in crate::cli) http_addr: String,
    pub(in crate::cli) cluster_id: Option<String>,
    pub(in crate::cli) data_dir: Option<String>,
    /// The member that has this address.
    pub(in crate::cli) in_place_of: Option<u64>,
}

#[cfg(test)]
pub(super) fn parsed(body: Value) -> NodeView {
    NodeView::read(body).expect("a view")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::response::contract::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<NodeView>("Cluster");
    }
}

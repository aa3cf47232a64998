//! A node's view of its cluster (`GET /admin/v1/cluster`), as far as the command line reads it.
//!
//! The client's `api::Cluster` is released, so it lacks the newer members.

use std::collections::BTreeMap;

use holdfast_client::api::{Node, NodeClock, NodeDisk, Schema, Shard};
use holdfast_client::{CallError, Client};
use holdfast_ledger::HomeRule;
use holdfast_server::http::{AlertKind, HistoryReport};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::alert::StatusAlert;
use crate::response::decode;

/// The cluster as one node sees it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeView {
    pub(crate) cluster_id: Option<String>,
    pub(crate) lineage: Option<String>,
    /// 0 if the node is empty.
    pub(crate) node: u64,
    pub(crate) name: String,
    pub(crate) http_addr: String,
    pub(crate) data_dir: Option<String>,
    pub(crate) version: String,
    pub(crate) stopped: Option<String>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) shards: Vec<Shard>,
    pub(crate) homes: HomeRule,
    pub(crate) schema: Option<Schema>,
    pub(crate) upgradable_for_ms: Option<u64>,
    pub(crate) disk: Option<NodeDisk>,
    pub(crate) clock: Option<NodeClock>,
    /// By name, so that the timers of newer nodes are compared too.
    pub(crate) timers: BTreeMap<String, Value>,
    pub(crate) troubles: Vec<StatusAlert>,
    pub(crate) backup_age_ms: Option<u64>,
    pub(crate) backup_overdue_ms: Option<u64>,
    pub(crate) memory_resident_bytes: Option<u64>,
    pub(crate) memory_limit_bytes: Option<u64>,
    pub(crate) retained_records: Option<u64>,
    pub(crate) history: Vec<HistoryReport>,
    pub(crate) tenants: Vec<TenantView>,
    pub(crate) restore: Option<RestoreView>,
    pub(crate) open_on_public_address: bool,
    /// The body as the node sent it.
    #[serde(skip)]
    pub(crate) raw: Value,
    /// No node reports these: a poll adds them to the view that it shows.
    #[serde(skip)]
    pub(crate) unknown_nodes: Vec<UnknownNode>,
}

impl NodeView {
    pub(crate) async fn fetch(client: &Client) -> Result<NodeView, CallError> {
        NodeView::read(client.get("/admin/v1/cluster").await?.body)
    }

    pub(crate) fn read(raw: Value) -> Result<NodeView, CallError> {
        let view: NodeView = decode(&raw)?;
        Ok(NodeView { raw, ..view })
    }

    pub(crate) fn active_schema(&self) -> u16 {
        self.schema.map_or(1, |schema| schema.active)
    }

    pub(crate) fn newest_schema(&self) -> u16 {
        self.schema.map_or(1, |schema| schema.reads.newest)
    }

    pub(crate) fn takes_part(&self) -> bool {
        self.cluster_id.is_some() && self.stopped.is_none()
    }

    pub(super) fn reports(&self, kind: AlertKind) -> bool {
        self.troubles.iter().any(|alert| alert.kind == Some(kind))
    }

    /// Describes each shard that cannot grant.
    pub(crate) fn unavailable_shards(&self) -> Vec<String> {
        let message = |it: &Shard| Some(format!("shard {} {}", it.shard, outage(it)?));
        self.shards.iter().filter_map(message).collect()
    }
}

/// Returns the reason why the shard cannot grant, if any.
pub(super) fn outage(shard: &Shard) -> Option<String> {
    match shard.leader {
        None => Some("has no leader".to_owned()),
        Some(_) => shard.paused.as_ref().map(|reason| format!("is paused ({reason})")),
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TenantView {
    pub(crate) tenant: String,
    pub(crate) lacks_seller: bool,
    pub(crate) at_holds_limit: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RestoreView {
    pub(crate) age_ms: u64,
    /// The webhooks whose cursor belongs to the lost cluster.
    pub(crate) webhooks: Vec<TenantWebhook>,
    /// The first tenants whose order books are paused.
    pub(crate) order_books: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TenantWebhook {
    pub(crate) tenant: String,
    pub(crate) name: String,
    pub(crate) undelivered_since: Option<String>,
}

/// A node that responds, but is empty or belongs to another cluster.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct UnknownNode {
    pub(crate) http_addr: String,
    pub(crate) cluster_id: Option<String>,
    pub(crate) data_dir: Option<String>,
    /// The member that has this address.
    pub(crate) in_place_of: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<NodeView>("Cluster");
    }
}

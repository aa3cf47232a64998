//! A node's view of its cluster (`GET /admin/v1/cluster`), as far as the command line reads it.
//!
//! The client's `api::Cluster` is released, so it lacks the newer members.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::alert::StatusAlert;
use crate::api::{Node, NodeClock, NodeDisk, Schema, Shard};
use crate::cli::response::decode;
use crate::client::{CallError, Client};
use crate::server::http::HistoryReport;
use crate::server::ledger::HomeRule;

/// The cluster as one node sees it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::cli) struct NodeView {
    pub(in crate::cli) cluster_id: Option<String>,
    pub(in crate::cli) lineage: Option<String>,
    /// 0 if the node is empty.
    pub(in crate::cli) node: u64,
    pub(in crate::cli) name: String,
    pub(in crate::cli) http_addr: String,
    pub(in crate::cli) data_dir: Option<String>,
    pub(in crate::cli) version: String,
    pub(in crate::cli) stopped: Option<String>,
    pub(in crate::cli) nodes: Vec<Node>,
    pub(in crate::cli) shards: Vec<Shard>,
    pub(in crate::cli) homes: HomeRule,
    /// An older node reports none of these three.
    pub(in crate::cli) schema: Option<Schema>,
    pub(in crate::cli) disk: Option<NodeDisk>,
    pub(in crate::cli) clock: Option<NodeClock>,
    /// By name, so that the timers of newer nodes are compared too.
    pub(in crate::cli) timers: BTreeMap<String, Value>,
    pub(in crate::cli) troubles: Vec<StatusAlert>,
    pub(in crate::cli) backup_age_ms: Option<u64>,
    pub(in crate::cli) backup_overdue_ms: Option<u64>,
    pub(in crate::cli) memory_resident_bytes: Option<u64>,
    pub(in crate::cli) memory_limit_bytes: Option<u64>,
    pub(in crate::cli) retained_records: Option<u64>,
    pub(in crate::cli) history: Vec<HistoryReport>,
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

    pub(in crate::cli) fn active_schema(&self) -> u16 {
        self.schema.map_or(1, |schema| schema.active)
    }

    pub(in crate::cli) fn newest_schema(&self) -> u16 {
        self.schema.map_or(1, |schema| schema.reads.newest)
    }

    pub(in crate::cli) fn takes_part(&self) -> bool {
        self.cluster_id.is_some() && self.stopped.is_none()
    }

    /// Describes each shard that cannot grant.
    pub(in crate::cli) fn unavailable_shards(&self) -> Vec<String> {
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
    pub(in crate::cli) order_books: Vec<String>,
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
pub(super) fn parsed(mut body: Value) -> NodeView {
    use crate::cli::response::contract::completed;
    let mut complete = |name: &str, whole: fn(&Value) -> Value| match body.get_mut(name) {
        Some(Value::Array(list)) => list.iter_mut().for_each(|entry| *entry = whole(entry)),
        Some(member) => *member = whole(member),
        None => {}
    };
    complete("nodes", completed::<Node>);
    complete("shards", completed::<Shard>);
    complete("disk", completed::<NodeDisk>);
    complete("clock", completed::<NodeClock>);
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

//! The state of this node's files of history, and its alerts. Neither affects readiness.

use holdfast_client::api::Severity;
use holdfast_ledger::{NodeId, ShardId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::alerts::{AlertKind, NodeAlert, warning};
use crate::http::state::HttpState;

/// The index may lack this many volumes while filing goes on. A lookup searches them directly.
const UNINDEXED_MAX: u64 = 8;
/// The most volumes that an alert names.
const NAMED_MAX: usize = 10;

/// A shard's history on one node.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HistoryReport {
    /// The shard.
    pub shard: u16,
    /// Its filed rows. A row is an order with its lines, a single hold, or some adjustments.
    pub filed: u64,
    /// The files that hold them.
    pub volumes: u64,
    /// The size of those files, without their index.
    pub history_bytes: u64,
    /// The volumes that this node has yet to fetch.
    pub missing: u64,
    /// The volumes that this node has yet to index.
    pub unindexed: u64,
    /// The numbers of the missing volumes that no member gives.
    #[schema(value_type = Vec<u64>)]
    pub lost: Vec<u32>,
    /// The rows of those volumes.
    pub lost_rows: u64,
    /// The volumes and indexes that this node has found damaged or deleted since its start.
    pub damages: u64,
    /// The reason why this node cannot update its files.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<String>,
}

pub(crate) fn survey(state: &HttpState, shards: &[ShardId]) -> Vec<HistoryReport> {
    let report = |shard: &ShardId| {
        let own = state.gateway.local_history(*shard);
        HistoryReport {
            shard: shard.0,
            filed: own.listed.rows,
            volumes: own.listed.volumes,
            history_bytes: own.listed.bytes,
            missing: own.missing,
            unindexed: own.unindexed,
            lost: own.lost,
            lost_rows: own.lost_rows,
            damages: own.damages,
            error: own.error,
        }
    };
    shards.iter().map(report).collect()
}

pub(crate) fn alerts(own: NodeId, shards: &[HistoryReport]) -> impl Iterator<Item = NodeAlert> {
    let found = shards.iter().flat_map(move |it| [loss(it), backlog(own, it)]).flatten();
    found.map(|alert| NodeAlert { kind: AlertKind::History, ..alert })
}

/// Every node uses the same words, so that `holdfast status` shows them once.
fn loss(HistoryReport { shard, lost, lost_rows, .. }: &HistoryReport) -> Option<NodeAlert> {
    let numbers = Vec::from_iter(lost.iter().take(NAMED_MAX).map(u32::to_string)).join(", ");
    let named = match lost.len() {
        0 => return None,
        1 => format!("volume {numbers}"),
        2..=NAMED_MAX => format!("volumes {numbers}"),
        all => format!("volumes {numbers} and {} more", all - NAMED_MAX),
    };
    let alert = warning(
        format!("shard {shard}: no node that answers has {named} of its history"),
        format!(
            "the filed rows there ({lost_rows}) answer 503. So do new orders if no node has the \
             index either, because their keys may have been used"
        ),
        "start any node that is down. Otherwise take the files from a backup: holdfast history \
         restore --help. Without a backup, forget those sales: holdfast history give-up",
    );
    Some(NodeAlert { severity: Severity::Broken, ..alert })
}

fn backlog(own: NodeId, report: &HistoryReport) -> Option<NodeAlert> {
    let HistoryReport { shard, volumes, missing, unindexed, .. } = *report;
    if let Some(error) = &report.error {
        return Some(warning(
            format!("shard {shard}: node {own} cannot update its history: {error}"),
            "old sales stay in its memory, and its lookups depend on the other nodes",
            "free space on the disk, or repair it; no restart is needed",
        ));
    }
    let lost = report.lost.len() as u64;
    (missing > lost || unindexed > lost + UNINDEXED_MAX).then(|| {
        let [stored, indexed] = [missing, unindexed].map(|it| volumes.saturating_sub(it));
        warning(
            format!(
                "shard {shard}: node {own} has stored {stored} and indexed {indexed} of {volumes} \
                 volumes of history"
            ),
            "until it has all, its lookups of old sales depend on the other nodes",
            "keep the other nodes running. If the numbers do not rise, free space on its disk",
        )
    })
}

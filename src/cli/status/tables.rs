//! The tables of `holdfast status`: one row for each node, and one for each shard.

use comfy_table::Table;
use holdfast_client::api::{Node, NodeDisk};
use holdfast_server::http::AlertKind;

use super::poll::is_stale;
use super::view::{NodeView, outage};
use super::{unknown_node_at, view_of};
use crate::output::format::{bar, or_blank, size, span};
use crate::output::{schema_range, table};

/// The width of a bar, in columns.
const BAR_WIDTH: usize = 8;

pub(super) fn nodes(cluster: &NodeView, views: &[NodeView]) -> Table {
    let mut rows = table(&[
        "node",
        "name",
        "state",
        "version",
        "schema",
        "http",
        "region",
        "leads",
        "lag",
        "clock",
        "disk free",
        "sync",
    ]);
    let absent = NodeView::default();
    for node in &cluster.nodes {
        let view = view_of(views, node);
        let state = match (view, unknown_node_at(cluster, node)) {
            (Some(view), _) if view.stopped.is_some() => "STOPPED",
            (Some(view), _) if is_stale(cluster, view) => "STALE",
            (Some(view), _) if view.reports(AlertKind::Behind) => "BEHIND",
            (Some(_), _) => "up",
            (None, Some(unknown_node)) if unknown_node.cluster_id.is_some() => "OTHER",
            (None, Some(_)) => "EMPTY",
            (None, None) => "DOWN",
        };
        let view = view.unwrap_or(&absent);
        let leads: Vec<String> = node.leads.iter().map(u16::to_string).collect();
        let reports = views.iter().flat_map(|view| &view.nodes);
        let reports = reports.filter(|other| other.id == node.id);
        let lag = reports.filter_map(|other| other.lag).max();
        rows.add_row([
            node.id.to_string(),
            view.name.clone(),
            state.to_owned(),
            view.version.clone(),
            schema_range(view.schema.map(|schema| schema.reads)),
            node.http_addr.clone(),
            node.region.clone(),
            leads.join(" "),
            or_blank(lag),
            clock(cluster, node),
            or_blank(view.disk.as_ref().map(free)),
            or_blank(view.disk.as_ref().map(sync)),
        ]);
    }
    rows
}

/// Formats a node's clock offset from the node whose view is shown. If that node's own clock is
/// wrong, the offsets are from the median clock, so that they do not blame the healthy nodes.
fn clock(cluster: &NodeView, node: &Node) -> String {
    let bound = cluster.clock.as_ref().map_or(2_000, |clock| clock.offset_ms_max);
    let mut offset = node.clock_offset_ms;
    if cluster.clock.as_ref().is_some_and(|clock| clock.wild) {
        let mut others = Vec::from_iter(cluster.nodes.iter().filter_map(|it| it.clock_offset_ms));
        others.sort_unstable();
        let median = others.get(others.len() / 2).copied().unwrap_or(0);
        let from_own = if node.id == cluster.node { Some(0) } else { offset };
        offset = from_own.map(|ms| ms.saturating_sub(median));
    }
    let Some(ms) = offset else { return String::new() };
    format!("{} {ms:+} ms", bar(ms.unsigned_abs(), bound, BAR_WIDTH / 2))
}

/// Formats a disk's usage and free space.
fn free(disk: &NodeDisk) -> String {
    let free = disk.free_bytes;
    let total = disk.total_bytes;
    let suffix = match (disk.waits_for_room_ms, disk.full) {
        (Some(_), _) => " NO ROOM",
        (None, true) => " FULL",
        (None, false) => "",
    };
    format!("{} {}{suffix}", bar(total.saturating_sub(free), total, BAR_WIDTH), size(free))
}

/// Formats the log's median sync time, or its stall or failure.
fn sync(disk: &NodeDisk) -> String {
    if disk.log_failed.is_some() {
        return "FAILED".to_owned();
    }
    let waiting = disk.oldest_unsynced_ms.filter(|ms| *ms >= 100);
    match (waiting, disk.sync_p50_us) {
        (Some(ms), _) => format!("waits {}", span(ms)),
        (None, us) => format!("{}.{:02} ms", us / 1_000, us % 1_000 / 10),
    }
}

pub(super) fn shards(cluster: &NodeView, views: &[NodeView], stalled: &[u16]) -> Table {
    let mut rows =
        table(&["shard", "leader", "preferred", "quorum age", "applied", "checkpoint", "state"]);
    for shard in &cluster.shards {
        let id = shard.shard;
        let leader = shard.leader;
        // Prefer the leader's own view of its quorum.
        let leader_view = views.iter().find(|view| Some(view.node) == leader);
        let seen = leader_view
            .and_then(|view| view.shards.iter().find(|own| own.shard == id))
            .unwrap_or(shard);
        let state = if stalled.contains(&id) {
            "COMMITS NOTHING"
        } else if leader_view.is_some_and(|view| view.reports(AlertKind::AwaitsUpgrade)) {
            "AWAITS THE UPGRADE"
        } else {
            "grants"
        };
        let age = seen.quorum_age_ms;
        let age = age.map(|ms| format!("{} {}", bar(ms, 300, BAR_WIDTH / 2), span(ms)));
        let checkpoint = seen.checkpoint_age_ms.map(|ms| format!("{} ago", span(ms)));
        rows.add_row([
            id.to_string(),
            leader.map_or_else(|| "NONE".to_owned(), |leader| leader.to_string()),
            preferred(leader, seen.preferred),
            age.unwrap_or_default(),
            seen.applied.to_string(),
            checkpoint.unwrap_or_default(),
            outage(shard).unwrap_or_else(|| state.to_owned()),
        ]);
    }
    rows
}

/// Formats a shard's preferred leader, with a mark if it is not leading.
pub(super) fn preferred(leader: Option<u64>, preferred: Option<u64>) -> String {
    match preferred {
        Some(node) if leader == Some(node) => node.to_string(),
        Some(node) => format!("{node} ←"),
        None => String::new(),
    }
}

//! The tables of `holdfast status`: one row for each node, and one for each shard.

use comfy_table::Table;
use serde_json::Value;

use super::poll::is_stale;
use super::{outage, unknown_node_at, view_of};
use crate::cli::json::JsonFields;
use crate::cli::output::format::{bar, size, span};
use crate::cli::output::{cell, schema_range, table};

/// The width of a bar, in columns.
const BAR_WIDTH: usize = 8;

pub(super) fn nodes(cluster: &Value, views: &[Value]) -> Table {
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
    for node in cluster.list("nodes") {
        let view = view_of(views, node);
        let state = match (view, unknown_node_at(cluster, node)) {
            (Some(view), _) if view.has("stopped") => "STOPPED",
            (Some(view), _) if is_stale(cluster, view) => "STALE",
            (Some(_), _) => "up",
            (None, Some(unknown_node)) if unknown_node.has("cluster_id") => "OTHER",
            (None, Some(_)) => "EMPTY",
            (None, None) => "DOWN",
        };
        let view = view.unwrap_or(&Value::Null);
        let leads: Vec<String> = node.list("leads").iter().map(Value::to_string).collect();
        let reports = views.iter().flat_map(|view| view.list("nodes"));
        let reports = reports.filter(|other| other["id"] == node["id"]);
        let lag = reports.filter_map(|other| other["lag"].as_u64()).max();
        rows.add_row([
            cell(&node["id"]),
            cell(&view["name"]),
            state.to_owned(),
            cell(&view["version"]),
            schema_range(&view["schema"]["reads"]),
            cell(&node["http_addr"]),
            cell(&node["region"]),
            leads.join(" "),
            lag.map(|lag| lag.to_string()).unwrap_or_default(),
            clock(cluster, node),
            free(&view["disk"]),
            sync(&view["disk"]),
        ]);
    }
    rows
}

/// Formats a node's clock offset from the node whose view is shown.
fn clock(cluster: &Value, node: &Value) -> String {
    let bound = cluster.pointer("/clock/offset_ms_max").and_then(Value::as_u64).unwrap_or(2_000);
    let Some(ms) = node["clock_offset_ms"].as_i64() else { return String::new() };
    format!("{} {ms:+} ms", bar(ms.unsigned_abs(), bound, BAR_WIDTH / 2))
}

/// Formats a disk's usage and free space.
fn free(disk: &Value) -> String {
    let of = |name: &str| disk[name].as_u64();
    let (Some(free), Some(total)) = (of("free_bytes"), of("total_bytes")) else {
        return String::new();
    };
    let suffix = match (of("waits_for_room_ms"), disk.has("full")) {
        (Some(_), _) => " NO ROOM",
        (None, true) => " FULL",
        (None, false) => "",
    };
    format!("{} {}{suffix}", bar(total.saturating_sub(free), total, BAR_WIDTH), size(free))
}

/// Formats the log's median sync time, or its stall or failure.
fn sync(disk: &Value) -> String {
    if disk.has("log_failed") {
        return "FAILED".to_owned();
    }
    let of = |name: &str| disk[name].as_u64();
    let waiting = of("oldest_unsynced_ms").filter(|ms| *ms >= 100);
    match (waiting, of("sync_p50_us")) {
        (Some(ms), _) => format!("waits {}", span(ms)),
        (None, Some(us)) => format!("{}.{:02} ms", us / 1_000, us % 1_000 / 10),
        (None, None) => String::new(),
    }
}

pub(super) fn shards(cluster: &Value, views: &[Value]) -> Table {
    let mut rows =
        table(&["shard", "leader", "preferred", "quorum age", "applied", "checkpoint", "state"]);
    for shard in cluster.list("shards") {
        let id = shard["shard"].as_u64();
        let leader = shard["leader"].as_u64();
        // Prefer the leader's own view of its quorum.
        let seen = views
            .iter()
            .find(|view| leader.is_some() && view["node"].as_u64() == leader)
            .and_then(|view| view.list("shards").iter().find(|own| own["shard"].as_u64() == id))
            .unwrap_or(shard);
        let age = seen["quorum_age_ms"].as_u64();
        let age = age.map(|ms| format!("{} {}", bar(ms, 300, BAR_WIDTH / 2), span(ms)));
        let checkpoint = seen["checkpoint_age_ms"].as_u64().map(|ms| format!("{} ago", span(ms)));
        rows.add_row([
            id.map(|id| id.to_string()).unwrap_or_default(),
            leader.map_or_else(|| "NONE".to_owned(), |leader| leader.to_string()),
            preferred(leader, seen["preferred"].as_u64()),
            age.unwrap_or_default(),
            seen.get("applied").map(Value::to_string).unwrap_or_default(),
            checkpoint.unwrap_or_default(),
            outage(shard).unwrap_or_else(|| "grants".to_owned()),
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

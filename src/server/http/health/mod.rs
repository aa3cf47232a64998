//! Liveness and readiness. A node is alive if it responds. It is ready if every shard has a known
//! leader that it can call, is not paused, and has a local replica that runs and has caught up.
//! With `?shards=any` one serving shard is enough, so that a balancer does not stop the items of
//! every shard when one pauses. A replica that is behind still serves, because it forwards.

pub(super) mod alerts;
pub(super) mod certificates;
pub(super) mod history;
pub(super) mod lifecycle;
pub(super) mod memory;
pub(super) mod overload;
mod progress;
pub(super) mod restore;
pub(super) mod tenants;
mod time;
mod timers;
pub(super) mod tokens;

use std::fmt::Write;

use axum::http::StatusCode;
use holdfast_client::api::Severity;

use super::admin::role_name;
use super::openapi::parameter::{one_of, query, text};
use super::openapi::route_doc::RouteDoc;
use super::request::{HttpCall, explain};
use super::response::{self, HandlerResult};
use super::schema_gate::NOT_UPGRADED;
use super::state::HttpState;
use crate::service::{NodeProgress, NodeStatus};
use crate::shard::{Role, ShardStatus};

/// Explains why a node serves no shards: it has stopped, or it has not joined a cluster.
pub(crate) fn not_serving_detail(status: &NodeStatus) -> String {
    match &status.stopped {
        Some(why) => format!("This node takes no part: {why}. Ask another node of its cluster."),
        None => format!(
            "{} belongs to no cluster yet: {} is empty. If its data is elsewhere, restart it with \
             that directory. If it was a member and has lost its data, run `holdfast status` with \
             the other nodes' URLs, which prints the `holdfast node replace` to run. Only for a \
             new cluster, run `holdfast cluster init`.",
            node_label(status),
            status.data_dir
        ),
    }
}

/// Identifies a node by name and address, because it may have no id yet.
pub(crate) fn node_label(status: &NodeStatus) -> String {
    let at = Some(&status.http_addr).filter(|at| !at.is_empty());
    match (&status.name, at) {
        (Some(name), Some(at)) => format!("This node ({name}, at {at})"),
        (Some(one), None) | (None, Some(one)) => format!("This node ({one})"),
        (None, None) => "This node".to_owned(),
    }
}

/// The check that `/readyz?exclude=` can leave out.
const DISK_SPACE: &str = "disk-space";

/// The most unapplied log entries that a ready replica may have.
pub(super) const BEHIND_ENTRIES_MAX: u64 = 10_000;

/// `GET /livez`
pub(crate) async fn livez(_: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    Ok(response::text(StatusCode::OK, "alive\n".to_owned()))
}

pub(crate) fn livez_doc() -> RouteDoc {
    RouteDoc::new("node", "Checks that the node responds").returns_text(200, "Alive.")
}

/// `GET /readyz`
pub(crate) async fn readyz(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let query = call.query(&["verbose", "shards", "exclude"])?;
    let needs_all = match query.text("shards") {
        None | Some("all") => true,
        Some("any") => false,
        Some(other) => return Err(explain::wrong("shards", "all or any", other.as_bytes())),
    };
    let needs_space = match query.text("exclude") {
        None => true,
        Some(DISK_SPACE) => false,
        Some(other) => return Err(explain::wrong("exclude", DISK_SPACE, other.as_bytes())),
    };
    let verbose = match query.text("verbose") {
        None | Some("false") => false,
        Some("" | "true" | "1") => true,
        Some(other) => {
            let rule = "true, false, or without a value";
            return Err(explain::wrong("verbose", rule, other.as_bytes()));
        }
    };
    let status = state.node.status();
    let progress = state.node.progress();
    let mut reasons = reasons(&status, &progress);
    let mut is_ready = if !needs_all {
        serves_any_shard(&status, &progress)
    } else if needs_space {
        reasons.is_empty()
    } else {
        serves_all_shards(&status, &progress)
    };
    if is_ready && !state.is_upgraded() {
        is_ready = false;
        reasons.push(NOT_UPGRADED.to_owned());
    }
    let (code, mut text) = if is_ready {
        (StatusCode::OK, "ready\n".to_owned())
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n".to_owned())
    };
    for reason in &reasons {
        let _ = writeln!(text, "- {reason}");
    }
    if verbose {
        text.push('\n');
        write_shard_table(&status, &mut text);
        write_disk_and_clock(&status, &mut text);
        let mut found = alerts::alerts(&status, &progress, state.node.abstention().as_ref());
        found.splice(0..0, alerts::moved_nodes(&state.node.unrecorded_moves()));
        found.extend(history::alerts(status.node, &history::survey(state, &state.node.shards())));
        found.extend(overload::alert(state, status.node));
        for one in found {
            let mark = match one.severity {
                Severity::Broken => "x",
                Severity::Warning => "!",
            };
            let alerts::NodeAlert { what, why, act, .. } = one;
            let _ = writeln!(text, "{mark} {what}\n    why  {why}\n    do   {act}");
        }
    }
    Ok(response::text(code, text))
}

pub(crate) fn readyz_doc() -> RouteDoc {
    let verbose = "Adds a table of the shards. Needs the same token as /metrics.";
    let shards = "With `any`, one ready shard is enough; the response still lists the others. Use \
                  `any` for load balancers, and the default, `all`, between rolling restarts.";
    let exclude = "With `disk-space`, a node passes although it lacks the space for new holds, as \
                   long as it can confirm. Use it for a startup probe.";
    RouteDoc::new("node", "Checks that every shard has a leader, is not paused, and runs here")
        .with(query("shards", one_of(&["all", "any"]), shards))
        .with(query("exclude", one_of(&[DISK_SPACE]), exclude))
        .with(query("verbose", text(), verbose))
        .returns_text(200, "Ready.")
        .returns_text(503, "Not ready, with the reasons.")
}

/// Returns the reasons why a node is not ready; empty if it is ready.
pub(crate) fn reasons(status: &NodeStatus, progress: &NodeProgress) -> Vec<String> {
    let mut reasons = node_reasons(status);
    if status.log.disk_full && status.log.waits_for_room_ms.is_none() {
        reasons.push("the disk is full: new holds are shed".to_owned());
    }
    reasons.extend(status.shards.iter().flat_map(|shard| shard_reasons(shard, progress)));
    reasons.extend(progress::reasons(progress));
    reasons
}

/// Returns whether the node can confirm an order on at least one shard. A disk that only runs
/// short does not count: equal disks do so together, and paid buyers must still reach a node.
fn serves_any_shard(status: &NodeStatus, progress: &NodeProgress) -> bool {
    node_reasons(status).is_empty()
        && status.shards.iter().any(|shard| shard_reasons(shard, progress).is_empty())
}

/// Returns whether the node can confirm an order on every shard, and has caught up.
fn serves_all_shards(status: &NodeStatus, progress: &NodeProgress) -> bool {
    node_reasons(status).is_empty()
        && status.shards.iter().all(|shard| shard_reasons(shard, progress).is_empty())
        && progress::reasons(progress).next().is_none()
}

/// Returns the reasons that stop every call at the node.
fn node_reasons(status: &NodeStatus) -> Vec<String> {
    let mut reasons = Vec::new();
    if let Some(why) = &status.stopped {
        reasons.push(format!("the node has stopped: {why}"));
    }
    if let Some(why) = &status.log.failed {
        reasons.push(format!(
            "the log takes nothing any more: {why}; free space or repair the disk, and restart \
             this node"
        ));
    }
    if let Some(why) = &status.abstains {
        reasons.push(format!("the node does not lead: {why}"));
    }
    if status.log.waits_for_room_ms.is_some() {
        reasons.push(
            "the disk is full: the log waits for room; the node resumes when space is free"
                .to_owned(),
        );
    }
    if status.stopped.is_none() && (status.cluster_id.is_none() || status.shards.is_empty()) {
        reasons.push(not_serving_detail(status));
    }
    reasons
}

fn shard_reasons(shard: &ShardStatus, progress: &NodeProgress) -> Vec<String> {
    let mut reasons = Vec::new();
    let name = format!("shard {}", shard.shard);
    if let Some(why) = &shard.failed {
        reasons.push(format!("{name}: the replica failed: {why}"));
    } else if shard.role == Role::Stopped {
        reasons.push(format!("{name}: the replica does not run"));
    }
    match shard.leader.map(|leader| leader.node) {
        None => reasons.push(format!("{name}: no leader is known")),
        Some(leader) if progress.links.cannot_call(leader) => {
            reasons.push(format!("{name}: calls to its leader, node {leader}, fail"));
        }
        Some(_) => {}
    }
    let behind = shard.last_log.0.saturating_sub(shard.applied.0);
    if behind > BEHIND_ENTRIES_MAX {
        reasons.push(format!("{name}: {behind} entries of its log are not applied yet"));
    }
    if let Some(why) = &shard.digests.trouble {
        reasons.push(format!("{name}: {why}"));
    }
    if let Some(why) = shard.paused {
        reasons.push(format!("{name}: paused ({})", why.word()));
    }
    reasons
}

/// Appends one line about the disk and one about the clock.
fn write_disk_and_clock(status: &NodeStatus, text: &mut String) {
    let log = &status.log;
    let clocks = &status.clocks;
    let _ = write!(text, "\ndisk   ");
    if log.disk_total_bytes == 0 {
        let _ = write!(text, "free space unknown");
    } else {
        let [free, total, free_min] =
            [log.disk_free_bytes, log.disk_total_bytes, log.disk_floor_bytes].map(|n| n >> 20);
        let _ = write!(text, "{free} MiB free of {total}, placements are shed below {free_min}");
    }
    // A node without a log has no sync times.
    if log.syncs > 0 {
        let _ = write!(text, "; sync {} us, p99 {} us", log.sync_p50_us, log.sync_p99_us);
    }
    text.push('\n');
    if clocks.offset_ms_max == 0 {
        // The node is not comparing clocks.
        text.push('\n');
        return;
    }
    let offsets = clocks.offset_ms.iter().map(|(node, ms)| format!("node {node} {ms:+} ms"));
    let offsets: Vec<String> = offsets.collect();
    let others = if offsets.is_empty() { "nobody answers".to_owned() } else { offsets.join(", ") };
    let _ = writeln!(text, "clock  {others}; allowed {} ms\n", clocks.offset_ms_max);
}

const COLUMNS: [&str; 9] = [
    "shard",
    "role",
    "leader",
    "term",
    "applied",
    "last log",
    "quorum age ms",
    "checkpoint age ms",
    "state",
];

fn write_shard_table(status: &NodeStatus, text: &mut String) {
    let dash = || "-".to_owned();
    let mut rows: Vec<[String; 9]> = vec![COLUMNS.map(str::to_owned)];
    for shard in &status.shards {
        let state = match (&shard.failed, shard.paused) {
            (Some(why), _) => format!("failed: {why}"),
            (None, Some(reason)) => format!("paused: {}", reason.word()),
            (None, None) => "ok".to_owned(),
        };
        rows.push([
            shard.shard.to_string(),
            role_name(shard.role).to_owned(),
            shard.leader.map_or_else(dash, |leader| format!("node {}", leader.node)),
            shard.term.to_string(),
            shard.applied.to_string(),
            shard.last_log.to_string(),
            shard.quorum_age_ms.map_or_else(dash, |age| age.to_string()),
            shard.checkpoint_age_ms.map_or_else(dash, |age| age.to_string()),
            state,
        ]);
    }
    let mut widths = [0; 9];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    for row in &rows {
        for (cell, width) in row.iter().zip(widths) {
            let _ = write!(text, "{cell:width$}  ");
        }
        text.truncate(text.trim_end().len());
        text.push('\n');
    }
}

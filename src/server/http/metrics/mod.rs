//! `/metrics`: this folder registers every metric of the node, with one call each.
//!
//! Names are written without their prefix `holdfast_`. Labels are bounded: never an item, a buyer
//! or a tenant.

pub(super) mod counters;
mod events;
mod families;
mod history;
mod progress;

use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use holdfast_client::api::ProblemKind;
use holdfast_ledger::{PauseReason, WaitingFigures};
use prometheus_client::encoding::prometheus_text;

use self::counters::{DURATION_BOUNDS_MICROS, HttpCounters, STATUSES};
use self::families::Scrape;
use super::admin::failures_tolerated;
use super::health::{self, memory::MemoryUse, tokens::TokenHealth};
use super::openapi::route_doc::RouteDoc;
use super::problem::HttpError;
use super::request::HttpCall;
use super::response::{self, HandlerResult};
use super::route::Route;
use super::state::HttpState;
use crate::access::AccessControl;
use crate::service::{Departure, LogStatus, NodeProgress, NodeStatus, ReplicaFigures};
use crate::shard::{Histogram, Role, ShardStatus};
use crate::trace::TraceCounters;
use crate::transfer::StockTraffic;
use crate::webhook::WebhookState;

/// `GET /metrics`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let status = state.node.status();
    let mut scrape = Scrape::default();
    access_metrics(&mut scrape, &state.access);
    http_metrics(&mut scrape, &state.counts);
    let progress = state.node.progress();
    node_metrics(&mut scrape, &status, &progress);
    progress::progress_metrics(&mut scrape, &progress);
    scrape.each(MemoryUse::read().as_slice(), |m, memory| {
        m.gauge("memory_resident_bytes", "Resident memory of the process", memory.resident_bytes);
        let help = "The least of the machine's memory and the limits of the control group";
        m.gauge("memory_limit_bytes", help, memory.limit_bytes);
    });
    log_metrics(&mut scrape, &status.log, state.node.log_sync_seconds());
    let help = "Log lines that were dropped because stderr did not take them";
    scrape.counter("log_output_lines_lost", help, crate::logging::lost_lines());
    events::event_metrics(&mut scrape, state.node.events().as_deref());
    history::history_metrics(&mut scrape, &health::history::survey(state, &state.node.shards()));
    let backup_age = state.node.backups().and_then(|backups| backups.age());
    scrape.each(backup_age.as_slice(), |m, age| {
        let help = "Time since the moment that the last stored backup covers";
        m.float("backup_age_seconds", help, age.as_secs_f64());
    });
    let backup_overdue = state.node.backups().and_then(|backups| backups.overdue());
    scrape.each(backup_overdue.as_slice(), |m, late| {
        let help = "Time since the next file of a following backup job was due";
        m.float("backup_overdue_seconds", help, late.as_secs_f64());
    });
    transfer_metrics(&mut scrape, &status.stock);
    scrape.counter("stock_visits", "Buckets that the balancer visited", state.node.stock_visits());
    webhook_metrics(&mut scrape, state);
    let traces = state.tracer.get().map(|tracer| tracer.counters.clone());
    trace_metrics(&mut scrape, &traces.unwrap_or_default());
    scrape.by("port", &health::certificates::validities(state), |m, validity| {
        let left_s = validity.until_s as f64 - (status.wall_clock.0 / 1_000) as f64;
        m.float("certificate_expiry_seconds", "Time until the certificate expires", left_s);
        let help = "Time from the start of the certificate's validity to its end";
        m.gauge("certificate_lifetime_seconds", help, validity.lifetime_s());
    });
    scrape.each(&status.shards, |scrape, shard| {
        scrape.labelled(&[("shard", &shard.shard.to_string())], |scrape| {
            replica_metrics(scrape, shard);
            traffic_metrics(scrape, shard);
            ledger_metrics(scrape, shard);
            let figures = state.gateway.replica_figures(shard.shard);
            let help = "Holds placed in runs since the ledger was loaded";
            scrape.counter("run_grants", help, figures.placed_in_runs);
            waiting_metrics(scrape, figures.waiting);
            cart_metrics(scrape, state, &figures);
        });
    });
    let failed = |_| HttpError::new(ProblemKind::Internal, "The metrics could not be encoded.");
    let mut response = response::text(StatusCode::OK, scrape.into_text().map_err(failed)?);
    let kind = HeaderValue::from_static(prometheus_text::CONTENT_TYPE);
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    Ok(response)
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::new("node", "Reads the node's metrics").returns_text(200, "Prometheus text.")
}

fn http_metrics(m: &mut Scrape, http: &HttpCounters) {
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let mut responses = Vec::new();
    let mut durations = Vec::new();
    let mut add_responses = |route: &'static str, counts: &[AtomicU64]| {
        let rows = STATUSES.iter().zip(counts).map(|(status, n)| (route, *status, load(n)));
        responses.extend(rows.filter(|(_, _, count)| *count > 0));
    };
    for (route, counters) in Route::ALL.iter().zip(&http.routes) {
        add_responses(route.word(), &counters.responses);
        let counts: Vec<u64> = counters.durations.iter().map(load).collect();
        if counts.iter().any(|count| *count > 0) {
            let bounds = DURATION_BOUNDS_MICROS.iter().map(|us| *us as f64 / 1e6).collect();
            let sum = load(&counters.duration_sum_micros) as f64 / 1e6;
            durations.push((route.word(), Histogram { bounds, counts, sum }));
        }
    }
    add_responses("none", &http.unrouted);
    m.each(&responses, |m, (route, status, count)| {
        m.labelled(&[("route", route), ("status", &status.to_string())], |m| {
            m.counter("http_requests", "Requests answered, by route and status", *count);
        });
    });
    m.by("route", &durations, |m, times| {
        m.histogram("http_request_duration_seconds", "Time from head to response", times);
    });
    let batches = [("plain", load(&http.plain_batches)), ("general", load(&http.general_batches))];
    m.by("parser", &batches, |m, count| m.counter("http_batches", "Batches, by parser", *count));
    let in_flight = http.in_flight.load(Ordering::Relaxed).max(0).unsigned_abs();
    m.gauge("http_requests_in_flight", "Requests in progress", in_flight);
    m.gauge("http_connections", "Open connections", http.connections.open() as u64);
    let refused = http.connections.refused();
    m.counter("http_connections_refused", "Connections rejected at the connection limit", refused);
    let help = "Idle connections that were closed to make room at the connection limit";
    m.counter("http_connections_evicted", help, http.connections.evicted());
    let doors = http.connections.doors().report();
    let help = "The longest time for which a request has been waiting for an HTTP thread";
    m.float("http_door_delay_seconds", help, doors.delay.as_secs_f64());
    m.flag("http_overloaded", "Whether an HTTP thread is overloaded", doors.overload.is_some());
    m.counter("http_overloads", "Overloads that have begun", doors.overloads);
    m.counter("http_shed", "Requests and operations that an overloaded thread shed", doors.shed);
}

fn access_metrics(m: &mut Scrape, access: &AccessControl) {
    let report = access.report(false);
    let help = "Whether the API listens beyond the loopback and requires no token";
    m.flag("access_open_on_public_address", help, access.is_open_on_public_address());
    m.flag("access_required", "Whether calls need a token", access.is_required());
    m.flag("access_current", "Whether the node accepts changes by token", report.is_current);
    m.gauge("access_revision", "Applied changes of mode, tokens and tenants", report.applied);
    let tokens = health::tokens::survey(access);
    let count = |health| tokens.iter().filter(|(own, _)| *own == health).count() as u64;
    m.by("state", &TokenHealth::ALL.map(|health| (health.word(), count(health))), |m, count| {
        m.gauge("tokens", "Tokens that are neither revoked nor expired and replaced", *count);
    });
    let help = "Administrative calls that were logged but not stored in shard 0";
    m.counter("access_actions_dropped", help, access.audit.dropped());
}

fn node_metrics(m: &mut Scrape, status: &NodeStatus, progress: &NodeProgress) {
    let node = status.node.to_string();
    let version = env!("CARGO_PKG_VERSION");
    let name = status.name.as_deref().unwrap_or(&node);
    let region = status.region.as_str();
    m.labelled(&[("node", &node), ("name", name), ("region", region), ("version", version)], |m| {
        m.gauge("node_info", "Always 1; the labels identify the node", 1);
    });
    m.flag("ready", "Whether /readyz reports ready", health::reasons(status, progress).is_empty());
    let help = "Nodes that may still fail before a shard loses its quorum";
    m.gauge("failures_tolerated", help, failures_tolerated(status));
    m.millis("uptime_seconds", "Time since the node started", status.uptime_ms);
    m.flag("stopped", "Whether the node has stopped serving its cluster", status.stopped.is_some());
    let help = "Whether the node has stopped because it lacks writes that it acknowledged";
    let has_lost = matches!(progress.departure, Some(Departure::LostWrites | Departure::LostFiles));
    m.flag("lost_writes", help, has_lost);
    m.flag("abstains", "Whether the node declines to be elected", status.abstains.is_some());
    let clocks = &status.clocks;
    m.flag("clock_agrees", "Whether the clock agrees with a majority", clocks.agrees);
    m.flag("clock_wild", "Whether the clock is too far from a majority", clocks.wild);
    let help = "The largest clock offset at which a node may lead";
    m.millis("clock_offset_allowed_seconds", help, clocks.offset_ms_max);
    let error = progress.time_error();
    let help =
        "Ledger time minus the majority's clock, at worst, on the shards that the node leads";
    m.float("ledger_time_error_seconds", help, error.ledger_ms as f64 / 1e3);
    let help = "The same for the calendar time, by which sales open and close";
    m.float("calendar_error_seconds", help, error.calendar_ms as f64 / 1e3);
    if let Some(inodes) = progress.inodes {
        m.gauge("disk_free_inodes", "Files that the data disk can still create", inodes.free);
    }
    m.by("peer", &clocks.offset_ms, |m, ms| {
        m.float("clock_offset_seconds", "A peer's clock minus this node's", *ms as f64 / 1e3);
    });
}

fn trace_metrics(m: &mut Scrape, traces: &TraceCounters) {
    let TraceCounters { exported, over_rate, queue_full, export_failed } = traces;
    m.counter("traces_exported", "Traces sent to the collector", exported.load(Ordering::Relaxed));
    for (reason, count) in [("rate", over_rate), ("queue", queue_full), ("export", export_failed)] {
        let count = count.load(Ordering::Relaxed);
        m.labelled(&[("reason", reason)], |m| {
            m.counter("traces_dropped", "Sampled requests without an exported trace", count);
        });
    }
}

fn webhook_metrics(m: &mut Scrape, state: &HttpState) {
    use WebhookState::{Active, Retrying, Stopped};
    let stored = state.gateway.webhook_progress();
    let now = state.access.now();
    for (label, state) in [("active", Active), ("retrying", Retrying), ("stopped", Stopped)] {
        let count = stored.iter().filter(|hook| WebhookState::of(hook) == state).count() as u64;
        m.labelled(&[("state", label)], |m| m.gauge("webhooks", "The cluster's webhooks", count));
    }
    let lag_ms = stored.iter().map(|hook| hook.lag_ms(now)).max().unwrap_or(0);
    m.millis("webhook_lag_seconds", "Age of the oldest event in a pending delivery", lag_ms);
    let node = state.webhooks.get().cloned().unwrap_or_default();
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    m.counter("webhook_deliveries", "Deliveries that got a 2xx", load(&node.deliveries));
    m.counter("webhook_events", "Events in deliveries that got a 2xx", load(&node.events));
    m.counter("webhook_failed_attempts", "Attempts without a 2xx", load(&node.failed_attempts));
}

fn log_metrics(m: &mut Scrape, log: &LogStatus, syncs: Option<Histogram>) {
    m.gauge("log_segments", "Log segment files", log.segments);
    m.gauge("log_bytes", "Size of the log segments", log.bytes);
    m.counter("log_syncs", "Syncs of the log", log.syncs);
    let unsynced_ms = log.oldest_unsynced_ms.unwrap_or(0);
    m.millis("log_oldest_unsynced_seconds", "Age of the oldest unsynced append", unsynced_ms);
    m.flag("log_failed", "Whether the log has failed and rejects writes", log.failed.is_some());
    let help = "Whether a segment could not be prepared or removed";
    m.flag("log_housekeeping_failed", help, log.housekeeping.is_some());
    let waiting_ms = log.waits_for_room_ms.unwrap_or(0);
    m.millis("log_waits_for_room_seconds", "Length of the current wait for space", waiting_ms);
    m.gauge("disk_free_bytes", "Free space on the log's disk", log.disk_free_bytes);
    m.flag("disk_full", "Whether placements are shed for lack of disk space", log.disk_full);
    m.flag("ballast_released", "Whether the ballast file was released", log.ballast_released);
    let quantiles = [("0.5", log.sync_p50_us), ("0.99", log.sync_p99_us), ("1", log.sync_max_us)];
    m.by("quantile", &quantiles, |m, us| {
        m.float("log_sync_duration_seconds", "Sync duration since startup", *us as f64 / 1e6);
    });
    m.each(syncs.as_slice(), |m, syncs| m.histogram("log_sync_seconds", "Sync duration", syncs));
}

/// Transfers of the buckets that this node leads.
fn transfer_metrics(m: &mut Scrape, stock: &StockTraffic) {
    m.counter("stock_sends", "Transfers sent by buckets led here", stock.sends);
    m.counter("stock_units_sent", "Units sent by buckets led here", stock.units_sent);
    m.counter("stock_accepts", "Transfers accepted by buckets led here", stock.accepts);
    m.counter("stock_units_accepted", "Units accepted by buckets led here", stock.units_accepted);
    m.counter("stock_pulls_empty", "Pulls that got no stock from any donor", stock.pulls_empty);
    m.counter("stock_collects", "Sold-out checks across all buckets of an item", stock.collects);
    m.counter("stock_sold_out_verdicts", "Checks that found no stock", stock.sold_out_verdicts);
    m.counter("stock_waits", "Placements that waited at a dry bucket", stock.waited);
    m.counter("stock_waits_in_vain", "Placements refused after waiting", stock.waited_in_vain);
    m.gauge("stock_waiting", "Placements waiting at dry buckets", stock.waiting);
    m.gauge("stock_in_transit", "Units sent and not yet acknowledged", stock.in_transit);
}

fn replica_metrics(m: &mut Scrape, shard: &ShardStatus) {
    use PauseReason::{Invariant, Moving, Operator, QuorumLost, Restoring};
    m.flag("shard_leading", "Whether this node leads the shard", shard.role == Role::Leader);
    let preferred = shard.preferred.map_or(0, |node| node.0);
    m.gauge("shard_preferred_node", "The shard's preferred leader", preferred);
    m.counter("shard_homecomings", "Handovers to the preferred leader", shard.homecomings);
    m.flag("shard_leader_known", "Whether this node knows the leader", shard.leader.is_some());
    m.gauge("shard_term", "The Raft term", shard.term);
    m.gauge("shard_last_log_index", "The last index in the replica's log", shard.last_log.0);
    m.gauge("shard_applied_index", "The last applied index", shard.applied.0);
    m.gauge("shard_purged_index", "The last purged index", shard.purged.0);
    m.each(shard.quorum_age_ms.as_slice(), |m, &age| {
        m.millis("shard_quorum_age_seconds", "Time since a quorum acknowledged this leader", age);
    });
    let reasons = [QuorumLost, Operator, Moving, Invariant, Restoring];
    let paused = reasons.map(|reason| (reason.word(), shard.paused == Some(reason)));
    m.by("reason", &paused, |m, is| m.flag("shard_paused", "Whether the shard is paused", *is));
    m.flag("shard_failed", "Whether the replica has failed", shard.failed.is_some());
    m.millis("shard_ledger_time_seconds", "Ledger time since 1970", shard.ledger_now.0);
    m.gauge("checkpoint_index", "The index of the last checkpoint", shard.checkpoint.0);
    m.gauge("checkpoint_bytes", "Size of the two page databases", shard.checkpoint_bytes);
    m.counter("checkpoint_failures", "Failed checkpoints", shard.checkpoint_failures);
    let digests = &shard.digests;
    m.counter("digest_comparisons", "Comparisons in which a majority agreed", digests.compared);
    let help = "Diverged replicas found, and comparisons without a majority";
    m.counter("digest_mismatches", help, digests.mismatches);
    m.counter("replica_rebuilds", "Rebuilds of this replica after it diverged", digests.rebuilt);
    let help = "Whether this replica has diverged or no majority agrees; needs an operator";
    m.flag("digest_trouble", help, digests.trouble.is_some());
}

fn traffic_metrics(m: &mut Scrape, shard: &ShardStatus) {
    let traffic = &shard.traffic;
    m.counter("grants", "Holds granted", traffic.granted);
    m.counter("replays", "Idempotent replays", traffic.replayed);
    m.by("reason", &traffic.refused, |m, count| m.counter("refusals", "Definite refusals", *count));
    m.counter("answered_from_memory", "Answers that needed no log write", traffic.from_memory);
    m.counter("unknown_outcomes", "Requests answered with outcome-unknown", traffic.unknown);
    m.counter("paused_refusals", "Requests refused because the shard was paused", traffic.paused);
    m.counter("shed", "Requests shed because of overload", traffic.shed);
    m.counter("forwarded", "Requests forwarded to the leader", traffic.forwarded);
    m.counter("commands", "Commands proposed", traffic.commands);
    m.counter("entries", "Log entries proposed", traffic.entries);
    m.gauge("queue_depth", "Requests waiting in the gate", traffic.queued);
    m.gauge("keys_in_flight", "Keys whose log entry is undecided", traffic.in_flight);
    m.gauge("parked", "Requests waiting for in-flight entries", traffic.parked);
    m.histogram("commit_duration_seconds", "Time from proposal to answer", &traffic.commit_seconds);
    m.histogram("apply_duration_seconds", "Time to apply an entry", &traffic.apply_seconds);
    m.histogram("batch_commands", "Commands per entry", &traffic.batch_commands);
}

fn waiting_metrics(m: &mut Scrape, WaitingFigures { totals, offers, lapses }: WaitingFigures) {
    m.gauge("waiting_holds", "Holds in waiting lists", totals.holds);
    m.gauge("waiting_units", "Units that waiting holds ask for", totals.units);
    m.counter("waiting_offers", "Waiting holds that got their units", offers);
    m.counter("waiting_lapses", "Waits that expired without units", lapses);
}

fn cart_metrics(m: &mut Scrape, state: &HttpState, figures: &ReplicaFigures) {
    let count = figures.carts_owing;
    let since = figures.owing_since;
    m.gauge("carts_owing", "Ended carts whose lines have not all acknowledged it", count as u64);
    let age_ms = since.map_or(0, |since| state.access.now().0.saturating_sub(since.0));
    m.millis("carts_oldest_owing_seconds", "Time since the oldest owing cart ended", age_ms);
}

fn ledger_metrics(m: &mut Scrape, shard: &ShardStatus) {
    let f = &shard.figures;
    m.gauge("items", "Existing items", f.items);
    let holds = [("held", f.holds_held), ("sold", f.holds_sold), ("ended", f.holds_ended)];
    m.by("state", &holds, |m, count| m.gauge("holds", "Retained holds, by state", *count));
    let units = [("available", f.units_available), ("held", f.units_held), ("sold", f.units_sold)];
    m.by("state", &units, |m, count| m.gauge("units", "Units, by state", *count));
    m.counter("expiries", "Holds that expired since the ledger was loaded", f.expired);
    m.gauge("pages_dirty", "Pages that the next checkpoint will write", f.pages_dirty);
    m.gauge("invariant_failures", "Items paused by an invariant violation", f.invariant_broken);
}

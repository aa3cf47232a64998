//! The operator routes under `/admin/v1`. This file reports the cluster and its digests.

pub(super) mod addresses;
pub(super) mod backup;
pub(super) mod bodies;
pub(super) mod bootstrap;
pub(super) mod history;
pub(super) mod limits;
pub(super) mod nodes;

use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::{NodeId, SchemaRange};

use self::bodies::{ClusterBody, ClusterViews};
use super::health::memory::MemoryUse;
use super::health::{self, alerts};
use super::openapi::route_doc::RouteDoc;
use super::problem::HttpError;
use super::reports::ReportRequest;
use super::request::HttpCall;
use super::response::{self, HandlerResult};
use super::state::HttpState;
use crate::routing::MemberSpec;
use crate::runtime::Instant;
use crate::service::{LogStatus, NodeStatus};
use crate::shard::{Role, ShardStatus};

/// `GET /admin/v1/cluster`
pub(crate) async fn cluster(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    response::ok(&own_view(state))
}

pub(crate) fn cluster_doc() -> RouteDoc {
    RouteDoc::new("cluster", "Reads this node's view of the cluster")
        .returns::<ClusterBody>(200, "The cluster.")
}

/// `GET /admin/v1/cluster/views`
pub(crate) async fn views(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    response::ok(&ClusterViews { views: all_views(state, call.deadline()?).await })
}

/// Returns this node's view, and then those of the members that answer in time.
pub(super) async fn all_views(state: &HttpState, deadline: Instant) -> Vec<serde_json::Value> {
    let mut views = state.collect_reports(&ReportRequest::Cluster, deadline).await;
    views.insert(0, serde_json::to_value(own_view(state)).expect("a view serialises"));
    views
}

pub(crate) fn views_doc() -> RouteDoc {
    RouteDoc::new("cluster", "Reads each member's own view of the cluster, through this node")
        .returns::<ClusterViews>(200, "The views of the members that answered.")
}

pub(super) fn own_view(state: &HttpState) -> ClusterBody {
    let status = state.node.status();
    let mut cluster = view(state, &status);
    cluster.troubles.extend(health::overload::alert(state, status.node));
    cluster.troubles.extend(health::certificates::alerts(state, &status));
    // A removed node's copy of these records is out of date.
    if status.stopped.is_none() {
        // The step comes before the pauses that it ends: the sort below is stable.
        cluster.troubles.splice(0..0, alerts::moved_nodes(&state.node.unrecorded_moves()));
        cluster.troubles.extend(alerts::awaited_upgrade(state, &status));
        cluster.troubles.extend(health::tokens::alerts(&state.access));
        cluster.troubles.extend(alerts::stopped_webhooks(&state.gateway.webhook_progress()));
        cluster.history = health::history::survey(state, &state.node.shards());
        cluster.history.retain(|shard| shard.volumes > 0);
        cluster.troubles.extend(health::history::alerts(status.node, &cluster.history));
        cluster.troubles.sort_by_key(|one| std::cmp::Reverse(one.severity));
        cluster.tenants = health::tenants::survey(state);
        cluster.restore =
            status.cluster_id.as_ref().and_then(|id| health::restore::survey(state, id));
    }
    cluster
}

/// Returns how many more nodes may fail before some shard loses its quorum.
pub(super) fn failures_tolerated(status: &NodeStatus) -> u64 {
    let tolerated = |shard: &ShardStatus| match shard.leader {
        Some(_) if shard.failed.is_none() => {
            let alive = shard.voters.iter().filter(|voter| answers(status, **voter)).count();
            alive.saturating_sub(shard.voters.len() / 2 + 1)
        }
        Some(_) | None => 0,
    };
    status.shards.iter().map(tolerated).min().unwrap_or(0) as u64
}

fn view(state: &HttpState, status: &NodeStatus) -> ClusterBody {
    let backup_age = state.node.backups().and_then(|backups| backups.age());
    let backup_overdue = state.node.backups().and_then(|backups| backups.overdue());
    let memory = MemoryUse::read();
    let progress = state.node.progress();
    let is_upgradable = status.schema.active < status.schema.reads.newest;
    let upgradable_since = progress.upgradable_since.filter(|_| is_upgradable);
    ClusterBody {
        cluster_id: status.cluster_id.clone(),
        lineage: state.node.backups().map(|it| crate::routing::uuid_hex(&it.lineage())),
        node: status.node.0,
        name: status.name.clone(),
        http_addr: status.http_addr.clone(),
        data_dir: status.data_dir.clone(),
        nodes: status.members.iter().map(|member| node(member, status)).collect(),
        shards: status.shards.iter().map(shard).collect(),
        homes: state.node.homes().rule,
        failures_tolerated: failures_tolerated(status),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        schema: api::Schema { active: status.schema.active.0, reads: range(status.schema.reads) },
        upgradable_for_ms: upgradable_since.map(|at| status.wall_clock.0.saturating_sub(at.0)),
        disk: disk(&status.log),
        clock: api::NodeClock {
            agrees: status.clocks.agrees,
            wild: status.clocks.wild,
            offset_ms_max: status.clocks.offset_ms_max,
        },
        timers: api::NodeTimers {
            heartbeat_ms: status.timers.heartbeat,
            election_min_ms: status.timers.election_min,
            election_max_ms: status.timers.election_max,
            pause_after_ms: status.timers.pause_after,
        },
        troubles: alerts::alerts(status, &progress, state.node.abstention().as_ref()),
        wall_clock: response::time(status.wall_clock),
        uptime_ms: status.uptime_ms,
        backup_age_ms: backup_age.map(|age| age.as_millis() as u64),
        backup_overdue_ms: backup_overdue.map(|late| late.as_millis() as u64),
        memory_resident_bytes: memory.map(|memory| memory.resident_bytes),
        memory_limit_bytes: memory.map(|memory| memory.limit_bytes),
        retained_records: Some(state.gateway.retained_records()).filter(|count| *count > 0),
        history: Vec::new(),
        tenants: Vec::new(),
        restore: None,
        stopped: status.stopped.clone(),
        open_on_public_address: state.access.is_open_on_public_address(),
        insists_on_tokens: state.access.insists_on_tokens(),
    }
}

/// Converts a range of schema versions to its API type.
pub(crate) fn range(reads: SchemaRange) -> api::SchemaRange {
    api::SchemaRange { oldest: reads.oldest.0, newest: reads.newest.0 }
}

fn disk(log: &LogStatus) -> api::NodeDisk {
    api::NodeDisk {
        free_bytes: log.disk_free_bytes,
        total_bytes: log.disk_total_bytes,
        floor_bytes: log.disk_floor_bytes,
        full: log.disk_full,
        ballast_released: log.ballast_released,
        waits_for_room_ms: log.waits_for_room_ms,
        log_failed: log.failed.clone(),
        oldest_unsynced_ms: log.oldest_unsynced_ms,
        sync_p50_us: log.sync_p50_us,
        sync_p99_us: log.sync_p99_us,
    }
}

/// Returns whether a node has responded recently and has not been silent since.
fn answers(status: &NodeStatus, node: NodeId) -> bool {
    let responded = status.clocks.offset_ms.iter().any(|(other, _)| *other == node);
    node == status.node || (responded && !status.clocks.silent.contains(&node))
}

fn node(member: &MemberSpec, status: &NodeStatus) -> api::Node {
    let leads = |shard: &&ShardStatus| shard.leader.is_some_and(|l| l.node == member.node);
    let lags =
        status.shards.iter().filter(|shard| shard.role == Role::Leader).filter_map(|shard| {
            let (_, matched) = shard.matched.iter().find(|(node, _)| *node == member.node)?;
            Some(shard.last_log.0.saturating_sub(matched.0))
        });
    let offset = status.clocks.offset_ms.iter().find(|(node, _)| *node == member.node);
    api::Node {
        clock_offset_ms: offset.map(|(_, ms)| *ms),
        id: member.node.0,
        http_addr: member.http_addr.clone(),
        peer_addr: member.peer_addr.clone(),
        region: member.region.clone(),
        answers: answers(status, member.node),
        leads: status.shards.iter().filter(leads).map(|shard| shard.shard.0).collect(),
        lag: lags.max(),
    }
}

pub(crate) fn role_name(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Learner => "learner",
        Role::Stopped => "stopped",
    }
}

fn shard(shard: &ShardStatus) -> api::Shard {
    api::Shard {
        shard: shard.shard.0,
        role: role_name(shard.role).to_owned(),
        leader: shard.leader.map(|leader| leader.node.0),
        preferred: shard.preferred.map(|node| node.0),
        term: shard.term,
        voters: shard.voters.iter().map(|node| node.0).collect(),
        learners: shard.learners.iter().map(|node| node.0).collect(),
        last_log: shard.last_log.0,
        applied: shard.applied.0,
        quorum_age_ms: shard.quorum_age_ms,
        checkpoint_age_ms: shard.checkpoint_age_ms,
        paused: shard.paused.map(|reason| reason.word().to_owned()),
        failed: shard.failed.clone(),
    }
}

/// `GET /admin/v1/digest`
pub(crate) async fn digest(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let status = state.node.status();
    if status.shards.is_empty() {
        return Err(HttpError::new(ProblemKind::NotServing, health::not_serving_detail(&status)));
    }
    let shards = status.shards.into_iter().map(|shard| api::Digest {
        shard: shard.shard.0,
        applied: shard.applied.0,
        digest: shard.digest,
        ledger_now: response::time(shard.ledger_now),
    });
    response::ok(&api::Digests { node: status.node.0, shards: shards.collect() })
}

pub(crate) fn digest_doc() -> RouteDoc {
    RouteDoc::new("cluster", "Reads the digests of this node's replicas")
        .returns::<api::Digests>(200, "The digests.")
        .or(&[ProblemKind::NotServing])
}

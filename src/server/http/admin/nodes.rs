//! Membership routes: nodes, operations, leadership transfers and checkpoints.
//!
//! The handlers only parse requests and format results. The node runs the preflight checks.

use std::time::Duration;

use axum::http::StatusCode;
use holdfast_client::api::{self, ProblemKind as K};
use holdfast_ledger::{
    NodeId, NodeOperation, OperationKind, OperationState, OperationStep, RosterNode, RosterRole,
    ShardId,
};
use utoipa::ToSchema;
use utoipa::openapi::Required;
use utoipa::openapi::path::Parameter;

use crate::http::admin;
use crate::http::openapi::parameter::{dry_run, one_of, query};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, Origin, not_found};
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::membership::{
    ClusterChange, ClusterChangeError, ClusterChangeOutcome, ClusterChangePlan, ClusterView,
    describe_step, progress, votes,
};
use crate::runtime;

impl From<ClusterChangeError> for HttpError {
    fn from(rejected: ClusterChangeError) -> HttpError {
        const NOT_FOUND: [&str; 3] = ["node-is-known", "operation-is-known", "shard-is-known"];
        match rejected {
            ClusterChangeError::Rule(rule) => {
                let kind =
                    if NOT_FOUND.contains(&rule.name) { K::NotFound } else { K::ClusterRefused };
                HttpError::new(kind, rule.words).with_reason(rule.name)
            }
            ClusterChangeError::Unavailable(detail) => HttpError::new(K::NotServing, detail),
            ClusterChangeError::Unknown(detail) => HttpError::new(K::OutcomeUnknown, detail),
        }
    }
}

/// Returns the number in `/admin/v1/<collection>/{number}`. Anything else there is a 404.
pub(super) fn number<T: std::str::FromStr>(call: &HttpCall, noun: &str) -> Result<T, HttpError> {
    call.id_in_path(3, noun)?.parse().map_err(|_| not_found(noun).into())
}

/// Reads the lifetime of a join token: one second to one week, and one hour by default.
fn token_lifetime(fields: &mut Fields<'_>) -> Duration {
    Duration::from_millis(fields.integer("valid_ms", 1_000, 604_800_000).unwrap_or(3_600_000))
}

/// `GET /admin/v1/nodes`
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let cluster = state.node.sight(call.deadline()?).await?;
    let nodes = cluster.roster.nodes.iter().map(|(node, seat)| node_of(*node, seat, &cluster));
    let list = api::NodeList {
        schema_version: cluster.schema.0,
        nodes: nodes.collect(),
        operations: operations_of(&cluster),
    };
    response::ok(&list)
}

pub(crate) fn list_doc() -> RouteDoc {
    membership_read_doc::<api::NodeList>("Lists the nodes and their operations")
}

/// `GET /admin/v1/operations`
pub(crate) async fn operations(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let cluster = state.node.sight(call.deadline()?).await?;
    response::ok(&api::OperationList { operations: operations_of(&cluster) })
}

pub(crate) fn operations_doc() -> RouteDoc {
    membership_read_doc::<api::OperationList>("Lists the membership operations")
}

/// `GET /admin/v1/operations/{id}`
pub(crate) async fn operation(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let id: u64 = number(call, "operation")?;
    let cluster = state.node.sight(call.deadline()?).await?;
    let operation = cluster.roster.operations.get(&id).ok_or_else(|| not_found("operation"))?;
    response::ok(&operation_of(id, operation, &cluster))
}

pub(crate) fn operation_doc() -> RouteDoc {
    membership_read_doc::<api::NodeOperation>("Reads an operation and its progress")
}

/// `GET /admin/v1/shards`
pub(crate) async fn shards(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let cluster = state.node.sight(call.deadline()?).await?;
    let known = state.node.status().shards;
    let shards = cluster.all_shards().map(|shard| {
        let preferred = known.iter().find(|it| it.shard == shard).and_then(|it| it.preferred);
        shard_of(shard, preferred, &cluster)
    });
    response::ok(&api::ShardList { shards: shards.collect() })
}

pub(crate) fn shards_doc() -> RouteDoc {
    membership_read_doc::<api::ShardList>("Lists the shards and their members")
}

/// `POST /admin/v1/nodes`
pub(crate) async fn add(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["dry_run"])?;
    let mut fields = call.optional_fields()?;
    let learner = fields.flag("learner");
    let valid = token_lifetime(&mut fields);
    let region = fields.id("region");
    let change = fields.finish_with(Some(ClusterChange::Add { learner, valid, region }))?;
    submit(state, call, change, parameters.flag("dry_run")?).await
}

pub(crate) fn add_doc() -> RouteDoc {
    membership_change_doc("Issues a join token for one new machine")
        .body::<api::AddNode>(Required::False)
}

/// `POST /admin/v1/nodes/{id}/replace`
pub(crate) async fn replace(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["dry_run"])?;
    let node = NodeId(number(call, "node")?);
    let valid = call.optional_fields()?.parse(|fields| Some(token_lifetime(fields)))?;
    submit(state, call, ClusterChange::Replace { node, valid }, parameters.flag("dry_run")?).await
}

pub(crate) fn replace_doc() -> RouteDoc {
    membership_change_doc("Issues a join token for a machine that replaces a node")
        .body::<api::ReplaceNode>(Required::False)
}

/// `POST /admin/v1/nodes/{id}/promote`, `/demote`, `/drain`, `/undrain`, `DELETE …/{id}`
pub(crate) async fn change(
    state: &HttpState,
    call: &HttpCall,
    kind: OperationKind,
) -> HandlerResult {
    let node = NodeId(number(call, "node")?);
    let shrinks = matches!(kind, OperationKind::Demote | OperationKind::Remove);
    let known: &[&'static str] = if shrinks { &["dry_run", "allow_fewer"] } else { &["dry_run"] };
    let parameters = call.query(known)?;
    let fewer = parameters.flag("allow_fewer")?;
    let change = match kind {
        OperationKind::Promote => ClusterChange::Promote { node },
        OperationKind::Demote => ClusterChange::Demote { node, fewer },
        OperationKind::Drain => ClusterChange::Drain { node },
        OperationKind::Undrain => ClusterChange::Undrain { node },
        OperationKind::Add
        | OperationKind::AddLearner
        | OperationKind::Replace
        | OperationKind::Remove => ClusterChange::Remove { node, fewer },
    };
    submit(state, call, change, parameters.flag("dry_run")?).await
}

pub(crate) fn remove_doc() -> RouteDoc {
    membership_change_doc("Removes a node permanently from every shard").with(allow_fewer())
}

pub(crate) fn promote_doc() -> RouteDoc {
    membership_change_doc("Makes a learner a voter in every shard")
}

pub(crate) fn demote_doc() -> RouteDoc {
    membership_change_doc("Makes a voter a learner in every shard").with(allow_fewer())
}

pub(crate) fn drain_doc() -> RouteDoc {
    membership_change_doc("Moves all leaderships off a node and keeps them off")
}

pub(crate) fn undrain_doc() -> RouteDoc {
    membership_change_doc("Lets a drained node lead again")
}

fn allow_fewer() -> Parameter {
    let description = "Proceeds even if fewer than three voters remain, which tolerate no failure.";
    query("allow_fewer", one_of(&["true", "false"]), description)
}

/// `POST /admin/v1/operations/{id}/cancel`
pub(crate) async fn cancel(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let operation = number(call, "operation")?;
    submit(state, call, ClusterChange::Cancel { operation }, false).await
}

pub(crate) fn cancel_doc() -> RouteDoc {
    RouteDoc::change("nodes", "Cancels an operation whose machine has not joined")
        .returns::<api::NodeDone>(200, "Cancelled.")
}

fn membership_read_doc<T: ToSchema>(summary: &'static str) -> RouteDoc {
    RouteDoc::read("nodes", summary).returns::<T>(200, "The current state.")
}

fn membership_change_doc(summary: &'static str) -> RouteDoc {
    RouteDoc::change("nodes", summary)
        .with(dry_run())
        .returns::<api::NodePlan>(200, "The plan of a dry run.")
        .returns::<api::NodeChange>(202, "Started; `Location` names the operation.")
        .or(&[K::NotFound])
}

fn immediate_change_doc(summary: &'static str) -> RouteDoc {
    RouteDoc::change("nodes", summary)
        .returns_or_plans::<api::NodeDone, api::NodePlan>()
        .or(&[K::NotFound])
}

/// `POST /admin/v1/shards/{shard}/leader`
pub(crate) async fn move_leader(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["dry_run"])?;
    let shard = ShardId(number(call, "shard")?);
    let to = call.optional_fields()?.parse(|fields| Some(fields.units("node").map(NodeId)))?;
    submit(state, call, ClusterChange::Transfer { shard, to }, parameters.flag("dry_run")?).await
}

pub(crate) fn move_leader_doc() -> RouteDoc {
    immediate_change_doc("Transfers a shard's leadership to an up-to-date voter")
        .body::<api::MoveLeader>(Required::False)
}

/// `POST /admin/v1/shards/{shard}/checkpoint`
pub(crate) async fn checkpoint(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["dry_run"])?;
    let change = ClusterChange::Checkpoint { shard: ShardId(number(call, "shard")?) };
    submit(state, call, change, parameters.flag("dry_run")?).await
}

pub(crate) fn checkpoint_doc() -> RouteDoc {
    immediate_change_doc("Writes a checkpoint on a shard's leader")
}

/// `POST /admin/v1/cluster/upgrade`
pub(crate) async fn upgrade(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["dry_run"])?;
    submit(state, call, ClusterChange::Upgrade, parameters.flag("dry_run")?).await
}

pub(crate) fn upgrade_doc() -> RouteDoc {
    immediate_change_doc("Upgrades the cluster to the newest schema version")
}

async fn submit(
    state: &HttpState,
    call: &HttpCall,
    change: ClusterChange,
    dry_run: bool,
) -> HandlerResult {
    let deadline = call.deadline()?;
    let ordered = runtime::timeout_at(deadline, state.node.order(change, dry_run, deadline)).await;
    let ordered = ordered.map_err(|runtime::Elapsed| {
        let detail = "The change may have been accepted. Check /admin/v1/operations.";
        HttpError::new(K::OutcomeUnknown, detail)
    })?;
    match ordered? {
        ClusterChangeOutcome::Planned(ClusterChangePlan { steps, warnings }) => {
            response::ok(&api::NodePlan { steps, warnings })
        }
        ClusterChangeOutcome::Done(done) => response::ok(&api::NodeDone { done }),
        ClusterChangeOutcome::Begun(ruling) => {
            let operation = ruling.sight.roster.operations.get(&ruling.id);
            let operation = operation.map(|one| operation_of(ruling.id, one, &ruling.sight));
            let change = api::NodeChange {
                operation: operation.unwrap_or_default(),
                warnings: ruling.plan.warnings,
                token: ruling.token,
            };
            let mut response = response::json(StatusCode::ACCEPTED, &change, &Origin::default());
            response::set_location(&mut response, format!("/admin/v1/operations/{}", ruling.id));
            Ok(response)
        }
    }
}

fn node_of(node: NodeId, seat: &RosterNode, cluster: &ClusterView) -> api::NodeSeat {
    let leader_is = |shard: &ShardId| cluster.leader(*shard).is_some_and(|(lead, _)| lead == node);
    let votes_in = |shard: &ShardId| cluster.leader(*shard).is_some_and(|(_, it)| votes(it, node));
    let is_in = |shard: &ShardId| {
        cluster.leader(*shard).is_some_and(|(_, replica)| replica.members.contains(&node))
    };
    let leads: Vec<u16> = cluster.all_shards().filter(leader_is).map(|shard| shard.0).collect();
    let votes: Vec<u16> = cluster.all_shards().filter(votes_in).map(|shard| shard.0).collect();
    let state = match seat.role {
        RosterRole::Invited => "invited",
        RosterRole::Learner if !cluster.all_shards().all(|shard| is_in(&shard)) => "joining",
        RosterRole::Learner => "learner",
        RosterRole::Voter if votes.len() < usize::from(cluster.shards) => "promoting",
        RosterRole::Voter if seat.drained && !leads.is_empty() => "draining",
        RosterRole::Voter if seat.drained => "drained",
        RosterRole::Voter => "voter",
        RosterRole::Leaving => "leaving",
        RosterRole::Removed => "removed",
    };
    api::NodeSeat {
        id: node.0,
        state: state.to_owned(),
        http_addr: seat.http_addr.clone(),
        peer_addr: seat.peer_addr.clone(),
        region: seat.region.clone(),
        answers: cluster.is_alive(node),
        lag: cluster.all_shards().filter_map(|shard| cluster.lag(shard, node)).max(),
        leads,
        votes,
        since: response::time(seat.since),
        reads_schema: cluster.reads_of(node).map(admin::range),
    }
}

fn operations_of(cluster: &ClusterView) -> Vec<api::NodeOperation> {
    let all = cluster.roster.operations.iter();
    all.map(|(id, operation)| operation_of(*id, operation, cluster)).collect()
}

fn step_name(step: OperationStep) -> &'static str {
    match step {
        OperationStep::AwaitMachine => "await-machine",
        OperationStep::Learn => "learn",
        OperationStep::CatchUp => "catch-up",
        OperationStep::Promote => "promote",
        OperationStep::HandOver => "hand-over",
        OperationStep::Demote => "demote",
        OperationStep::Forget => "forget",
        OperationStep::Tell => "tell",
        OperationStep::End => "end",
    }
}

fn operation_of(id: u64, operation: &NodeOperation, cluster: &ClusterView) -> api::NodeOperation {
    let state = match operation.state {
        OperationState::Waiting => "waiting",
        OperationState::Queued => "queued",
        OperationState::Running => "running",
        OperationState::Done => "done",
        OperationState::Cancelled => "cancelled",
    };
    let steps = progress(operation, cluster).into_iter();
    let steps = steps.map(|view| api::OperationStep {
        step: step_name(view.step).to_owned(),
        title: describe_step(view.step).to_owned(),
        state: match (view.done, view.step == operation.step) {
            // The current step counts as running until the operation moves on.
            (true | false, true) if !operation.state.has_ended() => "running",
            (true, true | false) => "done",
            (false, true | false) => "to-come",
        }
        .to_owned(),
        detail: view.detail,
    });
    api::NodeOperation {
        id,
        kind: crate::membership::operation_name(operation.kind).to_owned(),
        node: operation.node.0,
        replaces: operation.replaces.map(|node| node.0),
        state: state.to_owned(),
        steps: steps.collect(),
        note: operation.note.clone(),
        begun_at: response::time(operation.begun_at),
        changed_at: response::time(operation.changed_at),
        token_expires_at: operation
            .ticket
            .filter(|_| operation.state == OperationState::Waiting)
            .map(|ticket| response::time(ticket.expires_at)),
    }
}

fn shard_of(shard: ShardId, preferred: Option<NodeId>, cluster: &ClusterView) -> api::ShardMembers {
    let leader = cluster.leader(shard);
    let replicas = cluster.told.iter().filter_map(|(node, report)| {
        let replica = report.replica(shard)?;
        Some(api::ReplicaOf {
            node: node.0,
            applied: replica.applied.0,
            checkpoint: replica.checkpoint.0,
        })
    });
    let mut view = api::ShardMembers {
        shard: shard.0,
        leader: leader.map(|(node, _)| node.0),
        preferred: preferred.map(|node| node.0),
        replicas: replicas.collect(),
        ..api::ShardMembers::default()
    };
    if let Some((_, one)) = leader {
        let votes = |node: &u64| votes(one, NodeId(*node));
        (view.voters, view.learners) = one.members.iter().map(|node| node.0).partition(votes);
        view.changing = one.voters.len() > 1 || !one.settled;
        view.committed = one.committed.0;
    }
    view
}

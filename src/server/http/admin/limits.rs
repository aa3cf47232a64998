//! The limits of every shard: its items, and the retention and history of its sales.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::cluster::capacity::{
    ITEMS_PER_SHARD_MAX, SOLD_RETENTION_MS_MAX, ShardCapacity,
};
use holdfast_ledger::shop::history::HISTORY_MS_MAX;
use holdfast_ledger::{Command, ItemName, LimitChange, SetLimits, ShardId};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use crate::http::access::audit::AuditDetail;
use crate::http::openapi::parameter::{dry_run, one_of, query};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, Origin, map_answer};
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::shard::{Consistency, Hop, Outcome, Reply, Request};

/// The most items that a response names for one effect.
const NAMED_MAX: usize = 20;

/// The limits of the cluster.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct ClusterLimits {
    /// The lowest limit of any shard.
    items_per_shard: u64,
    /// The shortest retention of any shard.
    sold_retention_ms: u64,
    /// The shortest history of any shard; 0 if old sales are not filed.
    #[schema(required = false)]
    history_ms: u64,
    /// True while a cluster without history keeps every sale in memory. Setting `history_ms`, also
    /// to 0, ends that. So does a retention below 90 days.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    keeps_every_sale: bool,
    /// After a change that lets old sales leave memory: those that are forgotten for good.
    #[serde(skip_serializing_if = "Option::is_none")]
    sales_to_forget: Option<u64>,
    /// After such a change: the sales that move into the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    sales_to_file: Option<u64>,
    /// After a change of the history: the filed rows that are older, and are forgotten for good.
    #[serde(skip_serializing_if = "Option::is_none")]
    filed_to_forget: Option<u64>,
    /// Until the cluster is upgraded: the items whose `limit_per_buyer` would last less long.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    limited: Option<AffectedItems>,
    /// The items with unshipped sales that are past the new retention, and so count as shipped.
    /// In a read with `unshipped=true`: the items with sales that soon will.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    unshipped: Option<AffectedItems>,
    /// The shards that did not confirm a change. Repeat the request.
    missing: Vec<u16>,
    /// Each shard, from this node's replica.
    shards: Vec<ShardUsage>,
}

/// Items that may need a `sold_retention_ms` of their own.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AffectedItems {
    /// Up to 20 of them, each as `TENANT/ITEM`. A tenant's name has no `/`.
    items: Vec<String>,
    /// Whether there are further ones.
    has_more: bool,
}

impl AffectedItems {
    fn of(names: &BTreeSet<ItemName>) -> Option<AffectedItems> {
        let items = names.iter().take(NAMED_MAX).map(|it| format!("{}/{}", it.tenant, it.item));
        let has_more = names.len() > NAMED_MAX;
        (!names.is_empty()).then(|| AffectedItems { items: items.collect(), has_more })
    }
}

/// A shard's limits and its use of them.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ShardUsage {
    /// The shard.
    shard: u16,
    /// Its items, with copies of spread items and deleted items that are not yet erased.
    items: u64,
    /// Its limit as it was set.
    items_per_shard: u64,
    /// It creates no item while it has so many. In a shop, this is the limit times the shards.
    #[schema(required = false)]
    items_max: u64,
    /// The sold holds that it has in memory.
    sales: u64,
    /// How long it keeps a sale in memory.
    sold_retention_ms: u64,
    /// The age up to which it keeps a filed sale; 0 without history.
    #[schema(required = false)]
    history_ms: u64,
    /// Its filed rows. A row is an order with its lines, a single hold, or some adjustments.
    #[schema(required = false)]
    filed: u64,
    /// The files that hold them.
    #[schema(required = false)]
    volumes: u64,
    /// The size of those files on each node, without their index.
    #[schema(required = false)]
    history_bytes: u64,
}

/// New limits for every shard. An omitted one stays as it is.
#[derive(Debug, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PutLimits {
    /// The most items of a shard. A limit below the present number deletes none.
    #[schema(minimum = 1, maximum = 16_000_000)]
    items_per_shard: Option<u64>,
    /// How long a sale stays in memory; at least `cluster.receipt_retention_ms`. It is then filed.
    /// Without history, a time below 90 days lets it be forgotten.
    #[schema(minimum = 1, maximum = 316_224_000_000_u64)]
    sold_retention_ms: Option<u64>,
    /// The age up to which a filed sale is found and can be returned; 0 ends the history. Older
    /// ones are forgotten for good. Needs homes by tenant, or a single shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 0, maximum = 3_162_240_000_000_u64)]
    history_ms: Option<u64>,
}

/// `GET /admin/v1/limits`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let names_unshipped = call.query(&["unshipped"])?.flag("unshipped")?;
    let mut body = ClusterLimits::of(state, &capacities(state)?, LimitChange::default(), &[]);
    if names_unshipped {
        let now = state.access.now();
        let deadline = call.deadline()?;
        let items = state.gateway.unshipped_due_soon(now, NAMED_MAX + 1, deadline).await;
        body.unshipped = AffectedItems::of(&items.ok_or_else(HttpError::late_read)?);
    }
    response::ok(&body)
}

pub(crate) fn read_doc() -> RouteDoc {
    let unshipped = "Also names the items whose unshipped sales will soon count as shipped.";
    RouteDoc::new(
        "cluster",
        "Reads each shard's limits on items and sales, from this node's replicas",
    )
    .with(query("unshipped", one_of(&["true", "false"]), unshipped))
    .returns::<ClusterLimits>(200, "The limits and their use.")
    .or(&[ProblemKind::NotServing, ProblemKind::DeadlinePassed])
}

/// `PUT /admin/v1/limits`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let is_dry_run = call.query(&["dry_run"])?.flag("dry_run")?;
    let mut fields = call.fields()?;
    let shards = capacities(state)?;
    if !fields.has("items_per_shard")
        && !fields.has("sold_retention_ms")
        && !fields.has("history_ms")
    {
        fields.reject("items_per_shard", "or `sold_retention_ms` or `history_ms` is needed");
    }
    let least_ms = shards.first().map_or(1, |(_, shard)| shard.sold_retention_ms_min);
    let request = PutLimits {
        items_per_shard: fields.integer("items_per_shard", 1, ITEMS_PER_SHARD_MAX),
        sold_retention_ms: fields.integer("sold_retention_ms", 1, SOLD_RETENTION_MS_MAX),
        history_ms: fields.integer("history_ms", 0, HISTORY_MS_MAX),
    };
    if request.sold_retention_ms.is_some_and(|ms| ms < least_ms) {
        let hours = least_ms as f64 / 3_600_000.0;
        let rule = format!("must be at least {least_ms}: keys are remembered for {hours:.0} hours");
        fields.reject("sold_retention_ms", &rule);
    }
    fields.finish()?;
    let PutLimits { items_per_shard: items_max, sold_retention_ms, history_ms } = request;
    if history_ms.is_some_and(|ms| ms > 0) {
        state.require_one_home("History", "Until then, old sales stay in memory by default.")?;
    }
    let change = LimitChange { items_max, sold_retention_ms, history_ms };
    let effects = state.gateway.effects_of(change, state.access.now(), NAMED_MAX + 1);
    let missing = if is_dry_run { Vec::new() } else { propose(state, call, change).await? };
    let moves_sales = sold_retention_ms.is_some() || effects.forgotten + effects.filed > 0;
    let body = ClusterLimits {
        sales_to_forget: moves_sales.then_some(effects.forgotten),
        sales_to_file: moves_sales.then_some(effects.filed),
        filed_to_forget: history_ms.and(Some(effects.rows_forgotten)),
        limited: AffectedItems::of(&effects.limited),
        unshipped: AffectedItems::of(&effects.unshipped),
        ..ClusterLimits::of(state, &shards, change, &missing)
    };
    let status = if missing.is_empty() { StatusCode::OK } else { StatusCode::ACCEPTED };
    let mut response = response::json(status, &body, &Origin::default());
    if !is_dry_run {
        let detail = serde_json::to_string(&request).unwrap_or_default();
        response.extensions_mut().insert(AuditDetail(detail));
    }
    Ok(response)
}

pub(crate) fn put_doc() -> RouteDoc {
    RouteDoc::change("cluster", "Changes the limits of every shard; the call is safe to repeat")
        .with(dry_run())
        .body::<PutLimits>(Required::True)
        .returns::<ClusterLimits>(200, "Every shard has the limits, or would have after a dry run.")
        .returns::<ClusterLimits>(202, "The `missing` shards may lack them. Repeat the request.")
}

/// Proposes the change on every shard, and returns those that did not confirm it. Fails if none
/// did.
async fn propose(
    state: &HttpState,
    call: &HttpCall,
    change: LimitChange,
) -> Result<Vec<ShardId>, HttpError> {
    let shards = state.all_shards()?;
    let deadline = call.deadline()?;
    let requests = shards.iter().map(|&shard| {
        let statement = Command::SetLimits(SetLimits { shard, change }).into();
        Request { statement, deadline, consistency: Consistency::Leader, hop: Hop::Forward }
    });
    let replies = state.node.ask_many(requests.collect()).await;
    let is_unknown =
        replies.iter().any(|Reply { outcome, .. }| matches!(outcome, Outcome::Unknown));
    let failures = shards.iter().zip(replies);
    let failures = failures.filter_map(|(shard, reply)| Some((*shard, map_answer(reply).err()?)));
    let (missing, mut failures): (Vec<_>, Vec<_>) = failures.unzip();
    match failures.pop().filter(|_| missing.len() == shards.len()) {
        Some(_) if is_unknown => Err(HttpError::unknown()),
        Some(failure) => Err(failure),
        None => Ok(missing),
    }
}

fn capacities(state: &HttpState) -> Result<Vec<(ShardId, ShardCapacity)>, HttpError> {
    let read = |shard| Some((shard, state.gateway.capacity(shard)?));
    let shards: Option<_> = state.all_shards()?.into_iter().map(read).collect();
    shards.ok_or_else(|| state.not_serving())
}

impl ClusterLimits {
    /// Describes the shards after a change that the `missing` ones may lack.
    fn of(
        state: &HttpState,
        shards: &[(ShardId, ShardCapacity)],
        change: LimitChange,
        missing: &[ShardId],
    ) -> Self {
        let homes = state.node.homes();
        let describe = |(shard, now): &(ShardId, ShardCapacity)| {
            let new = if missing.contains(shard) { LimitChange::default() } else { change };
            let history = state.gateway.history_figures(*shard);
            ShardUsage {
                shard: shard.0,
                items: now.items,
                items_per_shard: new.items_max.unwrap_or(now.items_max),
                items_max: homes.effective(new.items_max.unwrap_or(now.items_max)),
                sales: now.sales,
                sold_retention_ms: new.sold_retention_ms.unwrap_or(now.sold_retention_ms),
                history_ms: new.history_ms.unwrap_or(now.history_ms),
                filed: history.rows,
                volumes: history.volumes,
                history_bytes: history.bytes,
            }
        };
        let keeps_every_sale = shards.iter().any(|(shard, now)| {
            now.keeps_every_sale && (missing.contains(shard) || !change.decides_on_old_sales())
        });
        let shards: Vec<_> = shards.iter().map(describe).collect();
        let least = |limit: fn(&ShardUsage) -> u64| shards.iter().map(limit).min().unwrap_or(0);
        ClusterLimits {
            items_per_shard: least(|shard| shard.items_per_shard),
            sold_retention_ms: least(|shard| shard.sold_retention_ms),
            history_ms: least(|shard| shard.history_ms),
            keeps_every_sale,
            missing: missing.iter().map(|shard| shard.0).collect(),
            shards,
            ..ClusterLimits::default()
        }
    }
}

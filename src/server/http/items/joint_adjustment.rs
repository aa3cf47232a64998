//! `POST /v1/adjustments`: changes the stock of several items, all or none.

use axum::http::StatusCode;
use futures_util::future::try_join_all;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::{
    AdjustMany, AdjustedFigures, Answer, Command, FinalAdjust, ItemDelta, ItemName, ItemView,
    JOINT_ITEMS_MAX, NameRef, Protection, Refusal,
};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa::openapi::Required;

use super::adjustments::{ONLY_FREE_RULE, PROTECT_RULE, REASON_BYTES_MAX};
use super::bundles::LocalParts;
use super::spread;
use crate::http::access::audit::AuditDetail;
use crate::http::openapi::parameter::unicode_name;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::{HttpError, Origin, map_answer};
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::response::{self, HandlerResult};
use crate::http::seats::problems::UNITS_ARE_NAMED;
use crate::http::state::HttpState;
use crate::shard::Outcome;

/// Changes the stock of several items together (`POST /v1/adjustments`).
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = AdjustItems)]
pub(crate) struct JointAdjustmentRequest {
    /// The reason, at most 256 bytes.
    #[schema(min_length = 1, max_length = 256)]
    reason: String,
    /// The changes, each for another counted item or region. A spread item's must be positive.
    #[schema(min_items = 1, max_items = 250)]
    changes: Vec<ItemDeltaRequest>,
    /// Stores a refusal of the stock under the key, so that no attempt with that key acts later.
    #[serde(rename = "final")]
    #[schema(nullable = false)]
    is_final: Option<bool>,
}

/// The change of one item.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ItemDelta)]
struct ItemDeltaRequest {
    #[schema(schema_with = unicode_name)]
    item: String,
    /// The units to add (positive) or remove (negative); not 0.
    delta: i64,
    /// With a negative `delta`, true by default: the units must be available and on the shelf.
    /// False lets a tracked item become short.
    only_free: Option<bool>,
    /// With a positive `delta`: the region whose quota rises with the total. An item may have one
    /// change for each region.
    #[schema(nullable = false, min_length = 1, max_length = 128)]
    region: Option<String>,
    /// With a `region`: raises its floor over the new units, so that no other region can buy them.
    #[schema(nullable = false)]
    protect: Option<bool>,
}

/// The items after a joint adjustment.
#[derive(Serialize, ToSchema)]
#[schema(as = AdjustedItems)]
pub(crate) struct JointAdjustmentBody {
    /// The items in the order of the request. A replay shows their present figures.
    items: Vec<AdjustedItemBody>,
}

/// One item's figures.
#[derive(Serialize, ToSchema)]
#[schema(as = AdjustedItem)]
struct AdjustedItemBody {
    /// The item.
    item: String,
    /// The total stock.
    total: u64,
    /// The units that can be held now. For a bundle, no more than its parts allow.
    available: u64,
    /// The item's revision.
    revision: u64,
    /// The parts, if the item is a bundle. They do not follow its change: if goods have come or
    /// gone, each needs a change of its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    parts_unchanged: Vec<String>,
}

/// `POST /v1/adjustments`
pub(crate) async fn run(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let tenant = call.tenant()?;
    let key = call.key()?.into_owned();
    let (is_final, mut many) =
        call.fields()?.parse(|it| Some((it.flag("final"), read(it, tenant.to_owned(), key)?)))?;
    let instead = "Here, adjust each item by itself: first remove units with `only_free`, then add \
                   them. `/v1/adjustments:batch` takes many independent changes.";
    state.require_one_home("Adjusting several items together", instead)?;
    let deadline = call.deadline()?;
    let protected = many.changes.iter_mut().filter(|change| change.protect.is_some());
    let reads = protected.map(|change| read_protection(state, call, tenant, change));
    let protected_items = try_join_all(reads).await?;
    let names: Vec<_> = many.changes.iter().map(|change| change.item.clone()).collect();
    let command = match is_final {
        true => Command::FinalAdjust(Box::new(FinalAdjust::Many(many))),
        false => Command::AdjustMany(many),
    };
    let reply = state.submit(call, command).await?;
    if let Outcome::Answered(Answer::Refused(Refusal::Line { line, item, why })) = &reply.outcome {
        let failure = HttpError::from(Refusal::clone(why)).with_origin(Origin::of(&reply));
        return Err(failure.of_element(("changes", "Change"), *line, item));
    }
    let (answer, origin) = map_answer(reply)?;
    let Answer::Adjusted { items, replayed } = answer else {
        return Err(HttpError::unexpected(&answer));
    };
    for item in protected_items.iter().flatten() {
        Box::pin(state.item_steps(call)?.await_protection(item)).await?;
    }
    let detail = AuditDetail(names.join(", "));
    state.gateway.still_lags(&origin, deadline).await;
    let mut local = LocalParts::new(state, tenant);
    let body = |(item, figures): (String, AdjustedFigures)| {
        let AdjustedFigures { total, mut available, revision } = figures;
        let parts = state.gateway.local_includes(NameRef { tenant, item: &item });
        if !parts.is_empty()
            && let Some((stock, _)) = local.stock_of(&item)
        {
            available = available.min(stock.available);
        }
        let parts_unchanged = parts.into_iter().map(|part| part.item).collect();
        AdjustedItemBody { item, total, available, revision, parts_unchanged }
    };
    let items = names.into_iter().zip(items).map(body).collect();
    let mut response = response::json(StatusCode::OK, &JointAdjustmentBody { items }, &origin);
    response::mark_replayed(&mut response, replayed);
    response.extensions_mut().insert(detail);
    Ok(response)
}

pub(crate) fn run_doc() -> RouteDoc {
    RouteDoc::change("items", "Changes the stock of up to 250 items, all or none")
        .keyed()
        .body::<JointAdjustmentRequest>(Required::True)
        .returns::<JointAdjustmentBody>(200, "Changed.")
        .or(&[ProblemKind::NotFound, ProblemKind::StockCommitted])
        .or(&[UNITS_ARE_NAMED])
}

/// Fills in the facts of a protected change, and returns its item. The ledger refuses an unknown
/// item or region, and names the change.
async fn read_protection(
    state: &HttpState,
    call: &HttpCall,
    tenant: &str,
    change: &mut ItemDelta,
) -> Result<Option<Box<ItemView>>, HttpError> {
    let name = ItemName { tenant: tenant.to_owned(), item: change.item.clone() };
    let Some(item) = spread::read(state, call, &name).await? else { return Ok(None) };
    let region = item.region_list.iter().find(|it| Some(&it.name) == change.region.as_ref());
    if let Some(region) = region.filter(|_| !item.is_collapsed()) {
        change.protect = Some(state.item_steps(call)?.protection_of(&item, region.ordinal).await?);
    }
    Ok(Some(item))
}

fn read(fields: &mut Fields<'_>, tenant: String, key: String) -> Option<AdjustMany> {
    let reason = fields.required().text("reason", REASON_BYTES_MAX);
    let list = fields.required().list("changes")?;
    if !(1..=JOINT_ITEMS_MAX).contains(&list.len()) {
        fields.reject("changes", format!("must have 1 to {JOINT_ITEMS_MAX} elements"));
        return None;
    }
    let changes = list.into_iter().enumerate();
    let changes =
        changes.filter_map(|(at, it)| fields.element(("changes", at), it, read_change)?);
    Some(AdjustMany { tenant, key, changes: changes.collect(), reason: reason?.into_owned() })
}

fn read_change(change: &mut Fields<'_>) -> Option<ItemDelta> {
    let item = change.required().id("item");
    let delta = change.required().delta("delta");
    let only_free = change.boolean("only_free");
    let region = change.id("region");
    let protect = change.flag("protect").then(Protection::default);
    let delta = delta?;
    // A move that takes more than its source has would make up the rest.
    let only_free = only_free.unwrap_or(delta < 0);
    if only_free && delta > 0 {
        change.reject("only_free", ONLY_FREE_RULE);
    }
    if region.is_some() && delta < 0 {
        change.reject("region", "must be left out without a positive `delta`");
    }
    if protect.is_some() && region.is_none() {
        change.reject("protect", PROTECT_RULE);
    }
    Some(ItemDelta { item: item?, delta, only_free, region, protect })
}

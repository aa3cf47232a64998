//! Item routes: create, read, list, pause, resume and close.

pub(super) mod adjustment_batch;
pub(super) mod adjustments;
pub(super) mod audit;
mod batch;
pub(super) mod bodies;
pub(super) mod bundles;
pub(super) mod cancellation;
pub(super) mod conditions;
pub(super) mod definition_batch;
pub(super) mod deletion;
pub(super) mod draw;
pub(super) mod joint_adjustment;
pub(super) mod layout;
pub(super) mod links;
pub(super) mod operation;
pub(super) mod overview;
pub(super) mod reading_batch;
mod region_change;
mod region_stock;
pub(super) mod settings;
pub(super) mod sold_out;
pub(super) mod spread;
pub(super) mod stock;
pub(super) mod transfers;

use axum::http::{StatusCode, header};
use axum::response::Response;
use holdfast_client::api::{ProblemKind, UNITS_MAX};
use holdfast_ledger::{
    Answer, Collapse, DEFAULT_REGION, Define, Definition, Found, HoldRules, ItemName, ItemRule,
    ItemView, Mode, Query, RegionPlan, SetMode, StateChange,
};
use utoipa::openapi::Required;

use self::bodies::{ItemBody, ItemPage, ItemRequest};
use super::access::tenants::refuse_new_dot_segment;
use super::openapi::route_doc::{NOT_MODIFIED, RouteDoc};
use super::orders::reopening;
use super::problem::choices::CHOICE_REQUIRED;
use super::problem::{HttpError, Origin};
use super::request::fields::Fields;
use super::request::names::{DOT_SEGMENT_RULE, is_dot_segment};
use super::request::{HttpCall, Parameters, percent_encode};
use super::response::{self, HandlerResult};
use super::seats::problems::UNITS_ARE_NAMED;
use super::state::HttpState;
use crate::shard::Consistency;

/// The size limit of an item's metadata, keys included.
pub const METADATA_BYTES_MAX: usize = 4_096;
/// The most items requested from a shard at once. This many fit into one peer message, even with
/// the largest metadata and layouts.
const ITEMS_AT_ONCE: usize = 200;
/// How many extensions a definition may allow.
pub const EXTENDS_MAX: u32 = 10_000;
const PROPAGATING: &str = "Applied on the home shard; still propagating to the other shards.";

/// `PUT /v1/items/{item}`
pub(crate) async fn put(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let name = call.item()?;
    let if_revision = conditions::revision(state, call).await?;
    if call.parts.headers.contains_key(header::IF_NONE_MATCH) {
        // Ignoring the header would overwrite the definition that it is meant to protect.
        return Err(HttpError::malformed(
            "PUT takes no If-None-Match. To change only what you have read, send If-Match with its \
             ETag; to see whether the item exists, read it first.",
        ));
    }
    let wanted = read_define(call.optional_fields()?, name, if_revision)?;
    let DefinedItem { item, status, is_new, origin } = define(state, call, wanted).await?;
    let location = format!("/v1/items/{}", percent_encode(&item.name.item));
    let mut response = item_response(status, *item, &origin);
    if is_new {
        response::set_location(&mut response, location);
    }
    Ok(response)
}

fn read_define(
    mut fields: Fields<'_>,
    name: ItemName,
    if_revision: Option<u64>,
) -> Result<Define, HttpError> {
    if fields.has("units") {
        let detail = "An item's definition cannot list `units`. Create the item with a total of 0, \
                      then PUT each section to /v1/items/{item}/sections/{section}.";
        return Err(HttpError::new(ProblemKind::NotImplemented, detail));
    }
    let has_total = fields.has("total");
    let total = fields.integer("total", 0, UNITS_MAX);
    let buckets = fields.integer("buckets", 1, u16::MAX);
    let mut regions = fields.objects("regions", read_region);
    if buckets.is_some() && !regions.is_empty() {
        fields.reject("buckets", "must be given for each region when there are `regions`");
    }
    if let Some(buckets) = buckets.filter(|n| *n > 1)
        && regions.is_empty()
    {
        if !has_total {
            fields.reject("total", "is required with `buckets`");
        }
        let plan = RegionPlan { quota: total.unwrap_or(0), floor: 0, buckets };
        regions.insert(DEFAULT_REGION.to_owned(), plan);
    }
    let mut drops = ItemRule::ALL.to_vec();
    drops.retain(|rule| fields.mentions(rule.field()));
    let definition = read_definition(&mut fields);
    drops.retain(|rule| !rule.is_in(&definition));
    let sold_keep_parts = fields.flag("sold_keep_parts");
    fields.finish()?;
    Ok(Define { name, total, regions, definition, if_revision, drops, sold_keep_parts })
}

/// An item after its definition.
struct DefinedItem {
    item: Box<ItemView>,
    status: StatusCode,
    is_new: bool,
    origin: Origin,
}

async fn define(
    state: &HttpState,
    call: &HttpCall,
    define: Define,
) -> Result<DefinedItem, HttpError> {
    let Define { name, definition, .. } = &define;
    refuse_new_dot_segment(state, &name.tenant)?;
    if is_dot_segment(&name.item)
        && Box::pin(spread::read(state, call, name)).await?.is_none_or(|item| item.deleting)
    {
        return Err(HttpError::invalid("item", DOT_SEGMENT_RULE));
    }
    if definition.settings.draw.is_some() {
        Box::pin(draw::check_addition(state, call, name)).await?;
    }
    if let Some(parts) = &definition.settings.includes {
        Box::pin(bundles::check_parts(state, call, name, parts)).await?;
    }
    if define.total > Some(0) && define.if_revision.is_none() {
        Box::pin(reopening::resume_before(state, call, name, |known| known.is_none())).await?;
    }
    let prepared = || spread::prepared_definition(state, call, &define);
    let (item, is_new, origin) = state.item_steps(call)?.define(name, prepared).await?;
    let (item, status) = spread::await_propagation(state, call, item).await?;
    let status = if is_new && status == StatusCode::OK { StatusCode::CREATED } else { status };
    Ok(DefinedItem { item, status, is_new, origin })
}

pub(crate) fn put_doc() -> RouteDoc {
    let summary = "Creates an item or replaces its definition; a rule ends only by `null` or with \
                   If-Match, and the total is kept";
    RouteDoc::change("items", summary)
        .conditional()
        .or(&[UNITS_ARE_NAMED, CHOICE_REQUIRED])
        .body::<ItemRequest>(Required::False)
        .returns::<ItemBody>(200, "Updated or unchanged.")
        .returns::<ItemBody>(201, "Created.")
        .returns::<ItemBody>(202, PROPAGATING)
        .or(&[ProblemKind::UseAdjustments, ProblemKind::NotImplemented])
}

fn read_region(region: &mut Fields<'_>) -> RegionPlan {
    RegionPlan {
        quota: region.required().integer("quota", 0, UNITS_MAX).unwrap_or(0),
        floor: region.integer("floor", 0, UNITS_MAX).unwrap_or(0),
        buckets: region.integer("buckets", 1, u16::MAX).unwrap_or(1),
    }
}

fn read_definition(fields: &mut Fields<'_>) -> Definition {
    let limit_per_buyer = fields.units("limit_per_buyer");
    let buyer_required = fields.flag("buyer_required");
    let rules = fields.object("hold", read_rules).unwrap_or_default();
    let window = fields.object("sale", |sale| (sale.time("opens_at"), sale.time("closes_at")));
    let (opens_at, closes_at) = window.unwrap_or_default();
    if opens_at.zip(closes_at).is_some_and(|(from, to)| from >= to) {
        fields.reject("sale.closes_at", "must be after `opens_at`");
    }
    let metadata = fields.texts("metadata", METADATA_BYTES_MAX);
    let settings = settings::read(fields);
    let definition = Definition {
        rules,
        limit_per_buyer,
        buyer_required,
        opens_at,
        closes_at,
        settings,
        metadata,
    };
    if let Some(key) = definition.unstorable_key() {
        fields.reject("metadata", format!("must not have the key {key:?}"));
    }
    definition
}

/// Reads the rules for holds. Defaults adapt so that they never conflict with given values.
pub(super) fn read_rules(hold: &mut Fields<'_>) -> HoldRules {
    let ttl = hold.ttl("ttl_ms");
    let ttl_max = hold.ttl("max_ttl_ms");
    let lifetime = hold.ttl("max_lifetime_ms");
    let HoldRules { ttl_ms, ttl_ms_max, extends_max, lifetime_ms_max } =
        HoldRules::fitted(ttl, ttl_max, lifetime);
    let extends_max = hold.integer("max_extends", 0, EXTENDS_MAX).unwrap_or(extends_max);
    if ttl_ms > ttl_ms_max {
        hold.reject("ttl_ms", format!("must be at most `max_ttl_ms` ({ttl_ms_max})"));
    }
    if ttl_ms_max > lifetime_ms_max {
        let bound = if ttl_max.is_some() { "max_ttl_ms" } else { "ttl_ms" };
        hold.reject("max_lifetime_ms", format!("must be at least `{bound}` ({ttl_ms_max})"));
    }
    HoldRules { ttl_ms, ttl_ms_max, extends_max, lifetime_ms_max }
}

pub(super) fn item_response(status: StatusCode, item: ItemView, origin: &Origin) -> Response {
    let etag = response::etag(item.revision);
    let mut response = response::json(status, &ItemBody::from(item), origin);
    response.headers_mut().insert(header::ETAG, etag);
    response
}

/// `GET /v1/items/{item}`
pub(crate) async fn read(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let consistency = call.consistency()?;
    let (item, origin) = state.find_item(call, &call.item()?, consistency).await?;
    let etag = response::etag(item.revision);
    if !call.matches_if_none_match(etag.as_bytes()) {
        return Ok(item_response(StatusCode::OK, *item, &origin));
    }
    let mut response = response::empty(StatusCode::NOT_MODIFIED);
    response.headers_mut().insert(header::ETAG, etag);
    origin.put(&mut response);
    Ok(response)
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::lookup::<ItemBody>("items", "Reads an item").returns_text(304, NOT_MODIFIED)
}

/// Reads a cursor that is an item's name. A raw `+` in it is a plus if such an item exists. A
/// space sorts first, so the other reading can repeat items but never skips one.
pub(super) async fn cursor(
    state: &HttpState,
    call: &HttpCall,
    parameters: &Parameters,
    consistency: Consistency,
) -> Result<Option<String>, HttpError> {
    let spaced = parameters.id("cursor");
    let Some(literal) = call.literal_query(&["limit", "cursor", "consistency", "region"]) else {
        return spaced;
    };
    let Some(item) = literal.id("cursor")? else { return spaced };
    let name = ItemName { tenant: call.tenant()?.to_owned(), item: item.clone() };
    let (found, _) = state.find(&call.without_redirect(), Query::Item(name), consistency).await?;
    if found == Found::NotFound && spaced.is_ok() { spaced } else { Ok(Some(item)) }
}

/// `GET /v1/items`: every shard is asked, and the pages are merged by name.
pub(crate) async fn list(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let parameters = call.query(&["limit", "cursor", "consistency"])?;
    let limit = parameters.limit()?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let after = cursor(state, call, &parameters, consistency).await?;
    let shards = state.homes_of(call.tenant()?)?;
    let mut items: Vec<ItemView> = Vec::new();
    let mut after = after;
    let mut is_last = false;
    // One extra entry shows whether there is a next page.
    while !is_last && items.len() <= limit as usize {
        let step = (limit as usize + 1 - items.len()).min(ITEMS_AT_ONCE);
        let tenant = call.tenant()?.to_owned();
        let limit = u32::try_from(step).unwrap_or(u32::MAX);
        let query = Query::Items { tenant, after, limit };
        let mut next: Vec<ItemView> = Vec::new();
        for found in state.find_all(call, &shards, &query, consistency).await? {
            let Found::Items(page) = found else { return Err(HttpError::unexpected(&found)) };
            next.extend(page);
        }
        next.sort_by(|a, b| a.name.item.cmp(&b.name.item));
        is_last = next.len() < step;
        next.truncate(step);
        after = next.last().map(|item| item.name.item.clone());
        items.append(&mut next);
    }
    let next_cursor = response::truncate_page(&mut items, limit).map(|item| item.name.item.clone());
    let page = ItemPage { items: items.into_iter().map(ItemBody::from).collect(), next_cursor };
    response::ok(&page)
}

pub(crate) fn list_doc() -> RouteDoc {
    RouteDoc::read("items", "Lists items by name").paged().returns::<ItemPage>(200, "A page.")
}

/// `POST /v1/items/{item}/pause`, `/resume`, `/close`
pub(crate) async fn set_mode(state: &HttpState, call: &HttpCall, mode: Mode) -> HandlerResult {
    call.query(&[])?;
    call.optional_fields()?.finish()?;
    let name = call.item()?;
    let change = StateChange::SetMode(SetMode { name: name.clone(), mode });
    let command = conditions::guard(state, call, change).await?;
    if mode == Mode::Open {
        let can_open = |known: Option<&ItemView>| known.is_some_and(|it| it.mode != Mode::Closed);
        Box::pin(reopening::resume_before(state, call, &name, can_open)).await?;
    }
    let (answer, origin) = state.change(call, command).await?;
    if mode == Mode::Paused && state.gateway.is_recovered() {
        Box::pin(state.gateway.pause_idle_book(call.tenant()?, &origin, call.deadline()?)).await?;
    }
    let Answer::Item { item, .. } = answer else { return Err(HttpError::unexpected(&answer)) };
    let (item, status) = spread::await_propagation(state, call, item).await?;
    Ok(item_response(status, *item, &origin))
}

/// `POST /v1/items/{item}/collapse`
pub(crate) async fn collapse(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    call.optional_fields()?.finish()?;
    let change = StateChange::Collapse(Collapse { name: call.item()? });
    let command = conditions::guard(state, call, change).await?;
    let (answer, origin) = state.change(call, command).await?;
    let Answer::Item { item, .. } = answer else { return Err(HttpError::unexpected(&answer)) };
    let (item, status) = spread::await_propagation(state, call, item).await?;
    Ok(item_response(status, *item, &origin))
}

pub(crate) fn collapse_doc() -> RouteDoc {
    RouteDoc::change("layout", "Collapses a spread item to one bucket, for good")
        .conditional()
        .returns::<ItemBody>(200, "Collapsed, or the item has only one bucket.")
        .returns::<ItemBody>(202, PROPAGATING)
        .or(&[ProblemKind::ClusterRefused])
}

pub(crate) fn pause_doc() -> RouteDoc {
    set_mode_doc("Pauses an item, so that it grants nothing")
}

pub(crate) fn resume_doc() -> RouteDoc {
    set_mode_doc("Resumes a paused item")
}

pub(crate) fn close_doc() -> RouteDoc {
    set_mode_doc("Closes an item permanently to new holds")
}

fn set_mode_doc(summary: &'static str) -> RouteDoc {
    RouteDoc::change("items", summary)
        .conditional()
        .returns::<ItemBody>(200, "The updated item.")
        .returns::<ItemBody>(202, PROPAGATING)
        .or(&[ProblemKind::ItemClosed, ProblemKind::Validation])
}

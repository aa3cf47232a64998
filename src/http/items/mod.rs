//! Items: definition, total, mode, end, and their list.

pub(super) mod adjustments;
pub(super) mod conditions;
pub(super) mod layout;
pub(super) mod multi_step;
pub(super) mod operation;
pub(super) mod region_change;
pub(super) mod spread;
pub(super) mod stock;

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use axum::response::Response;

use self::conditions::IfMatch;
use self::spread::Propagation;
use super::front::Front;
use super::holds::validated;
use super::problem::{HttpError, Origin, not_found};
use super::request::fields::{Fields, Violations};
use super::request::{HttpCall, Parameters, percent_encode};
use super::response;
use super::response::bodies::{ItemBody, ItemPage};
use super::route::Route;
use crate::api::{self, ProblemKind, TTL_MS_MAX, UNITS_MAX};
use crate::ledger::{
    Adjust, Answer, Change, Command, Define, Definition, Found, HoldRules, ItemName, ItemView,
    Mode, Query, RegionPlan, SchemaVersion, SetMode, UnixMs,
};
use crate::shard::Consistency;

/// The caller's own words about an item, in bytes, names included.
const METADATA_BYTES_MAX: usize = 4_096;
/// The longest reason of an adjustment, in bytes.
const REASON_BYTES_MAX: usize = 256;
/// Items that each shard is asked for at once: with the longest metadata and the widest layouts
/// they fit into one message between nodes.
const ITEMS_AT_ONCE: usize = 200;
/// How many extensions a definition may allow.
const EXTENDS_MAX: u64 = 10_000;

/// `PUT /v1/items/{item}`
pub(crate) async fn put(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    call.query(&[])?;
    let name = call.item()?;
    let if_revision = conditions::revision(front, call).await?;
    if call.parts.headers.contains_key(header::IF_NONE_MATCH) {
        // Passed over, it would replace the definition that it was to protect.
        return Err(HttpError::malformed(
            "PUT takes no If-None-Match. To change only what you have read, send If-Match with its \
             ETag; to see whether the item exists, read it first.",
        ));
    }
    let mut broken = Violations::default();
    let mut fields = call.fields(true)?;
    if fields.has("units") {
        return Err(unbuilt("Distinct items (`units`) are not built in this version."));
    }
    let total = fields.integer("total", 0, UNITS_MAX, &mut broken);
    let buckets = fields.integer("buckets", 1, u64::from(u16::MAX), &mut broken);
    let mut regions = read_regions(&mut fields, &mut broken);
    if buckets.is_some() && !regions.is_empty() {
        broken.add("buckets", "must be given for each region when there are `regions`");
    }
    if let Some(buckets) = buckets.and_then(|n| u16::try_from(n).ok()).filter(|n| *n > 1)
        && regions.is_empty()
    {
        let quota = quota_of(total, &mut broken);
        let plan = RegionPlan { quota, floor: 0, buckets };
        regions.insert(spread::DEFAULT_REGION.to_owned(), plan);
    }
    let definition = read_definition(&mut fields, &mut broken);
    fields.end(&mut broken);
    let definition = validated(Some(definition), broken)?;
    if definition.buyer_required() {
        front.require_schema(call, "`buyer_required`", SchemaVersion::BUYER_REQUIRED).await?;
    }
    front.admit(&[&name.item], call.deadline()?).await?;
    let define = Define { name, total, regions, definition, if_revision };
    let (item, created, origin) = loop {
        // What is said of an item that is being deleted is gone with it; then this makes it anew.
        match front.change(call, spread::define(front, define.clone())?).await {
            Ok((Answer::Item { item, .. }, _)) if item.deleting => {
                multi_step::await_deletion(front, call, &item).await?;
            }
            Ok((Answer::Item { item, created, .. }, origin)) => break (item, created, origin),
            Ok((other, _)) => return Err(HttpError::unexpected(&other)),
            Err(refused) => match spread::read(front, call, &define.name).await {
                Ok(Some(item)) if item.deleting => {
                    multi_step::await_deletion(front, call, &item).await?;
                }
                Ok(_) | Err(_) => return Err(refused),
            },
        }
    };
    let (item, status) = match spread::await_propagation(front, call, item).await? {
        Propagation::Complete(item) if created => (item, StatusCode::CREATED),
        Propagation::Complete(item) => (item, StatusCode::OK),
        Propagation::UnderWay(item) => (item, StatusCode::ACCEPTED),
    };
    let location = format!("/v1/items/{}", percent_encode(&item.name.item));
    let mut response = item_response(status, *item, &origin);
    if created {
        let location = HeaderValue::try_from(location);
        let location = location.expect("a percent-encoded name is plain ASCII");
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}

/// The quota of an item's only region.
fn quota_of(total: Option<u64>, broken: &mut Violations) -> u64 {
    if total.is_none() && !broken.0.iter().any(|error| error.field == "total") {
        broken.add("total", "is required with `buckets`");
    }
    total.unwrap_or_default()
}

fn unbuilt(message: &'static str) -> HttpError {
    HttpError::new(ProblemKind::NotImplemented, message)
}

fn read_regions(fields: &mut Fields<'_>, broken: &mut Violations) -> BTreeMap<String, RegionPlan> {
    let mut regions = BTreeMap::new();
    for (name, mut region) in fields.objects("regions", broken).unwrap_or_default() {
        let quota = region.integer("quota", 0, UNITS_MAX, broken);
        let quota = region.require("quota", quota, broken).unwrap_or_default();
        let floor = region.integer("floor", 0, UNITS_MAX, broken).unwrap_or(0);
        let buckets = region.integer("buckets", 1, u64::from(u16::MAX), broken).unwrap_or(1);
        region.end(broken);
        let buckets = u16::try_from(buckets).expect("the rule bounds it to 16 bits");
        regions.insert(name, RegionPlan { quota, floor, buckets });
    }
    regions
}

fn read_definition(fields: &mut Fields<'_>, broken: &mut Violations) -> Definition {
    let limit_per_buyer = fields.units("limit_per_buyer", broken);
    let buyer_required = fields.flag("buyer_required", broken).unwrap_or(false);
    let mut rules = HoldRules::default();
    if let Some(mut hold) = fields.object("hold", broken) {
        rules = read_rules(&mut hold, broken);
        hold.end(broken);
    }
    let (mut opens_at, mut closes_at) = (None, None);
    if let Some(mut sale) = fields.object("sale", broken) {
        opens_at = sale.time("opens_at", broken);
        closes_at = sale.time("closes_at", broken);
        sale.end(broken);
        if let (Some(from), Some(to)) = (opens_at, closes_at)
            && from >= to
        {
            broken.add("sale.closes_at", "must be after `opens_at`");
        }
    }
    let metadata = fields.texts("metadata", METADATA_BYTES_MAX, broken).unwrap_or_default();
    let definition = Definition {
        rules,
        limit_per_buyer,
        opens_at: opens_at.map(|at| UnixMs(at.0)),
        closes_at: closes_at.map(|at| UnixMs(at.0)),
        metadata,
    };
    if buyer_required { definition.requiring_buyer() } else { definition }
}

/// Reads the rules for holds. A default never breaks a rule that the caller did not name.
fn read_rules(hold: &mut Fields<'_>, broken: &mut Violations) -> HoldRules {
    let given = HoldRules::default();
    let ttl = hold.ttl("ttl_ms", broken);
    let ttl_max = hold.ttl("max_ttl_ms", broken);
    let lifetime = hold.ttl("max_lifetime_ms", broken);
    let extends = hold.integer("max_extends", 0, EXTENDS_MAX, broken);
    let ttl_ms_max = ttl_max.unwrap_or(
        given
            .ttl_ms_max
            .max(ttl.unwrap_or(0))
            .min(lifetime.map_or(TTL_MS_MAX, |lifetime| lifetime.max(ttl.unwrap_or(0)))),
    );
    let ttl_ms = ttl.unwrap_or(given.ttl_ms.min(ttl_ms_max));
    let lifetime_ms_max = lifetime.unwrap_or(given.lifetime_ms_max.max(ttl_ms_max));
    if ttl_ms > ttl_ms_max {
        broken.add("hold.ttl_ms", format!("must be at most `max_ttl_ms` ({ttl_ms_max})"));
    }
    if ttl_ms_max > lifetime_ms_max {
        let bound = if ttl_max.is_some() { "max_ttl_ms" } else { "ttl_ms" };
        broken.add("hold.max_lifetime_ms", format!("must be at least `{bound}` ({ttl_ms_max})"));
    }
    let extends = extends.and_then(|n| u32::try_from(n).ok());
    HoldRules {
        ttl_ms,
        ttl_ms_max,
        extends_max: extends.unwrap_or(given.extends_max),
        lifetime_ms_max,
    }
}

fn item_response(status: StatusCode, item: ItemView, origin: &Origin) -> Response {
    let etag = response::etag(item.revision);
    let mut response = response::json(status, &ItemBody::from(item), origin);
    response.headers_mut().insert(header::ETAG, etag);
    response
}

/// `GET /v1/items/{item}`
pub(crate) async fn read(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    let parameters = call.query(&["consistency"])?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    match front.find(call, Query::Item(call.item()?), consistency).await? {
        (Found::Item(item), origin) => {
            let etag = response::etag(item.revision);
            if call.matches_if_none_match(etag.as_bytes()) {
                let mut response = Response::new(axum::body::Body::empty());
                *response.status_mut() = StatusCode::NOT_MODIFIED;
                response.headers_mut().insert(header::ETAG, etag);
                origin.put(&mut response);
                return Ok(response);
            }
            Ok(item_response(StatusCode::OK, *item, &origin))
        }
        (Found::NotFound, origin) => Err(HttpError::from(not_found("item")).with_origin(origin)),
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

/// Reads a cursor that is an item's name. A raw `+` in it is a plus if such an item exists. A
/// space sorts first, so the other reading can repeat items but never skips one.
pub(super) async fn cursor(
    front: &Front,
    call: &HttpCall,
    parameters: &Parameters,
    consistency: Consistency,
) -> Result<Option<String>, HttpError> {
    let spaced = parameters.id("cursor");
    let Some(literal) = call.literal_query(&["limit", "cursor", "consistency"]) else {
        return spaced;
    };
    let Some(item) = literal.id("cursor")? else { return spaced };
    let name = ItemName { tenant: call.tenant()?.to_owned(), item: item.clone() };
    let (found, _) = front.find(&call.without_redirect(), Query::Item(name), consistency).await?;
    if found == Found::NotFound && spaced.is_ok() { spaced } else { Ok(Some(item)) }
}

/// `GET /v1/items`: every shard is asked, and the pages are merged by name.
pub(crate) async fn list(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    let parameters = call.query(&["limit", "cursor", "consistency"])?;
    let limit = parameters.limit()?;
    let consistency = parameters.consistency(Consistency::Leader)?;
    let after = cursor(front, call, &parameters, consistency).await?;
    let shards = front.all_shards()?;
    let mut items: Vec<ItemView> = Vec::new();
    let (mut after, mut is_last) = (after, false);
    // One more than asked for tells whether there is a next page.
    while !is_last && items.len() <= limit as usize {
        let step = (limit as usize + 1 - items.len()).min(ITEMS_AT_ONCE);
        let (tenant, limit) = (call.tenant()?.to_owned(), u32::try_from(step).unwrap_or(u32::MAX));
        let query = Query::Items { tenant, after, limit };
        let mut next: Vec<ItemView> = Vec::new();
        for (_, found, _) in front.find_in(call, &shards, &query, consistency).await? {
            if let Found::Items(some) = found {
                next.extend(some);
            } else if found != Found::NotFound {
                return Err(HttpError::unexpected(&found));
            }
        }
        next.sort_by(|a, b| a.name.item.cmp(&b.name.item));
        is_last = next.len() < step;
        next.truncate(step);
        after = next.last().map(|item| item.name.item.clone());
        items.append(&mut next);
    }
    let more = response::truncate_page(&mut items, limit);
    let next_cursor = items.last().filter(|_| more).map(|item| item.name.item.clone());
    let page = ItemPage { items: items.into_iter().map(ItemBody::from).collect(), next_cursor };
    Ok(response::json(StatusCode::OK, &page, &Origin::default()))
}

/// `POST /v1/items/{item}/adjustments`
pub(crate) async fn adjust(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    call.query(&[])?;
    let name = call.item()?;
    let key = call.key()?.into_owned();
    // `*` adds nothing to `delta`, and does not protect `set_total` from a change in between.
    let if_match = match IfMatch::of(call)? {
        None | Some(IfMatch::Any) => None,
        Some(IfMatch::OneOf(_)) => conditions::revision(front, call).await?,
    };
    let mut broken = Violations::default();
    let mut fields = call.fields(false)?;
    let region = fields.id("region", &mut broken);
    let (has_delta, has_total) = (fields.has("delta"), fields.has("set_total"));
    if has_delta == has_total {
        broken.add("delta", "must be given, or else `set_total`, but not both");
    }
    let delta = fields.delta("delta", &mut broken);
    let set_total = fields.integer("set_total", 0, UNITS_MAX, &mut broken);
    let reason = fields.text("reason", REASON_BYTES_MAX, &mut broken);
    if region.is_some() && has_total && !has_delta {
        broken.add("region", "must be left out with `set_total`: it goes with `delta`");
    }
    if delta.is_some() {
        fields.require("reason", reason.as_ref(), &mut broken);
    }
    fields.end(&mut broken);
    validated(Some(()), broken)?;
    let change = match (delta, set_total, if_match) {
        (Some(_), _, Some(_)) => {
            return Err(HttpError::malformed(
                "`delta` is relative and takes no If-Match. Leave the header out, or say \
                 `set_total`.",
            ));
        }
        (Some(units), _, None) if units > 0 => Change::Raise(units.unsigned_abs()),
        (Some(units), _, None) => Change::Lower(units.unsigned_abs()),
        (None, Some(total), Some(if_revision)) => Change::Set { total, if_revision },
        (None, Some(_), None) => {
            return Err(HttpError::new(
                ProblemKind::PreconditionRequired,
                "`set_total` needs If-Match with the ETag of the item as you read it, so that a \
                 change in between is not overwritten. `*` is not enough.",
            ));
        }
        (None, None, _) => return Err(HttpError::unexpected(&"neither delta nor set_total")),
    };
    let change = match region {
        Some(region) => multi_step::in_region(front, call, &name, change, &region).await?,
        None => change,
    };
    front.admit(&[&name.item, &key], call.deadline()?).await?;
    let adjust = Adjust { name, key, change, reason: reason.unwrap_or_default().into_owned() };
    let (item, replayed, origin) = multi_step::adjust(front, call, adjust).await?;
    let mut response = item_response(StatusCode::OK, *item, &origin);
    response::mark_replayed(&mut response, replayed);
    Ok(response)
}

/// `POST /v1/items/{item}/pause`, `/resume`, `/close`
pub(crate) async fn set_mode(
    front: &Front,
    call: &HttpCall,
    route: Route,
) -> Result<Response, HttpError> {
    call.query(&[])?;
    nothing_in_the_body(call)?;
    let mode = if route == Route::PauseItem {
        Mode::Paused
    } else if route == Route::CloseItem {
        Mode::Closed
    } else {
        Mode::Open
    };
    let command = Command::SetMode(SetMode { name: call.item()?, mode });
    match front.change(call, command).await? {
        (Answer::Item { item, .. }, origin) => {
            let (item, status) = match spread::await_propagation(front, call, item).await? {
                Propagation::Complete(item) => (item, StatusCode::OK),
                Propagation::UnderWay(item) => (item, StatusCode::ACCEPTED),
            };
            Ok(item_response(status, *item, &origin))
        }
        (other, _) => Err(HttpError::unexpected(&other)),
    }
}

/// `DELETE /v1/items/{item}`
pub(crate) async fn delete(front: &Front, call: &HttpCall) -> Result<Response, HttpError> {
    call.query(&[])?;
    nothing_in_the_body(call)?;
    let name = call.item()?;
    let item = name.item.clone();
    let (number, origin) = match conditions::revision(front, call).await? {
        Some(revision) => multi_step::delete_at(front, call, name, revision).await?,
        None => multi_step::delete(front, call, name).await?,
    };
    let gone = api::DeletedItem { item, number: number.0 };
    Ok(response::json(StatusCode::OK, &gone, &origin))
}

fn nothing_in_the_body(call: &HttpCall) -> Result<(), HttpError> {
    let mut broken = Violations::default();
    call.fields(true)?.end(&mut broken);
    validated(Some(()), broken)
}

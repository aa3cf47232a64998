//! Builds responses, and converts ledger types to API types.

pub(super) mod bodies;
pub(super) mod memo;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use axum::response::Response;
use serde::Serialize;

use super::problem::{HttpError, Origin, REPLAYED};
use super::request::HttpCall;
use crate::api::{self, Timestamp};
use crate::server::collect::CollectTree;
use crate::server::ledger::{HoldState, HoldView, ItemView, Mode, RegionPlan, UnixMs};

const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The result of every route handler.
pub(crate) type HandlerResult = Result<Response, HttpError>;

/// Truncates a list to one page. Returns the page's last entry if another page follows.
pub(crate) fn truncate_page<T>(list: &mut Vec<T>, limit: u32) -> Option<&T> {
    let has_more = list.len() > limit as usize;
    list.truncate(limit as usize);
    list.last().filter(|_| has_more)
}

/// Responds with 200 and a JSON body that no single shard produced.
pub(crate) fn ok<T: Serialize>(value: &T) -> HandlerResult {
    Ok(json(StatusCode::OK, value, &Origin::default()))
}

/// Builds a response without a body.
pub(crate) fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}

/// Sets `Location` to a path whose names are already percent-encoded.
pub(crate) fn set_location(response: &mut Response, path: String) {
    let location = HeaderValue::try_from(path).expect("an encoded path is plain ASCII");
    response.headers_mut().insert(header::LOCATION, location);
}

/// Builds a JSON response with the headers of its origin.
pub(crate) fn json<T: Serialize>(status: StatusCode, value: &T, origin: &Origin) -> Response {
    json_bytes(status, to_json(value), origin)
}

/// Serialises a body.
pub(crate) fn to_json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("our own types serialise")
}

/// As [`json`], for a body that is already serialised.
pub(crate) fn json_bytes(status: StatusCode, body: Vec<u8>, origin: &Origin) -> Response {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    origin.put(&mut response);
    response
}

/// Builds a plain-text response that must not be cached.
pub(crate) fn text(status: StatusCode, text: String) -> Response {
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Responds with a JSON body and its entity tag, or with 304 if the caller has that tag.
pub(crate) fn tagged(call: &HttpCall, tag: &str, body: impl FnOnce() -> Vec<u8>) -> Response {
    let etag = HeaderValue::try_from(format!("\"{tag}\"")).expect("plain ASCII in quotes");
    let mut response = if call.matches_if_none_match(etag.as_bytes()) {
        empty(StatusCode::NOT_MODIFIED)
    } else {
        json_bytes(StatusCode::OK, body(), &Origin::default())
    };
    response.headers_mut().insert(header::ETAG, etag);
    response
}

/// Sets `Cache-Control`.
pub(crate) fn set_caching(response: &mut Response, directives: &'static str) {
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(directives));
}

/// Lets caches keep a tenant's response for one second.
pub(crate) fn cache_for_a_second(response: &mut Response, call: &HttpCall) {
    // A shared cache that ignores `Vary` would show the body to callers without the token.
    let is_public = call.clearance.principal.is_anonymous();
    set_caching(response, if is_public { "public, max-age=1" } else { "private, max-age=1" });
    // The body depends on the tenant, which comes from a header.
    let vary = HeaderValue::from_static("Holdfast-Tenant, Authorization");
    response.headers_mut().insert(header::VARY, vary);
}

/// Sets `Idempotent-Replayed` if the response is a replay.
pub(crate) fn mark_replayed(response: &mut Response, replayed: bool) {
    if replayed {
        response.headers_mut().insert(REPLAYED, HeaderValue::from_static("true"));
    }
}

/// The entity tag of a revision.
pub(crate) fn etag(revision: u64) -> HeaderValue {
    HeaderValue::try_from(format!("\"{revision}\"")).expect("digits in quotes")
}

/// Converts ledger time to its API type.
pub(crate) fn time(at: UnixMs) -> Timestamp {
    Timestamp(at.0)
}

/// The state of a hold.
fn hold_state(state: HoldState) -> api::HoldState {
    match state {
        HoldState::Held => api::HoldState::Held,
        HoldState::Sold => api::HoldState::Sold,
        HoldState::Released => api::HoldState::Released,
        HoldState::Expired => api::HoldState::Expired,
        HoldState::Returned => api::HoldState::Returned,
    }
}

/// A hold.
pub(crate) fn hold(view: HoldView) -> api::Hold {
    let expires_in_ms = match view.state {
        HoldState::Held => view.expires_at.0.saturating_sub(view.now.0),
        HoldState::Sold | HoldState::Released | HoldState::Expired | HoldState::Returned => 0,
    };
    let of_confirm = view.note().filter(|_| view.state != HoldState::Released);
    let reference = view.placement_reference().or(of_confirm).map(str::to_owned);
    api::Hold {
        id: view.id.to_string(),
        item: view.name.item,
        state: hold_state(view.state),
        quantity: view.quantity,
        sold: view.sold,
        buyer: view.buyer,
        region: view.region,
        placed_at: time(view.placed_at),
        expires_at: time(view.expires_at),
        expires_in_ms,
        extends_left: view.extends_left,
        revision: view.revision,
        reference,
    }
}

/// An item.
pub(crate) fn item(view: ItemView) -> api::Item {
    let (state, paused_reason) = match (view.invariant_broken, view.mode) {
        (true, _) => (api::ItemState::Paused, Some("invariant".to_owned())),
        (false, Mode::Open) => (api::ItemState::Open, None),
        (false, Mode::Paused) => {
            let reason = if view.deleting { "deletion" } else { "operator" };
            (api::ItemState::Paused, Some(reason.to_owned()))
        }
        (false, Mode::Closed) => (api::ItemState::Closed, None),
    };
    let definition = view.definition;
    let regions = view.regions.into_iter().map(|(name, RegionPlan { quota, floor, buckets })| {
        (name, api::RegionSpec { quota, floor, buckets })
    });
    let buckets = view.buckets.iter().map(|place| api::BucketPlace {
        id: place.bucket.0,
        shard: place.shard.0,
        region_ordinal: place.region.0,
    });
    let (opens_at, closes_at) = (definition.opens_at.map(time), definition.closes_at.map(time));
    let sale = opens_at.or(closes_at).map(|_| api::SaleWindow { opens_at, closes_at });
    api::Item {
        item: view.name.item,
        number: view.number.0,
        state,
        paused_reason,
        total: view.total,
        revision: view.revision,
        default_region: view.default_region,
        regions: regions.collect_tree(),
        hold: api::HoldRules {
            ttl_ms: Some(definition.rules.ttl_ms),
            max_ttl_ms: Some(definition.rules.ttl_ms_max),
            max_extends: Some(definition.rules.extends_max),
            max_lifetime_ms: Some(definition.rules.lifetime_ms_max),
        },
        limit_per_buyer: definition.buyer_limit(),
        sale,
        metadata: definition.into_metadata(),
        layout: api::Layout { home_shard: view.home.0, buckets: buckets.collect() },
        created_at: time(view.created_at),
    }
}

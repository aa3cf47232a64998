//! Builds responses.
//!
//! Each body has one type, which the server writes and from which its OpenAPI schema derives. That
//! is the type in [`holdfast_client::api`] until the body needs a member that the released type
//! lacks. It is then a type in the `bodies.rs` of its folder, and callers can still decode it as
//! the `api` type.
//!
//! In those types, the order of the fields is the order on the wire, and doc comments are published
//! as descriptions. `#[doc = "…"]` keeps a long one on one line. `value_type = isize` or `usize`
//! describes an integer without a `format`.

pub(super) mod memo;
pub(super) mod raw_json;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use axum::response::Response;
use holdfast_client::api::Timestamp;
use holdfast_ledger::UnixMs;
use serde::Serialize;
use serde_json::Value;

use super::problem::{HttpError, Origin, REPLAYED};
use super::request::HttpCall;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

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

pub(crate) fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}

/// Sets `Location` to a path whose names are already percent-encoded.
pub(crate) fn set_location(response: &mut Response, path: impl Into<Vec<u8>>) {
    let location = HeaderValue::try_from(path.into()).expect("an encoded path is plain ASCII");
    response.headers_mut().insert(header::LOCATION, location);
}

/// Builds a JSON response with the headers of its origin.
pub(crate) fn json<T: Serialize>(status: StatusCode, value: &T, origin: &Origin) -> Response {
    json_bytes(status, to_json(value), origin)
}

pub(crate) fn to_json<T: Serialize>(value: &T) -> Vec<u8> {
    /// Room for a hold, the most frequent body.
    const USUAL_BYTES: usize = 384;
    let mut json = Vec::with_capacity(USUAL_BYTES);
    serde_json::to_writer(&mut json, value).expect("our own types serialise");
    json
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

/// Builds a response whose body is sent as it is produced.
pub(crate) fn stream(body: Body, media_type: &'static str) -> Response {
    let mut response = Response::new(body);
    set_caching(&mut response, "no-store");
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    // The server counts the request as in progress until its connection ends.
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    // Keeps nginx from buffering the stream.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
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

pub(crate) fn set_caching(response: &mut Response, directives: &'static str) {
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(directives));
}

pub(crate) fn cache_for_a_second(response: &mut Response, call: &HttpCall) {
    // A shared cache that ignores `Vary` would show the body to callers without the token.
    let is_public = call.clearance.principal.is_anonymous();
    set_caching(response, if is_public { "public, max-age=1" } else { "private, max-age=1" });
    // The body depends on the tenant, which comes from a header.
    let vary = HeaderValue::from_static("Holdfast-Tenant, Authorization");
    response.headers_mut().insert(header::VARY, vary);
}

pub(crate) fn mark_replayed(response: &mut Response, replayed: bool) {
    if replayed {
        response.headers_mut().insert(REPLAYED, HeaderValue::from_static("true"));
    }
}

pub(crate) fn etag(revision: u64) -> HeaderValue {
    HeaderValue::try_from(format!("\"{revision}\"")).expect("digits in quotes")
}

/// Converts ledger time to its API type.
pub(crate) fn time(at: UnixMs) -> Timestamp {
    Timestamp(at.0)
}

/// Removes an object's `null` members.
pub fn without_nulls(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}

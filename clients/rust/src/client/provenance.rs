//! Tells a node's answers from those of a gateway or of another service at a wrong URL.
//!
//! A gateway may have passed the request on, so its answer says nothing about the outcome. The
//! checks guard against accidents, not against forgery.

use http::Method;
use serde_json::{Map, Value};

use super::request::ClientRequest;

/// Returns whether a problem is a node's answer to the call. Every release sends these members.
pub(super) fn is_own_problem(status: u16, members: &Map<String, Value>) -> bool {
    let text = |name| members.get(name).and_then(Value::as_str);
    text("type").is_some_and(|uri| uri.starts_with("/problems/"))
        && members.get("status").is_some_and(|it| *it == status)
        && members.get("retry_same_key").is_some_and(Value::is_boolean)
        // A node that got a mangled path has looked at neither the key nor the id.
        && text("reason") != Some("unknown-path")
}

/// Returns whether a 2xx body has the mark of its route. It only searches, as the caller parses.
pub(super) fn is_own_success(request: &ClientRequest, body: &[u8]) -> bool {
    mark(request).is_none_or(|mark| {
        str::from_utf8(body).is_ok_and(|it| it.trim_start().starts_with('{') && it.contains(mark))
    })
}

/// Returns the quoted name of a member that every success has, for the routes of the typed calls.
fn mark(request: &ClientRequest) -> Option<&'static str> {
    let mut segments = request.path.strip_prefix("/v1/")?.split('?').next()?.split('/');
    let is_read = request.method == Method::GET;
    Some(match (segments.next()?, segments.next(), segments.next()) {
        ("holds", None, _) => "\"holds\"",
        ("orders", None, _) if is_read => "\"orders\"",
        ("holds" | "orders" | "sales", ..) | ("items", _, Some("holds" | "sales")) => {
            "\"extends_left\""
        }
        ("receipts", ..) => "\"state\"",
        ("order-book", ..) => "\"hold\"",
        ("webhooks", None, _) => "\"webhooks\"",
        ("webhooks", _, None) => "\"name\"",
        ("events", None, _) => "\"events\"",
        ("items" | "stock" | "adjustments", None, _) => "\"items\"",
        ("items", _, Some("adjustments")) if is_read => "\"adjustments\"",
        ("items", _, Some("movements")) => "\"movements\"",
        ("items", _, Some("availability")) => "\"available\"",
        ("items", _, Some("sections")) if segments.next().is_some() => "\"rows\"",
        ("items", _, Some("sections" | "units")) => "\"sections\"",
        ("items", _, None | Some("adjustments" | "pause" | "resume" | "close")) => "\"item\"",
        _ => return None,
    })
}

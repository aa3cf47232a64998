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

/// Returns whether a 2xx body has a mark of its route. It only searches, as the caller parses.
pub(super) fn is_own_success(request: &ClientRequest, body: &[u8]) -> bool {
    marks(request).is_none_or(|marks| {
        let has_mark = |text: &str| marks.iter().any(|mark| text.contains(mark));
        str::from_utf8(body).is_ok_and(|text| text.trim_start().starts_with('{') && has_mark(text))
    })
}

/// Returns the quoted names of members, of which every success has one in every release.
fn marks(request: &ClientRequest) -> Option<&'static [&'static str]> {
    let path = request.path.split('?').next()?;
    let is_read = request.method == Method::GET;
    match path.strip_prefix("/admin/v1/") {
        Some(rest) => marks_of_operators(rest, is_read),
        None => marks_of_sellers(path.strip_prefix("/v1/")?, is_read),
    }
}

fn marks_of_sellers(path: &str, is_read: bool) -> Option<&'static [&'static str]> {
    let mut segments = path.split('/');
    Some(match (segments.next()?, segments.next(), segments.next()) {
        ("holds", None, _) => &["\"holds\""],
        ("orders", None, _) if is_read => &["\"orders\""],
        ("items", _, Some("sales")) if is_read => &["\"sales\""],
        ("items", _, Some("returns")) => &["\"sales\""],
        ("items", _, Some("cancel")) => &["\"item\""],
        ("holds" | "orders" | "sales", ..) | ("items", _, Some("holds" | "sales")) => {
            &["\"extends_left\""]
        }
        ("receipts", ..) => &["\"state\""],
        ("order-book", ..) => &["\"hold\""],
        ("webhooks", None, _) => &["\"webhooks\""],
        ("webhooks", _, None) => &["\"name\""],
        ("events", None, _) => &["\"events\""],
        ("items" | "stock" | "adjustments", None, _) => &["\"items\""],
        ("items", _, Some("adjustments")) if is_read => &["\"adjustments\""],
        ("items", _, Some("movements")) => &["\"movements\""],
        ("items", _, Some("availability")) => &["\"available\""],
        ("items", _, Some("sections")) if segments.next().is_some() => &["\"rows\""],
        ("items", _, Some("sections" | "units")) => &["\"sections\""],
        ("items", _, None | Some("adjustments" | "pause" | "resume" | "close" | "collapse")) => {
            &["\"item\""]
        }
        ("items", _, Some("audit")) => &["\"conserved\""],
        ("items", _, Some("draw")) => &["\"commitment\""],
        ("items", _, Some("layout")) => &["\"revision\"", "\"steps\""],
        ("items", _, Some("links")) => &["\"stock_id\""],
        ("items", _, Some("operations")) => &["\"steps\""],
        ("items", _, Some("transfers")) if is_read => &["\"transfers\""],
        ("items", _, Some("transfers")) => &["\"accepted\""],
        ("catalog" | "sold-out" | "sales-report", ..) => &["\"items\""],
        ("items:batch", ..) if is_read => &["\"items\""],
        ("items:batch", ..) => &["\"results\""],
        ("sales:check", ..) => &["\"calls\""],
        ("sales-history", ..) => &["\"minutes\""],
        ("self", ..) => &["\"tenant\""],
        _ => return None,
    })
}

fn marks_of_operators(path: &str, is_read: bool) -> Option<&'static [&'static str]> {
    let mut segments = path.split('/');
    Some(match (segments.next()?, segments.next()) {
        ("cluster", None) => &["\"nodes\"", "\"shards\""],
        ("cluster", Some("views")) => &["\"views\""],
        ("nodes", None) if is_read => &["\"operations\""],
        ("nodes", Some(_)) if segments.next() == Some("address") => &["\"informed\""],
        ("digest" | "history" | "shards", None) => &["\"shards\""],
        // A change, or the plan of its dry run.
        ("cluster" | "nodes" | "shards", _) => &["\"done\"", "\"warnings\""],
        ("operations", None) => &["\"operations\""],
        ("operations", Some(_)) => &["\"steps\"", "\"done\""],
        ("access", None) => &["\"revision\""],
        ("actions", None) => &["\"actions\""],
        ("adopt" | "invitation", None) => &["\"log_uuid\""],
        ("admission" | "begin" | "join", None) => &["\"members\""],
        ("backup", Some("stored")) => &["\"age_ms\""],
        ("history", Some(_)) => &["\"forgotten\""],
        ("limits", None) => &["\"items_per_shard\""],
        ("tenants" | "tokens", Some(_)) if !is_read => &["\"pending_nodes\""],
        ("tenants", None) => &["\"tenants\""],
        ("tenants", Some(_)) => &["\"limits\""],
        ("tokens", None) if is_read => &["\"tokens\""],
        ("tokens", None) => &["\"scopes\""],
        _ => return None,
    })
}

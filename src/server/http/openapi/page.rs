//! `/docs`: the OpenAPI document as a page, rendered in the browser by Scalar.
//!
//! The page contains the renderer and the document. Its policy forbids every request, even to the
//! node, so it needs no token and cannot change any stock.

use holdfast_client::api::ProblemKind;
use serde_json::json;

use super::route_doc::{NOT_MODIFIED, RouteDoc};
use super::{document, examples, tags};
use crate::http::asset::{Asset, OnDemand};
use crate::http::html;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::HandlerResult;
use crate::http::route::Route;
use crate::http::state::HttpState;

/// Keeps Scalar's validator from probing for `eval`, which would violate the policy.
const PRELUDE: &str = "globalThis.__zod_globalConfig = { jitless: true };";

/// `None` in a build with debug assertions, which embeds no renderer, without Cargo's sources.
static PAGE: OnDemand<Option<Asset>> = OnDemand::new(|| {
    let renderer = String::from_utf8(scalar_api_reference::get_asset("scalar.js")?).ok()?;
    // The node does not serve the source map.
    let renderer = renderer.trim_end_matches("//# sourceMappingURL=standalone.js.map");
    let mut content = json!(document());
    tags::regroup(&mut content);
    let verbs = tags::FIVE_VERBS.map(Route::word);
    let order = json!([&verbs[..], &examples::operations()].concat());
    let start = include_str!("page.js");
    let script = format!("{PRELUDE}\n{renderer}\n{start}\nshowReference({content}, {order});");
    // Scalar writes its styles at run time, so they have no fixed hash.
    Some(html::page(include_str!("page.html"), &script, "style-src 'unsafe-inline'"))
});

/// `GET /docs`
pub(crate) async fn read(_: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let detail = "This debug build reads the page's renderer from Cargo's sources, which are \
                  missing. Use a release build, or read /openapi.json.";
    let page =
        PAGE.get().await?.as_ref().ok_or_else(|| HttpError::new(ProblemKind::NotFound, detail))?;
    Ok(page.respond(call))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::new("node", "Shows the API reference in a browser")
        .returns_bytes("text/html", "One page that loads nothing else.")
        .returns_text(304, NOT_MODIFIED)
}

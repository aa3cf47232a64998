//! The dashboard: one HTML page whose script reads the ordinary API.

use axum::http::header::{self, HeaderMap, HeaderValue};
use holdfast_client::api;

use super::asset::{Asset, OnDemand};
use super::html::{self, sha256};
use super::openapi::route_doc::RouteDoc;
use super::problem::pages;
use super::request::HttpCall;
use super::response::HandlerResult;
use super::state::HttpState;

/// The modules of the script, each after those it imports. They are joined into one scope without
/// their `import` lines, so an import must fit on one line and top-level names must be unique.
const MODULES: [&str; 23] = [
    include_str!("dom.js"),
    include_str!("api.js"),
    include_str!("place.js"),
    include_str!("pace.js"),
    include_str!("chart.js"),
    include_str!("stock.js"),
    include_str!("sale.js"),
    include_str!("seats.js"),
    include_str!("pause.js"),
    include_str!("facts.js"),
    include_str!("regions.js"),
    include_str!("parts.js"),
    include_str!("movements.js"),
    include_str!("item.js"),
    include_str!("members.js"),
    include_str!("cluster.js"),
    include_str!("hold.js"),
    include_str!("search.js"),
    include_str!("order.js"),
    include_str!("order_list.js"),
    include_str!("held.js"),
    include_str!("buyer.js"),
    include_str!("main.js"),
];

static PAGE: OnDemand<Asset> = OnDemand::new(|| {
    let style = join(&[include_str!("style.css")]);
    let directives = format!(
        "connect-src 'self'; style-src 'sha256-{}'; require-trusted-types-for 'script'; \
         trusted-types 'none'",
        sha256(&style)
    );
    let template =
        include_str!("index.html").replace("<!-- style -->", &format!("<style>{style}</style>"));
    html::page(&template, &join(&MODULES), &directives)
});

/// Joins files with LF line ends, which is the form that browsers hash.
fn join(files: &[&str]) -> String {
    let lines = files.iter().flat_map(|file| file.lines());
    lines.filter(|line| !line.starts_with("import ")).flat_map(|line| [line, "\n"]).collect()
}

/// `GET /`: the dashboard for browsers, and the index of the API for programs.
pub(crate) async fn root(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let mut response = if wants_html(&call.parts.headers) {
        PAGE.get().await?.respond(call)
    } else {
        pages::root(state, call).await?
    };
    let headers = response.headers_mut();
    if let Some(coding) = headers.insert(header::VARY, HeaderValue::from_static("Accept")) {
        headers.append(header::VARY, coding);
    }
    Ok(response)
}

pub(crate) fn root_doc() -> RouteDoc {
    RouteDoc::new("node", "Lists the entry points; a browser gets the dashboard instead")
        .returns::<api::Index>(200, "Their paths.")
}

/// Returns whether `Accept` begins with HTML and does not ask for JSON. The default header of
/// Java's `HttpURLConnection` also begins with HTML, and is recognised by its `image/gif`.
fn wants_html(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let accept = accept.unwrap_or_default().to_ascii_lowercase();
    let mut types = accept.split(',').map(str::trim);
    types.next() == Some("text/html")
        && !types.any(|kind| matches!(kind, "application/json" | "image/gif"))
}

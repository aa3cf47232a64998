//! The dashboard: one HTML document with its style and script inside.
//!
//! Separate files could come from two builds behind a load balancer. The document is the same for
//! every caller and holds no data; its script reads the ordinary API.

use std::sync::LazyLock;

use axum::body::Body;
use axum::http::header::{self, HeaderMap, HeaderValue};
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};
use ring::digest::{SHA256, digest};

use super::openapi::route_doc::RouteDoc;
use super::problem::pages;
use super::request::HttpCall;
use super::response::HandlerResult;
use super::state::HttpState;
use crate::api;

/// The modules of the script, each after those it imports. They are joined into one scope without
/// their `import` lines, so an import must fit on one line and top-level names must be unique.
const MODULES: [&str; 18] = [
    include_str!("dom.js"),
    include_str!("api.js"),
    include_str!("pace.js"),
    include_str!("chart.js"),
    include_str!("stock.js"),
    include_str!("sale.js"),
    include_str!("seats.js"),
    include_str!("pause.js"),
    include_str!("facts.js"),
    include_str!("movements.js"),
    include_str!("item.js"),
    include_str!("members.js"),
    include_str!("cluster.js"),
    include_str!("hold.js"),
    include_str!("search.js"),
    include_str!("order.js"),
    include_str!("buyer.js"),
    include_str!("main.js"),
];

/// The document and its content security policy.
static PAGE: LazyLock<(String, HeaderValue)> = LazyLock::new(|| {
    let (style, script) = (join(&[include_str!("style.css")]), join(&MODULES));
    let hash = |text: &str| BASE64_STANDARD.encode(digest(&SHA256, text.as_bytes()));
    let policy = format!(
        "default-src 'none'; connect-src 'self'; style-src 'sha256-{}'; script-src 'sha256-{}'; \
         img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'",
        hash(&style),
        hash(&script)
    );
    let html = include_str!("index.html")
        .replace("<!-- style -->", &format!("<style>{style}</style>"))
        .replace("<!-- script -->", &format!("<script type=\"module\">{script}</script>"));
    (html, HeaderValue::try_from(policy).expect("the policy is ASCII"))
});

/// Joins files with LF line ends, which is the form that browsers hash.
fn join(files: &[&str]) -> String {
    let lines = files.iter().flat_map(|file| file.lines());
    lines.filter(|line| !line.starts_with("import ")).flat_map(|line| [line, "\n"]).collect()
}

/// `GET /`: the dashboard for browsers, and the index of the API for programs.
pub(crate) async fn root(state: &HttpState, call: &HttpCall) -> HandlerResult {
    let mut response =
        if wants_html(&call.parts.headers) { page() } else { pages::root(state, call).await? };
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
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

fn page() -> Response {
    let (html, policy) = &*PAGE;
    let mut response = Response::new(Body::from(html.as_str()));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, policy.clone());
    for (name, value) in [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CACHE_CONTROL, "no-cache"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

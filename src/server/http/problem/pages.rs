//! Documentation routes: the index at `/`, and the problem pages under `/problems/`.

use std::fmt::Write;

use axum::http::StatusCode;
use holdfast_client::api::{self, ProblemKind};

use super::catalog::ProblemType;
use super::not_found;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::request::HttpCall;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;

/// `GET /`, for programs.
pub(crate) async fn root(_: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let index = api::Index {
        name: "holdfast".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        api: "/openapi.json".to_owned(),
        problems: "/problems/".to_owned(),
        cluster: "/admin/v1/cluster".to_owned(),
        ready: "/readyz?verbose".to_owned(),
        alive: "/livez".to_owned(),
        metrics: "/metrics".to_owned(),
    };
    response::ok(&index)
}

/// `GET /problems/`
pub(crate) async fn index(_: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let mut text = "Problem types by status. Each path serves an explanation.\n\n".to_owned();
    for kind in ProblemType::all() {
        let _ = writeln!(text, "{} {:34} {}", kind.status, kind.uri, kind.title);
    }
    Ok(response::text(StatusCode::OK, text))
}

pub(crate) fn index_doc() -> RouteDoc {
    RouteDoc::new("node", "Lists the problem types").returns_text(200, "The list.")
}

/// `GET /problems/{slug}`
pub(crate) async fn read(_: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let slug = call.id_in_path(1, "slug")?;
    let kind = ProblemType::all().into_iter().find(|kind| kind.slug() == slug);
    Ok(response::text(StatusCode::OK, render(kind.ok_or_else(|| not_found("problem"))?)))
}

pub(crate) fn read_doc() -> RouteDoc {
    RouteDoc::new("node", "Explains a problem type").returns_text(200, "The page.")
}

/// Returns the plain-text page that explains a problem kind.
pub fn page(kind: ProblemKind) -> String {
    render(kind.into())
}

fn render(kind: ProblemType) -> String {
    let retry = match (kind.retryable, kind.retry_same_key) {
        (true, true) => "yes, with the same idempotency key",
        (true, false) => "yes, with a fresh idempotency key",
        (false, true) => "not now; a later attempt may use the same idempotency key",
        (false, false) => "no",
    };
    let slug = kind.slug();
    let title = kind.title;
    let status = kind.status;
    let underline = "=".repeat(slug.len());
    let text = wrap(kind.explanation);
    format!("{slug}\n{underline}\n\n{title}\n\nStatus: {status}\nRetry:  {retry}\n\n{text}\n")
}

/// Breaks a text into lines of at most 80 characters.
fn wrap(text: &str) -> String {
    let mut lines = String::new();
    let mut width = 0;
    for word in text.split(' ') {
        if width > 0 && width + 1 + word.len() > 80 {
            lines.push('\n');
            width = 0;
        } else if width > 0 {
            lines.push(' ');
            width += 1;
        }
        lines.push_str(word);
        width += word.len();
    }
    lines
}

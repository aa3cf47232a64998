//! Removes log positions from a response, for tenants with `hide_positions`.
//!
//! Editing the finished body covers every writer, including the batch's, and costs other tenants
//! nothing. A pattern such as `,"revision":` cannot occur inside a JSON string, whose quotes are
//! escaped, and the edited bodies have no member names that a caller chooses.

use axum::body::{Body, to_bytes};
use axum::response::Response;
use memchr::memmem;

use crate::server::http::problem::COMMIT;
use crate::server::http::route::Route;

/// Drops `Holdfast-Commit` and `commit`. Mandatory members become 0, so that clients still decode
/// the body.
pub(super) async fn hide(route: Route, response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    parts.headers.remove(COMMIT);
    // An item's `revision` counts only that item's changes.
    let shows_holds = route.path().contains("/holds") || route.path().contains("/receipts");
    if !shows_holds && route != Route::Audit {
        return Response::from_parts(parts, body);
    }
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let edited = if shows_holds {
        replace(&replace(&body, ",\"commit\":", ""), ",\"revision\":", ",\"revision\":0")
    } else {
        replace(&body, ",\"applied\":", ",\"applied\":0")
    };
    Response::from_parts(parts, Body::from(edited))
}

/// Replaces each `member` and its value, which contains neither a comma nor a brace.
fn replace(mut body: &[u8], member: &str, with: &str) -> Vec<u8> {
    let (finder, mut edited) = (memmem::Finder::new(member), Vec::with_capacity(body.len()));
    while let Some(at) = finder.find(body) {
        edited.extend_from_slice(&body[..at]);
        edited.extend_from_slice(with.as_bytes());
        let value = &body[at + member.len()..];
        body = &value[memchr::memchr2(b',', b'}', value).unwrap_or(value.len())..];
    }
    edited.extend_from_slice(body);
    edited
}

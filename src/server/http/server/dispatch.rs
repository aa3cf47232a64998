//! Starts the handler of a request, and lets a change finish when its client disconnects.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::Body;
use axum::http::Method;
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use tower::Service;

use super::ConnectionGuard;
use crate::server::http::{HttpState, Route, router};
use crate::server::runtime;

/// The handlers of a server.
#[derive(Clone)]
pub(crate) struct Dispatcher {
    router: Router,
    /// Takes placements directly, which saves the router's allocations on most of a sale's calls.
    state: Option<Arc<HttpState>>,
}

impl From<Router> for Dispatcher {
    fn from(router: Router) -> Dispatcher {
        Dispatcher { router, state: None }
    }
}

impl Dispatcher {
    pub(crate) fn of(state: &Arc<HttpState>) -> Dispatcher {
        Dispatcher { router: router(state), state: Some(Arc::clone(state)) }
    }

    pub(super) fn start(
        &self,
        request: hyper::Request<Incoming>,
        guard: &Arc<ConnectionGuard>,
    ) -> RunningHandler {
        let is_read = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method());
        let is_placement = request.method() == Method::POST && is_holds_path(request.uri().path());
        let work = match self.state.as_ref().filter(|_| is_placement) {
            Some(state) => Arc::clone(state).handle(Route::PlaceHold, request.map(Body::new)),
            None => self.router.clone().call(request).map(|Ok(response)| response).boxed(),
        };
        RunningHandler { work: Some(work), guard: (!is_read).then(|| Arc::clone(guard)) }
    }
}

fn is_holds_path(path: &str) -> bool {
    let item = path.strip_prefix("/v1/items/").and_then(|rest| rest.strip_suffix("/holds"));
    item.is_some_and(|item| !item.is_empty() && !item.contains('/'))
}

/// A handler that runs in its connection's task. If a change is dropped before it ends, it moves
/// to a task of its own. A truncated body still fails there.
pub(super) struct RunningHandler {
    work: Option<BoxFuture<'static, Response>>,
    /// Present for a change.
    guard: Option<Arc<ConnectionGuard>>,
}

impl Future for RunningHandler {
    type Output = Response;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Response> {
        // Taken out, so that a handler that panics is not resumed.
        let mut work = self.work.take().expect("a finished handler is not polled");
        let polled = work.poll_unpin(cx);
        self.work = polled.is_pending().then_some(work);
        polled
    }
}

impl Drop for RunningHandler {
    fn drop(&mut self) {
        let (Some(work), Some(guard)) = (self.work.take(), self.guard.take()) else { return };
        drop(runtime::spawn(async move {
            tokio::select! {
                biased;
                _ = work => {}
                () = guard.closing() => {}
            }
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_placement_path_skips_the_router() {
        for route in Route::ALL {
            assert_eq!(is_holds_path(route.path()), route.path() == Route::PlaceHold.path());
        }
        for other in ["/v1/items/holds", "/v1/items//holds", "/v1/items/a/b/holds"] {
            assert!(!is_holds_path(other), "{other}");
        }
    }
}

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
use crate::http::{HttpState, Route, router};
use crate::runtime;

/// The handlers of a server.
#[derive(Clone)]
pub(crate) struct Dispatcher {
    router: Router,
    /// Takes placements and confirms directly, which saves the router's allocations on most calls.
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
        let route = direct_route(request.uri().path()).filter(|_| request.method() == Method::POST);
        let work = match self.state.as_ref().zip(route) {
            Some((state, route)) => Arc::clone(state).handle(route, request.map(Body::new)),
            None => self.router.clone().call(request).map(|Ok(response)| response).boxed(),
        };
        RunningHandler { work: Some(work), guard: (!is_read).then(|| Arc::clone(guard)) }
    }
}

/// Returns the route of a POST that skips the router.
fn direct_route(path: &str) -> Option<Route> {
    let is_between = |start: &str, end: &str| {
        let name = path.strip_circumfix(start, end);
        name.is_some_and(|name| !name.is_empty() && !name.contains('/'))
    };
    if is_between("/v1/items/", "/holds") {
        return Some(Route::PlaceHold);
    } else if path == Route::PlaceOrder.path() {
        return Some(Route::PlaceOrder);
    }
    let is_confirm = is_between("/v1/holds/", "/confirm") || is_between("/v1/orders/", "/confirm");
    is_confirm.then_some(Route::ConfirmHold)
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
    fn only_placements_and_confirms_skip_the_router() {
        for route in Route::ALL {
            let mut direct = [Route::PlaceHold, Route::PlaceOrder, Route::ConfirmHold].into_iter();
            assert_eq!(direct_route(route.path()), direct.find(|it| it.path() == route.path()));
            if let Some(order_path) = route.order_path() {
                assert_eq!(direct_route(order_path.path), direct_route(route.path()));
            }
        }
        for other in ["/v1/items/holds", "/v1/holds//confirm", "/v1/items/a/b/holds"] {
            assert_eq!(direct_route(other), None, "{other}");
        }
    }
}

//! The router and the steps of every request: admit the caller, read the body, call the handler,
//! turn a failure into a problem, and record metrics.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{on, post};
use axum::{Json, Router};
use futures_util::future::BoxFuture;
use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::SchemaVersion;

use super::access::guard::{Clearance, refuse_token_in_url};
use super::catalog::census::Censuses;
use super::catalog::history::BorrowedHistories;
use super::health::lifecycle::Lifecycle;
use super::items::conditions;
use super::items::sold_out::SoldOutLists;
use super::metrics::counters::HttpCounters;
use super::problem::{HttpError, advice};
use super::request::body::{discard_body, read_body};
use super::request::{HttpCall, explain};
use super::response::HandlerResult;
use super::route::Route;
use super::{Limits, batch, events, holds};
use crate::access::AccessControl;
use crate::clock::WallClock;
use crate::runtime;
use crate::service::{Gateway, NodeApi};
use crate::tls::port::NodeTls;
use crate::trace::{Recorder, TraceParent, TracedCall, Tracer};
use crate::webhook::NodeWebhooks;

/// The state that all requests to one node share.
pub struct HttpState {
    /// For response bodies that outlive their handler.
    pub(super) this: Weak<HttpState>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) node: Arc<dyn NodeApi>,
    /// Runs the cart protocol and reads the replicas of `node`.
    pub(super) gateway: Gateway,
    pub(crate) limits: Limits,
    /// Set at startup if `trace.endpoint` is configured.
    pub(crate) tracer: OnceLock<Tracer>,
    pub(crate) counts: HttpCounters,
    pub(crate) lifecycle: Lifecycle,
    /// The node's certificates, for metrics and alerts.
    pub(crate) tls: OnceLock<NodeTls>,
    /// Set at startup. Without it, no origin is allowed.
    pub(crate) webhooks: OnceLock<Arc<NodeWebhooks>>,
    /// Caches that `SchemaVersion::OLDEST_SERVED` is active.
    pub(super) is_upgraded: AtomicBool,
    pub(super) censuses: Censuses,
    pub(super) sold_out_lists: SoldOutLists,
    pub(super) histories: BorrowedHistories,
}

impl std::fmt::Debug for HttpState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Front").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// Returns the router of `http.probe_port`.
pub(crate) fn probe_router(state: &Arc<HttpState>) -> Router {
    let mut router = Router::new();
    for route in [Route::Livez, Route::Readyz, Route::Metrics] {
        let state = state.clone();
        let handler = on(route.filter(), move |request: Request| state.handle(route, request));
        router = router.route(route.path(), handler);
    }
    router.fallback(|request: Request| {
        let detail = "This port serves only /livez, /readyz and /metrics. The API is on the port \
                      of `http.listen`.";
        let failure = HttpError::new(ProblemKind::NotFound, detail).with_reason("unknown-path");
        std::future::ready(failure.into_response(request.uri()))
    })
}

/// Returns the router for every [`Route`]. Other requests get a 404 or 405 problem.
///
/// Clone the router for each HTTP thread; the counters are shared.
pub fn router(state: &Arc<HttpState>) -> Router {
    let mut router = Router::new();
    for route in Route::ALL {
        let state = state.clone();
        let handler = on(route.filter(), move |request: Request| state.handle(*route, request));
        if route.path().contains(':') {
            // Some clients percent-encode the colon.
            for colon in ["%3A", "%3a"] {
                router = router.route(&route.path().replace(':', colon), handler.clone());
            }
        }
        if *route == Route::ProblemIndex {
            router = router.route("/problems", handler.clone());
        }
        if let Some(order_path) = route.order_path() {
            router = router.route(order_path.path, handler.clone());
        }
        router = router.route(route.path(), handler);
    }
    let no_path = state.clone();
    let no_method = state.clone();
    router
        .fallback(move |request: Request| {
            no_path.counts.unrouted(404);
            let detail = if request.uri().path().ends_with('/') {
                "There is no such path: it ends with a trailing slash. Remove the slash, or add \
                 the name that is missing after it. All calls are in /docs and /openapi.json."
            } else {
                "There is no such path. A slash within a name or key must be written %2F. All \
                 calls are in /docs and /openapi.json."
            };
            let failure = HttpError::new(ProblemKind::NotFound, detail).with_reason("unknown-path");
            std::future::ready(failure.into_response(request.uri()))
        })
        .method_not_allowed_fallback(move |request: Request| {
            let detail = format!(
                "`{}` does not support {}. See the Allow header, /docs or /openapi.json.",
                request.uri().path(),
                request.method()
            );
            let failure = HttpError::new(ProblemKind::MethodNotAllowed, detail);
            let failure = refuse_token_in_url(request.uri()).err().unwrap_or(failure);
            no_method.counts.unrouted(failure.problem.status);
            std::future::ready(failure.into_response(request.uri()))
        })
}

/// Returns a router that parses a JSON body and returns a constant for every POST. The benchmark
/// uses it as the baseline for refusals.
pub fn empty_handler_router() -> Router {
    async fn empty(Json(_): Json<api::PlaceHold>) -> Json<api::ReleaseHold> {
        Json(api::ReleaseHold { reason: Some("empty".to_owned()) })
    }
    Router::new().route("/", post(empty)).route("/{*path}", post(empty))
}

impl HttpState {
    pub fn of_node(node: Arc<dyn NodeApi>, limits: Limits) -> Arc<HttpState> {
        let open = || AccessControl::new(WallClock::system(), Arc::new(rand::random));
        let access = node.access().unwrap_or_else(open);
        let counts = HttpCounters::new();
        counts.connections.attach_access(&access);
        let state = Arc::new_cyclic(|this| HttpState {
            this: this.clone(),
            gateway: Gateway::new(Arc::clone(&node), Arc::clone(&access)),
            access,
            node,
            limits,
            tracer: OnceLock::new(),
            counts,
            lifecycle: Lifecycle::default(),
            tls: OnceLock::new(),
            webhooks: OnceLock::new(),
            is_upgraded: AtomicBool::new(false),
            censuses: Censuses::default(),
            sold_out_lists: SoldOutLists::default(),
            histories: BorrowedHistories::default(),
        });
        let this = Arc::downgrade(&state);
        state.node.serve_reports(Box::new(move |request| this.upgrade()?.write_report(request)));
        state
    }

    /// Returns the connections of the node, which its HTTP threads share.
    pub fn connections(&self) -> crate::http::Connections {
        self.counts.connections.clone()
    }

    pub(super) fn handle(
        self: Arc<Self>,
        route: Route,
        request: Request,
    ) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            if let Some(tracer) = self.tracer.get()
                && let Some(parent) = tracer.admit(request.headers())
            {
                return Box::pin(self.run_traced(route, request, tracer, parent)).await;
            }
            self.run(route, request).await
        })
    }

    /// Handles a sampled request, and queues its trace.
    async fn run_traced(
        &self,
        route: Route,
        request: Request,
        tracer: &Tracer,
        parent: TraceParent,
    ) -> Response {
        let began_unix_ns = crate::clock::unix_ns();
        let (response, timings) = Recorder::record(Box::pin(self.run(route, request))).await;
        let method = route.method();
        let route = route.path();
        let status = response.status().as_u16();
        tracer.submit(TracedCall { parent, method, route, status, began_unix_ns, timings });
        response
    }

    async fn run(&self, route: Route, request: Request) -> Response {
        let arrived = runtime::now();
        let timer = self.counts.begin(route, arrived);
        let (parts, body) = request.into_parts();
        let clearance = Clearance::default();
        let mut call = HttpCall { parts, body: Bytes::new(), arrived, clearance };
        let mut response = self.respond(route, &mut call, body).await;
        if self.access.is_in_use() {
            self.conclude(route, &call, &mut response);
        }
        timer.end(response.status());
        if route == Route::ListEvents {
            response = Box::pin(events::stream::defer_reader(self, &call, response)).await;
        }
        self.lifecycle.finish(response)
    }

    async fn respond(&self, route: Route, call: &mut HttpCall, body: Body) -> Response {
        // A request may wait here for the node's data, which can change the caller's rights.
        if self.lifecycle.in_transition()
            && let Some(response) = self.lifecycle.intercept(route, call).await
        {
            discard_body(&self.limits, &call.parts, body).await;
            return response;
        }
        let _in_flight = match self.admit(route, call) {
            Ok(permit) => permit,
            Err(failure) => {
                discard_body(&self.limits, &call.parts, body).await;
                return refuse(route, call, failure);
            }
        };
        call.body = match read_body(&self.limits, &call.parts, body).await {
            Ok(body) => body,
            Err(failure) => {
                if route.is_batch() {
                    // Above the limit too, the response names the body's fault.
                    batch::charge(self, call, None).ok();
                }
                return failure.into_response(&call.parts.uri);
            }
        };
        let pass = match self.pass_door(route, call).await {
            Ok(pass) => pass,
            Err(failure) => return failure.into_response(&call.parts.uri),
        };
        // A slow body or a wait must not outlast its sender's rights.
        if self.must_authorize_again(call)
            && let Err(failure) = self.authorize(route, call)
        {
            return refuse(route, call, failure);
        }
        let response = loop {
            match self.dispatch(route, call).await {
                Ok(response) => break response,
                Err(failure) if conditions::should_retry(call, &failure) => {}
                Err(failure) => break refuse(route, call, failure),
            }
        };
        if let Some(pass) = pass {
            pass.end(response.status());
        }
        if response.status() == StatusCode::CONFLICT {
            // The thread first decides the other requests that are ready, and then writes all their
            // refusals. A single write would evict that code from the caches, and wake its reader.
            runtime::yield_now().await;
        }
        response
    }

    async fn dispatch(&self, route: Route, call: &HttpCall) -> HandlerResult {
        if self.awaits_upgrade(route) {
            Box::pin(self.require_schema(SchemaVersion::OLDEST_SERVED, call.deadline()?)).await?;
        }
        // Placements skip the allocation of a boxed future.
        if route == Route::PlaceHold {
            holds::place(self, call).await
        } else {
            route.handle(self, call).await
        }
    }
}

/// Turns a failure into its response, with advice that fits the route.
fn refuse(route: Route, call: &HttpCall, mut failure: HttpError) -> Response {
    failure.problem.show(call.positions());
    explain::request(&mut failure, &call.body);
    let mut failure = if route.has_keys() { failure } else { failure.for_keyless_change() };
    if let Some(action) = advice::action_of(route) {
        advice::advise(&mut failure.problem, action);
    }
    failure.into_response(&call.parts.uri)
}

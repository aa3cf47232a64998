//! Responses of a node that is loading its data or is about to stop.
//!
//! In both stages `/livez` is 200, `/readyz` is 503, and every response closes its connection, so
//! that clients behind a TCP balancer reconnect to another node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use holdfast_client::api::{ProblemKind, REASON_LOADING};
use tokio::sync::watch;

use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response;
use crate::http::route::Route;
use crate::runtime;

/// Older command lines recognise a loading node by this phrase, so it must not change.
const LOADING: &str = "is loading its data";
/// How long a request about this very node waits for the data: no other node can answer it.
const LOAD_WAIT_MAX: Duration = Duration::from_secs(5);

/// A stage in the life of the process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ServiceStage {
    /// The log and the pages are being read.
    Loading,
    /// Requests are served.
    #[default]
    Serving,
    /// Requests are served while balancers take the node out.
    Stopping,
}

/// The current stage, shared by the HTTP threads.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    stage: watch::Sender<ServiceStage>,
    /// Set outside [`ServiceStage::Serving`], so that ordinary requests take no lock.
    in_transition: AtomicBool,
}

impl Lifecycle {
    /// Moves to a stage.
    pub(crate) fn enter(&self, stage: ServiceStage) {
        self.stage.send_replace(stage);
        self.in_transition.store(stage != ServiceStage::Serving, Ordering::Release);
    }

    /// Returns whether the node is loading or stopping.
    pub(crate) fn in_transition(&self) -> bool {
        self.in_transition.load(Ordering::Acquire)
    }

    /// Returns the response that the stage dictates; `None` leaves the call to its handler.
    pub(crate) async fn intercept(&self, route: Route, call: &HttpCall) -> Option<Response> {
        let stage = *self.stage.borrow();
        let not_ready = |reason: &str| {
            let text = format!("not ready\n- the node {reason}\n");
            Some(response::text(StatusCode::SERVICE_UNAVAILABLE, text))
        };
        match stage {
            ServiceStage::Stopping if route == Route::Readyz => not_ready("is stopping"),
            ServiceStage::Loading if route == Route::Readyz => not_ready(LOADING),
            ServiceStage::Loading if route != Route::Livez => {
                if !route.path().starts_with("/v1/") && self.loads_in_time().await {
                    return None;
                }
                let detail = format!("This node {LOADING}. Ask another node, or retry.");
                let failure =
                    HttpError::new(ProblemKind::NotServing, detail).with_reason(REASON_LOADING);
                let mut response = failure.into_response(&call.parts.uri);
                // Clients should move on to the next node without a pause.
                response.headers_mut().remove(header::RETRY_AFTER);
                Some(response)
            }
            ServiceStage::Loading | ServiceStage::Serving | ServiceStage::Stopping => None,
        }
    }

    /// Makes the response close its connection if the node is loading or stopping.
    pub(crate) fn finish(&self, mut response: Response) -> Response {
        if self.in_transition() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn loads_in_time(&self) -> bool {
        let mut stage = self.stage.subscribe();
        let loaded =
            async { stage.wait_for(|stage| *stage != ServiceStage::Loading).await.is_ok() };
        runtime::timeout(LOAD_WAIT_MAX, loaded).await == Ok(true)
    }
}

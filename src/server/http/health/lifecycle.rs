//! Responses of a node that is loading its data, founding its cluster or about to stop.
//!
//! In these stages `/livez` is 200, `/readyz` is 503, and every response closes its connection, so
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

const LOADING: &str = "is loading its data";
/// How long a request that no other node can answer waits for the data or the founding.
const LOAD_WAIT_MAX: Duration = Duration::from_secs(5);

/// A stage in the life of the process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ServiceStage {
    /// The log and the pages are being read.
    Loading,
    /// The process makes its node a cluster of one, through the admin routes.
    Founding,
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

    /// Returns whether the node is starting or stopping.
    pub(crate) fn in_transition(&self) -> bool {
        self.in_transition.load(Ordering::Acquire)
    }

    /// Returns the response that the stage dictates; `None` leaves the call to its handler.
    pub(crate) async fn intercept(&self, route: Route, call: &HttpCall) -> Option<Response> {
        let stage = *self.stage.borrow();
        let is_api = route.path().starts_with("/v1/");
        let not_ready = |reason: &str| {
            let text = format!("not ready\n- the node {reason}\n");
            Some(response::text(StatusCode::SERVICE_UNAVAILABLE, text))
        };
        match stage {
            ServiceStage::Stopping if route == Route::Readyz => not_ready("is stopping"),
            ServiceStage::Loading if route == Route::Readyz => not_ready(LOADING),
            ServiceStage::Founding if route == Route::Readyz => {
                not_ready("is founding its cluster")
            }
            ServiceStage::Founding if is_api && !self.leaves_in_time(stage).await => {
                let detail = "This node is founding its cluster; nothing was taken. Retry.";
                Some(HttpError::new(ProblemKind::NotServing, detail).into_response(&call.parts.uri))
            }
            ServiceStage::Loading if route != Route::Livez => {
                if !is_api && self.leaves_in_time(stage).await {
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
            ServiceStage::Loading
            | ServiceStage::Founding
            | ServiceStage::Serving
            | ServiceStage::Stopping => None,
        }
    }

    /// Makes the response close its connection if the node is starting or stopping.
    pub(crate) fn finish(&self, mut response: Response) -> Response {
        if self.in_transition() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn leaves_in_time(&self, stage: ServiceStage) -> bool {
        let mut stages = self.stage.subscribe();
        let left = async { stages.wait_for(|current| *current != stage).await.is_ok() };
        runtime::timeout(LOAD_WAIT_MAX, left).await == Ok(true)
    }
}

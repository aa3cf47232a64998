//! The network between the shop and the routes. It loses and delays requests, and loses responses.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Method, Request};
use futures_util::future::BoxFuture;
use holdfast_client::{Client, ClientConfig, Failure, Incoming, Outgoing, Transport};
use http_body_util::BodyExt;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use tower::ServiceExt;

use super::cluster::ModelCluster;
use super::shop::KeyRecord;
use crate::http::{HttpState, Limits, router};
use crate::runtime::Instant;

/// The state that the tasks of a run share.
pub(super) struct RunState {
    dice: SmallRng,
    pub(super) is_lossy: bool,
    /// The requests that the running task has given up, and that will still arrive.
    pub(super) delayed: Vec<BoxFuture<'static, ()>>,
    /// The versions of the basket, oldest first.
    pub(super) keys: Vec<KeyRecord>,
    pub(super) trace: Vec<String>,
    pub(super) reached: BTreeMap<&'static str, usize>,
}

impl RunState {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.dice.random_range(0..bound)
    }

    pub(super) fn note(&mut self, event: &'static str) {
        self.trace.push(event.to_owned());
        *self.reached.entry(event).or_default() += 1;
    }
}

#[derive(Clone)]
pub(super) struct ModelWire {
    pub(super) cluster: ModelCluster,
    routes: Router,
    state: Arc<Mutex<RunState>>,
    /// The sender's name in the trace.
    pub(super) sender: String,
}

impl ModelWire {
    pub(super) fn new(cluster: ModelCluster, seed: u64) -> ModelWire {
        let routes = router(&HttpState::of_node(Arc::new(cluster.clone()), Limits::default()));
        let dice = SmallRng::seed_from_u64(seed);
        let state = RunState {
            dice,
            is_lossy: false,
            delayed: Vec::new(),
            keys: Vec::new(),
            trace: Vec::new(),
            reached: BTreeMap::new(),
        };
        ModelWire { cluster, routes, state: Arc::new(state.into()), sender: "shop".to_owned() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, RunState> {
        self.state.lock().expect("no panic so far")
    }

    /// Returns a client that neither pauses nor gives up. A crash stands for its deadline.
    pub(super) fn client(&self) -> Client {
        let config = ClientConfig {
            operation_within: Duration::MAX,
            attempt_within: Duration::MAX,
            backoff_first: Duration::ZERO,
            backoff_max: Duration::ZERO,
            ..ClientConfig::new(["http://model.invalid:1"])
        };
        Client::over(Arc::new(self.clone()), config).expect("a valid URL")
    }

    /// Repeats a change until it is answered. Returns the status and the body.
    pub(super) async fn call(&self, line: &str, key: &str, body: &Value) -> (u16, Value) {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let mut request = Outgoing::get("", path);
        request.method = method.parse().expect("a method");
        if request.method != Method::GET {
            request.body = body.to_string().into();
        }
        let kind = ("content-type", "application/json");
        for (name, value) in [kind, ("idempotency-key", key), ("holdfast-deadline-ms", "30000")] {
            request.headers.insert(name, value.parse().expect("ASCII"));
        }
        loop {
            if let Ok(Incoming { status, body, .. }) = self.clone().carry(request.clone()).await {
                return (status.as_u16(), serde_json::from_slice(&body).expect("JSON"));
            }
        }
    }

    async fn carry(self, request: Outgoing) -> Result<Incoming, Failure> {
        let (roll, is_lossy) = {
            let mut state = self.state();
            (state.below(25), state.is_lossy)
        };
        let delivery = Box::pin(self.clone().deliver(request));
        let fault = match roll {
            0 if is_lossy => "lost request",
            1 if is_lossy => {
                delivery.await;
                "lost response"
            }
            2 | 3 if is_lossy => {
                self.state().delayed.push(Box::pin(async { drop(delivery.await) }));
                "late request"
            }
            _ => return Ok(delivery.await),
        };
        self.state().note(fault);
        Err(Failure::Unanswered(fault.to_owned()))
    }

    async fn deliver(self, Outgoing { method, path, headers, body, .. }: Outgoing) -> Incoming {
        self.cluster.yield_turn().await;
        let sent = format!("{}: {path} {}", self.sender, String::from_utf8_lossy(&body));
        let request = Request::builder().method(method).uri(path).body(Body::from(body));
        let mut request = request.expect("a request");
        *request.headers_mut() = headers;
        request
            .headers_mut()
            .insert(holdfast_client::api::HEADER_TENANT, super::TENANT.parse().expect("ASCII"));
        let response = self.routes.clone().oneshot(request).await.expect("routers never fail");
        let (head, body) = response.into_parts();
        let body = body.collect().await.expect("bodies are in memory").to_bytes();
        let answer: Value = serde_json::from_slice(&body).expect("JSON");
        assert_ne!(head.status, 500, "{sent}: {answer}");
        let hold = answer.get("hold").unwrap_or(&answer);
        let shown = [&answer["type"], &hold["id"], &hold["state"], &answer["detail"]];
        let shown = Vec::from_iter(shown.into_iter().filter_map(Value::as_str)).join(" ");
        let mut state = self.state();
        state.trace.push(format!("{sent} -> {} {shown}", head.status.as_u16()));
        if answer["renewal_refused"].is_string() {
            state.note("refused renewal");
        } else if answer["type"] == "/problems/item-paused" {
            state.note("paused call");
        } else if answer["type"] == "/problems/outcome-unknown" {
            state.note("overtaken placement");
        }
        Incoming { status: head.status, headers: head.headers, body }
    }
}

impl Transport for ModelWire {
    fn send(&self, request: Outgoing, _: Instant) -> BoxFuture<'static, Result<Incoming, Failure>> {
        Box::pin(self.clone().carry(request))
    }
}

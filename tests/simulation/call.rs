//! HTTP calls from a client to a node, including delayed requests and lost responses.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::body::{Body, Bytes};
use holdfast_server::runtime::life::{self, Life};
use holdfast_server::runtime::{self, now};
use http_body_util::BodyExt as _;
use tokio::sync::{mpsc, oneshot};
use tower::ServiceExt as _;

use super::world::World;

/// A request.
#[derive(Debug, Clone)]
pub(crate) struct Ask {
    pub(crate) method: &'static str,
    pub(crate) path: String,
    pub(crate) key: Option<String>,
    pub(crate) body: Option<serde_json::Value>,
    /// The revision to send in `If-Match`.
    pub(crate) if_match: Option<u64>,
    /// The bearer token.
    pub(crate) token: Option<String>,
    pub(crate) deadline_ms: u64,
}

impl Ask {
    pub(crate) fn new(method: &'static str, path: impl Into<String>) -> Ask {
        let path = path.into();
        Ask { method, path, key: None, body: None, if_match: None, token: None, deadline_ms: 2_000 }
    }

    pub(crate) fn get(path: impl Into<String>) -> Ask {
        Ask::new("GET", path)
    }

    pub(crate) fn post(path: impl Into<String>, key: &str, body: serde_json::Value) -> Ask {
        let key = Some(key.to_owned());
        Ask { key, body: Some(body), ..Ask::new("POST", path) }
    }

    pub(crate) fn put(path: impl Into<String>, body: serde_json::Value) -> Ask {
        Ask { body: Some(body), ..Ask::new("PUT", path) }
    }
}

/// The result of a call.
#[derive(Debug, Clone)]
pub(crate) enum CallResult {
    /// No connection: nothing was sent.
    Refused,
    /// The request was sent, and no response arrived.
    Lost,
    /// A response arrived.
    Answer(Answer),
}

impl CallResult {
    /// Returns the response's status, if a response arrived.
    pub(crate) fn status(&self) -> Option<u16> {
        match self {
            CallResult::Answer(answer) => Some(answer.status),
            CallResult::Refused | CallResult::Lost => None,
        }
    }
}

/// A node's response.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) commit: Option<Commit>,
    pub(crate) replayed: bool,
    pub(crate) body: serde_json::Value,
}

/// A parsed `Holdfast-Commit` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Commit {
    pub(crate) shard: u16,
    pub(crate) term: u64,
    pub(crate) node: u64,
    pub(crate) index: u64,
}

impl Commit {
    /// The leader id of the entry: term and node.
    pub(crate) fn leader(&self) -> (u64, u64) {
        (self.term, self.node)
    }

    pub(crate) fn parse(text: &str) -> Option<Commit> {
        let mut parts = text.split(':');
        let (shard, leader, index) = (parts.next()?, parts.next()?, parts.next()?);
        let (term, node) = leader.split_once('.')?;
        Some(Commit {
            shard: shard.parse().ok()?,
            term: term.parse().ok()?,
            node: node.parse().ok()?,
            index: index.parse().ok()?,
        })
    }
}

impl Answer {
    /// Returns the last part of the problem's type.
    pub(crate) fn slug(&self) -> &str {
        let kind = self.body.get("type").and_then(|kind| kind.as_str()).unwrap_or_default();
        kind.trim_prefix("/problems/")
    }

    /// Returns whether the outcome of this attempt is known.
    pub(crate) fn is_definite(&self) -> bool {
        self.status != 504 && self.status != 500
    }
}

impl World {
    /// Sends a request to a node and waits until shortly after its deadline.
    pub(crate) async fn call(self: &Arc<World>, at: usize, ask: Ask) -> CallResult {
        self.tally.calls.fetch_add(1, Ordering::Relaxed);
        let patience = Duration::from_millis(ask.deadline_ms + 200);
        let (there, back) = (self.draw(50..3_000), self.draw(50..3_000));
        let late = self.draw(0..1_000) < self.impatience();
        // A late request may arrive after its client has stopped waiting.
        let there = if late { self.draw(1_000..6_000_000) } else { there };
        let lost = self.draw(0..1_000) < self.impatience() / 4;
        let (world, request) = (Arc::clone(self), ask);
        let (done, result) = oneshot::channel();
        drop(life::spawn_in_the_world(async move {
            runtime::sleep(Duration::from_micros(there)).await;
            let result = world.carry_out(at, request).await;
            runtime::sleep(Duration::from_micros(back)).await;
            done.send(if lost { CallResult::Lost } else { result }).ok();
        }));
        match runtime::timeout(patience, result).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(runtime::Elapsed) => CallResult::Lost,
        }
    }

    /// Delivers a request to a node without delay and checks the response.
    pub(crate) async fn carry_out(self: &Arc<World>, at: usize, ask: Ask) -> CallResult {
        let Some((life, router)) = self.router(at) else { return CallResult::Refused };
        let request = ask.request();
        let arrived = now();
        // A stopped process cannot meet a deadline.
        let (stops, was_stopped) = (life.stops(), life.is_stopped());
        let is_undisturbed = || !was_stopped && life.stops() == stops && !life.is_stopped();
        let (done, answered) = oneshot::channel();
        drop(life.spawn(async move {
            let response = router.oneshot(request).await.expect("the router cannot fail");
            let (head, body) = response.into_parts();
            let body = body.collect().await.expect("a body in memory").to_bytes();
            done.send((head, body)).ok();
        }));
        // Every call must be answered by its deadline.
        let limit = Duration::from_millis(ask.deadline_ms);
        let Ok(answered) = runtime::timeout_at(arrived + limit + GRACE, answered).await else {
            if is_undisturbed() {
                let (at, method, path) = (at + 1, ask.method, &ask.path);
                self.broken(format!("n{at} left {method} {path} unanswered past its deadline"));
            }
            return CallResult::Lost;
        };
        let Ok((head, body)) = answered else { return CallResult::Lost };
        let text = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
        let commit = text("holdfast-commit").and_then(Commit::parse);
        let answer = Answer {
            status: head.status.as_u16(),
            commit,
            replayed: text("idempotent-replayed") == Some("true"),
            body: serde_json::from_slice(&body).unwrap_or_default(),
        };
        let message = if answer.status < 400 { "" } else { answer.slug() };
        let took = now() - arrived;
        self.trace.say_of(
            at as u64 + 1,
            format!(
                "{} {} key={} → {} {message} {} took={took:?} hash={:016x}",
                ask.method,
                ask.path,
                ask.key.as_deref().unwrap_or("-"),
                answer.status,
                text("holdfast-commit").unwrap_or("-"),
                xxhash_rust::xxh3::xxh3_64(&body),
            ),
        );
        if took > limit && is_undisturbed() {
            self.broken(format!("an answer of n{} came past its deadline: {ask:?}", at + 1));
        }
        if answer.status < 300 {
            self.note_success(&ask);
        }
        if let Err(why) = self.judge.hear(&ask, &answer) {
            self.broken(why);
        }
        CallResult::Answer(answer)
    }

    /// Sends a request whose response is a stream. Returns its status and the pieces of its body,
    /// or `None` if the node does not answer by the deadline.
    pub(crate) async fn open_stream(
        &self,
        at: usize,
        ask: Ask,
    ) -> Option<(u16, mpsc::Receiver<Bytes>)> {
        let ((life, router), request) = (self.router(at)?, ask.request());
        let (done, answered) = oneshot::channel();
        drop(life.spawn(async move {
            let response = router.oneshot(request).await.expect("the router cannot fail");
            let (sender, pieces) = mpsc::channel(1);
            done.send((response.status().as_u16(), pieces)).ok();
            let mut body = response.into_body();
            while let Some(Ok(frame)) = body.frame().await {
                if sender.send(frame.into_data().unwrap_or_default()).await.is_err() {
                    return;
                }
            }
        }));
        runtime::timeout(Duration::from_millis(ask.deadline_ms), answered).await.ok()?.ok()
    }

    /// Returns the life and the routes of a machine's node, if it is open.
    fn router(&self, at: usize) -> Option<(Life, axum::Router)> {
        let node = self.machines[at].node.lock();
        Some((node.life.clone()?, node.open.as_ref()?.1.clone()))
    }
}

/// The wait beyond the deadline before a response counts as missing.
const GRACE: Duration = Duration::from_millis(100);

impl Ask {
    fn request(&self) -> axum::http::Request<Body> {
        let builder = axum::http::Request::builder()
            .method(self.method)
            .uri(&self.path)
            .header("holdfast-deadline-ms", self.deadline_ms);
        let builder = match &self.key {
            Some(key) => builder.header("idempotency-key", key),
            None => builder,
        };
        let builder = match self.if_match {
            Some(revision) => builder.header("if-match", format!("\"{revision}\"")),
            None => builder,
        };
        let builder = match &self.token {
            Some(token) => builder.header("authorization", format!("Bearer {token}")),
            None => builder,
        };
        let body = self.body.as_ref().map(|body| body.to_string());
        let builder = match &body {
            Some(_) => builder.header("content-type", "application/json"),
            None => builder,
        };
        builder.body(body.map_or_else(Body::empty, Body::from)).expect("a request of ours")
    }
}

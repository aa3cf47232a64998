//! One HTTP exchange with one node.
//!
//! A [`Failure`] is `NotSent` only if no byte of the request can have reached the node. The
//! transport never repeats a request that may have been sent.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::connect::capture_connection;

use super::connector::Connector;
use super::liveness::is_timeout;
use super::pools::{NodePool, NodePools};
use super::{CallError, Credentials};
use crate::runtime::{Instant, now, timeout_at};

/// The largest response body, in bytes.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// A request for one node.
#[derive(Debug, Clone)]
pub struct Outgoing {
    /// The method.
    pub method: Method,
    /// The node's base URL.
    pub node: String,
    /// Path and query, beginning with `/`.
    pub path: String,
    /// The headers.
    pub headers: HeaderMap,
    /// The body: JSON, or empty.
    pub body: Bytes,
}

impl Outgoing {
    /// Returns a GET request without headers, and so without a token.
    #[doc(hidden)]
    pub fn get(node: &str, path: &str) -> Outgoing {
        let node = node.to_owned();
        let path = path.to_owned();
        Outgoing { method: Method::GET, node, path, headers: HeaderMap::new(), body: Bytes::new() }
    }
}

/// A node's response.
#[derive(Debug, Clone)]
pub struct Incoming {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
}

impl Incoming {
    /// Returns a header's value if it is present and is text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }
}

/// The reason that a request got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// No byte of the request reached a node.
    #[error("not sent: {0}")]
    NotSent(String),
    /// The request may have arrived.
    #[error("sent and not answered: {0}")]
    Unanswered(String),
}

/// Carries one request to one node.
pub trait Transport: Send + Sync + 'static {
    /// Sends a request once. Returns the response or a failure by the deadline.
    fn send(
        &self,
        request: Outgoing,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Incoming, Failure>>;
}

/// HTTP/1.1 over TCP, with a connection pool.
#[derive(Debug, Clone)]
pub struct Tcp {
    pools: Arc<NodePools>,
}

impl Default for Tcp {
    fn default() -> Tcp {
        Tcp::new()
    }
}

impl Tcp {
    /// Creates a transport with an empty pool.
    pub fn new() -> Tcp {
        Tcp::trusting(Credentials::default())
    }

    /// Creates a transport whose `https` trusts the authorities of `credentials`.
    #[doc(hidden)]
    pub fn trusting(credentials: Credentials) -> Tcp {
        Tcp { pools: Arc::new(NodePools::new(Connector::new(credentials))) }
    }

    /// Sends a request, and waits for the head of its response.
    pub(super) async fn start(&self, request: Outgoing) -> Result<UnreadResponse, Failure> {
        let pool = self.pools.of(&request.node);
        send_on(&pool, build(request)?).await
    }
}

impl Transport for Tcp {
    fn send(
        &self,
        request: Outgoing,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Incoming, Failure>> {
        let pools = Arc::clone(&self.pools);
        Box::pin(async move {
            let pool = pools.of(&request.node);
            let answers_before = pool.answer_count();
            let sent_at = now();
            let result = exchange(&pool, build(request)?, deadline).await;
            if result.is_ok() {
                pool.note_answer();
            } else if is_timeout(sent_at, deadline) && pool.answer_count() == answers_before {
                pools.discard(&pool);
            }
            result
        })
    }
}

async fn exchange(
    pool: &NodePool,
    mut request: BuiltRequest,
    deadline: Instant,
) -> Result<Incoming, Failure> {
    let connection = capture_connection(&mut request);
    let answering = async { collect(send_on(pool, request).await?).await };
    timeout_at(deadline, answering).await.map_err(|elapsed| {
        // The pool notes the connection before it writes to it.
        if connection.connection_metadata().is_some() {
            Failure::Unanswered(elapsed.to_string())
        } else {
            Failure::NotSent(format!("no connection: {elapsed}"))
        }
    })?
}

async fn send_on(pool: &NodePool, request: BuiltRequest) -> Result<UnreadResponse, Failure> {
    pool.connections.request(request).await.map_err(|e| {
        if e.is_connect() { Failure::NotSent(chain(&e)) } else { Failure::Unanswered(chain(&e)) }
    })
}

fn build(request: Outgoing) -> Result<BuiltRequest, Failure> {
    let mut built = http::Request::builder()
        .method(request.method)
        .uri(format!("{}{}", request.node, request.path))
        .body(Full::new(request.body))
        .map_err(|e| Failure::NotSent(e.to_string()))?;
    *built.headers_mut() = request.headers;
    Ok(built)
}

type BuiltRequest = http::Request<Full<Bytes>>;
type UnreadResponse = http::Response<hyper::body::Incoming>;

/// Reads the whole body of a response.
pub(super) async fn collect(answer: UnreadResponse) -> Result<Incoming, Failure> {
    let (head, body) = answer.into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX)
        .collect()
        .await
        .map_err(|e| Failure::Unanswered(format!("the response was cut short: {e}")))?
        .to_bytes();
    Ok(Incoming { status: head.status, headers: head.headers, body })
}

/// Formats an error and its causes on one line.
pub(super) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    // In TLS 1.3 a server's refusal arrives after the handshake, as the error of a read.
    let describe = |cause: &(dyn std::error::Error + 'static)| {
        cause.downcast_ref().and_then(crate::tls::rejection).unwrap_or_else(|| cause.to_string())
    };
    causes.map(describe).collect::<Vec<_>>().join(": ")
}

pub(super) fn header(text: &str) -> Result<HeaderValue, CallError> {
    HeaderValue::from_str(text)
        .map_err(|_| CallError::Invalid(format!("{text:?} is not a valid HTTP header value")))
}

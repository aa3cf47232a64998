//! One HTTP exchange with one node.
//!
//! A [`Failure`] is `NotSent` only if no byte of the request can have reached the node. The
//! transport never repeats a request that may have been sent.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::HOST;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};

use super::connector::Connector;
use super::liveness::is_timeout;
use super::pool::{LentConnection, NodePool, NodePools};
use super::urgency::RequestKind;
use super::{CallError, Credentials};
use crate::runtime::{Instant, now, timeout_at};

/// The largest response body, in bytes.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// The longest wait for an answered connection to become ready or to close. That is immediate,
/// unless the node has answered without reading the whole request.
const READY_WITHIN: Duration = Duration::from_millis(100);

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

    /// Returns whether an urgent call can expect to reach this node without a new connection.
    #[doc(hidden)]
    fn is_connected(&self, _node: &str) -> bool {
        false
    }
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
        let mut exchange = NodeExchange::new(&self.pools, &request);
        exchange.start(request).await
    }
}

impl Transport for Tcp {
    fn send(
        &self,
        request: Outgoing,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Incoming, Failure>> {
        Box::pin(NodeExchange::new(&self.pools, &request).run(request, deadline))
    }

    fn is_connected(&self, node: &str) -> bool {
        self.pools.of(node).is_connected()
    }
}

/// One request's use of a pool.
struct NodeExchange {
    pool: Arc<NodePool>,
    kind: RequestKind,
    /// The connection on which the request may have left.
    connection: Option<LentConnection>,
}

impl NodeExchange {
    fn new(pools: &NodePools, request: &Outgoing) -> NodeExchange {
        let pool = pools.of(&request.node);
        NodeExchange { pool, kind: RequestKind::of(request), connection: None }
    }

    async fn run(mut self, request: Outgoing, deadline: Instant) -> Result<Incoming, Failure> {
        let answers_before = self.pool.answer_count();
        let sent_at = now();
        let answering = async { collect(self.start(request).await?).await };
        let result = match timeout_at(deadline, answering).await {
            Ok(result) => result,
            Err(late) if self.connection.is_some() => Err(Failure::Unanswered(late.to_string())),
            Err(late) => Err(Failure::NotSent(format!("no connection: {late}"))),
        };
        if let Ok(answer) = &result {
            self.finish(answer.status, deadline).await;
        } else if is_timeout(sent_at, deadline) && self.pool.answer_count() == answers_before {
            // A node that vanishes, or a firewall that forgets, leaves idle connections that look
            // open. Each could cost another timeout. The reserve outlasts the timeout of an
            // ordinary request, which an overloaded node causes too.
            self.pool.close_idle(self.kind.urgency());
        }
        result
    }

    /// Sends the request, and waits for the head of its response.
    async fn start(&mut self, request: Outgoing) -> Result<UnreadResponse, Failure> {
        let (origin, mut request) = build(request).map_err(|e| Failure::NotSent(e.to_string()))?;
        loop {
            let lent = self.pool.lend(&origin, self.kind.urgency()).await;
            let lent = lent.map_err(|error| Failure::NotSent(chain(&*error)))?;
            let connection = self.connection.insert(lent);
            let mut failed = match connection.sender.try_send_request(request).await {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };
            // The node may have closed an idle connection before any of the request was written.
            match failed.take_message() {
                Some(unsent) if connection.is_reused => request = unsent,
                Some(_) | None => return Err(Failure::Unanswered(chain(failed.error()))),
            }
            self.connection = None;
        }
    }

    /// Gives the connection back before the caller has the answer, so that its next call finds it.
    async fn finish(self, status: StatusCode, deadline: Instant) {
        self.pool.note_answer(self.kind.needs_reserve(status));
        let mut connection = self.connection.expect("an answer has come on a connection");
        let ready_by = deadline.min(now() + READY_WITHIN);
        if let Ok(Ok(())) = timeout_at(ready_by, connection.sender.ready()).await {
            self.pool.give_back(connection);
        }
    }
}

/// Returns the origin to dial, and the request as it goes on a connection to that origin.
fn build(request: Outgoing) -> Result<(Uri, BuiltRequest), http::Error> {
    let mut parts = Uri::try_from(format!("{}{}", request.node, request.path))?.into_parts();
    let root = PathAndQuery::from_static("/");
    let target = parts.path_and_query.replace(root.clone()).unwrap_or(root);
    let origin = Uri::from_parts(parts)?;
    let head = http::Request::builder().method(request.method).uri(target);
    let mut built = head.body(Full::new(request.body))?;
    *built.headers_mut() = request.headers;
    built.headers_mut().entry(HOST).or_insert(HeaderValue::try_from(host_of(&origin))?);
    Ok((origin, built))
}

/// Returns the value of `Host`, which omits the default port of the scheme.
fn host_of(origin: &Uri) -> String {
    let host = origin.host().unwrap_or_default();
    let default_port = if origin.scheme_str() == Some("https") { 443 } else { 80 };
    match origin.port_u16() {
        Some(port) if port != default_port => format!("{host}:{port}"),
        Some(_) | None => host.to_owned(),
    }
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

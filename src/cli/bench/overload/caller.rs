//! One worker of a shop, with connections of its own. It retries like the Python client of the
//! release `65bf42d8`, which neither limits its retries nor reads a 503's `Retry-After`.
//!
//! These rules must not follow today's clients: the server has to cope with the released ones.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use holdfast_client::Client;
use holdfast_server::runtime::{Instant, now, sleep_until, timeout, timeout_at};

use crate::bench::connection::{HttpConnection, LoadTls};
use crate::bench::request::{RequestWriter, field, slug_of};

/// The time of a whole call, with all its attempts.
pub(super) const CALL_TIME: Duration = Duration::from_secs(10);
/// The time of one attempt, which the node gets as its deadline.
const ATTEMPT_TIME: Duration = Duration::from_secs(2);
/// The time for a connection and its handshake.
const CONNECT_TIME: Duration = Duration::from_secs(1);
/// How long a response may take beyond the node's deadline.
const GRACE: Duration = Duration::from_millis(50);
/// The pause after `overloaded`, before the jitter.
const OVERLOADED_PAUSE: Duration = Duration::from_millis(500);
/// The range of the jitter, which doubles with each attempt.
const JITTER_FIRST: Duration = Duration::from_millis(10);
const JITTER_MAX: Duration = Duration::from_millis(500);

/// The nodes and the requests that all callers of a shop share.
pub(super) struct CallerSetup {
    pub(super) nodes: Vec<SocketAddr>,
    pub(super) tls: Option<LoadTls>,
    pub(super) requests: RequestWriter,
    /// The clients that the callers share. Without any, each has connections of its own.
    pub(super) clients: Vec<Client>,
    /// The most connections that this process can open. Near it, a caller keeps only one.
    pub(super) connections_max: usize,
    pub(super) connections: AtomicUsize,
}

/// A node's final answer to a call.
#[derive(Debug)]
pub(super) struct FinalAnswer {
    pub(super) status: u16,
    /// The id of the order in the body, if it has one.
    pub(super) order: Option<String>,
}

/// The end of a call.
#[derive(Debug, Default)]
pub(super) struct CallEnd {
    /// `None` if the time ran out.
    pub(super) answer: Option<FinalAnswer>,
    /// Whether an attempt may have taken effect without an answer.
    pub(super) is_in_doubt: bool,
    /// The attempts that got `503 overloaded`.
    pub(super) shed: u64,
}

enum Attempt {
    Answered(FinalAnswer),
    Overloaded,
    /// No connection was made, or a 503 says that nothing was taken.
    NotTaken,
    Unanswered,
}

/// A connection that counts in [`CallerSetup::connections`].
struct CountedConnection {
    http: HttpConnection,
    shop: Arc<CallerSetup>,
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.shop.connections.fetch_sub(1, Relaxed);
    }
}

/// A client with one call at a time.
pub(super) struct Caller {
    pub(super) shop: Arc<CallerSetup>,
    pub(super) client: Option<Client>,
    /// The node of the next attempt. Each failure moves it on.
    node: usize,
    /// The idle connection to each node.
    idle: Vec<Option<CountedConnection>>,
}

impl Caller {
    /// Creates caller `number`. The callers begin at the nodes in turn.
    pub(super) fn new(shop: &Arc<CallerSetup>, number: usize) -> Caller {
        let idle = shop.nodes.iter().map(|_| None).collect();
        let client = number.checked_rem(shop.clients.len()).map(|at| shop.clients[at].clone());
        Caller { shop: Arc::clone(shop), client, node: number % shop.nodes.len(), idle }
    }

    /// Repeats a request until it has a final answer, or `time` has passed.
    pub(super) async fn call(&mut self, request: &mut [u8], time: Duration) -> CallEnd {
        let deadline = now() + time;
        let mut result = CallEnd::default();
        let mut jitter = JITTER_FIRST;
        while now() + Duration::from_millis(2) < deadline {
            let mut pause = jitter.mul_f64(rand::random());
            match self.attempt(request, deadline.min(now() + ATTEMPT_TIME)).await {
                Attempt::Answered(answer) => return CallEnd { answer: Some(answer), ..result },
                Attempt::Overloaded => {
                    result.shed += 1;
                    pause += OVERLOADED_PAUSE;
                }
                Attempt::NotTaken => {}
                Attempt::Unanswered => result.is_in_doubt = true,
            }
            self.node = (self.node + 1) % self.idle.len();
            sleep_until(deadline.min(now() + pause)).await;
            jitter = JITTER_MAX.min(jitter * 2);
        }
        result
    }

    async fn attempt(&mut self, request: &mut [u8], until: Instant) -> Attempt {
        RequestWriter::set_deadline(request, until.max(now()) - now());
        let Some(mut connection) = self.connection(until).await else { return Attempt::NotTaken };
        let exchange = connection.http.exchange(request);
        let Ok(Ok(head)) = timeout_at(until + GRACE, exchange).await else {
            return Attempt::Unanswered;
        };
        let body = connection.http.body(&head);
        let attempt = match head.status {
            503 if slug_of(body) == "overloaded" => Attempt::Overloaded,
            429 => Attempt::Overloaded,
            503 => Attempt::NotTaken,
            500.. => Attempt::Unanswered,
            status => Attempt::Answered(FinalAnswer {
                status,
                order: field(body, "id").map(str::to_owned),
            }),
        };
        if !connection.http.is_closed {
            self.idle[self.node] = Some(connection);
        }
        attempt
    }

    /// Takes the idle connection to the current node, or opens one.
    async fn connection(&mut self, until: Instant) -> Option<CountedConnection> {
        if let Some(idle) = self.idle[self.node].take()
            && idle.http.is_open()
        {
            return Some(idle);
        }
        let shop = Arc::clone(&self.shop);
        if shop.connections.load(Relaxed) >= shop.connections_max {
            self.idle.fill_with(|| None);
        }
        let time = CONNECT_TIME.min(until.max(now()) - now());
        let connecting = HttpConnection::connect(shop.nodes[self.node], shop.tls.as_ref());
        let http = timeout(time, connecting).await.ok()?.ok()?;
        shop.connections.fetch_add(1, Relaxed);
        Some(CountedConnection { http, shop })
    }
}

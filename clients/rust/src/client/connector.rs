//! Opens the pool's connections, with TLS for `https` URLs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Uri;
use http_body_util::Full;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tower_service::Service;

use super::Credentials;
use super::urgency::Urgency;
use crate::runtime::{Instant, now, timeout_at};
use crate::tls::{self, stream::MaybeTls};

/// The time allowed for opening a TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// The same including the TLS handshake. It is below an attempt's default time, so that a timeout
/// counts as not sent.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(1_800);
/// The most connections that are being opened to one node, for each urgency. A pool dials for every
/// request that finds no idle connection. Without a limit, a short stall starts more dials than can
/// finish.
const DIALS_MAX: usize = 4;
/// Marks a [`TlsRejection`] in the text of a [`Failure`](super::Failure), which cannot grow.
pub(super) const TLS_REJECTED: &str = "TLS failed: ";

/// A failed handshake that a retry at the same server cannot cure.
#[derive(Debug, thiserror::Error)]
#[error("{TLS_REJECTED}{0}")]
pub struct TlsRejection(String);

pub(super) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// An HTTP/1.1 client that reuses its connections.
pub type Pool = legacy::Client<Connector, Full<bytes::Bytes>>;

#[derive(Debug, Clone)]
pub struct Connector {
    tcp: HttpConnector,
    credentials: Credentials,
    connect_timeout: Duration,
    handshake_timeout: Duration,
    dials: Arc<Mutex<DialPermits>>,
}

/// The permits for dials, by node and urgency.
type DialPermits = BTreeMap<(String, Urgency), Arc<Semaphore>>;

/// The permission to open one connection.
pub(super) struct DialTurn {
    uri: Uri,
    /// The end of the TLS handshake.
    deadline: Instant,
    _permit: OwnedSemaphorePermit,
}

impl Connector {
    pub(super) fn new(credentials: Credentials) -> Connector {
        Connector::with_timeouts(credentials, CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT)
    }

    /// `handshake_timeout` includes `connect_timeout`.
    pub fn with_timeouts(
        credentials: Credentials,
        connect_timeout: Duration,
        handshake_timeout: Duration,
    ) -> Connector {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(connect_timeout));
        let dials = Arc::default();
        Connector { tcp, credentials, connect_timeout, handshake_timeout, dials }
    }

    /// Creates an empty pool that keeps an unused connection for `idle_timeout`.
    pub fn into_pool(self, idle_timeout: Duration) -> Pool {
        let mut pool = legacy::Client::builder(TokioExecutor::new());
        pool.pool_idle_timeout(idle_timeout).pool_timer(TokioTimer::new()).build(self)
    }

    async fn connect(self, uri: Uri) -> Result<TokioIo<MaybeTls>, BoxError> {
        let turn = self.wait_for_turn(&uri, Urgency::Ordinary).await?;
        self.open(turn).await
    }

    /// Waits until few enough dials of this urgency are in progress.
    pub(super) async fn wait_for_turn(
        &self,
        uri: &Uri,
        urgency: Urgency,
    ) -> Result<DialTurn, BoxError> {
        let deadline = now() + self.handshake_timeout;
        let new = || Arc::new(Semaphore::new(DIALS_MAX));
        let key = (uri.to_string(), urgency);
        let permits = Arc::clone(self.dials.lock().entry(key).or_insert_with(new));
        // Meanwhile the pool gives the request any connection that becomes idle.
        let permit = timeout_at(deadline - self.connect_timeout, permits.acquire_owned())
            .await
            .map_err(|_| "earlier connections to this node are still being opened")??;
        Ok(DialTurn { uri: uri.clone(), deadline, _permit: permit })
    }

    pub(super) async fn open(mut self, turn: DialTurn) -> Result<TokioIo<MaybeTls>, BoxError> {
        let DialTurn { uri, deadline, _permit } = turn;
        let stream = self.tcp.call(uri.clone()).await?.into_inner();
        if uri.scheme_str() == Some("http") {
            return Ok(TokioIo::new(MaybeTls::Plain(stream)));
        }
        let host = uri.host().unwrap_or_default();
        let handshake = MaybeTls::connect(stream, self.credentials.tls(), host);
        timeout_at(deadline, handshake).await?.map(TokioIo::new).map_err(|error| {
            match tls::rejection(&error) {
                Some(cause) => TlsRejection(cause).into(),
                None => error.into(),
            }
        })
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<MaybeTls>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}

impl Connection for MaybeTls {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

#[cfg(not(feature = "sim"))]
#[cfg(test)]
mod tests {
    use futures_util::future::select_all;

    use super::*;

    #[tokio::test]
    async fn stalled_node_gets_a_bounded_number_of_handshakes() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let uri: Uri = format!("https://{}", silent.local_addr().unwrap()).parse().unwrap();
        let mut connector = Connector::new(Credentials::default());
        let (first, ..) = select_all((0..50).map(|_| connector.call(uri.clone()))).await;
        assert!(first.is_err());
        silent.set_nonblocking(true).unwrap();
        assert_eq!(silent.incoming().take_while(Result::is_ok).count(), DIALS_MAX);
    }
}

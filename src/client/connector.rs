//! Opens the pool's connections, with TLS for `https` URLs.

use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use tower::{BoxError, Service};

use super::Credentials;
use crate::runtime::{now, timeout_at};
use crate::tls::{self, stream::MaybeTls};

/// The time allowed for opening a TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// The same including the TLS handshake. It is below an attempt's default time, so that a timeout
/// counts as not sent.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(1_800);
/// Marks a failure that a retry at the same node cannot cure.
pub(super) const TLS_REJECTED: &str = "TLS failed: ";

#[derive(Debug, Clone)]
pub(super) struct Connector {
    tcp: HttpConnector,
    credentials: Credentials,
}

impl Connector {
    pub(super) fn new(credentials: Credentials) -> Connector {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        Connector { tcp, credentials }
    }

    async fn connect(mut self, uri: Uri) -> Result<TokioIo<MaybeTls>, BoxError> {
        let deadline = now() + HANDSHAKE_TIMEOUT;
        let stream = self.tcp.call(uri.clone()).await?.into_inner();
        if uri.scheme_str() == Some("http") {
            return Ok(TokioIo::new(MaybeTls::Plain(stream)));
        }
        let host = uri.host().unwrap_or_default();
        let handshake = MaybeTls::connect(stream, self.credentials.tls(), host);
        timeout_at(deadline, handshake).await?.map(TokioIo::new).map_err(|error| {
            match tls::rejection(&error) {
                Some(cause) => format!("{TLS_REJECTED}{cause}").into(),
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

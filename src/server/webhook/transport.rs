//! Posts one request. It follows no redirect, uses no proxy and keeps no byte of a response's body.

use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use holdfast_client::Credentials;
use holdfast_client::connector::{Connector, Pool, TlsRejection};
use holdfast_ledger::UnixMs;
use holdfast_ledger::cluster::webhooks::WebhookFailure;
use http::header::{DATE, RETRY_AFTER};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy;

use crate::runtime;

/// The time for a whole attempt. Standard Webhooks recommend 15 to 30 s.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for opening a connection, and the same including TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Many servers close an idle connection after 5 s, which would fail an attempt now and then.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// A body is read only to reuse its connection. A longer or slower one costs the connection.
const DRAIN_BYTES_MAX: usize = 64 << 10;
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub(crate) enum PostOutcome {
    Response {
        status: StatusCode,
        retry_after: Duration,
    },
    /// `cause` is for the node's log only.
    Failed {
        failure: WebhookFailure,
        cause: String,
    },
}

/// The simulator's model of a receiver. It is called as an attempt starts, and yields the head of
/// the response, or `None` if the connection fails.
#[cfg(feature = "sim")]
pub(crate) type SimReceiver = std::sync::Arc<
    dyn Fn(Request<Bytes>) -> futures_util::future::BoxFuture<'static, Option<http::Response<()>>>
        + Send
        + Sync,
>;

#[derive(Clone)]
pub(crate) struct WebhookTransport {
    pool: Pool,
    /// Takes the place of the pool.
    #[cfg(feature = "sim")]
    pub(crate) receiver: Option<SimReceiver>,
}

impl WebhookTransport {
    pub(crate) fn trusting(authorities: Credentials) -> WebhookTransport {
        let connector = Connector::with_timeouts(authorities, CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT);
        WebhookTransport {
            pool: connector.into_pool(IDLE_TIMEOUT),
            #[cfg(feature = "sim")]
            receiver: None,
        }
    }

    pub(crate) async fn post(&self, request: Request<Bytes>, now: UnixMs) -> PostOutcome {
        #[cfg(feature = "sim")]
        if let Some(receiver) = &self.receiver {
            return post_to_model(receiver, request, now).await;
        }
        let sent = self.pool.request(request.map(Full::new));
        let (head, body) = match runtime::timeout(ATTEMPT_TIMEOUT, sent).await {
            Ok(Ok(response)) => response.into_parts(),
            Ok(Err(error)) => return classify(&error),
            Err(elapsed) => {
                let cause = elapsed.to_string();
                return PostOutcome::Failed { failure: WebhookFailure::NoResponse, cause };
            }
        };
        let drain = async move { Limited::new(body, DRAIN_BYTES_MAX).collect().await.is_ok() };
        runtime::timeout(DRAIN_TIMEOUT, drain).await.ok();
        let retry_after = retry_after(&head.headers, now).unwrap_or_default();
        PostOutcome::Response { status: head.status, retry_after }
    }
}

#[cfg(feature = "sim")]
async fn post_to_model(model: &SimReceiver, request: Request<Bytes>, now: UnixMs) -> PostOutcome {
    let failure = match runtime::timeout(ATTEMPT_TIMEOUT, model(request)).await {
        Ok(Some(head)) => {
            let retry_after = retry_after(head.headers(), now).unwrap_or_default();
            return PostOutcome::Response { status: head.status(), retry_after };
        }
        Ok(None) => WebhookFailure::NoConnection,
        Err(runtime::Elapsed) => WebhookFailure::NoResponse,
    };
    PostOutcome::Failed { failure, cause: "simulated".to_owned() }
}

/// Reads `Retry-After`, in seconds or as a date (RFC 9110 §10.2.3). A date counts from the
/// response's `Date` if it has one, because the receiver's clock may differ from ours.
pub fn retry_after(headers: &HeaderMap, now: UnixMs) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let date = |name| httpdate::parse_http_date(text(name)?).ok()?.duration_since(UNIX_EPOCH).ok();
    if let Ok(seconds) = text(RETRY_AFTER)?.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds.clamp(0.0, u32::MAX.into())).ok();
    }
    date(RETRY_AFTER)?.checked_sub(date(DATE).unwrap_or(Duration::from_millis(now.0)))
}

fn classify(error: &legacy::Error) -> PostOutcome {
    let root = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    let cause = root.map_or_else(|| error.to_string(), ToString::to_string);
    let failure = match (error.is_connect(), root.is_some_and(|it| it.is::<TlsRejection>())) {
        (true, true) => WebhookFailure::Tls,
        (true, false) => WebhookFailure::NoConnection,
        (false, _) => WebhookFailure::NoResponse,
    };
    PostOutcome::Failed { failure, cause }
}

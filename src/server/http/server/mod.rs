//! The server loop of one HTTP thread: accepts, limits and times out connections.
//!
//! A client that is silent, sends its head slowly or does not read its response is disconnected
//! within twice the relevant timeout, and an idle one within the idle timeout. Body timeouts are in
//! `request/body.rs`. hyper's header timeout is not used: it re-arms a timer for every request and
//! cannot distinguish a slow head from an idle connection.
//!
//! A request with an ambiguous length or an invalid `Host` (RFC 9112) gets a 400 and is closed.
//! Unparsable requests also get a problem body (`socket.rs`).
//!
//! A fully received change runs to completion even if the client disconnects, and a half-closed
//! connection still gets its response. Shutdown waits for requests in progress for at most
//! [`Limits::drain_max`].

mod activity;
pub(super) mod connections;
pub(super) mod dispatch;
mod encryption;
mod framing;
pub(super) mod listen;
mod socket;
pub(super) mod visitor;

use std::future::Future;
use std::io;
use std::net::TcpListener;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::http::{Version, header};
use axum::response::Response;
use holdfast_client::api::ProblemKind;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

pub(super) use self::activity::WriteTimeout;
use self::activity::{Activity, check_interval};
use self::connections::{ConnectionPermit, Connections};
use self::dispatch::Dispatcher;
use self::encryption::{TlsPolicy, negotiate};
use self::socket::MonitoredSocket;
use super::Limits;
use super::events::stream::is_stream_request;
use super::problem::HttpError;
use super::problem::body::ProblemBody;
use crate::runtime;
use crate::tls::port::PortTls;

/// The most connections that are sent a 503 at once. Further ones are closed silently.
pub(crate) const TURNED_AWAY_MAX: usize = 64;
/// How long a rejected client has to read its 503.
const REJECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a rejection waits for the request, which decides its form.
const REJECT_HEAD_WAIT: Duration = Duration::from_millis(50);
/// The pause after a system-wide `accept` error, such as running out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The shutdown phase, broadcast to all connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ServerPhase {
    Serving,
    /// Finish the requests in progress, then close.
    Draining,
    /// Close now.
    Closing,
}

/// Serves `router` on the calling single-threaded tokio runtime until `shutdown` completes and the
/// connections have drained. All threads of a node share `connections`.
///
/// # Errors
///
/// Fails if the listener cannot be registered with the runtime.
pub async fn serve(
    listener: TcpListener,
    router: Router,
    limits: Limits,
    connections: Connections,
    shutdown: impl Future<Output = ()> + Send,
) -> io::Result<()> {
    serve_with(listener, router.into(), limits, connections, None, shutdown).await
}

/// Like [`serve`], with TLS on the same port if there is a certificate.
pub(crate) async fn serve_with(
    listener: TcpListener,
    dispatcher: Dispatcher,
    limits: Limits,
    connections: Connections,
    tls: Option<Arc<PortTls>>,
    shutdown: impl Future<Output = ()> + Send,
) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let limits = Arc::new(limits);
    let rejecting = connections.rejecting();
    let (phase, _) = watch::channel(ServerPhase::Serving);
    let mut shutdown = pin!(shutdown);
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut shutdown => break,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) if is_connection_error(&error) => continue,
            Err(error) => {
                crate::warn!(%error, "cannot accept connections");
                runtime::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let tls = tls.clone();
        match connections.try_acquire(limits.connections_max, from.ip()) {
            Some(permit) => {
                let (dispatcher, limits) = (dispatcher.clone(), limits.clone());
                let phase_rx = phase.subscribe();
                let visitor = Arc::clone(&permit.visitor);
                let serving = serve_connection(stream, tls, dispatcher, limits, permit, phase_rx);
                drop(runtime::spawn(visitor.host(Box::pin(serving))));
            }
            None if rejecting.fetch_add(1, Ordering::Relaxed) < TURNED_AWAY_MAX => {
                let rejecting = rejecting.clone();
                drop(runtime::spawn(async move {
                    let _ = runtime::timeout(REJECT_TIMEOUT, reject(stream, tls)).await;
                    rejecting.fetch_sub(1, Ordering::Relaxed);
                }));
            }
            None => {
                rejecting.fetch_sub(1, Ordering::Relaxed);
            }
        }
    }
    drop(listener);
    phase.send_replace(ServerPhase::Draining);
    if runtime::timeout(limits.drain_max, phase.closed()).await.is_err() {
        crate::warn!("closing connections whose requests did not end in time");
        phase.send_replace(ServerPhase::Closing);
        phase.closed().await;
    }
    Ok(())
}

/// Returns whether an `accept` error affects only one connection.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}

/// Sends a 503 to a connection above the limit, and closes it. A request for server-sent events is
/// only closed: an `EventSource` tries again after that, but never after a 503.
async fn reject(stream: TcpStream, tls: Option<Arc<PortTls>>) {
    let Ok((mut stream, _)) = negotiate(stream, tls.as_deref()).await else { return };
    let problem = ProblemBody::new(
        ProblemKind::Overloaded,
        "This node is at its connection limit; nothing was taken. Use fewer connections, or \
         another node, and retry with the same key.",
    );
    let mut rest = [0u8; 4_096];
    let read = runtime::timeout(REJECT_HEAD_WAIT, stream.read(&mut rest)).await;
    if !matches!(read, Ok(Ok(length)) if is_stream_request(&rest[..length])) {
        let response = raw_response(&problem, "Service Unavailable", "retry-after: 1\r\n");
        let _ = stream.write_all(&response).await;
    }
    let _ = stream.shutdown().await;
    // Closing with unread bytes would reset the connection and lose the answer.
    while matches!(stream.read(&mut rest).await, Ok(n) if n > 0) {}
}

/// Serialises a complete problem response with `Connection: close`.
pub(super) fn raw_response(problem: &ProblemBody, reason: &str, more: &str) -> Vec<u8> {
    let body = serde_json::to_string(problem).unwrap_or_default();
    let (status, length) = (problem.status, body.len());
    let kind = "content-type: application/problem+json\r\n";
    let head = format!("HTTP/1.1 {status} {reason}\r\n{kind}{more}connection: close\r\n");
    format!("{head}content-length: {length}\r\n\r\n{body}").into_bytes()
}

async fn serve_connection(
    stream: TcpStream,
    tls: Option<Arc<PortTls>>,
    dispatcher: Dispatcher,
    limits: Arc<Limits>,
    permit: ConnectionPermit,
    mut phase_rx: watch::Receiver<ServerPhase>,
) {
    let _ = stream.set_nodelay(true);
    let activity = Arc::new(Activity::new());
    let mut check = runtime::now() + check_interval(&limits);
    let negotiated = tokio::select! {
        biased;
        done = runtime::timeout(limits.header_timeout, negotiate(stream, tls.as_deref())) => done,
        _ = phase_rx.changed() => return,
    };
    let (stream, policy) = match negotiated {
        Ok(Ok(negotiated)) => negotiated,
        Ok(Err(error)) => return crate::debug!(%error, "a TLS handshake failed"),
        Err(_) => return crate::debug!("a TLS handshake timed out"),
    };
    let io = TokioIo::new(MonitoredSocket::new(stream, activity.clone(), limits.head_bytes_max));
    let guard = Arc::new(ConnectionGuard { permit, phase_rx: phase_rx.clone() });
    let service =
        service_fn(|request| handle_request(&dispatcher, &activity, &guard, policy, request));
    let mut builder = http1::Builder::new();
    // A client may shut down its sending side and still read the response.
    builder.half_close(true);
    builder.header_read_timeout(None).max_buf_size(limits.head_bytes_max.max(8_192));
    let mut serving = pin!(builder.serve_connection(io, service));
    loop {
        tokio::select! {
            ended = serving.as_mut() => {
                if let Err(error) = ended {
                    crate::debug!(%error, "a connection ended early");
                }
                return;
            }
            changed = phase_rx.changed() => {
                let phase = *phase_rx.borrow_and_update();
                if changed.is_err() || phase == ServerPhase::Closing {
                    return;
                }
                serving.as_mut().graceful_shutdown();
                if activity.is_quiet() {
                    return;
                }
            }
            () = runtime::sleep_until(check) => match activity.check_timeouts(&limits) {
                Ok(wait) => check = runtime::now() + wait,
                Err(why) => {
                    crate::debug!(why, "closing a connection");
                    return;
                }
            },
        }
    }
}

/// Keeps a permit until the connection and its requests have ended. A client therefore cannot
/// exceed the limit by sending and disconnecting repeatedly.
struct ConnectionGuard {
    permit: ConnectionPermit,
    phase_rx: watch::Receiver<ServerPhase>,
}

impl ConnectionGuard {
    /// Waits until the server closes all remaining connections.
    async fn closing(&self) {
        let mut phase_rx = self.phase_rx.clone();
        let closes = phase_rx.wait_for(|phase| *phase == ServerPhase::Closing).await.is_ok();
        crate::debug!(closes, "cancelled a request at shutdown");
    }
}

async fn handle_request(
    dispatcher: &Dispatcher,
    activity: &Activity,
    guard: &Arc<ConnectionGuard>,
    policy: TlsPolicy,
    mut request: hyper::Request<Incoming>,
) -> io::Result<Response> {
    guard.permit.visitor.attach(request.extensions_mut());
    let chunked = request.headers().contains_key(header::TRANSFER_ENCODING);
    let ambiguous = "The length is ambiguous: send Content-Length or Transfer-Encoding, not both.";
    if let Some(message) = activity.begin(chunked).then_some(ambiguous).or(host_error(&request)) {
        activity.end();
        return Ok(HttpError::malformed(message).closing().into_response(request.uri()));
    }
    if policy == TlsPolicy::Refuse {
        activity.end();
        return Ok(encryption::refusal(request.headers()).into_response(request.uri()));
    }
    let mut response = dispatcher.start(request, guard).await;
    // A stream is never idle. It closes its connection when it ends.
    if response.body().size_hint().exact().is_some() {
        activity.end();
    } else if let Some(timeout) = response.extensions().get::<WriteTimeout>() {
        activity.extend_write_timeout(*timeout);
    }
    policy.adjust_redirect(&mut response);
    Ok(response)
}

/// Validates `Host`. HTTP/1.1 requires exactly one, which may be empty (RFC 9112 §3.2). This stops
/// requests that two servers would route differently.
fn host_error(request: &hyper::Request<Incoming>) -> Option<&'static str> {
    let mut named = request.headers().get_all(header::HOST).iter();
    match (named.next(), named.next()) {
        (None, _) if request.version() == Version::HTTP_11 => Some("The header Host is missing."),
        (Some(_), Some(_)) => Some("There is more than one Host: send one."),
        (Some(host), None) if !host.as_bytes().iter().all(|byte| is_host_byte(*byte)) => {
            Some("Host must be a host name with an optional port.")
        }
        (None | Some(_), None) | (None, Some(_)) => None,
    }
}

/// Returns whether a byte is allowed in `uri-host [":" port]` (RFC 3986 §3.2.2).
fn is_host_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~%!$&'()*+,;=:[]".contains(&byte)
}

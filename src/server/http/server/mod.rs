//! The server loop of one HTTP thread: accepts, limits and times out connections.
//!
//! `accept/` paces new connections, and the thread's [`Door`] its placements and reads.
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

mod accept;
mod activity;
pub(super) mod connections;
pub(super) mod dispatch;
mod encryption;
mod framing;
mod idle;
pub(super) mod listen;
mod over_limit;
mod socket;
pub(super) mod visitor;

use std::future::Future;
use std::io;
use std::net::TcpListener;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::http::{Version, header};
use axum::response::Response;
use futures_util::FutureExt;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};

use self::accept::{Accepted, PacedListener};
pub(super) use self::activity::WriteTimeout;
use self::activity::{Activity, check_interval};
use self::connections::{ConnectionPermit, Connections};
use self::dispatch::Dispatcher;
use self::encryption::{TlsPolicy, negotiate};
use self::socket::MonitoredSocket;
use super::Limits;
use super::door::Door;
use super::problem::HttpError;
use super::problem::body::ProblemBody;
use crate::runtime;
use crate::tls::port::PortTls;
use crate::tls::stream::MaybeTls;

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
    let (phase, _) = watch::channel(ServerPhase::Serving);
    let door = Arc::new(Door::new(connections.doors()));
    let thread = Arc::new(ServerThread { dispatcher, limits, tls, door: Arc::clone(&door) });
    // The door needs a task of its own: the runtime polls the caller's future out of turn.
    let (keeps_door, door_is_kept) = oneshot::channel::<()>();
    drop(runtime::spawn(async move {
        tokio::select! {
            biased;
            _ = door_is_kept => {}
            () = door.run() => {}
        }
    }));
    let mut listener =
        PacedListener::new(listener, &thread.door, &connections, thread.tls.is_some())?;
    let mut shutdown = pin!(shutdown);
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut shutdown => break,
            accepted = listener.accept() => accepted,
        };
        let permit = connections.admit(thread.limits.connections_max, accepted.from.ip());
        let visitor = Arc::clone(&permit.visitor);
        let serving = serve_connection(Arc::clone(&thread), accepted, permit, phase.subscribe());
        drop(runtime::spawn(visitor.host(Box::pin(serving))));
    }
    drop(listener);
    phase.send_replace(ServerPhase::Draining);
    if runtime::timeout(thread.limits.drain_max, phase.closed()).await.is_err() {
        crate::warn!("closing connections whose requests did not end in time");
        phase.send_replace(ServerPhase::Closing);
        phase.closed().await;
    }
    drop(keeps_door);
    Ok(())
}

/// Waits until the runtime has polled its sockets, and has run the tasks that were ready before.
/// [`runtime::yield_now`] polls no socket.
#[expect(clippy::disallowed_methods, reason = "only a real server has a door")]
pub(super) async fn poll_sockets() {
    tokio::task::yield_now().await;
}

/// Serialises a complete problem response with `Connection: close`.
pub(super) fn raw_response(problem: &ProblemBody, reason: &str, more: &str) -> Vec<u8> {
    let body = serde_json::to_string(problem).unwrap_or_default();
    let status = problem.status;
    let length = body.len();
    let kind = "content-type: application/problem+json\r\n";
    let head = format!("HTTP/1.1 {status} {reason}\r\n{kind}{more}connection: close\r\n");
    format!("{head}content-length: {length}\r\n\r\n{body}").into_bytes()
}

/// The parts that the connections of one thread share.
struct ServerThread {
    dispatcher: Dispatcher,
    limits: Limits,
    tls: Option<Arc<PortTls>>,
    door: Arc<Door>,
}

async fn serve_connection(
    thread: Arc<ServerThread>,
    accepted: Accepted,
    permit: ConnectionPermit,
    mut phase_rx: watch::Receiver<ServerPhase>,
) {
    let ServerThread { dispatcher, limits, .. } = &*thread;
    let activity = Arc::clone(&permit.activity);
    let mut evicted = pin!(activity.eviction.notified());
    let mut check = runtime::now() + check_interval(limits);
    let is_unwanted = |phase: &ServerPhase| match phase {
        ServerPhase::Serving => false,
        // A request that waits at the door still gets its answer.
        ServerPhase::Draining => activity.is_quiet(),
        ServerPhase::Closing => true,
    };
    let opened = tokio::select! {
        biased;
        opened = open(&thread, accepted.socket, &permit) => opened,
        () = evicted.as_mut() => return,
        () = phase_rx.wait_for(is_unwanted).map(drop) => return,
    };
    let OpenedConnection { stream, policy, unread } = match opened {
        Ok(Some(opened)) => opened,
        Ok(None) => return,
        Err(error) => return crate::debug!(%error, "a connection ended before its first request"),
    };
    let socket = MonitoredSocket::new(stream, unread, activity.clone(), limits.head_bytes_max);
    let mut builder = http1::Builder::new();
    // A client may shut down its sending side and still read the response.
    builder.half_close(true);
    builder.keep_alive(!permit.is_over_limit && *phase_rx.borrow() == ServerPhase::Serving);
    builder.header_read_timeout(None).max_buf_size(limits.head_bytes_max.max(8_192));
    let guard = Arc::new(ConnectionGuard { permit, phase_rx: phase_rx.clone() });
    let service =
        service_fn(|request| handle_request(dispatcher, &activity, &guard, policy, request));
    let mut serving = pin!(builder.serve_connection(TokioIo::new(socket), service));
    let watching = async {
        loop {
            tokio::select! {
                biased;
                ended = serving.as_mut() => {
                    if let Err(error) = ended {
                        crate::debug!(%error, "a connection ended early");
                    }
                    return;
                }
                () = evicted.as_mut() => {
                    // A request that has just arrived still gets its answer.
                    serving.as_mut().graceful_shutdown();
                    if !activity.is_quiet() {
                        runtime::timeout(limits.drain_max, serving.as_mut()).await.ok();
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
                () = runtime::sleep_until(check) => match activity.check_timeouts(limits) {
                    Ok(wait) => check = runtime::now() + wait,
                    Err(why) => {
                        crate::debug!(why, "closing a connection");
                        return;
                    }
                },
            }
        }
    };
    let serving = Arc::clone(&thread.door).serve(watching);
    if guard.permit.is_over_limit {
        runtime::timeout(over_limit::SERVE_TIMEOUT, serving).await.ok();
    } else {
        serving.await;
    }
}

/// A connection that is ready for its first request.
struct OpenedConnection {
    stream: MaybeTls,
    policy: TlsPolicy,
    /// The start of the first request, if it has been read.
    unread: Vec<u8>,
}

/// Opens a connection. Returns `None` if it was above the limit, and has had its answer.
///
/// # Errors
///
/// Fails if the client leaves, is silent for too long, or fails its handshake.
async fn open(
    thread: &ServerThread,
    socket: TcpStream,
    permit: &ConnectionPermit,
) -> io::Result<Option<OpenedConnection>> {
    let _ = socket.set_nodelay(true);
    let time = if permit.is_over_limit {
        over_limit::REJECT_TIMEOUT
    } else {
        thread.limits.header_timeout
    };
    let negotiated = runtime::timeout(time, negotiate(socket, thread.tls.as_deref())).await;
    let (mut stream, policy) = negotiated.map_err(|_| io::ErrorKind::TimedOut)??;
    if !permit.is_over_limit {
        return Ok(Some(OpenedConnection { stream, policy, unread: Vec::new() }));
    }
    let head = over_limit::screen(&mut stream, || permit.connections.count_refusal()).await;
    Ok(head.map(|unread| OpenedConnection { stream, policy, unread }))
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

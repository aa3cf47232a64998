//! Accepts peer connections and hands each to the runtime that the service chooses.
//!
//! Every handshake has its own task, size limit and timeout, so a slow or foreign caller blocks no
//! other. When too many handshakes are pending, the oldest is evicted.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{AbortHandle, AbortRegistration, Abortable};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::NetworkShared;
use super::counters::add;
use super::frame::FrameError;
use super::handshake;
use super::hello::Hello;
use super::inbound::InboundConnection;
use super::service::{AcceptedConnection, ConnectionHandler, ReplyQueue, Spawner};
use super::transport::{self, Acceptor, RawSocket, Socket};
use crate::runtime;

/// The pause after a failed accept, for instance when the process has no more descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A listening socket for peers. Dropping it calls [`Listener::close`].
pub struct Listener {
    shared: Arc<ListenerShared>,
    local: String,
    /// The accept task holds the receiver for as long as the address is bound.
    bound: watch::Sender<()>,
}

struct ListenerShared {
    network: Arc<NetworkShared>,
    service: Arc<dyn ConnectionHandler>,
    /// Ends the accept task.
    stop: AbortHandle,
    connections: Mutex<ConnectionTable>,
    /// The last refusal reason, kept to avoid a warning at every attempt.
    refused: Mutex<Option<String>>,
}

#[derive(Default)]
struct ConnectionTable {
    next: u64,
    handshakes: BTreeMap<u64, AbortHandle>,
    open: BTreeMap<u64, Arc<ReplyQueue>>,
}

impl Listener {
    /// Binds `addr` and starts accepting on this thread's runtime.
    pub(super) async fn bind(
        network: Arc<NetworkShared>,
        addr: &str,
        service: Arc<dyn ConnectionHandler>,
    ) -> io::Result<Listener> {
        let acceptor = transport::bind(&network.transport, addr).await?;
        let local = acceptor.local_addr()?;
        let (stop, stopped) = AbortHandle::new_pair();
        let connections = Mutex::default();
        let refused = Mutex::default();
        let shared = Arc::new(ListenerShared { network, service, stop, connections, refused });
        let (bound, guard) = watch::channel(());
        let accepting = Abortable::new(accept(Arc::clone(&shared), acceptor, guard), stopped);
        drop(runtime::spawn(runtime::vital::task("the peer listener", accepting)));
        Ok(Listener { shared, local, bound })
    }

    /// Returns the address that was bound, with the port that the system chose for port 0.
    pub fn local_addr(&self) -> &str {
        &self.local
    }

    /// Stops accepting and ends every connection that was accepted.
    pub fn close(&self) {
        self.shared.stop.abort();
        let mut connections = self.shared.connections.lock();
        let handshakes = std::mem::take(&mut connections.handshakes);
        let open: Vec<_> = connections.open.values().cloned().collect();
        drop(connections);
        handshakes.values().for_each(AbortHandle::abort);
        open.iter().for_each(|replies| replies.close());
    }

    /// Waits until the address is free again after [`close`](Listener::close).
    pub async fn released(&self) {
        self.bound.closed().await;
    }

    /// Returns the number of open connections, excluding pending handshakes.
    pub fn connections(&self) -> usize {
        self.shared.connections.lock().open.len()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.close();
    }
}

/// Accepts connections until the future is dropped.
async fn accept(shared: Arc<ListenerShared>, acceptor: Acceptor, bound: watch::Receiver<()>) {
    // Locals drop in reverse order, so the socket closes before `released` returns.
    let _bound = bound;
    let mut acceptor = acceptor;
    loop {
        match acceptor.accept().await {
            Ok(socket) => {
                let Some((number, stopped)) = shared.admit() else { continue };
                let shared = Arc::clone(&shared);
                drop(runtime::spawn(async move {
                    let ended = Abortable::new(shake_hands(&shared, number, socket), stopped).await;
                    shared.connections.lock().handshakes.remove(&number);
                    if ended.is_err() {
                        add(&shared.network.counters.silent, 1);
                    }
                }));
            }
            Err(error) => {
                crate::warn!(%error, "a connection could not be accepted");
                runtime::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

impl ListenerShared {
    /// Records a pending handshake. Returns `None` if the listener is full or closed.
    fn admit(&self) -> Option<(u64, AbortRegistration)> {
        let limits = &self.network.limits;
        let mut connections = self.connections.lock();
        if connections.open.len() >= limits.accepted_max || self.stop.is_aborted() {
            add(&self.network.counters.crowded_out, 1);
            return None;
        }
        if connections.handshakes.len() >= limits.handshakes_max
            && let Some((_, oldest)) = connections.handshakes.pop_first()
        {
            oldest.abort();
        }
        let number = connections.next;
        connections.next += 1;
        let (stop, stopped) = AbortHandle::new_pair();
        connections.handshakes.insert(number, stop);
        Some((number, stopped))
    }

    /// Registers a connection after its hello. Returns `None` if the listener is full or closed.
    fn register(self: &Arc<Self>, number: u64, hello: &Hello) -> Option<Registration> {
        let limits = &self.network.limits;
        let replies = Arc::new(ReplyQueue::new(limits.frame_bytes_max.of(hello.lane)));
        let mut connections = self.connections.lock();
        if self.stop.is_aborted() || connections.open.len() >= limits.accepted_max {
            return None;
        }
        connections.open.insert(number, Arc::clone(&replies));
        drop(connections);
        Some(Registration { shared: Arc::clone(self), number, replies })
    }
}

/// A connection's entry in the listener's table, removed on drop.
pub(super) struct Registration {
    shared: Arc<ListenerShared>,
    number: u64,
    pub(super) replies: Arc<ReplyQueue>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.shared.connections.lock().open.remove(&self.number);
    }
}

async fn shake_hands(shared: &Arc<ListenerShared>, number: u64, socket: RawSocket) {
    let network = &shared.network;
    let limit = network.limits.handshake_timeout;
    let deadline = runtime::now() + limit;
    let negotiation = transport::negotiate(&network.transport, socket);
    let mut socket = match runtime::timeout_at(deadline, negotiation).await {
        Ok(Ok(socket)) => socket,
        Ok(Err(error)) => {
            return match crate::tls::rejection(&error) {
                Some(cause) => report_refusal(shared, &format!("TLS failed: {cause}")),
                None => report_bad_hello(network, &error.into()),
            };
        }
        Err(_) => return add(&network.counters.silent, 1),
    };
    let Ok(received) =
        runtime::timeout_at(deadline, handshake::receive(&mut socket, network)).await
    else {
        return add(&network.counters.silent, 1);
    };
    let opened = match received {
        Err(error) => {
            report_bad_hello(network, &error);
            if matches!(error, FrameError::Http) {
                // Best effort: the connection closes either way.
                let response = Box::pin(handshake::redirect_http(&mut socket));
                let _ = runtime::timeout(limit, response).await;
            }
            return;
        }
        Ok(Err(reason)) => Err(reason),
        Ok(Ok(hello)) => shared.service.open(&hello).map(|opened| (hello, opened)),
    };
    match opened {
        Ok((hello, AcceptedConnection { conversation, spawner })) => {
            let Some(registration) = shared.register(number, &hello) else { return };
            let network = Arc::clone(network);
            let connection = InboundConnection::new(network, hello, registration, conversation);
            hand_over(connection, socket, &spawner);
        }
        Err(reason) => {
            report_refusal(shared, &reason);
            // Best effort: the connection closes either way.
            let _ = runtime::timeout(limit, handshake::refuse(&mut socket, &reason)).await;
        }
    }
}

/// Counts a refusal, and logs a warning unless the previous one had the same reason.
fn report_refusal(shared: &ListenerShared, reason: &str) {
    add(&shared.network.counters.refused, 1);
    let previous = shared.refused.lock().replace(reason.to_owned());
    if previous.as_deref() == Some(reason) {
        crate::debug!(%reason, "a connection was refused");
    } else {
        crate::warn!(%reason, "connections are refused");
    }
}

fn report_bad_hello(network: &NetworkShared, error: &FrameError) {
    if error.is_bad_input() {
        add(&network.counters.bad_frames, 1);
        crate::warn!(%error, "closing a connection that does not speak the peer protocol");
    } else {
        crate::debug!(%error, "a connection closed before its hello");
    }
}

/// Moves a connection to the runtime that the service chose.
fn hand_over(connection: InboundConnection, socket: Socket, spawner: &Spawner) {
    match transport::detach(socket) {
        Ok(detached) => spawner(Box::pin(async move {
            match transport::attach(detached) {
                Ok(socket) => connection.run(socket).await,
                Err(error) => crate::warn!(%error, "cannot attach a socket to its runtime"),
            }
        })),
        Err(error) => crate::warn!(%error, "cannot detach a socket from its runtime"),
    }
}

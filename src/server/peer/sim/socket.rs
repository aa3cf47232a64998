//! Simulated sockets, with the same interface as `tcp/mod.rs`.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use holdfast_ledger::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::carrier::{Carrier, RETRANSMIT_MAX, RETRANSMIT_MIN};
use super::connection::{Side, SimConnection, wake};
use super::{SimListener, SimNetwork, SimState};
use crate::runtime;

/// The accept backlog of one address. Further connections are refused.
const BACKLOG: usize = 128;

/// One node's simulated endpoint.
pub(crate) struct PeerTransport {
    pub(super) network: SimNetwork,
    pub(super) endpoint: u64,
    pub(super) node: NodeId,
    pub(super) user_timeout: Duration,
}

impl PeerTransport {
    pub(crate) fn has_tls(&self) -> bool {
        false
    }

    /// The simulator has no name server.
    pub(crate) fn name_fault(&self, _addr: &str) -> Option<String> {
        None
    }
}

/// Connects in one round trip, retrying for as long as a partition lasts. Fails if the address has
/// no listener or this node has crashed.
pub(crate) async fn dial(transport: &PeerTransport, to: NodeId, addr: &str) -> io::Result<Socket> {
    let PeerTransport { network, endpoint, node, .. } = transport;
    let mut pause = RETRANSMIT_MIN;
    let mut held = false;
    loop {
        let delay = {
            let mut state = network.lock();
            state.check_alive(*endpoint)?;
            let lasting = state.link(*node, to).delay + state.link(to, *node).delay;
            state.draw_delay() + state.draw_delay() + lasting
        };
        runtime::sleep(delay).await;
        {
            let mut state = network.lock();
            state.check_alive(*endpoint)?;
            let server = state.node_at(addr).unwrap_or(to);
            let is_cut = state.is_cut(*node, server) || state.is_cut(server, *node);
            if !is_cut && !state.firewalled.contains(&server) {
                return connect(&mut state, transport, server, addr);
            }
            if !std::mem::replace(&mut held, true) {
                state.counters.dials_held += 1;
            }
        }
        runtime::sleep(pause).await;
        pause = (pause * 2).min(RETRANSMIT_MAX);
    }
}

fn connect(
    state: &mut SimState,
    transport: &PeerTransport,
    server: NodeId,
    addr: &str,
) -> io::Result<Socket> {
    let user_timeout = transport.user_timeout;
    let number = state.number();
    match state.listeners.get_mut(addr) {
        Some(listener) if listener.waiting.len() < BACKLOG => {
            listener.waiting.push_back(number);
            wake(&mut listener.waker);
        }
        Some(_) | None => {
            state.counters.dials_refused += 1;
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, "nobody listens"));
        }
    }
    state.connections.insert(number, SimConnection::new(transport.node, server));
    state.counters.connected += 1;
    for side in [Side::Caller, Side::Server] {
        let carrier =
            Carrier { network: transport.network.clone(), number, from: side, user_timeout };
        // Packets in transit outlive the process that sent them.
        drop(runtime::life::spawn_in_the_world(carrier.run()));
    }
    Ok(Socket { network: transport.network.clone(), number, side: Side::Caller })
}

/// Binds an address. Fails if the address is in use or this node has crashed.
pub(crate) async fn bind(transport: &PeerTransport, addr: &str) -> io::Result<Acceptor> {
    let PeerTransport { network, endpoint, .. } = transport;
    let mut state = network.lock();
    state.check_alive(*endpoint)?;
    if state.listeners.contains_key(addr) {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    let listener = SimListener { endpoint: *endpoint, waiting: Default::default(), waker: None };
    state.listeners.insert(addr.to_owned(), listener);
    Ok(Acceptor { network: network.clone(), endpoint: *endpoint, addr: addr.to_owned() })
}

/// A bound address.
pub(crate) struct Acceptor {
    network: SimNetwork,
    endpoint: u64,
    addr: String,
}

impl Acceptor {
    /// Returns the bound address. Never fails.
    pub(crate) fn local_addr(&self) -> io::Result<String> {
        Ok(self.addr.clone())
    }

    /// Waits for the next connection. Never returns once this node has crashed.
    pub(crate) async fn accept(&mut self) -> io::Result<Socket> {
        let number = poll_fn(|cx| {
            let mut state = self.network.lock();
            let own = state.listeners.get_mut(&self.addr).filter(|l| l.endpoint == self.endpoint);
            let Some(listener) = own else { return Poll::Pending };
            let next = listener.waiting.pop_front();
            if next.is_none() {
                listener.waker = Some(cx.waker().clone());
            }
            next.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        Ok(Socket { network: self.network.clone(), number, side: Side::Server })
    }
}

impl Drop for Acceptor {
    fn drop(&mut self) {
        let mut state = self.network.lock();
        if state
            .listeners
            .get(&self.addr)
            .is_some_and(|listener| listener.endpoint == self.endpoint)
            && let Some(listener) = state.listeners.remove(&self.addr)
        {
            for number in listener.waiting {
                if let Some(connection) = state.connections.get_mut(&number) {
                    connection.close(Side::Server);
                }
                state.break_connection(number, io::ErrorKind::ConnectionReset, "nobody accepted");
            }
        }
    }
}

/// A connected socket.
pub(crate) struct Socket {
    network: SimNetwork,
    number: u64,
    side: Side,
}

/// Returns the socket unchanged: the simulator has no TLS.
pub(crate) async fn negotiate(_: &PeerTransport, socket: Socket) -> io::Result<Socket> {
    Ok(socket)
}

/// Returns the socket unchanged: the simulator has only one runtime.
pub(crate) fn attach(socket: Socket) -> io::Result<Socket> {
    Ok(socket)
}

impl Socket {
    pub(crate) fn lacks_required_tls(&self) -> bool {
        false
    }

    pub(crate) fn is_outdated(&self) -> bool {
        false
    }

    fn end_stream(&self) {
        let mut state = self.network.lock();
        let link = state.link_from(self.number, self.side);
        let due = runtime::now() + state.draw_delay() + link.delay;
        if let Some(connection) = state.connections.get_mut(&self.number)
            && connection.check(self.side).is_ok()
        {
            let stream = connection.stream(self.side);
            if !std::mem::replace(&mut stream.ended, true) {
                stream.send(due, Duration::ZERO, Bytes::new());
            }
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // Virtual time is unavailable while the runtime shuts down.
        if crate::runtime::is_running() {
            self.end_stream();
        }
        let mut state = self.network.lock();
        if let Some(connection) = state.connections.get_mut(&self.number) {
            connection.close(self.side);
        }
        state.remove_if_unused(self.number);
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.network.lock();
        let Some(connection) = state.connections.get_mut(&self.number) else {
            return Poll::Ready(Ok(()));
        };
        let stream = connection.stream(self.side.other());
        if let Some(bytes) = stream.read(buffer.remaining()) {
            buffer.put_slice(&bytes);
            return Poll::Ready(Ok(()));
        }
        if stream.end_arrived {
            return Poll::Ready(Ok(()));
        }
        stream.reader = Some(cx.waker().clone());
        connection.check(self.side)?;
        Poll::Pending
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.network.lock();
        let link = state.link_from(self.number, self.side);
        let due = runtime::now() + state.draw_delay() + link.delay;
        let Some(connection) = state.connections.get_mut(&self.number) else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        connection.check(self.side)?;
        let stream = connection.stream(self.side);
        if stream.ended {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let room = stream.room().min(link.write_bytes_max());
        if room == 0 {
            stream.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let mut packet = BytesMut::new();
        for slice in slices {
            let taken = slice.len().min(room - packet.len());
            packet.extend_from_slice(&slice[..taken]);
        }
        let length = packet.len();
        if length > 0 {
            stream.send(due, link.transmission_time(length), packet.freeze());
        }
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end_stream();
        Poll::Ready(Ok(()))
    }
}

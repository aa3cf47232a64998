//! TCP sockets for peers. Every connection has `TCP_NODELAY`, keepalive and a user timeout.

mod resolver;
mod socket;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::NodeId;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use self::resolver::NameResolver;
pub(super) use self::socket::{Socket, attach, detach};
use super::limits::PeerLimits;
use crate::tls::port::{PlainClients, PortTls};

/// A connection before any TLS handshake.
pub(super) type RawSocket = TcpStream;

/// The time between keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The options of this node's connections.
#[derive(Clone)]
pub(super) struct PeerTransport {
    limits: PeerLimits,
    tls: Option<Arc<PortTls>>,
    resolver: Arc<NameResolver>,
}

impl PeerTransport {
    pub(super) fn new(limits: &PeerLimits, tls: Option<Arc<PortTls>>) -> PeerTransport {
        PeerTransport { limits: limits.clone(), tls, resolver: Arc::new(NameResolver::of_system()) }
    }

    pub(super) fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns why the name in a peer's address does not resolve.
    pub(super) fn name_fault(&self, addr: &str) -> Option<String> {
        self.resolver.fault(addr)
    }

    fn configure(&self, stream: TcpStream) -> io::Result<RawSocket> {
        stream.set_nodelay(true)?;
        let socket = SockRef::from(&stream);
        let keepalive = TcpKeepalive::new().with_time(self.limits.keepalive_idle);
        socket.set_tcp_keepalive(&keepalive.with_interval(KEEPALIVE_INTERVAL))?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(self.limits.tcp_user_timeout))?;
        Ok(stream)
    }
}

/// Connects to a peer with TLS if this node has a certificate. During a change-over it falls back
/// to plain TCP if the peer hangs up, but not if a certificate is rejected.
pub(super) async fn dial(transport: &PeerTransport, _to: NodeId, addr: &str) -> io::Result<Socket> {
    let addresses = transport.resolver.resolve(addr).await?;
    if let Some(tls) = &transport.tls {
        let stream = transport.configure(TcpStream::connect(&*addresses).await?)?;
        match Socket::dialled(stream, tls).await {
            Err(error)
                if tls.plain == PlainClients::All && crate::tls::rejection(&error).is_none() => {}
            dialled => return dialled,
        }
    }
    transport.configure(TcpStream::connect(&*addresses).await?).map(Socket::plain)
}

pub(super) async fn bind(transport: &PeerTransport, addr: &str) -> io::Result<Acceptor> {
    Ok(Acceptor { listener: TcpListener::bind(addr).await?, transport: transport.clone() })
}

/// A bound address.
pub(super) struct Acceptor {
    listener: TcpListener,
    transport: PeerTransport,
}

impl Acceptor {
    pub(super) fn local_addr(&self) -> io::Result<String> {
        Ok(self.listener.local_addr()?.to_string())
    }

    /// Waits for the next connection. Fails if, for example, the process is out of descriptors.
    pub(super) async fn accept(&mut self) -> io::Result<RawSocket> {
        loop {
            let (stream, from) = self.listener.accept().await?;
            match self.transport.configure(stream) {
                Ok(socket) => return Ok(socket),
                // The caller has already disconnected, which is not a listener error.
                Err(error) => crate::debug!(%from, %error, "cannot configure an accepted socket"),
            }
        }
    }
}

/// Performs the TLS handshake of an accepted connection, if the caller begins one.
pub(super) async fn negotiate(transport: &PeerTransport, stream: RawSocket) -> io::Result<Socket> {
    match &transport.tls {
        Some(tls) => Socket::accepted(stream, tls).await,
        None => Ok(Socket::plain(stream)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_ends_of_a_connection_have_every_option() {
        let limits = PeerLimits::default();
        let transport = PeerTransport::new(&limits, None);
        let mut acceptor = bind(&transport, "127.0.0.1:0").await.expect("binds");
        let addr = acceptor.local_addr().expect("bound");
        let (dialled, accepted) =
            tokio::join!(dial(&transport, NodeId(1), &addr), acceptor.accept());
        for socket in [dialled.expect("dialled"), Socket::plain(accepted.expect("accepted"))] {
            let socket = SockRef::from(socket.stream.tcp());
            assert!(socket.tcp_nodelay().expect("readable"));
            assert!(socket.keepalive().expect("readable"));
            assert_eq!(socket.tcp_keepalive_time().expect("readable"), limits.keepalive_idle);
            #[cfg(target_os = "linux")]
            assert_eq!(socket.tcp_user_timeout().expect("readable"), Some(limits.tcp_user_timeout));
        }
    }
}

//! TCP sockets for peers. Every connection has `TCP_NODELAY`, keepalive and a user timeout.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use super::limits::PeerLimits;
use crate::ledger::NodeId;

/// The time between keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The options of this node's connections.
#[derive(Clone, Copy)]
pub(super) struct Transport {
    tcp_user_timeout: Duration,
    keepalive_idle: Duration,
}

impl Transport {
    /// Takes the options from the node's limits.
    pub(super) fn new(limits: &PeerLimits) -> Transport {
        Transport {
            tcp_user_timeout: limits.tcp_user_timeout,
            keepalive_idle: limits.keepalive_idle,
        }
    }

    fn configure(&self, stream: TcpStream) -> io::Result<Socket> {
        stream.set_nodelay(true)?;
        let socket = SockRef::from(&stream);
        let keepalive =
            TcpKeepalive::new().with_time(self.keepalive_idle).with_interval(KEEPALIVE_INTERVAL);
        socket.set_tcp_keepalive(&keepalive)?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(self.tcp_user_timeout))?;
        Ok(stream)
    }
}

/// Connects to a peer and sets the socket options.
pub(super) async fn dial(transport: &Transport, _to: NodeId, addr: &str) -> io::Result<Socket> {
    transport.configure(TcpStream::connect(addr).await?)
}

/// Binds an address.
pub(super) async fn bind(transport: &Transport, addr: &str) -> io::Result<Acceptor> {
    Ok(Acceptor { listener: TcpListener::bind(addr).await?, transport: *transport })
}

/// A bound address.
pub(super) struct Acceptor {
    listener: TcpListener,
    transport: Transport,
}

impl Acceptor {
    /// Returns the bound address.
    pub(super) fn local_addr(&self) -> io::Result<String> {
        Ok(self.listener.local_addr()?.to_string())
    }

    /// Waits for the next connection. Fails if, for example, the process is out of descriptors.
    pub(super) async fn accept(&mut self) -> io::Result<Socket> {
        loop {
            let (stream, from) = self.listener.accept().await?;
            match self.transport.configure(stream) {
                Ok(socket) => return Ok(socket),
                // The caller has already disconnected, which is not a listener error.
                Err(error) => tracing::debug!(%from, %error, "cannot configure an accepted socket"),
            }
        }
    }
}

/// A connected socket, registered with one runtime.
pub(super) type Socket = TcpStream;

/// Deregisters a socket from this thread's runtime, so that it can move to another.
pub(super) fn detach(socket: Socket) -> io::Result<std::net::TcpStream> {
    socket.into_std()
}

/// Registers a detached socket with this thread's runtime.
pub(super) fn attach(socket: std::net::TcpStream) -> io::Result<Socket> {
    TcpStream::from_std(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_ends_of_a_connection_have_every_option() {
        let limits = PeerLimits::default();
        let transport = Transport::new(&limits);
        let mut acceptor = bind(&transport, "127.0.0.1:0").await.expect("binds");
        let addr = acceptor.local_addr().expect("bound");
        let (dialled, accepted) =
            tokio::join!(dial(&transport, NodeId(1), &addr), acceptor.accept());
        for socket in [dialled.expect("dialled"), accepted.expect("accepted")] {
            let socket = SockRef::from(&socket);
            assert!(socket.tcp_nodelay().expect("readable"));
            assert!(socket.keepalive().expect("readable"));
            assert_eq!(socket.tcp_keepalive_time().expect("readable"), limits.keepalive_idle);
            #[cfg(target_os = "linux")]
            assert_eq!(socket.tcp_user_timeout().expect("readable"), Some(limits.tcp_user_timeout));
        }
    }
}

//! The listening socket of the HTTP server, and the length of its backlog.
//!
//! A long backlog takes a burst of connections without a lost SYN, which costs its caller a second.
//! In an overload it would outlast its callers. The node would accept mostly those who have left,
//! and they are in doubt, so each of them sends a void. So the backlog is short while a crowd
//! overloads the node. The kernel ignores the excess, whose callers know that they sent nothing.

use std::io;
use std::net::{SocketAddr, TcpListener};

use parking_lot::Mutex;
use socket2::{Domain, Protocol, Socket, Type};

/// The connections that may wait for a node that keeps up. `net.core.somaxconn` can lower it.
const LONG_BACKLOG: i32 = 4_096;
/// The connections that may wait for an overloaded node. It may accept only one in a turn, and
/// its turns may be long, so more would wait until their callers have left.
pub(super) const SHORT_BACKLOG: i32 = 8;

/// Binds an address without listening yet. SO_REUSEADDR lets a restarted node bind at once.
///
/// # Errors
///
/// Fails if the address is not local or is in use.
pub fn bind(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Starts listening. Each HTTP thread accepts on a clone of the socket.
///
/// # Errors
///
/// Fails if another process has started to listen on the address.
pub fn listen(socket: Socket) -> io::Result<TcpListener> {
    socket.listen(LONG_BACKLOG)?;
    Ok(socket.into())
}

/// The backlog of the listening socket that all HTTP threads share.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    is_short: Mutex<bool>,
}

// Keeps the public `Connections` unwind-safe. No update here can be left half done.
impl std::panic::RefUnwindSafe for Backlog {}

impl Backlog {
    pub(super) fn is_short(&self) -> bool {
        *self.is_short.lock()
    }

    /// Shortens or lengthens the backlog. The connections that wait in it stay.
    pub(super) fn set_short(&self, listener: &Socket, is_short: bool) -> io::Result<()> {
        let mut current = self.is_short.lock();
        if *current == is_short {
            return Ok(());
        }
        *current = is_short;
        listener.listen(if is_short { SHORT_BACKLOG } else { LONG_BACKLOG })
    }
}

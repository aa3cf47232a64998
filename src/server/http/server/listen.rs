//! The listening socket of the HTTP server.

use std::io;
use std::net::{SocketAddr, TcpListener};

use socket2::{Domain, Protocol, Socket, Type};

/// The length of the kernel's accept queue.
const BACKLOG: u32 = 4_096;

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
    socket.listen(BACKLOG.cast_signed())?;
    Ok(socket.into())
}

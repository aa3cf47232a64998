//! The socket of a node's HTTP.

use std::io;
use std::net::{SocketAddr, TcpListener};

use socket2::{Domain, Protocol, Socket, Type};

/// How many connections the kernel keeps for us until they are accepted.
const BACKLOG: i32 = 4_096;

/// Takes an address for the HTTP threads, and does not listen there yet. A restart need not wait
/// for connections of the process before it (SO_REUSEADDR).
///
/// # Errors
///
/// The socket's: the address is not ours, or somebody listens there already.
pub fn bind(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Listens: each HTTP thread accepts on a clone of the socket.
///
/// # Errors
///
/// The socket's: somebody listens there by now.
pub fn listen(socket: Socket) -> io::Result<TcpListener> {
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

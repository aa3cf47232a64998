//! Takes connections from the kernel's backlog, at a pace that leaves time for the open ones.
//!
//! A slow answer makes callers open more connections. A thread that accepted them all first would
//! answer later still, and would end up working only for callers who have left.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use rustix::net::SocketFlags;
use socket2::SockRef;
use tokio::net::TcpListener;

use super::connections::Connections;
use super::listen::BACKLOG;
use super::pace::{AcceptPace, BACKLOG_WAIT};
use crate::http::door::Door;
use crate::runtime::{self, Instant};
use crate::shard::time_between;

/// The pause after a system-wide `accept` error, such as running out of file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// The pause while connections above the limit hold all spare descriptors.
const SURPLUS_PAUSE: Duration = Duration::from_millis(1);

/// One thread's side of the listening socket.
pub(super) struct PacedListener<'a> {
    listener: TcpListener,
    door: &'a Door,
    connections: &'a Connections,
    /// The connections since this thread last waited for the end of a turn.
    accepted: u32,
    pace: AcceptPace,
    /// The time since which the backlog has never been empty.
    backlog_since: Option<Instant>,
    backlog_length: u32,
}

/// A new connection. The runtime does not know its socket yet, which a rejection spares.
pub(super) struct Accepted {
    pub(super) socket: TcpStream,
    pub(super) from: SocketAddr,
    pub(super) at: Instant,
    /// The earliest time at which it can have been made, if the backlog has been in use for long.
    pub(super) long_backlog_since: Option<Instant>,
}

impl<'a> PacedListener<'a> {
    pub(super) fn new(
        listener: std::net::TcpListener,
        door: &'a Door,
        connections: &'a Connections,
    ) -> io::Result<PacedListener<'a>> {
        listener.set_nonblocking(true)?;
        Ok(PacedListener {
            listener: TcpListener::from_std(listener)?,
            door,
            connections,
            accepted: 0,
            pace: AcceptPace::default(),
            backlog_since: None,
            backlog_length: BACKLOG,
        })
    }

    pub(super) async fn accept(&mut self) -> Accepted {
        if self.accepted >= self.pace.accepts_per_turn() {
            self.door.next_turn().await;
            self.accepted = 0;
        }
        // The backlog keeps a connection for free, whereas a silent close is retried at once.
        while !self.connections.has_spare_descriptor() {
            runtime::sleep(SURPLUS_PAUSE).await;
        }
        let (socket, from) = loop {
            match self.next_connection().await {
                Ok(connection) => break connection,
                Err(error) if is_connection_error(&error) => {}
                Err(error) => {
                    crate::warn!(%error, "cannot accept connections");
                    runtime::sleep(ERROR_PAUSE).await;
                }
            }
        };
        self.accepted += 1;
        let at = runtime::now();
        let since = *self.backlog_since.get_or_insert(at);
        let is_long = time_between(since, at) >= BACKLOG_WAIT;
        self.pace.note_accept(self.door.turns(), self.connections.open());
        self.set_backlog(self.pace.backlog());
        Accepted { socket, from, at, long_backlog_since: is_long.then_some(since) }
    }

    async fn next_connection(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        match accept_now(&self.listener) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            accepted => return accepted,
        }
        self.backlog_since = None;
        let (stream, from) = self.listener.accept().await?;
        Ok((stream.into_std()?, from))
    }

    fn set_backlog(&mut self, length: u32) {
        if length == self.backlog_length {
            return;
        }
        self.backlog_length = length;
        if let Err(error) = SockRef::from(&self.listener).listen(length.cast_signed()) {
            crate::debug!(%error, "cannot change the length of the backlog");
        }
    }
}

/// Accepts with one system call, and leaves the socket unknown to the runtime.
fn accept_now(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let (socket, from) = SockRef::from(listener).accept4(flags.bits().cast_signed())?;
    Ok((socket.into(), from.as_socket().ok_or(io::ErrorKind::ConnectionAborted)?))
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

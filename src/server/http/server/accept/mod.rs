//! Takes connections from the kernel's backlog, at a pace that leaves time for the open ones.
//!
//! A slow answer makes callers open more connections. A thread that accepted them all first would
//! answer later still, and would end up working only for callers who have left.
//!
//! So each turn of the door allows a few connections, once there is a crowd or if they need
//! handshakes. An idle thread's turns take no time, so the pace slows only a busy one. The others
//! wait in the backlog, whose age the door counts as a delay.
//!
//! The size of a crowd depends on the node: on a slow one, a few hundred callers make the turns so
//! long that no answer arrives in time. So a smaller number counts as a crowd while turns are long.

#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::SocketFlags;
use socket2::{SockRef, Socket};
use tokio::net::{TcpListener, TcpStream};

use super::connections::Connections;
use crate::http::door::Door;
use crate::runtime::{self, time_between};

/// The open connections from which the callers count as a crowd, before any turn shows it.
const CROWD_MIN: usize = 800;
/// The same while turns are long. Fewer callers limit their own attempts, and are better served by
/// a 503 than by an ignored connection.
const SLOW_CROWD_MIN: usize = 450;
/// The length of such a turn. A call needs several turns for its answer.
const CROWDED_TURN_MIN: Duration = Duration::from_millis(100);
/// The plain connections that a turn allows.
const PER_TURN: i32 = 8;
/// The same while a crowd overloads the node and requests wait. A newcomer could only join them.
const PER_TURN_BESIDE_LINE: i32 = 1;
/// The plain connections that cost as much as one with a handshake.
const HANDSHAKE_COST: i32 = 4;
/// The time without an empty backlog after which its callers may have left.
const STANDING_MIN: Duration = Duration::from_millis(300);
/// The pause after a system-wide `accept` error, such as running out of file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// The pause while connections above the limit hold all spare descriptors.
const SURPLUS_PAUSE: Duration = Duration::from_millis(1);

/// One thread's side of the listening socket.
pub(super) struct PacedListener<'a> {
    listener: TcpListener,
    door: &'a Door,
    connections: &'a Connections,
    has_tls: bool,
    /// The plain connections that may still be accepted. A handshake can make it negative.
    allowance: i32,
}

/// A new connection.
pub(super) struct Accepted {
    pub(super) socket: TcpStream,
    pub(super) from: SocketAddr,
}

impl<'a> PacedListener<'a> {
    pub(super) fn new(
        listener: std::net::TcpListener,
        door: &'a Door,
        connections: &'a Connections,
        has_tls: bool,
    ) -> io::Result<PacedListener<'a>> {
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        Ok(PacedListener { listener, door, connections, has_tls, allowance: 0 })
    }

    pub(super) async fn accept(&mut self) -> Accepted {
        while self.allowance <= 0 && (self.has_tls || self.has_crowd()) {
            self.door.next_turn().await;
            let is_beside_line = self.connections.backlog().is_short() && self.door.has_line();
            self.allowance += if is_beside_line { PER_TURN_BESIDE_LINE } else { PER_TURN };
        }
        // The backlog keeps a connection for free, whereas a silent close is retried at once.
        while !self.connections.has_spare_descriptor() {
            runtime::sleep(SURPLUS_PAUSE).await;
        }
        loop {
            match self.next_connection().await {
                Ok(accepted) => {
                    let cost = if self.has_tls { HANDSHAKE_COST } else { 1 };
                    self.allowance = self.allowance.max(0) - cost;
                    self.fit_backlog();
                    return accepted;
                }
                Err(error) if is_connection_error(&error) => {}
                Err(error) => {
                    crate::warn!(%error, "cannot accept connections");
                    runtime::sleep(ERROR_PAUSE).await;
                }
            }
        }
    }

    /// A short backlog hides the crowd, so it counts as one until the overload ends.
    fn has_crowd(&self) -> bool {
        let open = self.connections.open();
        open >= CROWD_MIN
            || (open >= SLOW_CROWD_MIN && self.door.last_turn() >= CROWDED_TURN_MIN)
            || self.connections.backlog().is_short()
    }

    /// Waits for a connection. One whose caller has left a standing backlog counts as aborted.
    async fn next_connection(&self) -> io::Result<Accepted> {
        let flags = (SocketFlags::NONBLOCK | SocketFlags::CLOEXEC).bits().cast_signed();
        // Tokio's `accept` does not tell whether the backlog was empty.
        let (socket, from) = match SockRef::from(&self.listener).accept4(flags) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.door.note_backlog(None);
                let (socket, from) = self.listener.accept().await?;
                return Ok(Accepted { socket, from });
            }
            accepted => accepted?,
        };
        if self.door.backlog_since().is_none() {
            self.door.note_backlog(Some(runtime::now()));
        }
        // At other times, a caller that has closed its sending side may still read the answer.
        if self.is_backlog_standing() && has_closed(&socket) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let from = from.as_socket().ok_or(io::ErrorKind::ConnectionAborted)?;
        Ok(Accepted { socket: TcpStream::from_std(socket.into())?, from })
    }

    fn is_backlog_standing(&self) -> bool {
        let since = self.door.backlog_since();
        since.is_some_and(|since| time_between(since, runtime::now()) > STANDING_MIN)
    }

    fn fit_backlog(&self) {
        let is_crowded = self.has_crowd() || self.is_backlog_standing();
        let is_short = is_crowded && self.connections.doors().is_overloaded();
        let listener = SockRef::from(&self.listener);
        if let Err(error) = self.connections.backlog().set_short(&listener, is_short) {
            crate::warn!(%error, "cannot change the length of the backlog");
        }
    }
}

/// Returns whether the client has closed its sending side, even behind bytes that are unread.
fn has_closed(socket: &Socket) -> bool {
    let mut watched = [PollFd::new(socket, PollFlags::RDHUP)];
    poll(&mut watched, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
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

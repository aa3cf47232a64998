//! Takes connections from the kernel's backlog, at a pace that leaves time for the open ones.
//!
//! A slow answer makes callers open more connections. A thread that accepted them all first would
//! answer later still, and would end up working only for callers who have left.
//!
//! The thread empties the backlog if it can, because a probe waits there too. An overloaded thread
//! also keeps it short. The kernel then ignores the further callers at no cost, and they know that
//! they have sent nothing. In a long backlog they would time out without an answer.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use rustix::net::SocketFlags;
use socket2::SockRef;
use tokio::net::TcpListener;

use super::connections::Connections;
use super::listen::BACKLOG;
use crate::http::door::Door;
use crate::runtime::{self, Instant};
use crate::shard::time_between;

/// The connections that one turn of the thread accepts. An idle thread has very short turns. In an
/// overload, five attempts for each placement that starts take about half of the thread.
const ACCEPTS_PER_TURN: u32 = 40;
/// The longest wait in the backlog of an overloaded thread. A backlog is long if it has not been
/// empty for this time.
pub(super) const BACKLOG_WAIT: Duration = Duration::from_millis(300);
/// The least length of the backlog.
const BACKLOG_MIN: u32 = 64;
/// The pause after a system-wide `accept` error, such as running out of file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// The pause while connections above the limit hold all spare descriptors.
const SURPLUS_PAUSE: Duration = Duration::from_millis(1);

/// One thread's side of the listening socket.
pub(super) struct Acceptor<'a> {
    listener: TcpListener,
    door: &'a Door,
    connections: &'a Connections,
    /// The connections since this acceptor last waited for the end of a turn.
    accepted: u32,
    /// The time since which the backlog has never been empty.
    backlog_since: Option<Instant>,
    backlog_length: u32,
}

/// A new connection. The runtime does not know its socket yet, which a rejection spares.
pub(super) struct Accepted {
    pub(super) socket: TcpStream,
    pub(super) from: SocketAddr,
    pub(super) at: Instant,
    /// The earliest time at which it can have been made, if the backlog has been long.
    pub(super) long_backlog_since: Option<Instant>,
}

impl<'a> Acceptor<'a> {
    pub(super) fn new(
        listener: std::net::TcpListener,
        door: &'a Door,
        connections: &'a Connections,
    ) -> io::Result<Acceptor<'a>> {
        listener.set_nonblocking(true)?;
        Ok(Acceptor {
            listener: TcpListener::from_std(listener)?,
            door,
            connections,
            accepted: 0,
            backlog_since: None,
            backlog_length: BACKLOG,
        })
    }

    pub(super) async fn accept(&mut self) -> Accepted {
        if self.accepted == ACCEPTS_PER_TURN {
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
        self.fit_backlog();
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

    fn fit_backlog(&mut self) {
        let length = self.door.turn_in_overload().map_or(BACKLOG, backlog_for);
        if length == self.backlog_length {
            return;
        }
        self.backlog_length = length;
        if let Err(error) = SockRef::from(&self.listener).listen(length.cast_signed()) {
            crate::debug!(%error, "cannot change the length of the backlog");
        }
    }
}

/// Returns about as many connections as turns of this length accept within [`BACKLOG_WAIT`].
fn backlog_for(turn: Duration) -> u32 {
    let turns = BACKLOG_WAIT.as_micros() / turn.as_micros().max(1);
    let accepts = u32::try_from(turns).unwrap_or(u32::MAX).saturating_mul(ACCEPTS_PER_TURN);
    // Few lengths, so that the length seldom changes.
    1 << accepts.clamp(BACKLOG_MIN, BACKLOG).ilog2()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slower_turns_get_a_shorter_backlog() {
        let lengths = [0, 2, 10, 50, 5_000].map(|ms| backlog_for(Duration::from_millis(ms)));
        assert_eq!(lengths, [BACKLOG, BACKLOG, 1_024, 128, BACKLOG_MIN]);
    }
}

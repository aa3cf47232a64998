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
use super::throttle::{FEW_CONNECTIONS, REVIEW_EVERY};
use crate::http::door::Door;
use crate::runtime::{self, Instant, time_between};

/// The connections that one turn accepts of a crowd. An idle thread has very short turns.
const ACCEPTS_PER_TURN: u32 = 64;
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
}

/// A new connection. The runtime does not know its socket yet, which a rejection spares.
pub(super) struct Accepted {
    pub(super) socket: TcpStream,
    pub(super) from: SocketAddr,
    pub(super) at: Instant,
    /// The time that the thread needed to accept it.
    pub(super) cost: Duration,
    /// The earliest time at which it can have been made, if the backlog has been in use for long.
    pub(super) long_backlog_since: Option<Instant>,
}

impl Accepted {
    fn new(socket: TcpStream, from: SocketAddr, began: Instant) -> Accepted {
        let at = runtime::now();
        Accepted { socket, from, at, cost: time_between(began, at), long_backlog_since: None }
    }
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
        })
    }

    pub(super) async fn accept(&mut self) -> Accepted {
        if self.accepted >= ACCEPTS_PER_TURN && self.has_crowd() {
            self.door.next_turn().await;
            self.accepted = 0;
        }
        // The backlog keeps a connection for free, whereas a silent close is retried at once.
        while !self.connections.has_spare_descriptor() {
            runtime::sleep(SURPLUS_PAUSE).await;
        }
        loop {
            match self.next_connection().await {
                Ok(Some(accepted)) => return self.note(accepted),
                Ok(None) => {}
                Err(error) if is_connection_error(&error) => {}
                Err(error) => {
                    crate::warn!(%error, "cannot accept connections");
                    runtime::sleep(ERROR_PAUSE).await;
                }
            }
        }
    }

    fn has_crowd(&self) -> bool {
        self.connections.open() >= FEW_CONNECTIONS || self.connections.doors().is_flooded()
    }

    /// Returns the next connection, or `None` if a flood is due for its review.
    async fn next_connection(&self) -> io::Result<Option<Accepted>> {
        let began = runtime::now();
        match accept_now(&self.listener) {
            Ok((socket, from)) => return Ok(Some(Accepted::new(socket, from, began))),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        self.connections.throttle().note_empty_backlog();
        self.adjust_throttle(began);
        let accepting = self.listener.accept();
        let (stream, from) = if self.connections.passing_share().is_some() {
            let Ok(accepted) = runtime::timeout(REVIEW_EVERY, accepting).await else {
                return Ok(None);
            };
            accepted?
        } else {
            accepting.await?
        };
        let began = runtime::now();
        Ok(Some(Accepted::new(stream.into_std()?, from, began)))
    }

    fn note(&mut self, accepted: Accepted) -> Accepted {
        self.accepted = self.accepted.saturating_add(1);
        let throttle = self.connections.throttle();
        let long_backlog_since = throttle.note_accept(accepted.from.ip(), accepted.at);
        self.adjust_throttle(accepted.at);
        Accepted { long_backlog_since, ..accepted }
    }

    fn adjust_throttle(&self, now: Instant) {
        let listener = SockRef::from(&self.listener);
        self.connections.throttle().adjust(&listener, self.connections, now);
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

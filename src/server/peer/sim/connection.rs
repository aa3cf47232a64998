//! The state of a simulated connection: two one-way packet streams and their wakers.

use std::collections::VecDeque;
use std::io;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use holdfast_ledger::NodeId;

use crate::runtime::Instant;

/// The most bytes in transit or unread in one direction before the writer blocks.
const WINDOW_BYTES: usize = 512 << 10;

/// One end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    /// The side that dialled.
    Caller,
    /// The side that accepted.
    Server,
}

impl Side {
    pub(super) fn other(self) -> Side {
        match self {
            Side::Caller => Side::Server,
            Side::Server => Side::Caller,
        }
    }
}

/// A packet in transit.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) due: Instant,
    /// An empty packet marks the end of the stream.
    pub(super) bytes: Bytes,
}

/// One direction of a connection.
#[derive(Debug, Default)]
pub(super) struct SimStream {
    pub(super) in_transit: VecDeque<Packet>,
    pub(super) arrived: VecDeque<Bytes>,
    /// Whether the end of the stream has been sent.
    pub(super) ended: bool,
    pub(super) end_arrived: bool,
    unread: usize,
    last_due: Option<Instant>,
    /// The arrival time of the first bytes whose acknowledgement is blocked.
    pub(super) unacknowledged_since: Option<Instant>,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
    /// Wakes the carrier task.
    pub(super) carrier: Option<Waker>,
    /// Whether the carrier task has ended.
    pub(super) carried: bool,
}

impl SimStream {
    /// Returns how many more bytes may be written.
    pub(super) fn room(&self) -> usize {
        WINDOW_BYTES.saturating_sub(self.unread)
    }

    /// Sends a packet. As in TCP, it never overtakes an earlier one.
    pub(super) fn send(&mut self, due: Instant, transmission: Duration, bytes: Bytes) {
        let due = self.last_due.map_or(due, |last| last.max(due)) + transmission;
        self.unread += bytes.len();
        self.last_due = Some(due);
        self.in_transit.push_back(Packet { due, bytes });
        wake(&mut self.carrier);
    }

    /// Delivers the first packet and returns its length.
    pub(super) fn arrive(&mut self) -> usize {
        let Some(Packet { bytes, due: _ }) = self.in_transit.pop_front() else {
            return 0;
        };
        let length = bytes.len();
        if bytes.is_empty() {
            self.end_arrived = true;
        } else {
            self.arrived.push_back(bytes);
        }
        wake(&mut self.reader);
        length
    }

    /// Reads at most `limit` delivered bytes.
    pub(super) fn read(&mut self, limit: usize) -> Option<Bytes> {
        let front = self.arrived.front_mut()?;
        let bytes = front.split_to(front.len().min(limit));
        if front.is_empty() {
            self.arrived.pop_front();
        }
        self.unread -= bytes.len();
        wake(&mut self.writer);
        Some(bytes)
    }

    /// Discards all unread packets and returns their number.
    pub(super) fn discard(&mut self) -> u64 {
        (self.in_transit.drain(..).len() + self.arrived.drain(..).len()) as u64
    }

    fn wake_all(&mut self) {
        wake(&mut self.reader);
        wake(&mut self.writer);
        wake(&mut self.carrier);
    }
}

pub(super) fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// One simulated connection. The arrays are indexed by [`Side`].
#[derive(Debug)]
pub(super) struct SimConnection {
    nodes: [NodeId; 2],
    streams: [SimStream; 2],
    broken: Option<(io::ErrorKind, &'static str)>,
    /// The side that lost power without notifying the other.
    powered_off: Option<Side>,
    /// Whether each side's socket has been dropped.
    closed: [bool; 2],
}

impl SimConnection {
    pub(super) fn new(caller: NodeId, server: NodeId) -> SimConnection {
        SimConnection {
            nodes: [caller, server],
            streams: Default::default(),
            broken: None,
            powered_off: None,
            closed: [false; 2],
        }
    }

    pub(super) fn node(&self, side: Side) -> NodeId {
        self.nodes[side as usize]
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    /// Returns the stream that one side writes.
    pub(super) fn stream(&mut self, from: Side) -> &mut SimStream {
        &mut self.streams[from as usize]
    }

    /// Returns whether the connection is broken or closed on both sides.
    pub(super) fn is_over(&self) -> bool {
        self.broken.is_some() || self.closed == [true; 2]
    }

    /// Returns whether no socket or carrier refers to the connection.
    pub(super) fn is_unused(&self) -> bool {
        self.closed == [true; 2] && self.streams.iter().all(|stream| stream.carried)
    }

    /// Returns the error, if any, for reads and writes on one side.
    pub(super) fn check(&self, side: Side) -> io::Result<()> {
        match self.broken {
            Some((kind, reason)) => Err(io::Error::new(kind, reason)),
            None if self.powered_off == Some(side) => {
                Err(io::Error::new(io::ErrorKind::NetworkDown, "this machine is down"))
            }
            None => Ok(()),
        }
    }

    pub(super) fn is_broken(&self) -> bool {
        self.broken.is_some()
    }

    pub(super) fn is_powered_off(&self, side: Side) -> bool {
        self.powered_off == Some(side)
    }

    /// Powers off one side without notifying the other. Returns the number of dropped packets.
    pub(super) fn power_off(&mut self, node: NodeId) -> u64 {
        let side = if self.node(Side::Caller) == node { Side::Caller } else { Side::Server };
        self.powered_off = Some(side);
        // Outbound packets still arrive. Inbound packets are lost.
        let dropped = self.stream(side.other()).discard();
        self.streams.iter_mut().for_each(SimStream::wake_all);
        dropped
    }

    /// Breaks both sides. Returns the number of dropped packets, or `None` if the connection had
    /// already ended.
    pub(super) fn abort(&mut self, kind: io::ErrorKind, reason: &'static str) -> Option<u64> {
        if self.broken.is_some() {
            return None;
        }
        let was_over = self.is_over();
        self.broken = Some((kind, reason));
        let mut dropped = 0;
        for stream in &mut self.streams {
            dropped += stream.in_transit.drain(..).len() as u64;
            stream.wake_all();
        }
        (!was_over).then_some(dropped)
    }

    /// Closes one side's socket. The other side can read to the end; a write breaks the connection.
    pub(super) fn close(&mut self, side: Side) {
        self.closed[side as usize] = true;
        self.streams.iter_mut().for_each(SimStream::wake_all);
    }

    pub(super) fn is_closed(&self, side: Side) -> bool {
        self.closed[side as usize]
    }

    /// Delivers everything that one side has sent. Returns the numbers of packets and bytes.
    pub(super) fn arrive_all(&mut self, from: Side) -> (u64, u64) {
        let stream = self.stream(from);
        let mut packets = 0;
        let mut bytes = 0;
        while !stream.in_transit.is_empty() {
            packets += 1;
            bytes += stream.arrive() as u64;
        }
        (packets, bytes)
    }

    /// Clears the acknowledgement timers of the streams whose return direction is open.
    pub(super) fn acknowledge(&mut self, passes: impl Fn(NodeId, NodeId) -> bool) {
        for side in [Side::Caller, Side::Server] {
            // Acknowledgements travel in the opposite direction.
            if passes(self.node(side.other()), self.node(side)) {
                self.stream(side).unacknowledged_since = None;
            }
        }
    }
}

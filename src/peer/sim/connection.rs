//! One simulated connection: two one-way streams of packets, what has arrived of them, and who
//! waits for it. State only; time and faults are the network's.

use std::collections::VecDeque;
use std::io;
use std::task::Waker;

use bytes::Bytes;

use crate::ledger::NodeId;
use crate::runtime::Instant;

/// Bytes that may be under way or unread in one direction before a writer waits.
const WINDOW_BYTES: usize = 512 << 10;

/// One end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    /// The one that dialled.
    Caller,
    /// The one that accepted.
    Server,
}

impl Side {
    /// Returns the end across.
    pub(super) fn other(self) -> Side {
        match self {
            Side::Caller => Side::Server,
            Side::Server => Side::Caller,
        }
    }
}

/// A packet under way.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) due: Instant,
    /// Empty: the end of the stream.
    pub(super) bytes: Bytes,
}

/// What one side sends.
#[derive(Debug, Default)]
pub(super) struct SimStream {
    pub(super) in_transit: VecDeque<Packet>,
    pub(super) arrived: VecDeque<Bytes>,
    /// The end of the stream was sent; has arrived.
    pub(super) ended: bool,
    pub(super) end_arrived: bool,
    unread: usize,
    last_due: Option<Instant>,
    /// Since when bytes have arrived whose acknowledgement cannot come back.
    pub(super) unacknowledged_since: Option<Instant>,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
    /// Wakes the task that moves packets.
    pub(super) carrier: Option<Waker>,
    /// Whether the task that moves packets is done.
    pub(super) carried: bool,
}

impl SimStream {
    /// Returns how many more bytes may be written.
    pub(super) fn room(&self) -> usize {
        WINDOW_BYTES.saturating_sub(self.unread)
    }

    /// Puts bytes on their way.
    pub(super) fn send(&mut self, due: Instant, bytes: Bytes) {
        let due = self.last_due.map_or(due, |last| last.max(due));
        self.unread += bytes.len();
        self.last_due = Some(due);
        self.in_transit.push_back(Packet { due, bytes });
        wake(&mut self.carrier);
    }

    /// Lets the first packet arrive and returns how many bytes it had.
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

    /// Takes at most `limit` bytes of what has arrived.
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

    /// Throws away everything that was not read; returns how many packets.
    pub(super) fn discard(&mut self) -> u64 {
        (self.in_transit.drain(..).len() + self.arrived.drain(..).len()) as u64
    }

    fn wake_all(&mut self) {
        wake(&mut self.reader);
        wake(&mut self.writer);
        wake(&mut self.carrier);
    }
}

/// Wakes whoever waits, once.
pub(super) fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// One simulated connection.
#[derive(Debug)]
pub(super) struct SimConnection {
    nodes: [NodeId; 2],
    streams: [SimStream; 2],
    broken: Option<(io::ErrorKind, &'static str)>,
    /// The side whose machine lost its power; the other has not been told.
    powered_off: Option<Side>,
    /// Whether the caller's, and the server's, socket was dropped.
    closed: [bool; 2],
}

impl SimConnection {
    /// Makes a fresh one.
    pub(super) fn new(caller: NodeId, server: NodeId) -> SimConnection {
        SimConnection {
            nodes: [caller, server],
            streams: Default::default(),
            broken: None,
            powered_off: None,
            closed: [false; 2],
        }
    }

    /// Returns the node on one side.
    pub(super) fn node(&self, side: Side) -> NodeId {
        self.nodes[side as usize]
    }

    /// Whether a node is on either side.
    pub(super) fn has(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    /// Returns what one side sends.
    pub(super) fn stream(&mut self, from: Side) -> &mut SimStream {
        &mut self.streams[from as usize]
    }

    /// Whether it broke or both sides let go of it.
    pub(super) fn is_over(&self) -> bool {
        self.broken.is_some() || self.closed == [true; 2]
    }

    /// Whether nobody will ask for it again.
    pub(super) fn is_unused(&self) -> bool {
        self.closed == [true; 2] && self.streams.iter().all(|stream| stream.carried)
    }

    /// Returns the error that reading and writing give on one side, once there is one.
    pub(super) fn check(&self, side: Side) -> io::Result<()> {
        match self.broken {
            Some((kind, reason)) => Err(io::Error::new(kind, reason)),
            None if self.powered_off == Some(side) => {
                Err(io::Error::new(io::ErrorKind::NetworkDown, "this machine is down"))
            }
            None => Ok(()),
        }
    }

    /// Whether it broke.
    pub(super) fn is_broken(&self) -> bool {
        self.broken.is_some()
    }

    /// Whether one side's machine lost its power.
    pub(super) fn is_powered_off(&self, side: Side) -> bool {
        self.powered_off == Some(side)
    }

    /// Takes the power from a node's side; the other side is not told. Returns how many packets
    /// that dropped.
    pub(super) fn power_off(&mut self, node: NodeId) -> u64 {
        let side = if self.node(Side::Caller) == node { Side::Caller } else { Side::Server };
        self.powered_off = Some(side);
        // What had left the machine still arrives; what had come to it is lost with it.
        let dropped = self.stream(side.other()).discard();
        self.streams.iter_mut().for_each(SimStream::wake_all);
        dropped
    }

    /// Breaks it on both sides; returns how many packets that dropped, `None` when it was broken
    /// or over before.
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

    /// Notes that one side's socket is gone: the other side reads to the end and no further, and
    /// what it writes breaks the connection.
    pub(super) fn close(&mut self, side: Side) {
        self.closed[side as usize] = true;
        self.streams.iter_mut().for_each(SimStream::wake_all);
    }

    /// Whether one side's socket is gone.
    pub(super) fn is_closed(&self, side: Side) -> bool {
        self.closed[side as usize]
    }

    /// Lets everything that one side has sent arrive; returns packets and bytes.
    pub(super) fn arrive_all(&mut self, from: Side) -> (u64, u64) {
        let stream = self.stream(from);
        let (mut packets, mut bytes) = (0, 0);
        while !stream.in_transit.is_empty() {
            packets += 1;
            bytes += stream.arrive() as u64;
        }
        (packets, bytes)
    }

    /// Forgets what was unacknowledged where acknowledgements pass.
    pub(super) fn acknowledge(&mut self, passes: impl Fn(NodeId, NodeId) -> bool) {
        for side in [Side::Caller, Side::Server] {
            // The acknowledgement of what one side sent comes from the other.
            if passes(self.node(side.other()), self.node(side)) {
                self.stream(side).unacknowledged_since = None;
            }
        }
    }
}

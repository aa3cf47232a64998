//! The simulated network, which replaces TCP when a cluster runs on one thread in virtual time.
//!
//! It carries bytes, so the production framing, handshake and queues run on top of it. Like TCP, it
//! preserves order within a connection and never duplicates. During a partition it retransmits with
//! backoff until the partition heals or the user timeout breaks the connection. The timeout also
//! applies when only the acknowledgements are blocked. Different connections reorder freely.
//!
//! The same seed and calls give the same run: the network uses no real clock, thread or randomly
//! ordered map.

mod carrier;
mod connection;
mod link;
mod socket;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use holdfast_ledger::NodeId;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::runtime;
use connection::{Side, SimConnection};

pub use link::SimLink;
pub(super) use socket::{
    Acceptor, PeerTransport, Socket, Socket as RawSocket, attach, attach as detach, bind, dial,
    negotiate,
};

/// The delays and losses of a simulated network, apart from injected faults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SimDefaults {
    /// The shortest delay of a packet.
    pub delay_min: Duration,
    /// The longest delay of an ordinary packet.
    pub delay_max: Duration,
    /// Packets per million that are delayed by up to `spike_max` instead.
    pub spikes_per_million: u32,
    /// The longest delay of a spike.
    pub spike_max: Duration,
    /// Packets per million that are lost permanently, which breaks their connection.
    pub losses_per_million: u32,
}

impl Default for SimDefaults {
    fn default() -> SimDefaults {
        SimDefaults {
            delay_min: Duration::from_micros(100),
            delay_max: Duration::from_millis(2),
            spikes_per_million: 2_000,
            spike_max: Duration::from_millis(60),
            losses_per_million: 0,
        }
    }
}

/// The counters of a simulated network. Tests use them to check that a fault took effect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SimCounters {
    /// Packets that arrived.
    pub delivered: u64,
    /// Bytes that arrived.
    pub bytes: u64,
    /// Packets delayed by a partition, each counted once.
    pub held: u64,
    /// Packets that never arrived because of loss, a timeout or a broken connection.
    pub dropped: u64,
    /// Connections that were established.
    pub connected: u64,
    /// Connections that broke: loss, crash, timeout or by request.
    pub broken: u64,
    /// Dials delayed by a partition, each counted once.
    pub dials_held: u64,
    /// Dials that found no listener or a full backlog.
    pub dials_refused: u64,
}

/// The time until keepalive detects that the other machine has lost power.
const KEEPALIVE: Duration = Duration::from_secs(7);

/// A network for all the simulated nodes of one run. Clones are the same network.
#[derive(Clone)]
pub struct SimNetwork {
    state: Arc<Mutex<SimState>>,
}

struct SimState {
    rng: SmallRng,
    defaults: SimDefaults,
    /// The partitioned directions, as (from, to).
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// The degraded directions, as (from, to).
    links: BTreeMap<(NodeId, NodeId), SimLink>,
    /// The nodes that no dial reaches.
    firewalled: BTreeSet<NodeId>,
    /// The endpoints that have not crashed.
    alive: BTreeMap<u64, NodeId>,
    next: u64,
    listeners: BTreeMap<String, SimListener>,
    connections: BTreeMap<u64, SimConnection>,
    counters: SimCounters,
}

/// A bound address.
struct SimListener {
    /// The endpoint that bound the address.
    endpoint: u64,
    /// The accept backlog.
    waiting: VecDeque<u64>,
    waker: Option<Waker>,
}

impl SimNetwork {
    /// Creates an empty network whose random choices derive from `seed`.
    pub fn new(seed: u64, defaults: SimDefaults) -> SimNetwork {
        let state = SimState {
            rng: SmallRng::seed_from_u64(seed),
            defaults,
            cuts: BTreeSet::new(),
            links: BTreeMap::new(),
            firewalled: BTreeSet::new(),
            alive: BTreeMap::new(),
            next: 0,
            listeners: BTreeMap::new(),
            connections: BTreeMap::new(),
            counters: SimCounters::default(),
        };
        SimNetwork { state: Arc::new(Mutex::new(state)) }
    }

    /// Blocks (`on`) or restores the direction `from` → `to`. Blocked packets wait, and their
    /// connection breaks only after the user timeout.
    pub fn partition(&self, from: NodeId, to: NodeId, on: bool) {
        let mut state = self.lock();
        if on {
            state.cuts.insert((from, to));
        } else {
            state.cuts.remove(&(from, to));
            state.resume_acks();
        }
    }

    /// Changes the lasting faults of the direction `from` → `to`.
    pub fn degrade(&self, from: NodeId, to: NodeId, change: impl FnOnce(&mut SimLink)) {
        change(self.lock().links.entry((from, to)).or_default());
    }

    /// Breaks the connections that a node has accepted and drops further dials to it (`on`), or
    /// admits them again. The node's own dials still pass.
    pub fn firewall(&self, node: NodeId, on: bool) {
        let mut state = self.lock();
        if on {
            state.firewalled.insert(node);
            state.break_where("firewall", |inbound| inbound.node(Side::Server) == node, None);
        } else {
            state.firewalled.remove(&node);
        }
    }

    /// Heals all partitions, degraded links and firewalls, and stops packet loss.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.cuts.clear();
        state.links.clear();
        state.firewalled.clear();
        state.defaults.losses_per_million = 0;
        state.resume_acks();
    }

    /// Sets the packet loss rate. Each loss breaks its connection.
    pub fn lose(&self, losses_per_million: u32) {
        self.lock().defaults.losses_per_million = losses_per_million;
    }

    /// Replaces the delay and loss settings.
    pub fn behave(&self, defaults: SimDefaults) {
        self.lock().defaults = defaults;
    }

    /// Crashes a node: frees its addresses, breaks its connections and disables its
    /// [`Network`](super::Network)s. Some packets that it had sent still arrive.
    pub fn crash(&self, node: NodeId) {
        let mut state = self.lock();
        state.alive.retain(|_, of| *of != node);
        let SimState { alive, listeners, .. } = &mut *state;
        listeners.retain(|_, listener| alive.contains_key(&listener.endpoint));
        let reason = "the machine went down";
        state.break_where(reason, |connection| connection.has(node), Some(node));
    }

    /// Like [`crash`](SimNetwork::crash), but sends no resets. Peers notice through the user
    /// timeout, through keepalive, or through a reset after the machine restarts.
    pub fn power_off(&self, node: NodeId) {
        let mut state = self.lock();
        state.alive.retain(|_, of| *of != node);
        let SimState { alive, listeners, connections, counters, .. } = &mut *state;
        listeners.retain(|_, listener| alive.contains_key(&listener.endpoint));
        let mut powered_off = Vec::new();
        for (number, connection) in connections.iter_mut() {
            if connection.has(node) && !connection.is_over() {
                counters.dropped += connection.power_off(node);
                powered_off.push(*number);
            }
        }
        drop(state);
        let network = self.clone();
        drop(runtime::life::spawn_in_the_world(async move {
            runtime::sleep(KEEPALIVE).await;
            for number in powered_off {
                network.lock().break_connection(number, io::ErrorKind::TimedOut, "keepalive");
            }
        }));
    }

    /// Resets every connection between two nodes, like a router that loses its state.
    pub fn break_connections(&self, one: NodeId, other: NodeId) {
        let chosen = |connection: &SimConnection| connection.has(one) && connection.has(other);
        self.lock().break_where("connection reset", chosen, None);
    }

    /// Returns the current counter values.
    pub fn counters(&self) -> SimCounters {
        self.lock().counters
    }

    /// Returns how many connections are established now.
    pub fn connections(&self) -> usize {
        self.lock().connections.values().filter(|connection| !connection.is_over()).count()
    }

    /// Adds an endpoint.
    pub(super) fn join(&self, node: NodeId, user_timeout: Duration) -> PeerTransport {
        let mut state = self.lock();
        let endpoint = state.number();
        state.alive.insert(endpoint, node);
        drop(state);
        PeerTransport { network: self.clone(), endpoint, node, user_timeout }
    }

    fn lock(&self) -> MutexGuard<'_, SimState> {
        self.state.lock()
    }
}

impl SimState {
    /// Returns a unique number.
    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn check_alive(&self, endpoint: u64) -> io::Result<()> {
        if self.alive.contains_key(&endpoint) {
            Ok(())
        } else {
            Err(io::Error::new(io::ErrorKind::NetworkDown, "this machine is down"))
        }
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cuts.contains(&(from, to))
    }

    fn link(&self, from: NodeId, to: NodeId) -> SimLink {
        self.links.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Returns the direction in which one side of a connection writes.
    fn link_from(&self, number: u64, side: Side) -> SimLink {
        let link = |open: &SimConnection| self.link(open.node(side), open.node(side.other()));
        self.connections.get(&number).map_or_default(link)
    }

    fn draw_delay(&mut self) -> Duration {
        let SimDefaults { delay_min, delay_max, spikes_per_million, spike_max, .. } = self.defaults;
        let longest =
            if self.chance(spikes_per_million) { spike_max.max(delay_max) } else { delay_max };
        let from = micros(delay_min);
        let to = micros(longest);
        Duration::from_micros(self.rng.random_range(from..=to.max(from)))
    }

    fn draw_loss(&mut self) -> bool {
        let losses = self.defaults.losses_per_million;
        losses > 0 && self.chance(losses)
    }

    fn chance(&mut self, per_million: u32) -> bool {
        self.rng.random_range(0..1_000_000_u32) < per_million
    }

    /// Returns whether the node has a live endpoint.
    fn is_up(&self, node: NodeId) -> bool {
        self.alive.values().any(|of| *of == node)
    }

    fn node_at(&self, addr: &str) -> Option<NodeId> {
        self.alive.get(&self.listeners.get(addr)?.endpoint).copied()
    }

    /// Breaks every connection that `chosen` selects. A random draw decides whether packets in
    /// transit arrive. The node that is `down` loses all unread data.
    fn break_where(
        &mut self,
        reason: &'static str,
        chosen: impl Fn(&SimConnection) -> bool,
        down: Option<NodeId>,
    ) {
        let picked = self.connections.iter().filter(|(_, connection)| chosen(connection));
        let numbers: Vec<u64> = picked.map(|(number, _)| *number).collect();
        for number in numbers {
            for side in [Side::Caller, Side::Server] {
                let arrives = self.rng.random_range(0..2_u32) == 0;
                let Some(connection) = self.connections.get_mut(&number) else {
                    continue;
                };
                if Some(connection.node(side.other())) == down {
                    self.counters.dropped += connection.stream(side).discard();
                } else if arrives {
                    self.flush_now(number, side);
                }
            }
            self.break_connection(number, io::ErrorKind::ConnectionReset, reason);
        }
    }

    /// Delivers all packets from one side immediately, unless a partition blocks them.
    fn flush_now(&mut self, number: u64, side: Side) {
        let cuts = &self.cuts;
        if let Some(connection) = self.connections.get_mut(&number) {
            let from = connection.node(side);
            let to = connection.node(side.other());
            if !cuts.contains(&(from, to)) {
                let (packets, bytes) = connection.arrive_all(side);
                self.counters.delivered += packets;
                self.counters.bytes += bytes;
            }
        }
    }

    /// Breaks a connection on both sides. Delivered bytes remain readable.
    fn break_connection(&mut self, number: u64, kind: io::ErrorKind, reason: &'static str) {
        if let Some(connection) = self.connections.get_mut(&number)
            && let Some(dropped) = connection.abort(kind, reason)
        {
            self.counters.broken += 1;
            self.counters.dropped += dropped;
        }
        self.remove_if_unused(number);
    }

    /// Removes a connection once both sockets are closed and both carriers have ended.
    fn remove_if_unused(&mut self, number: u64) {
        if self.connections.get(&number).is_some_and(SimConnection::is_unused) {
            self.connections.remove(&number);
        }
    }

    /// Resumes acknowledgements in every direction that is not partitioned.
    fn resume_acks(&mut self) {
        let cuts = &self.cuts;
        for connection in self.connections.values_mut() {
            connection.acknowledge(|from, to| !cuts.contains(&(from, to)));
        }
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

//! Connections between nodes: framing, deadlines, the handshake and the simulated network.
//!
//! A [`Network`] is one node's endpoint. Its [`Link`]s send calls in order, and each call completes
//! by its deadline. Its [`Listener`] passes inbound calls to a [`Conversation`] in order of
//! arrival. A connection serves one shard and lane, so its I/O can run on that shard's thread.
//!
//! Only [`PeerError::NotSent`], [`PeerError::Refused`], [`PeerError::TooLarge`] and
//! [`PeerError::Deadline`] with `sent: false` guarantee that the peer did nothing. This module
//! never retries a call, inspects a body or exposes a socket.
//!
//! A simulated build runs the same code over the sockets of `SimNetwork`.

mod addresses;
mod call;
mod counters;
mod frame;
mod greeting;
mod handshake;
mod hello;
mod inbound;
mod limits;
mod link;
mod listener;
mod outbound;
mod outbox;
mod service;
#[cfg(feature = "sim")]
mod sim;
#[cfg(not(feature = "sim"))]
mod tcp;
mod timer;

#[cfg(feature = "sim")]
use sim as transport;
#[cfg(not(feature = "sim"))]
use tcp as transport;

use std::io;
use std::sync::Arc;

pub(crate) use addresses::{Alias, Confirmation};
pub use call::{PeerError, Pending};
pub use counters::PeerCounters;
pub(crate) use greeting::Greeting;
pub(crate) use handshake::MEMBER_NEEDS_TLS;
pub use hello::{Address, HELLO_VERSION, Hello, Lane, LocalIdentity, PeerId};
pub(crate) use limits::transmission_time;
pub use limits::{LaneBytes, PeerLimits};
pub use link::Link;
pub use listener::Listener;
pub use service::{AcceptedConnection, ConnectionHandler, Conversation, ReplyTo, Spawner};
#[cfg(feature = "sim")]
pub use sim::{SimCounters, SimDefaults, SimLink, SimNetwork};

use holdfast_ledger::ShardId;

use addresses::AddressBook;
use counters::Counters;
use link::Dialling;

/// One node's network endpoint. Clones share their counters.
#[derive(Clone)]
pub struct Network {
    inner: Arc<NetworkShared>,
}

/// State shared by all links, listeners and connections of one node.
struct NetworkShared {
    transport: transport::PeerTransport,
    local: LocalIdentity,
    limits: PeerLimits,
    /// The largest frames that this node reads. Other nodes may send larger ones than it does.
    taken_bytes_max: LaneBytes,
    counters: Counters,
    addresses: AddressBook,
}

impl Network {
    /// Creates a TCP endpoint.
    #[cfg(not(feature = "sim"))]
    pub fn tcp(local: LocalIdentity, limits: PeerLimits) -> Network {
        let taken_bytes_max = limits.frame_bytes_max;
        Network::tcp_with(local, limits, taken_bytes_max, None)
    }

    /// Creates a TCP endpoint that uses mutual TLS if it has a certificate.
    #[cfg(not(feature = "sim"))]
    pub(crate) fn tcp_with(
        local: LocalIdentity,
        limits: PeerLimits,
        taken_bytes_max: LaneBytes,
        tls: Option<Arc<crate::tls::port::PortTls>>,
    ) -> Network {
        Network::new(tcp::PeerTransport::new(&limits, tls), local, limits, taken_bytes_max)
    }

    /// Creates a simulated endpoint. [`SimNetwork::crash`] disables it permanently, so a restarted
    /// node needs a new one.
    #[cfg(feature = "sim")]
    pub fn sim(network: &SimNetwork, local: LocalIdentity, limits: PeerLimits) -> Network {
        let transport = network.join(local.id.node, limits.tcp_user_timeout);
        let taken_bytes_max = limits.frame_bytes_max;
        Network::new(transport, local, limits, taken_bytes_max)
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.inner.transport.has_tls()
    }

    /// Returns why the name in a peer's address does not resolve, if a dial has found that.
    pub(crate) fn name_fault(&self, addr: &str) -> Option<String> {
        self.inner.transport.name_fault(addr)
    }

    fn new(
        transport: transport::PeerTransport,
        local: LocalIdentity,
        limits: PeerLimits,
        taken_bytes_max: LaneBytes,
    ) -> Network {
        let inner = NetworkShared {
            transport,
            local,
            limits,
            taken_bytes_max,
            counters: Counters::default(),
            addresses: AddressBook::default(),
        };
        Network { inner: Arc::new(inner) }
    }

    /// Returns a link to a peer. Nothing is dialled before its first call.
    ///
    /// `shard` is `None` on the forward lane only.
    pub fn link(&self, to: Address, shard: Option<ShardId>, lane: Lane) -> Link {
        Link::new(Arc::clone(&self.inner), to, shard, lane, Dialling::FollowsMember, None)
    }

    /// Like [`Network::link`], but each connection begins with `greeting`.
    pub(crate) fn greeting_link(
        &self,
        to: Address,
        shard: ShardId,
        lane: Lane,
        greeting: Arc<dyn Greeting>,
    ) -> Link {
        let network = Arc::clone(&self.inner);
        Link::new(network, to, Some(shard), lane, Dialling::FollowsMember, Some(greeting))
    }

    /// Returns a link on the forward lane that dials exactly this address, to see who is there.
    pub(crate) fn probe_link(&self, to: Address) -> Link {
        Link::new(Arc::clone(&self.inner), to, None, Lane::Forward, Dialling::Exact, None)
    }

    /// Returns the addresses at which the other links dial the members.
    pub(crate) fn addresses(&self) -> &AddressBook {
        &self.inner.addresses
    }

    /// Listens on `addr` (`host:port`, or any string in the simulator) and passes each valid hello
    /// to `service`. Accepts and handshakes run on the current runtime.
    ///
    /// # Errors
    ///
    /// Fails if the address cannot be bound.
    pub async fn listen(
        &self,
        addr: &str,
        service: Arc<dyn ConnectionHandler>,
    ) -> io::Result<Listener> {
        Listener::bind(Arc::clone(&self.inner), addr, service).await
    }

    /// Returns this node's identity.
    pub fn local(&self) -> &LocalIdentity {
        &self.inner.local
    }

    /// Returns the connection limits.
    pub fn limits(&self) -> &PeerLimits {
        &self.inner.limits
    }

    /// Returns the current counter values.
    pub fn counters(&self) -> PeerCounters {
        self.inner.counters.read()
    }
}

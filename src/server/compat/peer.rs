//! Connections between nodes.

pub use crate::peer::{
    AcceptedConnection, Address, ConnectionHandler, Conversation, HELLO_VERSION, Hello, Lane,
    LaneBytes, Link, Listener, LocalIdentity, Network, PeerCounters, PeerError, PeerId, PeerLimits,
    Pending, ReplyTo, Spawner,
};
#[cfg(feature = "sim")]
pub use crate::peer::{SimCounters, SimDefaults, SimNetwork};

// Earlier names and paths.
pub use crate::peer::{AcceptedConnection as Opened, ConnectionHandler as Service};

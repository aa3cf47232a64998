//! Raft messages between nodes: the sending side, the serving side and the wire format.

pub(super) mod client;
pub(super) mod server;
pub(super) mod wire;

//! The settings that a fault may change. A node reads them only when it starts.

use std::net::SocketAddr;

use super::{Node, configuration, write};
use crate::net::{PEER_PORT, SPARE_PEER_PORT};

/// The usual interval between a node's checkpoints, in ms.
pub(crate) const CHECKPOINT_MS: u64 = 4_000;

impl Node {
    /// Returns the address at which the other nodes call this one.
    pub(crate) fn advertised(&self) -> String {
        format!("{}:{}", self.host, self.peer.port())
    }

    /// Configures the node's other peer port. Its HTTP address stays, so clients still find it.
    ///
    /// # Errors
    ///
    /// Fails if the configuration cannot be written.
    pub(crate) fn move_peer_port(&mut self) -> Result<SocketAddr, String> {
        let port = if self.peer.port() == PEER_PORT { SPARE_PEER_PORT } else { PEER_PORT };
        self.peer.set_port(port);
        self.configure(CHECKPOINT_MS)?;
        Ok(self.peer)
    }

    /// Writes the node's configuration, with this interval between checkpoints.
    ///
    /// # Errors
    ///
    /// Fails if the configuration cannot be written.
    pub(crate) fn configure(&self, checkpoint_ms: u64) -> Result<(), String> {
        write(&self.config, &configuration(self, checkpoint_ms))
    }
}

//! Runs a node inside another program, with every configuration key.
//!
//! ```no_run
//! use holdfast::embed::{self, AccessMode, NodeConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut config = NodeConfig::load(Some("node.toml".as_ref()), [], [])?;
//! config.access.mode = AccessMode::Required;
//! config.events.bytes_max = 64 << 20;
//!
//! let node = embed::start(config).await?;
//! eprintln!("the node has failed: {}", node.failed().await.why);
//! node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! The program owns its logger and its allocator, so `[log_output]` and `memory.huge_pages` have no
//! effect here. As with `holdfast serve`, a new node is empty until `holdfast cluster init`.

#[doc(inline)]
pub use holdfast_server::config::keys::*;
#[doc(inline)]
pub use holdfast_server::node::{Node, NodeError};

/// Checks `config` and starts a node on its own threads. Must be called on a tokio runtime, which
/// then serves the peer port and runs phase changes.
///
/// Raises the process's soft limit of open files. Returns once the data is loaded; `/livez` answers
/// before that.
///
/// # Errors
///
/// [`NodeError`], whose message names the remedy, or each rule that `config` breaks.
pub async fn start(config: NodeConfig) -> Result<Node, NodeError> {
    config.validate().map_err(|error| NodeError::Mismatch(error.to_string()))?;
    Node::start(config).await
}

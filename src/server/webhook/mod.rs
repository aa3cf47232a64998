//! Sends events to tenants' HTTP endpoints, signed as Standard Webhooks specify.
//!
//! Shard 0 stores the webhooks (`ledger/cluster/webhooks.rs`), and its leader runs one `sender` for
//! each (`node/webhooks.rs`). A sender reads a page of events, makes a `delivery` of it, checks the
//! URL against the operator's `origins`, adds the `signature` and hands the request to the
//! `transport`.

mod delivery;
mod origins;
mod sender;
mod signature;
mod state;
#[cfg(not(feature = "sim"))]
#[cfg(test)]
mod tests;
mod transport;

pub(crate) use origins::AllowedOrigins;
pub(crate) use sender::{Assignment, POLL_INTERVAL, SenderHost, WebhookSender, delivery_query};
pub(crate) use signature::WebhookSecret;
pub(crate) use state::{NO_AUTHORITIES, WebhookState, describe_failure};
#[cfg(feature = "sim")]
pub(crate) use transport::SimReceiver;
pub use transport::retry_after;
pub(crate) use transport::{PostOutcome, WebhookTransport};

use std::sync::atomic::AtomicU64;

/// The webhook settings and counters of one node.
#[derive(Debug, Default)]
pub(crate) struct NodeWebhooks {
    pub origins: AllowedOrigins,
    /// Whether `https` is allowed although this node trusts no certificate authority.
    pub lacks_authorities: bool,
    pub deliveries: AtomicU64,
    pub failed_attempts: AtomicU64,
    pub events: AtomicU64,
}

//! TLS for the API and the peer port. Streams and PEM files are shared with the client.
//!
//! `port` holds the reloadable certificate of one port, `verifier` the rules for node certificates,
//! and `authority` issues certificates.

#![cfg_attr(feature = "sim", allow(dead_code, reason = "simulated peers have no TLS"))]

pub mod authority;
pub(crate) mod port;
#[cfg(test)]
pub(crate) mod tests;
mod verifier;
pub mod x509;

pub use holdfast_client::tls::TlsError;
use holdfast_client::tls::causes::{self, describe};
pub use holdfast_client::tls::stream;
use holdfast_client::tls::{algorithm, provider};
pub(crate) use holdfast_client::tls::{pem, rejection};

pub(crate) const DAY_S: u64 = 86_400;
/// The DNS name in every node certificate. Peers do not check addresses, because nodes move.
const NODE_NAME: &str = "holdfast-node";

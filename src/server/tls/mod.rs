//! TLS for the API, the peer port and the client, on rustls.
//!
//! `port` holds the reloadable certificate of one port, `verifier` the rules for node certificates,
//! and `stream` a connection with or without TLS. `authority` issues certificates, and `causes`
//! explains why one is refused.

#![cfg_attr(feature = "sim", allow(dead_code, reason = "simulated peers have no TLS"))]

pub(crate) mod authority;
mod causes;
pub(crate) mod pem;
pub(crate) mod port;
pub(crate) mod stream;
#[cfg(test)]
pub(crate) mod tests;
mod verifier;
pub(crate) mod x509;

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, RootCertStore};

use self::causes::describe;

/// The length of a day in seconds.
pub(crate) const DAY_S: u64 = 86_400;
/// The DNS name in every node certificate. Peers do not check addresses, because nodes move.
const NODE_NAME: &str = "holdfast-node";

/// A certificate or key that cannot be used. The message never contains key material.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct TlsError(String);

impl TlsError {
    fn in_file(path: &Path, cause: impl Display) -> TlsError {
        TlsError(format!("{}: {cause}", path.display()))
    }
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> TlsError {
        TlsError(describe(&error))
    }
}

/// Returns the cryptography. It is never installed as the process default, which belongs to the
/// program that embeds the client.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds much faster")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Returns the settings of an API client that trusts `roots`.
pub(crate) fn api_client(roots: RootCertStore) -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions");
    Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
}

/// Describes an I/O error that TLS itself caused. Returns `None` for a network failure.
pub(crate) fn rejection(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(describe)
}

//! The parts of TLS that a client shares with a node, on rustls.
//!
//! `stream` is a connection with or without TLS, `pem` reads certificates and keys, and `causes`
//! explains why one is refused.

pub mod algorithm;
pub mod causes;
pub mod pem;
pub mod stream;

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group;
use rustls::{ClientConfig, RootCertStore};

use self::causes::describe;

/// A certificate or key that cannot be used. The message never contains key material.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(pub String);

impl TlsError {
    /// Names the file that has the fault.
    pub fn in_file(path: &Path, cause: impl Display) -> TlsError {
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
pub fn provider() -> Arc<CryptoProvider> {
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() })
}

/// Returns the settings of an API client that trusts `roots`.
pub(crate) fn api_client(roots: RootCertStore) -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions");
    Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
}

/// Describes an I/O error that TLS itself caused. Returns `None` for a network failure.
pub fn rejection(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(describe)
}

//! The rules for node certificates, on top of webpki's: the name `holdfast-node` is required in
//! both directions, and an expired certificate is accepted for 30 more days.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::pem::PemFile;
use super::{DAY_S, NODE_NAME, TlsError, provider};

/// How long peers accept an expired certificate, so that a missed renewal does not stop sales.
const GRACE_S: u64 = 30 * DAY_S;

/// Verifies the certificates of peers, whether they dial or accept.
#[derive(Debug)]
pub(super) struct NodeVerifier {
    servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
}

pub(super) fn node_name() -> ServerName<'static> {
    ServerName::try_from(NODE_NAME).expect("the constant is a DNS name")
}

impl NodeVerifier {
    pub(super) fn new(ca: &PemFile) -> Result<NodeVerifier, TlsError> {
        let roots = Arc::new(ca.roots()?);
        let servers = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider());
        Ok(NodeVerifier {
            servers: servers.build().map_err(|error| ca.error(error))?,
            clients: clients.build().map_err(|error| ca.error(error))?,
        })
    }

    /// Checks that a node with this chain can both dial and accept at the time `at`.
    pub(super) fn verify(&self, chain: &[CertificateDer<'_>], at: UnixTime) -> Result<(), Error> {
        let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify_client_cert(leaf, intermediates, at)?;
        self.verify_server_cert(leaf, intermediates, &node_name(), &[], at).map(drop)
    }
}

/// Runs `verify`. If a certificate expired recently, repeats all checks as of its last second.
fn with_grace<T>(now: UnixTime, verify: impl Fn(UnixTime) -> Result<T, Error>) -> Result<T, Error> {
    let mut at = now;
    loop {
        match verify(at) {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after, ..
            })) if not_after < at && now.as_secs() - not_after.as_secs() <= GRACE_S => {
                at = not_after;
            }
            result => return result,
        }
    }
}

/// Delegates the methods that both verifier traits have to webpki.
macro_rules! delegate_signatures {
    ($inner:ident) => {
        delegate_signatures!($inner, verify_tls12_signature);
        delegate_signatures!($inner, verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.$inner.supported_verify_schemes()
        }
    };
    ($inner:ident, $method:ident) => {
        fn $method(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.$inner.$method(message, certificate, signature)
        }
    };
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        with_grace(now, |at| self.servers.verify_server_cert(leaf, intermediates, name, ocsp, at))
    }

    delegate_signatures!(servers);
}

impl ClientCertVerifier for NodeVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        verify_server_name(&ParsedCertificate::try_from(leaf)?, &node_name())?;
        with_grace(now, |at| self.clients.verify_client_cert(leaf, intermediates, at))
    }

    delegate_signatures!(clients);
}

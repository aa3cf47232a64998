//! The certificate of one port, replaceable while the node runs.
//!
//! Changed files take effect only as a complete, consistent set. Until then the port keeps its
//! previous certificate.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use rustls::NamedGroup;
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use tokio::net::TcpStream;

use super::algorithm::signature_algorithm;
use super::causes::{NOT_V3, describe_key, describe_signature};
use super::pem::PemFile;
use super::stream::MaybeTls;
use super::verifier::NodeVerifier;
use super::x509::Validity;
use super::{DAY_S, NODE_NAME, TlsError, describe, provider};

/// The clients that may connect without TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlainClients {
    Nobody,
    Loopback,
    All,
}

/// The files of a port, as paths or as contents.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PortFiles<T> {
    pub(crate) cert: T,
    pub(crate) key: T,
    /// The authorities for mutual TLS. Only the peer port has them.
    pub(crate) ca: Option<T>,
}

impl PortFiles<PathBuf> {
    fn read(&self) -> Result<PortFiles<PemFile>, TlsError> {
        let ca = self.ca.as_deref().map(PemFile::read).transpose()?;
        Ok(PortFiles { cert: PemFile::read(&self.cert)?, key: PemFile::read(&self.key)?, ca })
    }
}

/// The TLS state of a node. A port without a certificate has none.
#[derive(Clone, Default)]
pub(crate) struct NodeTls {
    pub(crate) http: Option<Arc<PortTls>>,
    pub(crate) peer: Option<Arc<PortTls>>,
}

impl NodeTls {
    pub(crate) fn ports(&self) -> impl Iterator<Item = &Arc<PortTls>> {
        self.http.iter().chain(&self.peer)
    }
}

pub(crate) struct PortTls {
    pub(crate) plain: PlainClients,
    paths: PortFiles<PathBuf>,
    active: RwLock<ActiveCertificate>,
    /// The number of reloads. It rises after `active` has changed.
    generation: AtomicU64,
    /// The files at the previous poll.
    polled: Mutex<Result<PortFiles<PemFile>, TlsError>>,
    /// The reason why the files on disk are not in use.
    reload_error: Mutex<Option<TlsError>>,
}

// Each lock's value is replaced whole, so a panic cannot leave it half changed.
impl std::panic::RefUnwindSafe for PortTls {}

impl PortTls {
    /// Loads the files. Dates are not checked: an expired certificate must not prevent a restart.
    pub(crate) fn load(paths: PortFiles<PathBuf>, plain: PlainClients) -> Result<Self, TlsError> {
        let files = paths.read()?;
        let active = ActiveCertificate::new(files.clone())?;
        warn_of_refusal(&files.cert);
        Ok(PortTls {
            plain,
            paths,
            active: RwLock::new(active),
            generation: AtomicU64::new(0),
            polled: Mutex::new(Ok(files)),
            reload_error: Mutex::default(),
        })
    }

    /// Returns the port's section in the configuration.
    pub(crate) fn name(&self) -> &'static str {
        if self.paths.ca.is_some() { "peer" } else { "http" }
    }

    pub(crate) fn validity(&self) -> Validity {
        self.active.read().validity
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Accepts a connection with or without TLS. The caller enforces `plain` and a timeout.
    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<MaybeTls> {
        let config = Arc::clone(&self.active.read().server);
        MaybeTls::accept(stream, config).await
    }

    /// Performs the handshake with a dialled peer.
    pub(crate) async fn connect(&self, stream: TcpStream) -> io::Result<MaybeTls> {
        let config = self.active.read().mutual.as_ref().map(|(client, _)| Arc::clone(client));
        MaybeTls::connect(stream, config.ok_or(io::ErrorKind::Unsupported)?, NODE_NAME).await
    }

    /// Returns whether a handshake with the peer of this connection would still succeed.
    pub(crate) fn trusts(&self, stream: &MaybeTls) -> bool {
        let active = self.active.read();
        let chain = stream.peer_certificates();
        let mutual = active.mutual.as_ref();
        mutual.is_some_and(|(_, verifier)| verifier.verify(chain, UnixTime::now()).is_ok())
    }

    /// Reads the files, and activates changed ones once two polls in a row agree: a half-written CA
    /// bundle can be valid PEM. Blocks on the disk.
    pub(crate) fn poll_files(&self, now_s: u64) {
        let files = self.paths.read();
        let previous = std::mem::replace(&mut *self.polled.lock(), files.clone());
        if previous == files {
            *self.reload_error.lock() = files.and_then(|files| self.activate(files, now_s)).err();
        }
    }

    fn activate(&self, files: PortFiles<PemFile>, now_s: u64) -> Result<(), TlsError> {
        if self.active.read().files == files {
            return Ok(());
        }
        let new = ActiveCertificate::new(files)?;
        // A new CA bundle beside the same expired certificate is accepted.
        if new.validity != self.validity() && !new.validity.contains(now_s) {
            return Err(new.files.cert.error("the certificate has expired or is not valid yet"));
        }
        warn_of_refusal(&new.files.cert);
        *self.active.write() = new;
        self.generation.fetch_add(1, Ordering::Release);
        crate::info!("reloaded the {} certificate", self.name());
        Ok(())
    }

    /// Returns each condition that needs an operator, with its consequence.
    pub(crate) fn warnings(&self, now_s: u64) -> Vec<(String, &'static str)> {
        let name = self.name();
        let validity @ Validity { from_s, until_s } = self.validity();
        let consequence = match self.paths.ca {
            Some(_) => "30 days after the expiry, the other nodes refuse this one",
            None => "clients refuse an expired certificate",
        };
        let dated = match until_s.checked_sub(now_s) {
            _ if now_s < from_s => Some(("is not valid yet".to_owned(), "handshakes may fail")),
            None => Some((format!("EXPIRED {} h ago", (now_s - until_s) / 3_600), consequence)),
            Some(left_s) if left_s > validity.warning_period_s() => None,
            Some(left_s) if left_s > DAY_S => {
                Some((format!("expires within {} d", left_s.div_ceil(DAY_S)), consequence))
            }
            Some(left_s) => {
                Some((format!("expires within {} h", left_s.div_ceil(3_600)), consequence))
            }
        };
        let stale = self.reload_error.lock().as_ref().map(|error| {
            (format!("was not reloaded: {error}"), "the previous one stays in use until a restart")
        });
        let all = dated.into_iter().chain(stale);
        all.map(|(state, why)| (format!("the {name} certificate {state}"), why)).collect()
    }
}

/// The rustls settings built from one version of the files.
struct ActiveCertificate {
    files: PortFiles<PemFile>,
    validity: Validity,
    server: Arc<ServerConfig>,
    mutual: Option<(Arc<ClientConfig>, Arc<NodeVerifier>)>,
}

impl ActiveCertificate {
    fn new(files: PortFiles<PemFile>) -> Result<ActiveCertificate, TlsError> {
        let chain = files.cert.certificates()?;
        let validity = chain.first().and_then(Validity::of);
        let validity = validity.ok_or_else(|| files.cert.error(NOT_V3))?;
        let resolver = Arc::new(SingleCertAndKey::from(certified_key(&files, &chain)?));
        let server = ServerConfig::builder_with_provider(server_provider());
        let Some(ca) = &files.ca else {
            let server = server.with_safe_default_protocol_versions()?;
            let server = Arc::new(server.with_no_client_auth().with_cert_resolver(resolver));
            return Ok(ActiveCertificate { files, validity, server, mutual: None });
        };
        let verifier = Arc::new(verifier_for(&files.cert, ca)?);
        let mut server = server
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(resolver.clone());
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_cert_resolver(resolver);
        // A resumed session would skip the verification.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        let mutual = Some((Arc::new(client), verifier));
        Ok(ActiveCertificate { files, validity, server: Arc::new(server), mutual })
    }
}

/// Returns the cryptography of a port, without the key exchange on P-384. rustls would choose that
/// whenever a client knows it, which costs most clients a second round trip, and the node several
/// times the work. Every TLS 1.3 client knows P-256.
fn server_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    Arc::new(provider)
}

/// Pairs the key with `chain`, which is not empty. An error names the file that is at fault.
fn certified_key(
    files: &PortFiles<PemFile>,
    chain: &[CertificateDer<'static>],
) -> Result<CertifiedKey, TlsError> {
    ParsedCertificate::try_from(&chain[0]).map_err(|error| files.cert.error(describe(&error)))?;
    let key = provider().key_provider.load_private_key(files.key.private_key()?);
    let key = key.map_err(|_| files.key.error(describe_key(&chain[0])))?;
    let pair = CertifiedKey::new(chain.to_vec(), key);
    pair.keys_match().map_err(|error| files.key.error(describe(&error)))?;
    Ok(pair)
}

/// Other clients may accept an API certificate that this crate's client refuses, so it is no error.
fn warn_of_refusal(cert: &PemFile) {
    if let Some(cause) = cert.certificates().ok().and_then(|chain| refusal_by_own_client(&chain)) {
        crate::warn!("`holdfast` commands and the Rust client will refuse {}", cert.error(cause));
    }
}

/// Returns why this crate's client would refuse `chain`, whichever CA it trusts.
fn refusal_by_own_client(chain: &[CertificateDer<'_>]) -> Option<String> {
    let leaf = chain.first()?;
    let supported = provider().signature_verification_algorithms.all;
    let signature = signature_algorithm(leaf)?;
    if supported.iter().all(|known| *known.signature_alg_id() != *signature) {
        return Some(describe_signature(&signature));
    }
    let parsed = ParsedCertificate::try_from(leaf).ok()?;
    let roots = RootCertStore::empty();
    let at = first_moment(&chain[..1]);
    let error = verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], at, supported);
    let error = error.err()?;
    (error != CertificateError::UnknownIssuer.into()).then(|| describe(&error))
}

/// Returns the time at which the last certificate of `chain` becomes valid.
fn first_moment(chain: &[CertificateDer<'_>]) -> UnixTime {
    let from_s = chain.iter().filter_map(Validity::of).map(|validity| validity.from_s).max();
    UnixTime::since_unix_epoch(Duration::from_secs(from_s.unwrap_or(0)))
}

/// Returns the verifier for `ca`, if it accepts `cert` as of the first moment of its validity.
pub(super) fn verifier_for(cert: &PemFile, ca: &PemFile) -> Result<NodeVerifier, TlsError> {
    let verifier = NodeVerifier::new(ca)?;
    let chain = cert.certificates()?;
    verifier.verify(&chain, first_moment(&chain)).map_err(|error| {
        cert.error(format!(
            "{}. A node certificate needs a CA in {}, the DNS name `{NODE_NAME}`, and both server \
             and client usage",
            describe(&error),
            ca.path.display()
        ))
    })?;
    Ok(verifier)
}

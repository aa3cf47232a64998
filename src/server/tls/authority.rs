//! A minimal certificate authority in a directory, with ECDSA P-256 keys.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use xxhash_rust::xxh3::xxh3_64;

use super::pem::PemFile;
use super::port::verifier_for;
use super::x509::{Validity, names_of};
use super::{DAY_S, NODE_NAME, TlsError};
use crate::whole_file::write_whole;

/// The CA's certificate, in the CA's directory and in each node's.
pub const CA_CERT: &str = "ca.pem";
pub const CA_KEY: &str = "ca.key";
pub const NODE_CERT: &str = "node.pem";
pub const NODE_KEY: &str = "node.key";

impl Validity {
    /// Returns a period that ends in `days` days. It begins a day ago, to allow for slow clocks.
    pub fn days_from(now_s: u64, days: u16) -> Validity {
        Validity { from_s: now_s.saturating_sub(DAY_S), until_s: now_s + u64::from(days) * DAY_S }
    }

    fn apply_to(self, params: &mut CertificateParams) {
        let epoch = rcgen::date_time_ymd(1970, 1, 1);
        params.not_before = epoch + Duration::from_secs(self.from_s);
        params.not_after = epoch + Duration::from_secs(self.until_s);
    }
}

/// Creates a CA in `dir`. Refuses to replace an existing one.
pub fn create(dir: &Path, validity: Validity) -> Result<(), TlsError> {
    if dir.join(CA_KEY).exists() || dir.join(CA_CERT).exists() {
        return Err(TlsError::in_file(dir, "a CA exists here already: use another directory"));
    }
    let key = new_key()?;
    let mut params = ca_params(&key);
    validity.apply_to(&mut params);
    write(dir, CA_KEY, &key.serialize_pem(), 0o600)?;
    write(dir, CA_CERT, &params.self_signed(&key).map_err(not_created)?.pem(), 0o644)
}

/// Writes a new key and a certificate for `hosts` into `to`, for use on both ports. An existing
/// `ca.pem` there is kept, because it may be a bundle. Returns the validity, which ends no later
/// than the CA's.
pub fn issue(
    ca_dir: &Path,
    hosts: &[String],
    mut validity: Validity,
    to: &Path,
) -> Result<Validity, TlsError> {
    let ca = PemFile::read(&ca_dir.join(CA_CERT))?;
    let ca_key = PemFile::read(&ca_dir.join(CA_KEY))?;
    let foreign =
        || ca_key.error("this is not the key of a CA that `holdfast tls ca` created here");
    let ca_key = KeyPair::from_pem(&ca_key.text).map_err(|_| foreign())?;
    let ca_validity = ca.certificates()?.first().and_then(Validity::of).ok_or_else(foreign)?;
    if ca_validity.until_s < validity.from_s + DAY_S {
        return Err(ca.error("the CA has expired: create a new one"));
    }
    validity.until_s = validity.until_s.min(ca_validity.until_s);

    let names = [hosts, &[NODE_NAME.to_owned()]].concat();
    let mut params = CertificateParams::new(names).map_err(not_created)?;
    params.distinguished_name.push(DnType::CommonName, NODE_NAME);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ServerAuth, ClientAuth];
    params.use_authority_key_identifier_extension = true;
    validity.apply_to(&mut params);
    let key = new_key()?;
    let issuer = Issuer::new(ca_params(&ca_key), ca_key);
    let cert = params.signed_by(&key, &issuer).map_err(not_created)?.pem();
    let issued = PemFile::new(to.join(NODE_CERT), &cert);
    verifier_for(&issued, &ca).map_err(|_| foreign())?;

    if to.join(CA_CERT).exists() {
        let bundle = PemFile::read(&to.join(CA_CERT))?;
        let missing = format!("append {} to this file on all nodes first", ca.path.display());
        verifier_for(&issued, &bundle).map_err(|_| bundle.error(missing))?;
    } else {
        write(to, CA_CERT, ca.text.trim_start(), 0o644)?;
    }
    write(to, NODE_KEY, &key.serialize_pem(), 0o600)?;
    write(to, NODE_CERT, &cert, 0o644)?;
    Ok(validity)
}

/// Returns the hosts of the node's certificate in `dir`, if it can be read and has any.
pub fn hosts_in(dir: &Path) -> Option<Vec<String>> {
    let certificates = PemFile::read(&dir.join(NODE_CERT)).ok()?.certificates().ok()?;
    let mut hosts = names_of(certificates.first()?)?;
    hosts.retain(|host| host != NODE_NAME);
    Some(hosts).filter(|hosts| !hosts.is_empty())
}

/// Elections wait for handshakes, and ring's P-256 is much faster than its P-384.
fn new_key() -> Result<KeyPair, TlsError> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(not_created)
}

fn not_created(error: rcgen::Error) -> TlsError {
    TlsError(format!("cannot create a certificate: {error}"))
}

/// Derives the CA's name from its key, so that two CAs in one bundle have different names.
fn ca_params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    let name = format!("Holdfast CA {:016x}", xxh3_64(key.public_key_raw()));
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Writes a file. A renewed one keeps its owner and mode.
fn write(dir: &Path, name: &str, text: &str, mode: u32) -> Result<(), TlsError> {
    let path = dir.join(name);
    fs::create_dir_all(dir)
        .and_then(|()| write_whole(&path, text.as_bytes(), mode))
        .map_err(|error| TlsError::in_file(&path, error))
}

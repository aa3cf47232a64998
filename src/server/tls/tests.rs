//! Tests of certificate files, their verification and their reload.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use tempfile::TempDir;

use super::authority::{self, CA_CERT, NODE_CERT, NODE_KEY};
use super::pem::PemFile;
use super::port::{PlainClients, PortFiles, PortTls};
use super::verifier::NodeVerifier;
use super::x509::Validity;
use super::{DAY_S, TlsError};

/// December 2049, so that a certificate has both of X.509's encodings of time.
const NOW_S: u64 = 2_524_000_000;

/// Returns a directory with a CA and a node certificate for 100 days.
fn issued() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    authority::create(dir.path(), Validity::days_from(NOW_S, 1_000)).unwrap();
    renew(dir.path(), Validity::days_from(NOW_S, 100));
    dir
}

fn renew(dir: &Path, validity: Validity) -> Validity {
    authority::issue(dir, &[], validity, dir).unwrap()
}

fn load(dir: &Path) -> Result<PortTls, TlsError> {
    let [cert, key, ca] = [NODE_CERT, NODE_KEY, CA_CERT].map(|name| dir.join(name));
    PortTls::load(PortFiles { cert, key, ca: Some(ca) }, PlainClients::Nobody)
}

/// Returns a peer port whose certificate is valid today.
pub(crate) fn current_port() -> PortTls {
    let dir = issued();
    renew(dir.path(), Validity { from_s: 0, until_s: NOW_S });
    load(dir.path()).unwrap()
}

fn time(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

#[test]
fn grace_lasts_30_days_and_excuses_nothing_but_the_date() {
    let (own, foreign) = (issued(), issued());
    let verifier = NodeVerifier::new(&PemFile::read(&own.path().join(CA_CERT)).unwrap()).unwrap();
    let accepts = |dir: &TempDir, at_s| {
        let chain = PemFile::read(&dir.path().join(NODE_CERT)).unwrap().certificates().unwrap();
        verifier.verify(&chain, time(at_s)).is_ok()
    };
    assert!(accepts(&own, NOW_S) && accepts(&own, NOW_S + 130 * DAY_S));
    assert!(!accepts(&own, NOW_S + 130 * DAY_S + 1) && !accepts(&own, NOW_S - 2 * DAY_S));
    assert!(!accepts(&foreign, NOW_S) && !accepts(&foreign, NOW_S + 101 * DAY_S));
}

#[test]
fn trusted_certificate_without_the_node_name_cannot_dial() {
    for (name, accepted) in [("holdfast-node", true), ("shop.example.com", false)] {
        let cert = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap().cert;
        let verifier = NodeVerifier::new(&PemFile::new(CA_CERT, &cert.pem())).unwrap();
        assert_eq!(verifier.verify_client_cert(cert.der(), &[], time(NOW_S)).is_ok(), accepted);
    }
}

#[test]
fn files_may_have_a_bom_crlf_indentation_and_no_last_line_break() {
    let dir = issued();
    for name in [NODE_CERT, NODE_KEY, CA_CERT] {
        let path = dir.path().join(name);
        let text = fs::read_to_string(&path).unwrap().trim().replace('\n', " \r\n  ");
        let copies = if name == CA_CERT { 2 } else { 1 };
        fs::write(path, format!("\u{feff}{text}").repeat(copies)).unwrap();
    }
    assert_eq!(load(dir.path()).unwrap().validity(), Validity::days_from(NOW_S, 100));
}

#[test]
fn unusable_file_is_named_and_does_not_replace_the_certificate() {
    let foreign = |name| fs::read_to_string(issued().path().join(name)).unwrap();
    for (name, text, cause) in [
        (NODE_KEY, foreign(NODE_KEY), "does not belong"),
        (NODE_KEY, "-----BEGIN ENCRYPTED PRIVATE KEY-----".to_owned(), "passphrase"),
        (NODE_KEY, String::new(), "no private key"),
        (NODE_CERT, foreign(NODE_KEY), "no certificate"),
        (NODE_CERT, foreign(NODE_CERT)[..200].to_owned(), "truncated"),
        (CA_CERT, foreign(CA_CERT), "not signed by a trusted CA"),
        (CA_CERT, " ".repeat(2 << 20), "larger than 1 MiB"),
    ] {
        let dir = issued();
        let port = load(dir.path()).unwrap();
        fs::write(dir.path().join(name), text).unwrap();
        let error = load(dir.path()).err().unwrap().to_string();
        assert!(error.contains(name) && error.contains(cause), "{error}");
        (0..2).for_each(|_| port.poll_files(NOW_S));
        assert_eq!(port.generation(), 0);
        assert!(port.warnings(NOW_S)[0].0.contains(cause));
    }
}

#[test]
fn new_certificate_is_activated_once_it_is_valid() {
    let dir = issued();
    let port = load(dir.path()).unwrap();
    let later = renew(dir.path(), Validity::days_from(NOW_S + 5 * DAY_S, 5_000));
    assert_eq!(later.until_s, NOW_S + 1_000 * DAY_S, "it ends with its CA");
    (0..2).for_each(|_| port.poll_files(NOW_S));
    assert_eq!(port.generation(), 0);
    (0..2).for_each(|_| port.poll_files(later.from_s));
    assert_eq!((port.generation(), port.validity()), (1, later));
    assert_eq!(port.warnings(later.from_s), []);
}

#[test]
fn warnings_cover_the_last_sixth_of_a_lifetime_and_at_most_30_days() {
    let (dir, hour_s) = (issued(), 3_600);
    for (lifetime_s, period_s, left) in [
        (365 * DAY_S, 30 * DAY_S, "30 d"),
        (90 * DAY_S, 15 * DAY_S, "15 d"),
        (30 * DAY_S, 5 * DAY_S, "5 d"),
        (6 * DAY_S, DAY_S, "24 h"),
        (hour_s, 600, "1 h"),
    ] {
        let until_s = NOW_S + lifetime_s;
        renew(dir.path(), Validity { from_s: NOW_S, until_s });
        let port = load(dir.path()).unwrap();
        let at = |now_s| port.warnings(now_s).pop().map(|(what, _)| what);
        assert_eq!([at(NOW_S), at(until_s - period_s - 1)], [None, None]);
        let expiring = format!("the peer certificate expires within {left}");
        assert_eq!(at(until_s - period_s), Some(expiring));
        assert_eq!(at(until_s + DAY_S).unwrap(), "the peer certificate EXPIRED 24 h ago");
    }
}

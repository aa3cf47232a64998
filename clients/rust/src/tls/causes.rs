//! Turns the errors of rustls into a cause and its cure, for files and for handshakes alike.

#![allow(clippy::wildcard_enum_match_arm, reason = "these enums are foreign, and they grow")]

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use super::algorithm::Algorithm;

/// The keys that ring can sign with.
const KEYS: &str = "ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits";

pub const NOT_V3: &str = "the certificate is not X.509 v3, so it names no host: issue it \
    with a subjectAltName (`openssl x509 -req` needs `-extfile`)";
const DAMAGED: &str = "the certificate is damaged or malformed: copy or issue it again";

/// Describes an error. An error without a known cure keeps the words of rustls.
pub fn describe(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(error) => return describe_certificate(error),
        Error::AlertReceived(alert) => return describe_alert(*alert),
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the other side does not use TLS: check the port, and give that side a certificate"
        }
        Error::InconsistentKeys(_) => {
            "the key does not belong to the certificate: use the matching pair, with the node's \
             own certificate first in its file"
        }
        Error::NoCertificatesPresented => {
            "the other side sent no certificate: only nodes may use the peer port"
        }
        Error::PeerIncompatible(detail) => return incompatible(&format!("{detail:?}")),
        _ => return error.to_string(),
    };
    text.to_owned()
}

/// Describes a private key that ring cannot load. ring gives no reason, so this reads the type of
/// the key from its certificate.
pub fn describe_key(certificate: &CertificateDer<'_>) -> String {
    match Algorithm::of_key(certificate).filter(|key| !key.is_supported_key()) {
        Some(key) => {
            format!("the key is {key}, which is not supported: issue the certificate for {KEYS}")
        }
        None => format!(
            "the key is damaged, lacks its public part, or is not this certificate's: use a \
             complete key of {KEYS}"
        ),
    }
}

/// Describes a signature algorithm that ring cannot verify.
pub fn describe_signature(identifier: &[u8]) -> String {
    format!(
        "the certificate's signature is {}, which is not supported: have the CA sign with \
         SHA-256 or SHA-384 (`openssl x509 -sha256`), with a key of {KEYS}, and without RSA-PSS",
        name(identifier)
    )
}

fn describe_certificate(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::UnknownIssuer => {
            "the certificate is not signed by a trusted CA: trust its CA, or append the missing \
             intermediate certificates to it"
        }
        CertificateError::BadSignature => {
            "a signature does not verify: trust the CA that issued the certificate and not another \
             of the same name, and use no RSA key below 2048 bits"
        }
        CertificateError::BadEncoding => DAMAGED,
        CertificateError::Expired => "the certificate ends before it begins: issue it again",
        CertificateError::ExpiredContext { not_after, .. } => {
            let at = date(*not_after);
            return format!("the certificate expired at {at}: renew it, or correct this clock");
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            let at = date(*not_before);
            return format!(
                "the certificate is not valid before {at}: wait, or correct this clock"
            );
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            return wrong_name(&expected.to_str(), presented);
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            return format!(
                "the certificate does not allow {required}: issue it with that extended key usage"
            );
        }
        CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id, ..
        } => return describe_signature(signature_algorithm_id),
        CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
            public_key_algorithm_id,
            ..
        } => {
            let key = name(public_key_algorithm_id);
            return format!(
                "a key in the certificate's chain is {key}, which is not supported: the CA and \
                 the certificate need {KEYS}"
            );
        }
        CertificateError::Other(other) => match other.0.downcast_ref() {
            Some(error) => return describe_chain(error),
            None => return format!("the certificate is refused: {other}"),
        },
        _ => return format!("the certificate is refused: {error}"),
    };
    text.to_owned()
}

/// Describes the errors of webpki for which rustls has no variant.
fn describe_chain(error: &webpki::Error) -> String {
    let text = match error {
        webpki::Error::CaUsedAsEndEntity => {
            "the certificate is a CA's (`CA:TRUE`, the default of `openssl req -x509`) and cannot \
             identify a server: issue one with `basicConstraints=CA:FALSE`, or use `holdfast tls`"
        }
        webpki::Error::EndEntityUsedAsCa => {
            "the certificate's issuer is not a CA: give the issuer `basicConstraints=CA:TRUE`"
        }
        webpki::Error::PathLenConstraintViolated | webpki::Error::MaximumPathDepthExceeded => {
            "the chain has more intermediates than its CA's `pathlen` allows, or more than six: \
             issue the certificate from a CA nearer the root"
        }
        webpki::Error::NameConstraintViolation => {
            "the CA's name constraints forbid a name in the certificate: use a CA that permits all"
        }
        webpki::Error::UnsupportedCriticalExtension => {
            "the certificate has an unknown critical extension: issue it without `critical` there"
        }
        webpki::Error::UnsupportedCertVersion => NOT_V3,
        _ => return format!("{DAMAGED} ({error})"),
    };
    text.to_owned()
}

fn describe_alert(alert: AlertDescription) -> String {
    let text = match alert {
        AlertDescription::UnknownCA => {
            "the other side does not trust the CA of this side's certificate: add that CA there"
        }
        AlertDescription::CertificateExpired => {
            "this side's certificate has expired, or the other side's clock is wrong"
        }
        AlertDescription::CertificateRequired => {
            "the other side requires a client certificate, as a peer port does: check the port"
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError
        | AlertDescription::UnsupportedCertificate => {
            "the other side refuses this side's certificate: its log names the cause"
        }
        AlertDescription::HandshakeFailure
        | AlertDescription::InsufficientSecurity
        | AlertDescription::ProtocolVersion => return incompatible(&format!("{alert:?}")),
        AlertDescription::UnrecognisedName => {
            "the other side has no certificate for this host name: check the URL"
        }
        _ => return format!("the other side ended the handshake ({alert:?}): see its log"),
    };
    text.to_owned()
}

fn incompatible(detail: &str) -> String {
    format!(
        "the two sides share no TLS version, cipher or key type ({detail}): the other side needs \
         TLS 1.3 (or 1.2 with ECDHE, except on a peer port) and a key of {KEYS}"
    )
}

fn wrong_name(expected: &str, presented: &[String]) -> String {
    if presented.is_empty() {
        return format!(
            "the certificate has no subjectAltName, and its common name does not count: issue it \
             with `{expected}` as a subjectAltName"
        );
    }
    // webpki writes each name as `DnsName("n1")` or `IpAddress(192.0.2.1)`.
    let names = presented.iter().map(|name| name.split_once('(').map_or(&**name, |(_, rest)| rest));
    let names: Vec<_> = names.map(|name| name.trim_matches(['"', ')'])).collect();
    format!(
        "the certificate is valid only for {}: issue it with `{expected}` as a subjectAltName",
        names.join(", ")
    )
}

fn name(identifier: &[u8]) -> String {
    Algorithm::from_contents(identifier).map_or("unreadable".to_owned(), |known| known.to_string())
}

fn date(time: UnixTime) -> jiff::Timestamp {
    let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX)
}

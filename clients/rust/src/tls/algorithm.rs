//! Names the key type and the signature of a certificate, for messages (RFC 5280 §4.1). Nothing
//! here decides whether a certificate is trusted.

use std::fmt;

use rustls::pki_types::CertificateDer;

/// The position of the public key in the signed part of a v3 certificate.
const PUBLIC_KEY: usize = 6;

const RSA_KEY: &str = "1.2.840.113549.1.1.1";
const EC_KEY: &str = "1.2.840.10045.2.1";

/// The names of key types, curves and signature algorithms, by object identifier.
const NAMES: [(&str, &str); 27] = [
    (RSA_KEY, "RSA"),
    ("1.2.840.113549.1.1.4", "RSA with MD5"),
    ("1.2.840.113549.1.1.5", "RSA with SHA-1"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.2.840.113549.1.1.11", "RSA with SHA-256"),
    ("1.2.840.113549.1.1.12", "RSA with SHA-384"),
    ("1.2.840.113549.1.1.13", "RSA with SHA-512"),
    ("1.2.840.113549.1.1.14", "RSA with SHA-224"),
    (EC_KEY, "ECDSA with explicit curve parameters"),
    ("1.2.840.10045.3.1.7", "ECDSA P-256"),
    ("1.3.132.0.10", "ECDSA secp256k1"),
    ("1.3.132.0.33", "ECDSA P-224"),
    ("1.3.132.0.34", "ECDSA P-384"),
    ("1.3.132.0.35", "ECDSA P-521"),
    ("1.3.36.3.3.2.8.1.1.7", "ECDSA brainpoolP256r1"),
    ("1.3.36.3.3.2.8.1.1.11", "ECDSA brainpoolP384r1"),
    ("1.3.36.3.3.2.8.1.1.13", "ECDSA brainpoolP512r1"),
    ("1.2.840.10045.4.1", "ECDSA with SHA-1"),
    ("1.2.840.10045.4.3.1", "ECDSA with SHA-224"),
    ("1.2.840.10045.4.3.2", "ECDSA with SHA-256"),
    ("1.2.840.10045.4.3.3", "ECDSA with SHA-384"),
    ("1.2.840.10045.4.3.4", "ECDSA with SHA-512"),
    ("1.2.840.10040.4.1", "DSA"),
    ("2.16.840.1.101.3.4.3.2", "DSA with SHA-256"),
    ("1.3.101.110", "X25519"),
    ("1.3.101.112", "Ed25519"),
    ("1.3.101.113", "Ed448"),
];

/// A key type or a signature algorithm. `Display` gives its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Algorithm {
    /// The object identifier, with dots. For an ECDSA key it is the curve's.
    oid: String,
    rsa_bits: Option<usize>,
}

impl Algorithm {
    /// Reads the contents of an `AlgorithmIdentifier`, as rustls's errors carry them.
    pub(super) fn from_contents(contents: &[u8]) -> Option<Algorithm> {
        let der = yasna::construct_der(|out| out.write_sequence(|s| s.next().write_der(contents)));
        Algorithm::read(&der)
    }

    /// Returns the type of a certificate's own key.
    pub(super) fn of_key(certificate: &CertificateDer<'_>) -> Option<Algorithm> {
        let key = member(&member(certificate, 0)?, PUBLIC_KEY)?;
        let algorithm = Algorithm::read(&member(&key, 0)?)?;
        let rsa_bits = rsa_bits(&key).filter(|_| algorithm.oid == RSA_KEY);
        Some(Algorithm { rsa_bits, ..algorithm })
    }

    fn read(identifier: &[u8]) -> Option<Algorithm> {
        let oid = |index| {
            let oid = yasna::parse_der(&member(identifier, index)?, |reader| reader.read_oid());
            oid.ok().map(|oid| oid.to_string())
        };
        let algorithm = oid(0)?;
        let curve = oid(1).filter(|_| algorithm == EC_KEY);
        Some(Algorithm { oid: curve.unwrap_or(algorithm), rsa_bits: None })
    }

    /// Returns whether ring signs with keys of this type.
    pub(super) fn is_supported_key(&self) -> bool {
        match self.rsa_bits {
            Some(bits) => (2_048..=4_096).contains(&bits),
            None => ["1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.101.112"].contains(&&*self.oid),
        }
    }
}

impl fmt::Display for Algorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (NAMES.iter().find(|(oid, _)| *oid == self.oid), self.rsa_bits) {
            (Some((_, name)), Some(bits)) => write!(f, "{name} of {bits} bits"),
            (Some((_, name)), None) => f.write_str(name),
            (None, _) => write!(f, "OID {:.64}", self.oid),
        }
    }
}

/// Returns the contents of the `AlgorithmIdentifier` with which the issuer signed a certificate.
pub fn signature_algorithm(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    Some(members(&member(certificate, 1)?)?.concat())
}

fn rsa_bits(public_key: &[u8]) -> Option<usize> {
    let (key, _) = yasna::parse_der(&member(public_key, 1)?, |r| r.read_bitvec_bytes()).ok()?;
    let (modulus, _) = yasna::parse_der(&member(&key, 0)?, |r| r.read_bigint_bytes()).ok()?;
    Some(8 * modulus.len() - modulus.first()?.leading_zeros() as usize)
}

fn members(sequence: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|one| one.read_der())).ok()
}

/// Returns the encoding of one member of a DER sequence.
pub fn member(sequence: &[u8], index: usize) -> Option<Vec<u8>> {
    members(sequence)?.into_iter().nth(index)
}

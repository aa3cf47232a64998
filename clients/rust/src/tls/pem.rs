//! Reads certificates and keys from PEM files.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{TlsError, describe};

/// The size limit of a file: several times a bundle of all public authorities.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The text of a PEM file. It has no `Debug`, because it may hold a key.
#[derive(Clone, PartialEq, Eq)]
pub struct PemFile {
    pub path: PathBuf,
    pub text: String,
}

impl PemFile {
    pub fn read(path: &Path) -> Result<PemFile, TlsError> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
            .map_err(|error| TlsError::in_file(path, error))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(TlsError::in_file(path, "the file is larger than 1 MiB"));
        }
        Ok(PemFile::new(path, &String::from_utf8_lossy(&bytes)))
    }

    /// Accepts byte order marks, CRLF, indentation, and files joined without a line break.
    pub fn new(path: impl Into<PathBuf>, text: &str) -> PemFile {
        let text = text.replace('\u{feff}', "").replace("-----BEGIN", "\n-----BEGIN");
        let text = text.lines().flat_map(|line| [line.trim(), "\n"]).collect();
        PemFile { path: path.into(), text }
    }

    /// Returns the file's certificates, of which there is at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(self.text.as_bytes()).collect();
        let all = all.map_err(|_| self.error("the file is truncated or damaged"))?;
        if all.is_empty() && self.text.contains("CERTIFICATE REQUEST-----") {
            return Err(self.error("this is a signing request: use the certificate issued for it"));
        }
        if all.is_empty() {
            return Err(self.error(
                "no certificate: expected PEM (`BEGIN CERTIFICATE`) in UTF-8. Convert other \
                 formats with `openssl x509`, `openssl pkcs7` or `openssl pkcs12`",
            ));
        }
        Ok(all)
    }

    /// Returns the first private key: PKCS #8, PKCS #1 or SEC 1.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        if self.text.contains("BEGIN ENCRYPTED") || self.text.contains(",ENCRYPTED") {
            return Err(self.error("the key has a passphrase: remove it with `openssl pkey`"));
        }
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|_| {
            self.error(
                "no private key: expected PEM (`BEGIN PRIVATE KEY`) in UTF-8. Convert other \
                 formats with `openssl pkey` or `openssl pkcs12`",
            )
        })
    }

    /// Returns the file's certificates as trusted authorities.
    pub fn roots(&self) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|error| self.error(describe(&error)))?;
        }
        Ok(roots)
    }

    pub fn error(&self, cause: impl std::fmt::Display) -> TlsError {
        TlsError::in_file(&self.path, cause)
    }
}

//! A client's bearer token and trusted certificate authorities.

use std::fmt;
use std::io::Read;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use http::HeaderValue;
use parking_lot::Mutex;

use super::CallError;
use crate::tls::pem::PemFile;
use crate::tls::{self, TlsError};

/// The size limit of a token, in bytes. It leaves room for the tokens of a proxy.
const TOKEN_BYTES_MAX: usize = 4_096;

/// A bearer token and the authorities that `https` trusts, for [`Client::with_credentials`].
///
/// The default has no token and trusts the system's authorities. `Debug` omits the token.
///
/// ```no_run
/// use holdfast_client::{Client, ClientConfig, Credentials};
///
/// let credentials = Credentials::default().ca_file("ca.pem")?.token_file("checkout.token")?;
/// let config = ClientConfig::new(["https://n1.example.com:7101"]);
/// let client = Client::with_credentials(config, credentials)?;
/// # Ok::<(), holdfast_client::CallError>(())
/// ```
///
/// [`Client::with_credentials`]: super::Client::with_credentials
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Credentials {
    /// The value of the `Authorization` header, marked as sensitive.
    pub(crate) authorization: Option<HeaderValue>,
    tls: Option<Arc<Mutex<TrustedAuthorities>>>,
}

/// The TLS settings for a set of authorities.
struct TrustedAuthorities {
    config: Arc<rustls::ClientConfig>,
    /// The source of `config`, if its changes take effect.
    watched: Option<PemFile>,
}

impl TrustedAuthorities {
    /// Reads a watched file again. A missing or damaged one leaves the authorities as they are.
    fn refresh(&mut self) -> Arc<rustls::ClientConfig> {
        // A second read of a pipe could block for ever.
        if let Some(old) = self.watched.as_mut().filter(|it| it.path.is_file())
            && let Ok(new) = PemFile::read(&old.path)
            && new != *old
            && let Ok(roots) = new.roots()
        {
            self.config = tls::api_client(roots);
            *old = new;
        }
        Arc::clone(&self.config)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("has_token", &self.authorization.is_some())
            .field("has_ca", &self.tls.is_some())
            .finish()
    }
}

impl Credentials {
    /// Sends this token with every request. Surrounding white space is ignored.
    ///
    /// # Errors
    ///
    /// [`CallError::Invalid`] unless it is one line of 1 to 4,096 printable ASCII characters.
    pub fn token(self, token: &str) -> Result<Credentials, CallError> {
        let token = token.trim_start_matches('\u{feff}').trim();
        let is_valid = (1..=TOKEN_BYTES_MAX).contains(&token.len()) && token.is_ascii();
        let header = HeaderValue::try_from(format!("Bearer {token}")).ok().filter(|_| is_valid);
        let mut header = header.ok_or_else(|| {
            let rule = format!("one line of 1 to {TOKEN_BYTES_MAX} printable ASCII characters");
            CallError::Invalid(format!("a token must be {rule} (not UTF-16)"))
        })?;
        header.set_sensitive(true);
        Ok(Credentials { authorization: Some(header), ..self })
    }

    /// Reads the token from a file, once.
    ///
    /// # Errors
    ///
    /// [`CallError::Invalid`] if the file cannot be read or holds no [token](Credentials::token).
    pub fn token_file(self, path: impl AsRef<Path>) -> Result<Credentials, CallError> {
        let name = path.as_ref().to_string_lossy();
        // A token that was given in place of its file must not reach a log.
        let is_in_a_folder = path.as_ref().parent().is_some_and(Path::is_dir);
        let may_be_token = name.starts_with("hft_") || (name.len() >= 32 && !is_in_a_folder);
        let name = if may_be_token { "(pass a path, not the token)" } else { &name };
        let invalid = |cause: String| CallError::Invalid(format!("token file {name}: {cause}"));
        let mut bytes = Vec::new();
        std::fs::File::open(&path)
            .and_then(|file| file.take(2 * TOKEN_BYTES_MAX as u64).read_to_end(&mut bytes))
            .map_err(|error| invalid(error.to_string()))?;
        self.token(&String::from_utf8_lossy(&bytes)).map_err(|error| invalid(error.to_string()))
    }

    /// Trusts only the authorities in this PEM text, instead of the system's.
    ///
    /// # Errors
    ///
    /// [`CallError::Invalid`] if the text holds no certificate, or a damaged one.
    pub fn ca_pem(self, pem: &str) -> Result<Credentials, CallError> {
        self.trust(Ok(PemFile::new("the CA", pem)), false)
    }

    /// Trusts only the authorities in this PEM file of at most 1 MiB, which is read once.
    ///
    /// # Errors
    ///
    /// [`CallError::Invalid`] if the file cannot be read, or as [`Credentials::ca_pem`].
    pub fn ca_file(self, path: impl AsRef<Path>) -> Result<Credentials, CallError> {
        self.trust(PemFile::read(path.as_ref()), false)
    }

    /// As [`Credentials::ca_file`], but reads the file again for each new connection, so that a
    /// job outlasts a change of the CA.
    #[doc(hidden)]
    pub fn watched_ca_file(self, path: impl AsRef<Path>) -> Result<Credentials, CallError> {
        self.trust(PemFile::read(path.as_ref()), true)
    }

    fn trust(
        self,
        file: Result<PemFile, TlsError>,
        is_watched: bool,
    ) -> Result<Credentials, CallError> {
        let read = file.and_then(|file| Ok((tls::api_client(file.roots()?), file)));
        let (config, file) = read.map_err(|error| CallError::Invalid(error.to_string()))?;
        let trusted = TrustedAuthorities { config, watched: is_watched.then_some(file) };
        Ok(Credentials { tls: Some(Arc::new(Mutex::new(trusted))), ..self })
    }

    /// Returns the value of the `Authorization` header.
    #[doc(hidden)]
    pub fn authorization(&self) -> Option<&HeaderValue> {
        self.authorization.as_ref()
    }

    /// Returns the TLS settings. The system's authorities are loaded on first use.
    #[doc(hidden)]
    pub fn tls(&self) -> Arc<rustls::ClientConfig> {
        static SYSTEM: LazyLock<Arc<rustls::ClientConfig>> =
            LazyLock::new(|| tls::api_client(SYSTEM_ROOTS.clone()));
        self.tls.as_ref().map_or_else(|| Arc::clone(&SYSTEM), |trusted| trusted.lock().refresh())
    }

    /// Returns whether the system has any authority. The first call blocks while it loads them.
    #[doc(hidden)]
    pub fn system_has_authorities() -> bool {
        !SYSTEM_ROOTS.is_empty()
    }
}

static SYSTEM_ROOTS: LazyLock<rustls::RootCertStore> = LazyLock::new(|| {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
});

#[cfg(not(feature = "sim"))]
#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;
    use http::header::{AUTHORIZATION, LOCATION};

    use super::*;
    use crate::client::{Client, ClientConfig, Failure, Incoming, Outgoing, Transport};
    use crate::runtime::Instant;

    /// Records requests. Node `a` redirects to `http://b:1`, and node `c` requires TLS.
    #[derive(Default)]
    struct FakeNodes(Mutex<Vec<(String, bool)>>);

    const TLS_REQUIRED: &str =
        r#"{"type":"/problems/tls-required","status":403,"retry_same_key":false}"#;

    impl Transport for FakeNodes {
        fn send(
            &self,
            request: Outgoing,
            _: Instant,
        ) -> BoxFuture<'static, Result<Incoming, Failure>> {
            assert!(!format!("{request:?}").contains("secret"));
            let (status, body) = match request.node.as_str() {
                "https://a:1" => (307, ""),
                "http://c:1" => (403, TLS_REQUIRED),
                _ => (200, r#"{"item":"x"}"#),
            };
            self.0.lock().push((request.node, request.headers.contains_key(AUTHORIZATION)));
            let headers =
                [(LOCATION, HeaderValue::from_static("http://b:1"))].into_iter().collect();
            let status = http::StatusCode::from_u16(status).unwrap();
            Box::pin(async move { Ok(Incoming { status, headers, body: body.into() }) })
        }
    }

    fn secret() -> Credentials {
        Credentials::default().token("\u{feff}hft_secret\r\n").unwrap()
    }

    /// Makes two calls, and checks where requests went and whether they carried the token.
    async fn assert_requests(url: &str, expected: &[(&str, bool)]) {
        let nodes = Arc::new(FakeNodes::default());
        let client = Client::build(nodes.clone(), ClientConfig::new([url]), secret()).unwrap();
        assert!(!format!("{client:?} {:?}", secret()).contains("secret"));
        for _ in 0..2 {
            client.get("/v1/items/x").await.ok();
        }
        let sent = nodes.0.lock();
        assert_eq!(sent.iter().map(|(to, token)| (&**to, *token)).collect::<Vec<_>>(), expected);
    }

    #[tokio::test]
    async fn token_given_for_https_never_goes_out_by_http() {
        let (a, b) = (("https://a:1", true), ("https://b:1", true));
        assert_requests("https://a:1", &[a, b, b]).await;
        let mixed = ClientConfig::new(["https://a:1", "http://b:1"]);
        assert!(Client::with_credentials(mixed, secret()).is_err());
    }

    #[tokio::test]
    async fn token_is_withheld_from_a_plain_url_whose_node_requires_tls() {
        let (b, c) = ("http://b:1", "http://c:1");
        assert_requests(c, &[(c, false), (c, false)]).await;
        assert_requests(b, &[(b, false), (b, true), (b, true)]).await;
    }

    #[test]
    fn invalid_token_is_refused_without_being_quoted() {
        for token in ["", "secret\nmore", "secret\u{e9}", &"secret".repeat(1_000)] {
            assert!(!secret().token(token).unwrap_err().to_string().contains("secret"));
        }
        for token in ["hft_secret".to_owned(), "hfo_secret".repeat(5), "secret+/".repeat(5)] {
            assert!(!secret().token_file(token).unwrap_err().to_string().contains("secret"));
        }
    }
}

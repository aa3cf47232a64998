//! The global flags `--token-file` and `--ca`.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use clap::Args;
use holdfast_client::{CallError, Client, ClientConfig, Credentials, is_https};

use super::output::advice::shell_quote;

#[derive(Debug, Clone, Default, Args)]
pub(super) struct CredentialArgs {
    /// A file with the bearer token to send, such as a node's `operator-token`. An empty name sends
    /// none.
    #[arg(
        long,
        global = true,
        env = "HOLDFAST_TOKEN_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    pub(super) token_file: Option<PathBuf>,
    /// The authorities that https trusts: a PEM file, or `system` for those of this machine. With
    /// this flag, members that a command discovers are contacted by https.
    #[arg(long, global = true, env = "HOLDFAST_CA", value_name = "FILE")]
    pub(super) ca: Option<PathBuf>,
    /// All clients share this, because the files may be pipes. Empty until a verb needs them.
    #[arg(skip)]
    loaded: Arc<OnceLock<Result<Credentials, CallError>>>,
}

impl CredentialArgs {
    pub(super) fn new(token_file: Option<PathBuf>, ca: Option<PathBuf>) -> CredentialArgs {
        CredentialArgs { token_file, ca, loaded: Arc::default() }
    }

    /// Returns the credentials for calling `urls`.
    pub(super) fn load(&self, urls: &[String]) -> Result<Credentials, CallError> {
        if let Some(url) = urls.iter().find(|url| self.ca.is_none() && is_https(url)) {
            return Err(CallError::Invalid(format!(
                "{url:?} needs a CA to trust: pass --ca FILE, or --ca system for the authorities \
                 of this machine, or set HOLDFAST_CA"
            )));
        }
        self.loaded.get_or_init(|| self.read()).clone()
    }

    fn read(&self) -> Result<Credentials, CallError> {
        let mut credentials = Credentials::default();
        match self.ca.as_deref() {
            // Loading the system's authorities blocks, and must not use up a request's time.
            Some(file) if file == Path::new("system") => drop(credentials.tls()),
            Some(file) => credentials = credentials.watched_ca_file(file)?,
            None => {}
        }
        match &self.token_file {
            Some(file) => credentials.token_file(file),
            None => Ok(credentials),
        }
    }

    /// Returns a client. If `given`, the value of `--url`, has https, the token is for https only.
    pub(super) fn client(
        &self,
        given: &[String],
        config: ClientConfig,
    ) -> Result<Client, CallError> {
        if self.token_file.is_some()
            && self.ca.is_some()
            && given.iter().any(|url| is_https(url))
            && let Some(url) = config.nodes.iter().find(|url| !is_https(url))
        {
            return Err(CallError::Invalid(format!(
                "--url is https, so the token is not sent to {url:?}: write https://"
            )));
        }
        let credentials = self.load(&config.nodes)?;
        Client::with_credentials(config, credentials)
    }

    /// Adapts the `http` URLs that a command derives from members' addresses.
    pub(super) fn with_scheme(&self, text: &str) -> String {
        if self.ca.is_some() { text.replace("http://", "https://") } else { text.to_owned() }
    }

    /// Adapts the URLs in a remedy, and gives its `curl` these credentials.
    pub(super) fn secure_advice(&self, text: &str) -> String {
        let quoted = |file: &Path| shell_quote(&file.to_string_lossy());
        let mut curl = "curl ".to_owned();
        if let Some(file) = self.ca.as_deref().filter(|file| *file != Path::new("system")) {
            curl += &format!("--cacert {} ", quoted(file));
        }
        if let Some(file) = &self.token_file {
            curl += &format!("--oauth2-bearer \"$(cat {})\" ", quoted(file));
        }
        self.with_scheme(text).replace("curl ", &curl)
    }

    pub(super) fn url_of(&self, address: impl std::fmt::Display) -> String {
        self.with_scheme(&format!("http://{address}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advised_curl_gets_the_scheme_the_ca_and_the_token() {
        let plain = "curl http://n1:1/readyz";
        assert_eq!(CredentialArgs::default().secure_advice(plain), plain);
        let secured = CredentialArgs::new(Some("token".into()), Some("ca.pem".into()));
        let expected = r#"curl --cacert ca.pem --oauth2-bearer "$(cat token)" https://n1:1/readyz"#;
        assert_eq!(secured.secure_advice(plain), expected);
    }
}

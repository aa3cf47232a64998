//! `--tls` and `--token`: throwaway certificates and tokens for the local cluster.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;

use holdfast_client::{Client, Credentials, is_https};
use holdfast_server::tls::authority::{self, CA_CERT, NODE_CERT, NODE_KEY};
use http::Method;
use serde_json::json;

use super::{Bench, Workload};
use crate::credentials::CredentialArgs;
use crate::json::JsonFields;
use crate::tls::valid_for;
use crate::{CliError, GlobalArgs};

/// A private temporary directory, removed on drop.
pub(super) struct SecretsDir(PathBuf);

impl Drop for SecretsDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Creates the secrets of a local cluster, and configures its nodes and this process to use them.
/// For a remote cluster, sets the two flags to match the global ones.
pub(super) fn prepare(
    bench: &mut Bench,
    global: &mut GlobalArgs,
) -> Result<Option<SecretsDir>, CliError> {
    if bench.mode == Workload::Empty && (bench.tls || bench.token) {
        return Err(CliError::Usage("the empty handler has neither TLS nor tokens".into()));
    }
    if bench.cluster.is_none() {
        let tls = global.url.iter().any(|url| is_https(url));
        let token = global.credentials.token_file.is_some();
        if (bench.tls && !tls) || (bench.token && !token) {
            let rule = "without --cluster, --tls needs an https --url and --token a --token-file";
            return Err(CliError::Usage(rule.into()));
        }
        (bench.tls, bench.token) = (tls, token);
        return Ok(None);
    }
    let dir = std::env::temp_dir().join(format!("holdfast-keys-{:08x}", rand::random::<u32>()));
    let token_file = bench.token.then(|| dir.join("operator-token"));
    global.credentials = CredentialArgs::new(token_file, bench.tls.then(|| dir.join(CA_CERT)));
    if !bench.tls && !bench.token {
        return Ok(None);
    }
    fs::DirBuilder::new().mode(0o700).create(&dir).map_err(|error| CliError::file(&dir, error))?;
    let secrets = SecretsDir(dir.clone());
    // Inserted in front, so that `--set` wins.
    let mut set = |key: &str, value: &str| bench.set.insert(0, (key.to_owned(), value.to_owned()));
    if let Some(ca) = &global.credentials.ca {
        authority::create(&dir, valid_for(365))?;
        authority::issue(&dir, &["127.0.0.1".to_owned()], valid_for(365), &dir)?;
        for port in ["http", "peer"] {
            set(&format!("{port}.tls_cert"), &dir.join(NODE_CERT).to_string_lossy());
            set(&format!("{port}.tls_key"), &dir.join(NODE_KEY).to_string_lossy());
        }
        set("peer.tls_ca", &ca.to_string_lossy());
        set("http.plain", "nobody");
    }
    if let Some(path) = &global.credentials.token_file {
        let mut file = fs::File::options().write(true).create_new(true).mode(0o600).open(path)?;
        writeln!(file, "{:032x}", rand::random::<u128>())?;
        set("access.operator_token_file", &path.to_string_lossy());
        set("access.mode", "required");
    }
    Ok(Some(secrets))
}

/// Returns the credentials of the load. On a local cluster, `operator` creates a `sell` token.
pub(super) async fn seller(
    bench: &Bench,
    global: &GlobalArgs,
    operator: &Client,
) -> Result<Credentials, CliError> {
    let credentials = global.credentials.load(&[])?;
    if !bench.token || bench.cluster.is_none() {
        return Ok(credentials);
    }
    let tenant = global.tenant.as_deref().unwrap_or("default");
    let body = json!({"name": "bench", "tenant": tenant, "scopes": ["sell"]});
    let created =
        operator.send(Method::POST, "/admin/v1/tokens", Some(&body), None, operator.deadline());
    Ok(credentials.token(created.await?.body.text("token"))?)
}

//! `--tls` and `--token`: throwaway certificates and tokens for the local cluster.

use holdfast_client::{Client, Credentials, is_https};
use holdfast_server::tls::authority::{self, CA_CERT, NODE_CERT, NODE_KEY};
use holdfast_server::whole_file::write_whole;
use http::Method;
use serde_json::json;
use tempfile::TempDir;

use super::{Bench, Workload};
use crate::credentials::CredentialArgs;
use crate::json::JsonFields;
use crate::tls::valid_for;
use crate::{CliError, GlobalArgs, paths};

/// Creates the secrets of a local cluster, and configures its nodes and this process to use them.
/// For a remote cluster, sets the two flags to match the global ones.
pub(super) fn prepare(
    bench: &mut Bench,
    global: &mut GlobalArgs,
) -> Result<Option<TempDir>, CliError> {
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
        bench.tls = tls;
        bench.token = token;
        return Ok(None);
    }
    if !bench.tls && !bench.token {
        global.credentials = CredentialArgs::new(None, None);
        return Ok(None);
    }
    let secrets = paths::temporary_dir("holdfast-keys-")?;
    let dir = secrets.path();
    let token_file = bench.token.then(|| dir.join("operator-token"));
    global.credentials = CredentialArgs::new(token_file, bench.tls.then(|| dir.join(CA_CERT)));
    // Inserted in front, so that `--set` wins.
    let mut set = |key: &str, value: &str| bench.set.insert(0, (key.to_owned(), value.to_owned()));
    if let Some(ca) = &global.credentials.ca {
        authority::create(dir, valid_for(365))?;
        authority::issue(dir, &["127.0.0.1".to_owned()], valid_for(365), dir)?;
        for port in ["http", "peer"] {
            set(&format!("{port}.tls_cert"), &dir.join(NODE_CERT).to_string_lossy());
            set(&format!("{port}.tls_key"), &dir.join(NODE_KEY).to_string_lossy());
        }
        set("peer.tls_ca", &ca.to_string_lossy());
        set("http.plain", "nobody");
    }
    if let Some(path) = &global.credentials.token_file {
        write_whole(path, format!("{:032x}\n", rand::random::<u128>()).as_bytes(), 0o600)?;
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

//! `holdfast token`: creates, lists, revokes and resumes bearer tokens.

use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use holdfast_client::{CallError, path_segment};
use holdfast_ledger::cluster::access::Scopes;
use holdfast_server::access::secret;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::access::report_change;
use super::output::format::{listed, or_blank};
use super::output::{lost_output, stdout, table};
use super::request::send;
use super::response::decode;
use super::{CliError, GlobalArgs};

const TOKENS: &str = "/admin/v1/tokens";

#[derive(Debug, Subcommand)]
pub(super) enum TokenVerb {
    /// Create a token and print it. It cannot be shown again.
    #[command(after_help = "Examples:
  holdfast token create --tenant shop --scope sell --name till --days 365 > till.token
  holdfast token create --all-tenants --scope read --name prometheus")]
    Create(NewToken),
    /// List the tokens, without their secrets.
    #[command(after_help = "Example:
  holdfast token list")]
    List,
    /// Revoke a token permanently. Within 10 s no node accepts a change with it.
    #[command(after_help = "Example:
  holdfast token revoke 7k2m9q4x1c")]
    Revoke {
        /// The token's id, or the whole token.
        id: String,
    },
    /// Activate a token that `holdfast recover` or `holdfast restore` suspended.
    #[command(after_help = "Example:
  holdfast token resume 7k2m9q4x1c")]
    Resume {
        /// The token's id.
        id: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct NewToken {
    /// The token's purpose, for `token list`.
    #[arg(long)]
    name: String,
    /// Scopes, separated by commas. Every token has `read`; `operate` and `backup` need
    /// --all-tenants.
    #[arg(long, required = true, value_delimiter = ',',
        value_parser = PossibleValuesParser::new(Scopes::ALL.names()))]
    scope: Vec<String>,
    /// Let the token act for every tenant, instead of one --tenant.
    #[arg(long)]
    all_tenants: bool,
    /// The token's lifetime in days. Default: unlimited.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=3_660))]
    days: Option<u64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct TokenView {
    id: String,
    name: String,
    /// `None` for all tenants.
    tenant: Option<String>,
    scopes: Vec<String>,
    state: String,
    created_by: String,
    expires_at: Option<String>,
    /// Only a new token has this member and the next.
    token: String,
    pending_nodes: Vec<u64>,
}

impl TokenVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let (given, method, tail, done) = match self {
            TokenVerb::Create(new) => return new.create(&global).await,
            TokenVerb::List => return list(&global).await,
            TokenVerb::Revoke { id } => (id, Method::DELETE, "", "revoked"),
            TokenVerb::Resume { id } => (id, Method::POST, "/resume", "active"),
        };
        let id = secret::split(given.trim()).map_or(given.trim(), |(id, _)| id);
        // Other text may be a secret, which must not reach a URL.
        if id.len() != secret::ID_CHARS {
            return Err(CliError::Usage("that is not an id from `holdfast token list`".to_owned()));
        }
        let path = format!("{TOKENS}/{}{tail}", path_segment(id));
        let change = send(&global.client()?, method, &path, None).await?;
        report_change(global.console(), &change, &format!("token {id} is {done}"))
    }
}

/// Activates every suspended token that has not expired, or with `--tenant` those of that tenant.
pub(super) async fn resume_all(global: &GlobalArgs) -> Result<(), CliError> {
    let client = global.client()?;
    let is_chosen = |it: &&TokenView| global.tenant.is_none() || it.tenant == global.tenant;
    let tokens: Vec<TokenView> = decode(&client.get(TOKENS).await?.body["tokens"])?;
    for token in tokens.iter().filter(is_chosen) {
        if token.state == "suspended" {
            let id = token.id.as_str();
            let name = token.name.as_str();
            let path = format!("{TOKENS}/{}/resume", path_segment(id));
            let change = send(&client, Method::POST, &path, None).await?;
            report_change(global.console(), &change, &format!("token {id} {name:?} is active"))?;
        }
    }
    Ok(())
}

async fn list(global: &GlobalArgs) -> Result<(), CliError> {
    let response = global.client()?.get(TOKENS).await?.body;
    let tokens: Vec<TokenView> = decode(&response["tokens"])?;
    let mut rows = table(&["id", "name", "tenant", "scopes", "state", "created_by", "expires_at"]);
    for TokenView { id, name, tenant, scopes, state, created_by, expires_at, .. } in tokens {
        let tenant = tenant.unwrap_or_else(|| "(all)".to_owned());
        rows.add_row([id, name, tenant, listed(scopes), state, created_by, or_blank(expires_at)]);
    }
    global.console().data(&response, || rows);
    Ok(())
}

impl NewToken {
    async fn create(self, global: &GlobalArgs) -> Result<(), CliError> {
        if self.all_tenants == global.tenant.is_some() {
            let message = "give either --tenant NAME (or HOLDFAST_TENANT) or --all-tenants. \
                           Callers that name no tenant use the tenant `default`";
            return Err(CliError::Usage(message.to_owned()));
        }
        let client = global.client()?;
        let console = global.console();
        stdout::keep_private("the token")?;
        let body = json!({
            "name": self.name,
            "scopes": self.scope,
            "tenant": global.tenant,
            "all_tenants": self.all_tenants,
            "valid_ms": self.days.map(|days| days * 86_400_000),
        });
        let sent = client.send_once(Method::POST, TOKENS, Some(&body), client.deadline()).await;
        if let Err(unknown @ CallError::Unknown { .. }) = &sent {
            return Err(CliError::Unavailable(format!(
                "{unknown}\nIf `holdfast token list` shows the token, revoke it. Then try again"
            )));
        }
        let response = sent?.body;
        let created: TokenView = decode(&response)?;
        console.report(&response, || created.token.clone());
        if let Some(error) = lost_output() {
            let id = created.id;
            return Err(CliError::Attention(format!(
                "token {id} was created, but could not be written: stdout: {error}\nIt cannot be \
                 shown again: run `holdfast token revoke {id}`, and create another"
            )));
        }
        console.message(&format!("created token {}; it cannot be shown again", created.id));
        if !created.pending_nodes.is_empty() {
            console.message(&format!("not yet known to node {}", listed(&created.pending_nodes)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<TokenView>("CreatedToken");
    }
}

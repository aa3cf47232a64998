//! `holdfast tenant`: lists, limits, exports and deletes tenants.

mod export;
mod removal;

use clap::{Args, Subcommand};
use holdfast_client::{CallError, Client, path_segment};
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::access::report_change;
use super::output::{list_in, present, rows};
use super::request::{fetch_as, send};
use super::response::decode;
use super::{CliError, GlobalArgs};

const TENANTS: &str = "/admin/v1/tenants";
const LIMITS: [&str; 4] =
    ["calls_per_second", "buyer_attempts_per_minute", "holds", "hide_positions"];

#[derive(Debug, Subcommand)]
pub(super) enum TenantVerb {
    /// Change a tenant's limits. Omitted limits stay as they are, and 0 removes one.
    #[command(after_help = "Examples:
  holdfast tenant set shop --calls-per-second 5000 --buyer-attempts-per-minute 30 --holds 5000000
  holdfast tenant set shop --holds 0 --hide-positions=false")]
    Set {
        /// The tenant.
        name: String,
        #[command(flatten)]
        limits: LimitArgs,
    },
    /// List every tenant, with its items, its held and sold units, and its limits.
    #[command(after_help = "Example:
  holdfast tenant list")]
    List,
    /// Write all that a tenant has into a new directory, as lines of JSON.
    ///
    /// The files are read while the tenant sells. For a final copy, revoke its tokens first.
    /// `tenant.json` is written last, so a directory without it is incomplete.
    #[command(after_help = "Example:
  holdfast tenant export shop --to shop-2027")]
    Export(export::TenantExportArgs),
    /// Delete a tenant with its items, orders, events, tokens and webhooks.
    ///
    /// Every call for its name then answers 403, until `tenant free`. The command needs every node,
    /// and is safe to interrupt and to repeat.
    #[command(after_help = "Examples:
  holdfast tenant delete shop
  holdfast tenant delete shop --erase-sales --yes")]
    Delete(removal::TenantDeleteArgs),
    /// Let the name of a deleted tenant be used again.
    ///
    /// Wait until no payment callback can come for the old tenant. It would find no order, and the
    /// shop would refund one that has shipped.
    #[command(after_help = "Example:
  holdfast tenant free shop")]
    Free(removal::TenantFreeArgs),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(super) struct LimitArgs {
    /// Calls per second on each node. A quarter is kept for finishing holds.
    #[arg(long, value_name = "N")]
    calls_per_second: Option<u64>,
    /// Placements per minute for each buyer and item.
    #[arg(long, value_name = "N")]
    buyer_attempts_per_minute: Option<u64>,
    /// Remembered holds per shard, including ended ones.
    #[arg(long, value_name = "N")]
    holds: Option<u64>,
    /// Leave log positions out of responses: they count all tenants' changes.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true")]
    hide_positions: Option<bool>,
}

/// A tenant, or the caller in `GET /v1/self`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TenantWithLimits {
    pub(super) tenant: String,
    pub(super) limits: TenantLimitsView,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TenantLimitsView {
    pub(super) calls_per_second: Option<u64>,
    buyer_attempts_per_minute: Option<u64>,
    holds: Option<u64>,
    hide_positions: Option<bool>,
}

/// Returns the tenant that the credentials act for.
pub(super) async fn tenant_of(client: &Client) -> Result<String, CallError> {
    Ok(fetch_as::<TenantWithLimits>(client, "/v1/self").await?.tenant)
}

/// Returns the words for the tenant that a command acts for. Only a token's tenant needs a request.
pub(super) async fn describe_own(global: &GlobalArgs) -> String {
    let name = match (&global.tenant, &global.credentials.token_file) {
        (Some(name), _) => Some(name.clone()),
        (None, None) => Some("default".to_owned()),
        (None, Some(_)) => async { tenant_of(&global.client().ok()?).await.ok() }.await,
    };
    name.map_or_else(|| "the token's tenant".to_owned(), |name| format!("tenant {name:?}"))
}

/// Fails with `error`, which names the searched tenant if something was not found.
pub(super) async fn name_in(mut error: CliError, global: &GlobalArgs) -> Result<(), CliError> {
    if let CliError::Refused(problem) = &mut error
        && problem.slug == "not-found"
    {
        let own = describe_own(global).await;
        problem.detail += &format!(" The command searched {own}; --tenant names another.");
    }
    Err(error)
}

impl LimitArgs {
    fn applied_to(self, old: TenantLimitsView) -> TenantLimitsView {
        let limit = |given: Option<u64>, old: Option<u64>| given.or(old).filter(|n| *n > 0);
        TenantLimitsView {
            calls_per_second: limit(self.calls_per_second, old.calls_per_second),
            buyer_attempts_per_minute: limit(
                self.buyer_attempts_per_minute,
                old.buyer_attempts_per_minute,
            ),
            holds: limit(self.holds, old.holds),
            hide_positions: self.hide_positions.or(old.hide_positions),
        }
    }
}

impl TenantVerb {
    /// Returns whether the verb may take long or ask a question, and shows its own progress.
    pub(super) fn shows_progress(&self) -> bool {
        !matches!(self, TenantVerb::Set { .. } | TenantVerb::List)
    }

    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        match self {
            TenantVerb::List => {
                let response = client.get(TENANTS).await?.body;
                let tenants = tenant_table(list_in(&response));
                console.data(&response, || tenants);
            }
            TenantVerb::Export(args) => Box::pin(args.run(&global)).await?,
            TenantVerb::Delete(args) => Box::pin(args.run(&global)).await?,
            TenantVerb::Free(args) => args.run(&client, console).await?,
            TenantVerb::Set { name, limits } => {
                let path = tenant_path(&name);
                let old: TenantWithLimits = decode(&client.get(&path).await?.body)?;
                let body = json!(limits.applied_to(old.limits));
                let change = send(&client, Method::PUT, &path, Some(&body)).await?;
                report_change(console, &change, &format!("the limits of {name} are set"))?;
            }
        }
        Ok(())
    }
}

fn tenant_path(name: &str) -> String {
    format!("{TENANTS}/{}", path_segment(name))
}

/// Shows the state and each limit only if some tenant has one.
fn tenant_table(tenants: &[Value]) -> comfy_table::Table {
    let flatten = |tenant: &Value| {
        let mut row = tenant.clone();
        for limit in LIMITS {
            row[limit] = json!(tenant["limits"].get(limit).filter(|it| **it != false));
        }
        row["state"] = json!(tenant.get("state").filter(|state| *state != "open"));
        row
    };
    let list = Vec::from_iter(tenants.iter().map(flatten));
    let mut columns = vec!["tenant"];
    columns.extend(present(&list, &["state", "items", "held", "sold", "to_ship"]));
    columns.extend(present(&list, &LIMITS));
    rows(&list, &columns)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<TenantWithLimits>("Tenant");
        assert_documented::<TenantWithLimits>("Caller");
    }
}

//! `holdfast tenant`: sets and lists tenants' limits.

use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;

use super::access::report_change;
use super::json::JsonFields;
use super::output::{cell, table};
use super::request::send;
use super::{CliError, GlobalArgs};
use crate::client::path_segment;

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
    /// List the tenants that have limits or a token.
    #[command(after_help = "Example:
  holdfast tenant list")]
    List,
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

impl TenantVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let (client, console) = (global.client()?, global.console());
        match self {
            TenantVerb::List => {
                let response = client.get(TENANTS).await?.body;
                let mut tenants = table(&[&["tenant"], &LIMITS[..]].concat());
                for one in response.list("tenants") {
                    let limits = LIMITS.iter().map(|limit| &one["limits"][limit]);
                    tenants.add_row([&one["tenant"]].into_iter().chain(limits).map(cell));
                }
                console.data(&response, || tenants);
            }
            TenantVerb::Set { name, limits } => {
                let path = format!("{TENANTS}/{}", path_segment(&name));
                let (old, mut body) = (client.get(&path).await?.body, json!({}));
                let counts =
                    [limits.calls_per_second, limits.buyer_attempts_per_minute, limits.holds];
                let counts = counts.map(|given| given.map(|n| json!((n > 0).then_some(n))));
                let given = counts.into_iter().chain([limits.hide_positions.map(Into::into)]);
                for (limit, given) in LIMITS.into_iter().zip(given) {
                    body[limit] = given.unwrap_or_else(|| old["limits"][limit].clone());
                }
                let change = send(&client, Method::PUT, &path, Some(&body)).await?;
                report_change(console, &change, &format!("the limits of {name} are set"));
            }
        }
        Ok(())
    }
}

//! `holdfast cluster limits`: shows and changes the items of a shard and the retention of sales.

use clap::{ArgGroup, Args};
use comfy_table::Table;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::cli::json::without_nulls;
use crate::cli::output::format::{bar, exact_span, grouped, listed};
use crate::cli::output::{prompt, table};
use crate::cli::parse::any_span_ms;
use crate::cli::request::send;
use crate::cli::response::decode;
use crate::cli::{CliError, GlobalArgs};
use crate::server::ledger::capacity::{ITEMS_PER_SHARD_MAX, SOLD_RETENTION_MS_MAX};

const LIMITS: &str = "/admin/v1/limits";
const FORGOTTEN: &str =
    "A forgotten sale cannot be returned, and no longer counts against a buyer's limit";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").multiple(true))]
pub(in crate::cli) struct LimitsArgs {
    /// The most items of each shard. An item takes every node about 1.4 KB.
    #[arg(long, value_name = "N", group = "change",
        value_parser = clap::value_parser!(u64).range(1..=ITEMS_PER_SHARD_MAX))]
    items_per_shard: Option<u64>,
    /// How long a sale is remembered, like 14d. Older sales are forgotten for good.
    #[arg(long, value_name = "TIME", group = "change", value_parser = retention_ms)]
    sold_retention: Option<u64>,
    /// Show the new limits and count the sales that would be forgotten, without changing anything.
    #[arg(long, requires = "change")]
    dry_run: bool,
    /// Do not ask before sales are forgotten.
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct LimitsView {
    items_per_shard: u64,
    sold_retention_ms: u64,
    sales_to_forget: Option<u64>,
    /// The shards that did not confirm a change.
    missing: Vec<u16>,
    shards: Vec<ShardUsageView>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct ShardUsageView {
    shard: u16,
    items: u64,
    items_per_shard: u64,
    items_max: Option<u64>,
    sales: u64,
    sold_retention_ms: u64,
}

impl ShardUsageView {
    fn most(&self) -> u64 {
        self.items_max.unwrap_or(self.items_per_shard)
    }
}

fn retention_ms(text: &str) -> Result<u64, String> {
    let ms = any_span_ms(text).filter(|ms| (1..=SOLD_RETENTION_MS_MAX).contains(ms));
    ms.ok_or_else(|| "must be a time with its unit, like 36h or 365d, up to 3660d".to_owned())
}

impl LimitsArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let (client, console) = (global.client()?, global.console());
        if self.items_per_shard.or(self.sold_retention).is_none() {
            let body = client.get(LIMITS).await?.body;
            let limits: LimitsView = decode(&body)?;
            console.data(&body, || table_of(&limits));
            return check_equal(&limits);
        }
        let change = without_nulls(json!({
            "items_per_shard": self.items_per_shard, "sold_retention_ms": self.sold_retention,
        }));
        let put = async |query| {
            send(&client, Method::PUT, &format!("{LIMITS}{query}"), Some(&change)).await
        };
        let sales = |limits: &LimitsView| grouped(limits.sales_to_forget.unwrap_or(0) as f64);
        if !self.dry_run && !self.yes && prompt::can_prompt(console) {
            let plan: LimitsView = decode(&put("?dry_run=true").await?)?;
            if plan.sales_to_forget.unwrap_or(0) > 0 {
                prompt::confirm(console, &format!("{FORGOTTEN}. Forget {}?", sales(&plan)))?;
            }
        }
        let body = put(if self.dry_run { "?dry_run=true" } else { "" }).await?;
        let limits: LimitsView = decode(&body)?;
        console.data(&body, || table_of(&limits));
        if self.sold_retention.is_some() {
            let verb = if self.dry_run { "would be" } else { "are being" };
            console.message(&format!("sales that {verb} forgotten: {}", sales(&limits)));
        }
        let is_full = |it: &&ShardUsageView| it.items >= it.most();
        let full = Vec::from_iter(limits.shards.iter().filter(is_full).map(|it| &it.shard));
        if !full.is_empty() {
            console.message(&format!(
                "at this limit, these shards refuse new items: {}",
                listed(full)
            ));
        }
        if self.dry_run {
            console.message("nothing was changed");
        }
        match limits.missing.as_slice() {
            [] => Ok(()),
            missing => Err(CliError::Unavailable(format!(
                "these shards did not confirm the change: {}. Run the same command again",
                listed(missing)
            ))),
        }
    }
}

/// Fails if an earlier change has not reached every shard.
fn check_equal(limits: &LimitsView) -> Result<(), CliError> {
    let lowest = (limits.items_per_shard, limits.sold_retention_ms);
    if limits.shards.iter().all(|shard| (shard.items_per_shard, shard.sold_retention_ms) == lowest)
    {
        return Ok(());
    }
    Err(CliError::Attention("the shards have different limits: repeat the last change".to_owned()))
}

fn table_of(limits: &LimitsView) -> Table {
    let mut table = table(&["shard", "items", "of at most", "", "sales", "kept for"]);
    for shard in &limits.shards {
        table.add_row([
            shard.shard.to_string(),
            grouped(shard.items as f64),
            grouped(shard.most() as f64),
            bar(shard.items, shard.most(), 12),
            grouped(shard.sales as f64),
            exact_span(shard.sold_retention_ms),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::response::contract::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<LimitsView>("ClusterLimits");
    }
}

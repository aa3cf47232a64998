//! `holdfast cluster limits`: shows and changes the items of a shard and the retention of sales.

use clap::{ArgGroup, Args};
use comfy_table::Table;
use http::Method;
use serde_json::{Value, json};

use crate::cli::json::{JsonFields, without_nulls};
use crate::cli::output::format::{bar, exact_span, grouped, listed};
use crate::cli::output::{cell, prompt, table};
use crate::cli::parse::any_span_ms;
use crate::cli::request::send;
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

fn retention_ms(text: &str) -> Result<u64, String> {
    let ms = any_span_ms(text).filter(|ms| (1..=SOLD_RETENTION_MS_MAX).contains(ms));
    ms.ok_or_else(|| "must be a time with its unit, like 36h or 365d, up to 3660d".to_owned())
}

impl LimitsArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let (client, console) = (global.client()?, global.console());
        if self.items_per_shard.or(self.sold_retention).is_none() {
            let limits = client.get(LIMITS).await?.body;
            console.data(&limits, || table_of(&limits));
            return check_equal(&limits);
        }
        let change = without_nulls(json!({
            "items_per_shard": self.items_per_shard, "sold_retention_ms": self.sold_retention,
        }));
        let put = async |query| {
            send(&client, Method::PUT, &format!("{LIMITS}{query}"), Some(&change)).await
        };
        let sales = |limits: &Value| grouped(limits.count("sales_to_forget") as f64);
        if !self.dry_run && !self.yes && prompt::can_prompt(console) {
            let plan = put("?dry_run=true").await?;
            if plan.count("sales_to_forget") > 0 {
                prompt::confirm(console, &format!("{FORGOTTEN}. Forget {}?", sales(&plan)))?;
            }
        }
        let limits = put(if self.dry_run { "?dry_run=true" } else { "" }).await?;
        console.data(&limits, || table_of(&limits));
        if self.sold_retention.is_some() {
            let verb = if self.dry_run { "would be" } else { "are being" };
            console.message(&format!("sales that {verb} forgotten: {}", sales(&limits)));
        }
        let is_full = |it: &&Value| it.count("items") >= it.count("items_per_shard");
        let full =
            Vec::from_iter(limits.list("shards").iter().filter(is_full).map(|it| &it["shard"]));
        if !full.is_empty() {
            console.message(&format!(
                "at this limit, these shards refuse new items: {}",
                listed(full)
            ));
        }
        if self.dry_run {
            console.message("nothing was changed");
        }
        match limits.list("missing") {
            [] => Ok(()),
            missing => Err(CliError::Unavailable(format!(
                "these shards did not confirm the change: {}. Run the same command again",
                listed(missing)
            ))),
        }
    }
}

/// Fails if an earlier change has not reached every shard.
fn check_equal(limits: &Value) -> Result<(), CliError> {
    let names = ["items_per_shard", "sold_retention_ms"];
    if limits.list("shards").iter().all(|shard| names.iter().all(|it| shard[it] == limits[it])) {
        return Ok(());
    }
    Err(CliError::Attention("the shards have different limits: repeat the last change".to_owned()))
}

fn table_of(limits: &Value) -> Table {
    let mut table = table(&["shard", "items", "of at most", "", "sales", "kept for"]);
    for shard in limits.list("shards") {
        let figure = |name| grouped(shard.count(name) as f64);
        table.add_row([
            cell(&shard["shard"]),
            figure("items"),
            figure("items_per_shard"),
            bar(shard.count("items"), shard.count("items_per_shard"), 12),
            figure("sales"),
            exact_span(shard.count("sold_retention_ms")),
        ]);
    }
    table
}

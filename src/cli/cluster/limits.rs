//! `holdfast cluster limits`: shows and changes the items of a shard, the retention and history.

use clap::{ArgGroup, Args};
use comfy_table::Table;
use holdfast_ledger::cluster::capacity::{ITEMS_PER_SHARD_MAX, SOLD_RETENTION_MS_MAX};
use holdfast_ledger::shop::history::HISTORY_MS_MAX;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::json::without_nulls;
use crate::output::format::{bar, exact_span, grouped, listed};
use crate::output::{Console, prompt, table};
use crate::parse::any_span_ms;
use crate::request::send;
use crate::response::decode;
use crate::{CliError, GlobalArgs};

const LIMITS: &str = "/admin/v1/limits";
const FORGOTTEN: &str = "A forgotten sale cannot be returned, and its key can buy again";
const KEEPS_EVERY_SALE: &str = "there is no history, so every sale stays in memory, however old. \
    To file old sales, run `holdfast regroup`, or with one shard pass --history 3660d. To forget \
    them, pass --history off";
const SHORTER_HISTORY: &str = "Sales and adjustments that are older than the new history are \
    forgotten for good. Those sales cannot be returned, and `item receive` no longer recognises \
    those delivery notes, so it asks for the --date of new ones";
const OWN_RETENTION: &str = "to prevent that, give such an item its own retention: holdfast item \
                             set ITEM --tenant TENANT --sold-retention 400d";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").multiple(true))]
pub(crate) struct LimitsArgs {
    /// The most items of each shard; in a shop, this times the number of shards. An item takes
    /// every node about 1.7 KB.
    #[arg(long, value_name = "N", group = "change",
        value_parser = clap::value_parser!(u64).range(1..=ITEMS_PER_SHARD_MAX))]
    items_per_shard: Option<u64>,
    /// How long a sale stays in memory, like 14d. Older sales are filed. Without history, a time
    /// below 90d forgets them for good.
    #[arg(long, value_name = "TIME", group = "change", value_parser = retention_ms)]
    sold_retention: Option<u64>,
    /// The age up to which filed sales are kept on disk, like 3660d, or off. Older ones are
    /// forgotten for good.
    #[arg(long, value_name = "TIME", group = "change", value_parser = history_ms)]
    history: Option<u64>,
    /// Show the new limits and their effects on old sales, without changing anything.
    #[arg(long, requires = "change")]
    dry_run: bool,
    /// Do not ask first. A script needs this for a change that forgets anything.
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LimitsView {
    items_per_shard: u64,
    pub(crate) sold_retention_ms: u64,
    pub(crate) history_ms: u64,
    pub(crate) keeps_every_sale: bool,
    sales_to_forget: Option<u64>,
    sales_to_file: Option<u64>,
    filed_to_forget: Option<u64>,
    limited: Option<AffectedItemsView>,
    pub(crate) unshipped: Option<AffectedItemsView>,
    /// The shards that did not confirm a change.
    missing: Vec<u16>,
    shards: Vec<ShardUsageView>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AffectedItemsView {
    items: Vec<String>,
    has_more: bool,
}

impl AffectedItemsView {
    pub(crate) fn text(&self) -> String {
        listed(&self.items) + if self.has_more { " and more" } else { "" }
    }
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
    history_ms: u64,
    filed: u64,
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

fn history_ms(text: &str) -> Result<u64, String> {
    let ms = any_span_ms(text).filter(|ms| (1..=HISTORY_MS_MAX).contains(ms));
    let ms = ms.or((text == "off").then_some(0));
    ms.ok_or_else(|| "must be off, or a time with its unit, like 3660d, up to 36600d".to_owned())
}

impl LimitsView {
    /// Describes the effects of a change on old sales. `verb` is "would be" or "are being".
    fn effects(&self, verb: &str) -> Vec<String> {
        let counts = [
            ("sales", "filed", self.sales_to_file.filter(|_| self.history_ms > 0)),
            ("sales", "forgotten", self.sales_to_forget),
            ("filed rows", "forgotten", self.filed_to_forget.filter(|rows| *rows > 0)),
        ];
        let mut lines = Vec::from_iter(counts.into_iter().filter_map(|(noun, fate, count)| {
            Some(format!("{noun} that {verb} {fate}: {}", grouped(count? as f64)))
        }));
        let time = exact_span(self.sold_retention_ms);
        for (items, effect) in [
            (&self.limited, "sales no longer count against limit_per_buyer"),
            (&self.unshipped, "unshipped sales count as shipped"),
        ] {
            lines.extend(items.iter().map(|it| format!("after {time}, {effect}: {}", it.text())));
        }
        if self.affects_items() {
            lines.push(OWN_RETENTION.to_owned());
        }
        if (1..=self.sold_retention_ms).contains(&self.history_ms) {
            lines.push(format!("nothing is filed unless the history is longer than {time}"));
        }
        lines
    }

    fn affects_items(&self) -> bool {
        self.limited.is_some() || self.unshipped.is_some()
    }

    /// Asks before a change that cannot be undone.
    fn confirm(&self, before: &LimitsView, console: Console) -> Result<(), CliError> {
        let effects = String::from_iter(self.effects("would be").into_iter().map(|it| it + "\n"));
        let is_shorter = self.history_ms < before.history_ms;
        if self.filed_to_forget > Some(0) {
            prompt::confirm(console, &format!("{effects}{SHORTER_HISTORY}. Go on?"))
        } else if let Some(sales @ 1..) = self.sales_to_forget {
            let sales = grouped(sales as f64);
            prompt::confirm(console, &format!("{effects}{FORGOTTEN}. Forget {sales}?"))
        } else if is_shorter {
            prompt::confirm(console, &format!("{effects}{SHORTER_HISTORY}. Go on?"))
        } else if self.affects_items() {
            prompt::confirm(console, &format!("{effects}Shorten the retention?"))
        } else {
            Ok(())
        }
    }
}

impl LimitsArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        if self.items_per_shard.or(self.sold_retention).or(self.history).is_none() {
            let body = client.get(LIMITS).await?.body;
            let limits: LimitsView = decode(&body)?;
            console.data(&body, || table_of(&limits));
            if limits.keeps_every_sale {
                console.message(KEEPS_EVERY_SALE);
            }
            return check_equal(&limits);
        }
        let change = without_nulls(json!({
            "items_per_shard": self.items_per_shard, "sold_retention_ms": self.sold_retention,
            "history_ms": self.history,
        }));
        let put = async |query| {
            send(&client, Method::PUT, &format!("{LIMITS}{query}"), Some(&change)).await
        };
        if !self.dry_run && !self.yes && self.sold_retention.or(self.history).is_some() {
            let plan: LimitsView = decode(&put("?dry_run=true").await?)?;
            plan.confirm(&decode(&client.get(LIMITS).await?.body)?, console)?;
        }
        let body = put(if self.dry_run { "?dry_run=true" } else { "" }).await?;
        let limits: LimitsView = decode(&body)?;
        console.data(&body, || table_of(&limits));
        let verb = if self.dry_run { "would be" } else { "are being" };
        limits.effects(verb).iter().for_each(|line| console.message(line));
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
    let lowest = (limits.items_per_shard, limits.sold_retention_ms, limits.history_ms);
    let of = |it: &ShardUsageView| (it.items_per_shard, it.sold_retention_ms, it.history_ms);
    if limits.shards.iter().all(|shard| of(shard) == lowest) {
        return Ok(());
    }
    Err(CliError::Attention("the shards have different limits: repeat the last change".to_owned()))
}

fn table_of(limits: &LimitsView) -> Table {
    let mut table =
        table(&["shard", "items", "of at most", "", "sales", "kept for", "history", "filed"]);
    for shard in &limits.shards {
        table.add_row([
            shard.shard.to_string(),
            grouped(shard.items as f64),
            grouped(shard.most() as f64),
            bar(shard.items, shard.most(), 12),
            grouped(shard.sales as f64),
            if limits.keeps_every_sale {
                "ever".to_owned()
            } else {
                exact_span(shard.sold_retention_ms)
            },
            if shard.history_ms > 0 { exact_span(shard.history_ms) } else { "off".to_owned() },
            grouped(shard.filed as f64),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::fixtures::assert_documented;

    #[test]
    fn responses_are_read_by_their_documented_members() {
        assert_documented::<LimitsView>("ClusterLimits");
    }
}

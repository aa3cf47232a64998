//! `holdfast item collapse`: shows the plan, collapses a spread item, and follows its stock home.

use std::fmt;

use clap::Args;
use holdfast_client::api::{ItemLayout, LIST_LIMIT_MAX};
use holdfast_client::{Client, path_segment};
use holdfast_ledger::{BucketId, HoldId};
use holdfast_server::runtime::{now, sleep};
use serde_json::Value;

use super::layout::{self, LayoutChart};
use super::mode;
use crate::output::advice::shell_quote;
use crate::output::format::counted;
use crate::output::{Console, escape_controls, list_in, progress, prompt, width};
use crate::request::{next_cursor, repeatable};
use crate::response::decode;
use crate::{CliError, with_wait_notice};

/// The most pages of holds in one state that the plan reads: a few seconds.
const PAGES_MAX: usize = 100;

#[derive(Debug, Args)]
pub(crate) struct CollapseArgs {
    /// The item's id.
    item: String,
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask. A script needs this.
    #[arg(long, short)]
    yes: bool,
}

impl CollapseArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        let item = &self.item;
        let before = with_wait_notice(console, Box::pin(LayoutChart::read(client, item))).await?;
        let is_sole = before.layout.buckets.len() == 1;
        if is_sole {
            console.message(&format!("{item:?} has only one bucket: nothing was changed"));
        } else if before.is_collapsed {
            console.message(&format!("{item:?} is collapsed already"));
        } else {
            let unpaid =
                with_wait_notice(console, Box::pin(UnpaidHolds::count(client, item))).await?;
            console.message(&escape_controls(&plan(&before.layout, unpaid)));
        }
        if is_sole || self.dry_run {
            before.print(console);
            return Ok(());
        }
        if !before.is_collapsed {
            console.message(&width::fit(before.table(), width::of_terminal()));
            if !self.yes {
                prompt::confirm(console, &format!("Collapse {item:?}?"))?;
            }
        }
        let body = repeatable(Box::pin(collapse(client, item, &before.layout))).await??;
        let after = LayoutChart { layout: decode(&body)?, body, is_collapsed: true };
        console.message("All shards have the collapse, and the free stock is in bucket 0.");
        after.print(console);
        Ok(())
    }
}

/// Names the limits of an item that has several buckets.
pub(super) fn spread_note(item: &str, is_on_one_shard: bool) -> String {
    let limits = if is_on_one_shard {
        "an item with several regions cannot have a waiting list."
    } else {
        "a spread item cannot be counted or have a waiting list. An order with it has at most 32 \
         lines, and cannot be edited or confirmed late, and no change or exchange can add it, \
         unless its regions are local."
    };
    format!(
        "{limits} After the sale, `holdfast item collapse {}` ends these limits",
        shell_quote(item)
    )
}

fn plan(layout: &ItemLayout, unpaid: UnpaidHolds) -> String {
    let held: u64 = layout.buckets.iter().filter(|it| it.id != 0).map(|it| it.held).sum();
    let floors = layout.regions.iter().filter(|(_, region)| region.floor > 0);
    let floors = Vec::from_iter(floors.map(|(name, region)| format!("{name}={}", region.floor)));
    let floors = match floors.is_empty() {
        true => String::new(),
        false => format!("- These floors end: {}.\n", floors.join(", ")),
    };
    format!(
        "Collapsing {:?}:\n\
         - Bucket 0 takes all new holds. The others become dormant, and send it their free units \
         ({} now).\n\
         - Their held units ({held} now) can be paid in time, but not edited or confirmed late.\n\
         - That affects {unpaid}, whose late payment must be refunded.\n\
         - Their sales cannot be exchanged by themselves, so an early ticket cannot be passed on \
         to another buyer.\n{floors}\
         - This is final: the item cannot be spread again.",
        layout.item,
        units_away(layout)
    )
}

/// The single holds outside bucket 0 that a buyer could still pay.
#[derive(Debug, Clone, Copy, Default)]
struct UnpaidHolds {
    held: usize,
    expired: usize,
    /// Whether the item has more holds than were read.
    is_partial: bool,
}

impl UnpaidHolds {
    async fn count(client: &Client, item: &str) -> Result<UnpaidHolds, CliError> {
        let mut unpaid = UnpaidHolds::default();
        unpaid.held = unpaid.count_state(client, item, "held").await?;
        unpaid.expired = unpaid.count_state(client, item, "expired").await?;
        Ok(unpaid)
    }

    async fn count_state(
        &mut self,
        client: &Client,
        item: &str,
        state: &str,
    ) -> Result<usize, CliError> {
        let mut count = 0;
        let mut cursor = String::new();
        for _ in 0..PAGES_MAX {
            let query = format!("item={}&state={state}&limit={LIST_LIMIT_MAX}", path_segment(item));
            let page = client.get(&format!("/v1/holds?{query}{cursor}")).await?.body;
            count += list_in(&page).iter().filter(|hold| is_single_elsewhere(hold)).count();
            let Some(next) = next_cursor(&page) else { return Ok(count) };
            cursor = format!("&cursor={}", path_segment(next));
        }
        self.is_partial = true;
        Ok(count)
    }
}

impl fmt::Display for UnpaidHolds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let UnpaidHolds { held, expired, is_partial } = *self;
        let least = if is_partial { "at least " } else { "" };
        let all = counted(held + expired, "unpaid single hold");
        write!(f, "{least}{all} ({held} held, {expired} expired)")
    }
}

/// Returns whether a listed hold is neither a cart nor a line, and is in another bucket than 0.
fn is_single_elsewhere(hold: &Value) -> bool {
    let id = hold["id"].as_str().and_then(|id| id.parse::<HoldId>().ok());
    id.is_some_and(|id| id.bucket != BucketId(0))
        && hold["cart"].is_null()
        && hold["lines"].is_null()
}

/// Returns the free units that have not reached bucket 0.
fn units_away(layout: &ItemLayout) -> u64 {
    let dormant = layout.buckets.iter().filter(|bucket| bucket.id != 0);
    // A donor counts its units until their arrival is acknowledged.
    let sent = dormant.clone().map(|bucket| bucket.in_transit).fold(0, u64::saturating_add);
    dormant.map(|bucket| bucket.available).fold(sent.max(layout.in_transit), u64::saturating_add)
}

/// Returns the layout once the free stock is home. The timeout restarts whenever stock arrives.
async fn collapse(client: &Client, item: &str, before: &ItemLayout) -> Result<Value, CliError> {
    let spinner = progress::spinner("telling the item's shards");
    mode::set(client, item, "/collapse").await?;
    spinner.finish_and_clear();
    let unfinished = |cause: String| {
        CliError::Unavailable(format!(
            "the item is collapsed, but {cause}. The stock goes home by itself: check `holdfast \
             status`, and run the same command again"
        ))
    };
    let all = units_away(before);
    let bar = progress::bar(all, "free units have come home");
    let mut least = all;
    let mut until = client.deadline();
    loop {
        let read = layout::read(client, item).await;
        let body = read.map_err(|error| unfinished(format!("cannot be read: {error}")))?;
        let away = units_away(&decode(&body)?);
        if away == 0 {
            return Ok(body);
        } else if away < least {
            least = away;
            until = client.deadline();
        } else if now() >= until {
            return Err(unfinished(format!("bucket 0 still lacks {away} of its free units")));
        }
        bar.set_position(all.saturating_sub(away));
        sleep(mode::REPEAT_PAUSE).await;
    }
}

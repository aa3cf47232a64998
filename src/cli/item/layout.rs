//! `holdfast item layout`, `transfer` and `regions`: shows and changes the distribution of stock.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Subcommand;
use comfy_table::Table;
use holdfast_client::Client;
use holdfast_client::api::{BucketLevel, ItemLayout, ItemOperation, RegionStock};
use holdfast_server::runtime::{now, sleep};
use http::Method;
use serde_json::{Map, Value, json};

use super::collapse::spread_note;
use super::outline::{find_item, is_collapsed, is_on_one_shard};
use super::{ItemArg, floors, mode, part_regions};
use crate::CliError;
use crate::output::advice::shell_quote;
use crate::output::progress::spinner;
use crate::output::{Console, list_in, rows, table};
use crate::parse::quantity;
use crate::request::{fetch_as, item_path, repeatable, with_key};
use crate::response::decode;

/// The interval between polls of a change in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The width of the longest bar, in characters.
const BAR_WIDTH: u64 = 40;

#[derive(Debug, Subcommand)]
pub(crate) enum LayoutVerb {
    /// Chart each bucket's sold, held and free units, and its share of the floor.
    #[command(after_help = "Examples:
  holdfast item layout ticket-1
  holdfast item layout ticket-1 --json | jq '.buckets[] | {id, shard, available}'")]
    Layout(ItemArg),
    /// Move stock from one bucket to another, by default at most 5 % of the total at once.
    #[command(after_help = "Examples:
  holdfast item transfer ticket-1                       # list the totals moved so far
  holdfast item transfer ticket-1 --from 0 --to 2 --quantity 50
  holdfast item transfer ticket-1 --from 0 --to 2 --quantity 50 --key restock-7")]
    Transfer {
        /// The item's id.
        item: String,
        /// The source bucket.
        #[arg(long, requires_all = ["to", "quantity"])]
        from: Option<u16>,
        /// The destination bucket.
        #[arg(long, requires = "from")]
        to: Option<u16>,
        /// Number of units.
        #[arg(long, value_name = "UNITS", value_parser = quantity, requires = "from")]
        quantity: Option<u64>,
        /// Idempotency key: repeating the command with the same key moves nothing. Default: a new
        /// key.
        #[arg(long, requires = "from")]
        key: Option<String>,
    },
    /// Show an item's regions, or change them.
    ///
    /// A quota is a region's initial stock, not a cap: a sold-out region takes stock that other
    /// regions have above their floors. A floor is the stock that other regions cannot take. It
    /// counts the region's held and sold units, and is filled from the others' free ones.
    ///
    /// A change must list every region. An existing region keeps its buckets, and its floor unless
    /// one is given. Quota 0 closes a region, and a new name opens one.
    #[command(after_help = "Examples:
  holdfast item regions ticket-1
  holdfast item regions ticket-1 --set eu=70:10 --set us=30:15 --dry-run
  holdfast item regions ticket-1 --set eu=100 --set us=0 --set asia=0:0:2")]
    Regions {
        /// The item's id.
        item: String,
        /// Set a region (repeatable). FLOOR and BUCKETS default to their current values, or to 0
        /// and 1 for a new region.
        #[arg(long, value_name = "NAME=QUOTA[:FLOOR[:BUCKETS]]", value_parser = region)]
        set: Vec<(String, Value)>,
        /// Show the planned change without applying it.
        #[arg(long, requires = "set")]
        dry_run: bool,
        /// Apply the change only if the item has this revision. Default: its current revision.
        #[arg(long, value_name = "REVISION", requires = "set")]
        if_match: Option<u64>,
    },
}

/// Parses `NAME=QUOTA[:FLOOR[:BUCKETS]]`.
pub(crate) fn region(text: &str) -> Result<(String, Value), String> {
    let wrong = || "must look like eu=60, eu=60:10 or eu=60:10:2".to_owned();
    let (name, plan) =
        text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or_else(wrong)?;
    let numbers: Vec<&str> = plan.split(':').collect();
    if numbers.len() > 3 {
        return Err(wrong());
    }
    let mut region = Map::new();
    for (field, number) in ["quota", "floor", "buckets"].iter().zip(numbers) {
        let number: u64 = number.parse().map_err(|_| wrong())?;
        region.insert((*field).to_owned(), json!(number));
    }
    Ok((name.to_owned(), Value::Object(region)))
}

/// Collects the regions of a command line. Refuses two different plans for one name.
pub(super) fn by_name(regions: Vec<(String, Value)>) -> Result<Map<String, Value>, CliError> {
    let mut all = Map::new();
    for (name, plan) in regions {
        if all.get(&name).is_some_and(|earlier| *earlier != plan) {
            return Err(CliError::Usage(format!("the region {name:?} is given twice: keep one")));
        }
        all.insert(name, plan);
    }
    Ok(all)
}

impl LayoutVerb {
    pub(crate) async fn run(self, client: &Client, console: Console) -> Result<(), CliError> {
        match self {
            LayoutVerb::Layout(ItemArg { item }) => {
                LayoutChart::read(client, &item).await?.print(console);
            }
            LayoutVerb::Transfer { item, from, to, quantity, key } => {
                let Some(((from, to), quantity)) = from.zip(to).zip(quantity) else {
                    let done = client.get(&item_path(&item, "/transfers")).await?.body;
                    let columns = ["from", "to", "sent", "accepted"];
                    console.data(&done, || rows(list_in(&done["transfers"]), &columns));
                    return Ok(());
                };
                let key = key.unwrap_or_else(|| client.fresh_key());
                let body = json!({"from": from, "to": to, "quantity": quantity});
                let path = item_path(&item, "/transfers");
                let post = async || {
                    let within = client.deadline();
                    let sent = client.send(Method::POST, &path, Some(&body), Some(&key), within);
                    Ok(with_key(&key, sent).await??)
                };
                let moved = Box::pin(mode::on_every_shard(client, post().await?, post)).await;
                console.object(&moved.map_err(|_| {
                    CliError::Unavailable(format!(
                        "the units have left bucket {from}, but bucket {to} cannot sell them yet. \
                         They arrive by themselves. To check, run the same command with --key {}",
                        shell_quote(&key)
                    ))
                })?);
                console.message(&format!(
                    "moved {quantity} from bucket {from} to bucket {to} with key {key}; `sent` \
                     and `accepted` are running totals for this pair"
                ));
            }
            LayoutVerb::Regions { item, set, dry_run, if_match } => {
                if set.is_empty() {
                    return print_regions(read(client, &item).await?, console);
                }
                let changing = change(client, console, &item, set, dry_run, if_match);
                repeatable(Box::pin(changing)).await??;
            }
        }
        Ok(())
    }
}

/// An item's layout. The released type lacks the collapse, which is read from the item.
pub(super) struct LayoutChart {
    pub(super) body: Value,
    pub(super) layout: ItemLayout,
    pub(super) is_collapsed: bool,
}

impl LayoutChart {
    pub(super) async fn read(client: &Client, item: &str) -> Result<LayoutChart, CliError> {
        let body = read(client, item).await?;
        let layout: ItemLayout = decode(&body)?;
        let is_collapsed = layout.buckets.len() > 1 && is_collapsed(client, item).await?;
        Ok(LayoutChart { body, layout, is_collapsed })
    }

    pub(super) fn table(&self) -> Table {
        buckets_table(&self.layout.buckets, self.is_collapsed)
    }

    pub(super) fn print(mut self, console: Console) {
        if self.is_collapsed {
            self.body["collapsed"] = true.into();
            mark_dormant(&mut self.body);
        }
        console.data(&self.body, || self.table());
    }
}

/// Marks every bucket but 0 in the layout of a collapsed item.
pub(super) fn mark_dormant(layout: &mut Value) {
    let buckets = layout["buckets"].as_array_mut().into_iter().flatten();
    buckets.filter(|bucket| bucket["id"] != 0).for_each(|bucket| bucket["dormant"] = true.into());
}

pub(super) async fn read(client: &Client, item: &str) -> Result<Value, CliError> {
    Ok(client.get(&item_path(item, "/layout")).await?.body)
}

/// Changes an item's regions, conditional on its revision, and prints the result.
async fn change(
    client: &Client,
    console: Console,
    item: &str,
    set: Vec<(String, Value)>,
    dry_run: bool,
    if_match: Option<u64>,
) -> Result<(), CliError> {
    let LayoutChart { layout, is_collapsed, .. } = LayoutChart::read(client, item).await?;
    let revision = if_match.unwrap_or(layout.revision);
    let regions = by_name(set)?;
    let body = json!({ "regions": regions });
    let tail = if dry_run { "/layout?dry_run=true" } else { "/layout" };
    let path = item_path(item, tail);
    let sent = client.put_if_match(&path, &body, revision, client.deadline()).await?;
    if regions.keys().any(|name| !layout.regions.contains_key(name))
        && let Ok(Some(found)) = find_item(client, item).await
    {
        console.message(&format!("note: {}", spread_note(item, is_on_one_shard(&found))));
        Box::pin(part_regions::warn(client, &found, console)).await;
    }
    for (name, was) in &layout.regions {
        let is_closing = !was.closed && regions.get(name).is_some_and(|it| it["quota"] == 0);
        if is_closing && was.quota == 0 {
            console.message(&format!(
                "warning: the region {name:?} keeps selling, because its quota was 0 already. To \
                 close it, set its quota to 1 and then to 0"
            ));
        } else if is_closing && *name == layout.default_region {
            console.message(&format!(
                "warning: closing {name:?} also refuses every request that names no region, even \
                 after a collapse. To serve them, give it a quota of at least 1"
            ));
        }
    }
    let body = if sent.status == 202 { follow(client, item, &sent.body).await? } else { sent.body };
    if dry_run {
        console.object(&body);
        return Ok(());
    }
    let layout = decode(&body)?;
    floors::warn_of_unfilled(&layout, console);
    LayoutChart { layout, body, is_collapsed }.print(console);
    Ok(())
}

/// Prints the regions of a layout, each with the part of its floor that is not filled.
fn print_regions(mut body: Value, console: Console) -> Result<(), CliError> {
    let layout: ItemLayout = decode(&body)?;
    for (name, region) in layout.regions.iter().filter(|(_, it)| it.unfilled() > 0) {
        body["regions"][name]["unfilled"] = region.unfilled().into();
    }
    console.data(&body["regions"], || regions_table(&layout.regions));
    floors::warn_of_unfilled(&layout, console);
    Ok(())
}

/// Shows a change's progress until it completes, and returns the layout. Fails at the timeout.
async fn follow(client: &Client, item: &str, layout: &Value) -> Result<Value, CliError> {
    let ItemLayout { number, version, .. } = decode(layout)?;
    let tail = item_path(item, &format!("/operations/{number}-{version}"));
    let indicator = spinner("applying the change to the item's shards");
    let until = client.deadline();
    let mut is_everywhere = false;
    while now() < until {
        let ItemOperation { state, steps, .. } = fetch_as(client, &tail).await?;
        let done = steps.iter().filter(|step| step.done).count();
        indicator.set_message(format!("{done} of {} shards have the change", steps.len()));
        is_everywhere = done == steps.len();
        if state == "done" {
            return read(client, item).await;
        }
        sleep(POLL_INTERVAL).await;
    }
    if is_everywhere {
        return Err(CliError::Unavailable(
            "the change is stored, but stock is still on its way to a floor, and other regions can \
             buy it until it arrives. Run the same command again to wait for it"
                .to_owned(),
        ));
    }
    Err(mode::not_on_every_shard())
}

/// Draws sold (█), held (▓) and free (░) units as a bar. `longest` units fill the width.
fn bar(one: &BucketLevel, longest: u64) -> String {
    let mut text = String::new();
    let mut upto = 0_u64;
    let mut drawn = 0_u64;
    for (units, mark) in [(one.sold, '█'), (one.held, '▓'), (one.available, '░')] {
        upto = upto.saturating_add(units);
        let wide = u128::from(upto) * u128::from(BAR_WIDTH) / u128::from(longest.max(1));
        let end = u64::try_from(wide).unwrap_or(BAR_WIDTH).min(BAR_WIDTH);
        // Any non-zero amount gets at least one character.
        let end = if units > 0 { end.max(drawn + 1).min(BAR_WIDTH) } else { end };
        while drawn < end {
            text.push(mark);
            drawn += 1;
        }
    }
    text
}

/// Tabulates the buckets, with one bar each.
fn buckets_table(buckets: &[BucketLevel], is_collapsed: bool) -> Table {
    let header = "█ sold  ▓ held  ░ free";
    let mut table = table(&[
        "bucket",
        "shard",
        "region",
        header,
        "sold",
        "held",
        "free",
        "in transit",
        "floor",
    ]);
    let all = |one: &BucketLevel| one.sold + one.held + one.available;
    let longest = buckets.iter().map(all).max().unwrap_or(0);
    for one in buckets {
        let mark = if is_collapsed && one.id != 0 { " dormant" } else { "" };
        let names = [format!("{}{mark}", one.id), one.shard.to_string(), one.region.clone()];
        let units =
            [one.sold, one.held, one.available, one.in_transit, one.floor].map(|it| it.to_string());
        table.add_row(names.into_iter().chain([bar(one, longest)]).chain(units));
    }
    table
}

fn regions_table(regions: &BTreeMap<String, RegionStock>) -> Table {
    let has_unfilled = regions.values().any(|one| one.unfilled() > 0);
    let mut columns = vec!["region", "quota", "floor", "buckets", "closed", "sold", "held", "free"];
    columns.extend(has_unfilled.then_some("floor unfilled"));
    let mut table = table(&columns);
    for (name, one) in regions {
        let closed = if one.closed { "yes" } else { "no" }.to_owned();
        let [quota, floor, buckets, sold, held, free] =
            [one.quota, one.floor, one.buckets.into(), one.sold, one.held, one.available]
                .map(|it| it.to_string());
        let unfilled = has_unfilled.then(|| one.unfilled().to_string());
        let cells = [name.clone(), quota, floor, buckets, closed, sold, held, free];
        table.add_row(cells.into_iter().chain(unfilled));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn region_on_the_command_line_has_a_quota_and_may_have_a_floor_and_buckets() {
        let read = |text| region(text).map(|(_, plan)| plan);
        assert_eq!(read("eu=60"), Ok(json!({"quota": 60})));
        assert_eq!(read("eu=60:10"), Ok(json!({"quota": 60, "floor": 10})));
        assert_eq!(read("eu=60:10:2"), Ok(json!({"quota": 60, "floor": 10, "buckets": 2})));
        for wrong in ["eu", "=60", "eu=", "eu=x", "eu=1:2:3:4", "eu=-1"] {
            assert!(region(wrong).is_err(), "{wrong}");
        }
    }

    fn level(sold: u64, held: u64, available: u64) -> BucketLevel {
        BucketLevel { sold, held, available, ..BucketLevel::default() }
    }

    #[test]
    fn bar_is_as_long_as_its_units_and_shows_the_last_one() {
        let full = level(20, 10, 10);
        assert_eq!(
            bar(&full, 40),
            format!("{}{}{}", "█".repeat(20), "▓".repeat(10), "░".repeat(10))
        );
        let one = level(0, 1, 0);
        assert_eq!(bar(&one, 1_000_000), "▓");
        assert_eq!(bar(&level(0, 0, 0), 0), "");
        let huge = level(u64::MAX, 1, 1);
        assert_eq!(bar(&huge, u64::MAX).chars().count(), 40);
    }

    #[test]
    fn picture_has_one_bar_a_bucket() {
        let text = buckets_table(&[level(0, 0, 5), level(0, 0, 5)], false).to_string();
        assert_eq!(text.matches(&"░".repeat(40)).count(), 2, "{text}");
    }
}

//! `holdfast item create`: creates an item without changing an existing one.
//!
//! An existing item that matches the request is a success, so scripts can repeat the command. `PUT`
//! both creates and updates: if two commands race, the later one sets the rules and prints a note.

use std::collections::BTreeMap;

use clap::Args;
use holdfast_client::api::RegionSpec;
use holdfast_client::{CallError, Client, ItemDefinition, ItemInfo};
use http::Method;
use serde_json::{Map, Value, json};

use super::barcodes::refuse_barcode;
use super::collapse::spread_note;
use super::findings::{AcceptedFindings, FindingKind};
use super::includes::spelled;
use super::outline::{ForcedPause, decode_item, is_on_one_shard, is_spread};
use super::rules::RuleArgs;
use super::{find, floors, layout, lookalikes, mode};
use crate::CliError;
use crate::link::regions::links_of;
use crate::output::advice::shell_quote;
use crate::output::format::exact_span;
use crate::output::{Console, cell};
use crate::parse::total_units;
use crate::request::{item_path, repeatable};
use crate::response::decode;

/// The JSON pointer of each rule in a definition, and its flag.
const RULES: [(&str, &str); 10] = [
    ("/hold/ttl_ms", "--ttl-ms"),
    ("/hold/max_ttl_ms", "--max-ttl-ms"),
    ("/hold/max_extends", "--max-extends"),
    ("/hold/max_lifetime_ms", "--max-lifetime-ms"),
    ("/limit_per_buyer", "--limit-per-buyer"),
    ("/draw/source", "--draw-source"),
    ("/waiting/max", "--waiting-max"),
    ("/waiting/longest_ms", "--waiting-longest-ms"),
    ("/sale/opens_at", "--opens-at"),
    ("/sale/closes_at", "--closes-at"),
];

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The item's id.
    item: String,
    /// Total number of units.
    #[arg(long, value_name = "UNITS", value_parser = total_units,
            allow_negative_numbers = true)]
    total: u64,
    /// Number of shards to spread the item over, each selling a share. `item collapse` ends that.
    #[arg(long, value_name = "N", conflicts_with = "region",
            value_parser = clap::value_parser!(u16).range(1..))]
    buckets: Option<u16>,
    /// Define a region (repeatable). QUOTA is its initial stock, FLOOR the part that other regions
    /// cannot take (default 0), BUCKETS its fixed number of shards (default 1). The quota is not a
    /// cap: a sold-out region takes stock that others have above their floors. Each request names
    /// its region, unless one is called `default`.
    #[arg(long, value_name = "NAME=QUOTA[:FLOOR[:BUCKETS]]", value_parser = layout::region)]
    region: Vec<(String, Value)>,
    #[command(flatten)]
    accepted: AcceptedFindings,
    #[command(flatten)]
    rules: RuleArgs,
}

impl CreateArgs {
    pub(super) async fn run(self, client: &Client, console: Console) -> Result<Value, CliError> {
        refuse_barcode("--total", Some(self.total.cast_signed()), &self.accepted)?;
        let regions = layout::by_name(self.region)?;
        let mut body = Map::new();
        body.insert("total".to_owned(), json!(self.total));
        body.extend(self.buckets.map(|buckets| ("buckets".to_owned(), json!(buckets))));
        body.extend((!regions.is_empty()).then(|| ("regions".to_owned(), regions.into())));
        self.rules.write_into(&mut body);
        let created = create(client, console, &self.item, body.into(), &self.accepted).await?;
        Box::pin(self.rules.warn_of_orders(client, &created, console)).await;
        Box::pin(super::part_regions::warn_of_item(client, &created, console)).await;
        Ok(created)
    }
}

/// Creates the item, or returns the existing one if it matches the request.
async fn create(
    client: &Client,
    console: Console,
    item: &str,
    requested: Value,
    accepted: &AcceptedFindings,
) -> Result<Value, CliError> {
    let path = item_path(item, "");
    match find(client, &path).await? {
        // The `PUT` below waits for the deletion to finish.
        Some(found) if ForcedPause::Deletion.applies_to(&found) => {
            console.message(&format!("{item} is being deleted and will then be created again"));
        }
        Some(found) => {
            let mut total = decode_item(&found)?.total.cast_signed();
            let has_other_total = requested["total"] != total;
            let is_distinct = has_other_total && has_sections(client, item).await?;
            // Making up for a transfer would put its units on sale in two clusters.
            if has_other_total && let Some(links) = links_of(client, item).await? {
                total = i64::try_from(links.quota()).unwrap_or(i64::MAX);
                console.message(&format!(
                    "{item} is linked: its total is {}, or {total} without its transfers",
                    links.total
                ));
            }
            let lacks_floors = has_floors(&requested) && decode_item(&found)?.collapsed;
            if lacks_floors {
                console.message(&format!(
                    "warning: {item} exists already, but is collapsed and has no floors: nothing \
                     was changed. For floors, create an item under a new name"
                ));
            }
            if let Some(message) = difference(item, &requested, &found, total, is_distinct)? {
                return Err(CliError::Broken(message));
            }
            if !lacks_floors {
                console.message(&format!("{item} exists already, as asked: nothing was changed"));
            }
            return Ok(found);
        }
        None => {
            let twin = lookalikes::note_on_name(client, item).await?;
            accepted.require(twin.map(|text| FindingKind::Twins.note(text)))?;
        }
    }
    let put = async || {
        let sending = client.send(Method::PUT, &path, Some(&requested), None, client.deadline());
        Ok::<_, CliError>(repeatable(sending).await??)
    };
    let made = put().await?;
    if made.status == 200 && !made.after_unanswered {
        console.message(&format!(
            "note: another client created {item} at the same time; your rules now apply"
        ));
    }
    if let Some(made) = decode_item(&made.body).ok().filter(is_spread) {
        console.message(&format!("note: {}", spread_note(item, is_on_one_shard(&made))));
    }
    let created = Box::pin(mode::on_every_shard(client, made, put)).await?;
    if has_floors(&requested) {
        Box::pin(floors::await_filled(client, item)).await?;
    }
    Ok(created)
}

fn has_floors(requested: &Value) -> bool {
    let regions = requested["regions"].as_object().into_iter().flatten();
    regions.filter_map(|(_, region)| region["floor"].as_u64()).any(|floor| floor > 0)
}

async fn has_sections(client: &Client, item: &str) -> Result<bool, CallError> {
    Ok(!client.sections(item).await?.is_empty())
}

/// The differences between an existing item and the request.
#[derive(Default)]
struct Difference {
    /// One line per difference.
    lines: Vec<String>,
    remedies: Vec<String>,
}

impl Difference {
    fn add(&mut self, flag: &str, requested: &str, is: Option<&Value>) {
        let is = is.filter(|is| !is.is_null()).map_or_else(|| "not set".to_owned(), cell);
        self.lines.push(format!("{flag} {requested}: it is {is}"));
    }
}

/// Describes the differences and their remedies. Returns `None` if the item matches.
fn difference(
    item: &str,
    requested: &Value,
    found: &Value,
    own_total: i64,
    is_distinct: bool,
) -> Result<Option<String>, CallError> {
    let item = &shell_quote(item);
    let mut all = Difference::default();
    let wanted = decode::<ItemDefinition>(requested)?;
    let has = decode_item(found)?;
    // A distinct item is created with a total of 0, which its sections then raise.
    let total = wanted.total.filter(|total| !is_distinct || *total > 0);
    if let Some(requested) = total.map(u64::cast_signed).filter(|total| *total != own_total) {
        all.add("--total", &requested.to_string(), Some(&json!(own_total)));
        all.remedies.push(if is_distinct {
            format!("holdfast item sections {item} --file …   # the sections set the total")
        } else {
            format!("holdfast item adjust {item} --delta {}", requested - own_total)
        });
    }
    compare_buckets(item, &wanted, &has, &mut all);
    let mut set = String::new();
    for (at, flag) in RULES {
        let Some(requested) = requested.pointer(at) else { continue };
        if found.pointer(at) != Some(requested) {
            all.add(flag, &cell(requested), found.pointer(at));
            set.push_str(&format!(" {flag} {}", shell_quote(&cell(requested))));
        }
    }
    let is_required = has.buyer_required;
    if let Some(requested) = requested.get("buyer_required").filter(|flag| **flag != is_required) {
        all.add("--buyer-required", &requested.to_string(), Some(&json!(is_required)));
        set.push_str(&format!(" --buyer-required={requested}"));
    }
    let has_list = has.waiting.is_some();
    if requested.get("waiting").is_some_and(|requested| requested.is_object() != has_list) {
        let (flag, has) = if has_list { ("--no-waiting", "a") } else { ("--waiting", "no") };
        all.lines.push(format!("{flag}: it has {has} waiting list"));
        set.push_str(&format!(" {flag}"));
    }
    if wanted.ships.is_some_and(|ships| ships != has.ships) {
        let (flag, does) = if has.ships { ("--no-shipping", "") } else { ("--shipping", "never ") };
        all.lines.push(format!("{flag}: it {does}ships"));
        set.push_str(&format!(" {flag}"));
    }
    for (flag, wanted, has) in [
        ("--local-regions", wanted.local_regions, has.local_regions),
        ("--limit-per-region", wanted.limit_per_region, has.limit_per_region),
    ] {
        if let Some(wanted) = wanted.filter(|wanted| *wanted != has) {
            all.add(flag, &wanted.to_string(), Some(&json!(has)));
            set.push_str(&format!(" {flag}={wanted}"));
        }
    }
    set.extend(requested.get("includes").and_then(|_| compare_parts(&wanted, &has, &mut all)));
    let period =
        compare_time("--limit-period", wanted.limit_period_ms, has.limit_period_ms, &mut all);
    let retention =
        compare_time("--sold-retention", wanted.sold_retention_ms, has.sold_retention_ms, &mut all);
    set.extend(period.into_iter().chain(retention));
    for (name, requested) in &wanted.metadata {
        let is = has.metadata.get(name);
        if is != Some(requested) {
            all.add("--metadata", &format!("{name}={requested}"), Some(&json!(is)));
            set.push_str(&format!(" --metadata {}", shell_quote(&format!("{name}={requested}"))));
        }
    }
    if !set.is_empty() {
        all.remedies.push(format!("holdfast item set {item}{set}"));
    }
    if all.lines.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!(
        "refused: {item} already exists with other settings; nothing was changed:\n  {}\nTo \
         change it:\n  {}",
        all.lines.join("\n  "),
        all.remedies.join("\n  ")
    )))
}

/// Compares the parts in any order. Returns the flags that set them.
fn compare_parts(
    requested: &ItemDefinition,
    found: &ItemInfo,
    all: &mut Difference,
) -> Option<String> {
    let wanted = spelled(&requested.includes);
    let has = spelled(&found.includes);
    if wanted.len() == has.len() && has.iter().all(|part| wanted.contains(part)) {
        return None;
    }
    let flags = match wanted.is_empty() {
        true => " --no-includes".to_owned(),
        false => {
            wanted.iter().flat_map(|part| [" --includes ".into(), shell_quote(part)]).collect()
        }
    };
    let has = if has.is_empty() { "nothing".to_owned() } else { has.join(", ") };
    all.lines.push(format!("{}: it includes {has}", flags.trim_start()));
    Some(flags)
}

/// Compares a time that 0 removes, if the request specifies it. Returns the flag that sets it.
fn compare_time(
    flag: &str,
    requested_ms: Option<u64>,
    found_ms: Option<u64>,
    all: &mut Difference,
) -> Option<String> {
    let wanted = exact_span(requested_ms.filter(|ms| *ms != found_ms.unwrap_or(0))?);
    all.add(flag, &wanted, Some(&json!(found_ms.map(exact_span))));
    Some(format!(" {flag} {wanted}"))
}

/// Compares buckets and regions, if the request specifies them.
fn compare_buckets(item: &str, requested: &ItemDefinition, found: &ItemInfo, all: &mut Difference) {
    let regions = &found.regions;
    if let Some(wanted) = requested.buckets {
        let has = found.layout.buckets.len();
        let differs = regions.len() != 1 || usize::from(wanted) != has;
        if differs && !(found.collapsed && wanted == 1) {
            let all_in = if regions.len() > 1 { " in several regions" } else { "" };
            let is = format!("{has}{all_in}, and cannot be changed");
            all.add("--buckets", &wanted.to_string(), Some(&json!(is)));
            all.remedies.push(match wanted {
                1 => format!("holdfast item collapse {item}"),
                _ if found.collapsed => "holdfast item create …   # under a new name".to_owned(),
                _ => format!(
                    "holdfast item regions {item} --set …   # a new region brings buckets of its \
                     own"
                ),
            });
        }
    }
    let names = |regions: &BTreeMap<String, RegionSpec>| {
        regions.iter().map(|(name, one)| format!("{name}={}", spread(one))).collect::<Vec<_>>()
    };
    // The command that has created an item stays valid after a collapse has ended its floors.
    let mut wanted = requested.regions.clone();
    wanted.values_mut().filter(|_| found.collapsed).for_each(|region| region.floor = 0);
    let wanted = names(&wanted);
    let has = names(regions);
    if !wanted.is_empty() && wanted != has {
        all.add("--region", &names(&requested.regions).join(" "), Some(&json!(has.join(" "))));
        all.remedies.push(format!("holdfast item regions {item} --set …"));
    }
}

/// Formats a region as `QUOTA:FLOOR:BUCKETS`.
fn spread(RegionSpec { quota, floor, buckets }: &RegionSpec) -> String {
    format!("{quota}:{floor}:{buckets}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket() -> Value {
        json!({
            "total": 100, "limit_per_buyer": 2, "hold": {"ttl_ms": 5, "max_extends": 1},
            "regions": {"default": {"quota": 100, "floor": 0, "buckets": 1}},
            "layout": {"home_shard": 0, "buckets": [{"id": 0, "shard": 0, "region_ordinal": 0}]},
            "metadata": {"a": "b"}, "item": "x", "number": 1, "state": "open", "revision": 1,
            "default_region": "default", "created_at": "2026-01-01T00:00:00Z",
        })
    }

    #[test]
    fn item_that_has_all_requested_settings_shows_no_difference() {
        for requested in [
            json!({"total": 100}),
            json!({"total": 100, "limit_per_buyer": 2, "metadata": {"a": "b"}, "buckets": 1}),
            json!({"total": 100, "hold": {"ttl_ms": 5}, "regions": {"default": {"quota": 100}}}),
        ] {
            assert_eq!(
                difference("x", &requested, &ticket(), 100, false).unwrap(),
                None,
                "{requested}"
            );
        }
    }

    #[test]
    fn whatever_differs_is_named_with_the_command_that_changes_it() {
        for (requested, line, help) in [
            (json!({"total": 50}), "--total 50: it is 100", "item adjust x --delta -50"),
            (
                json!({"limit_per_buyer": 4, "hold": {"ttl_ms": 5}}),
                "--limit-per-buyer 4: it is 2",
                "item set x --limit-per-buyer 4",
            ),
            (
                json!({"sale": {"opens_at": "2026-12-23T09:00:00.000Z"}}),
                "it is not set",
                "item set x --opens-at 2026-12-23T09:00:00.000Z",
            ),
            (json!({"metadata": {"a": "c"}}), "--metadata a=c: it is b", "--metadata 'a=c'"),
            (json!({"buckets": 4}), "--buckets 4: it is 1", "item regions x"),
            (json!({"regions": {"eu": {"quota": 100}}}), "--region eu=100:0:1", "item regions x"),
        ] {
            let response =
                difference("x", &requested, &ticket(), 100, false).unwrap().expect("it differs");
            assert!(response.contains(line) && response.contains(help), "{requested}: {response}");
            assert!(response.contains("nothing was changed"), "{response}");
        }
    }
}

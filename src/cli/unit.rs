//! `holdfast unit`: lists, draws, blocks and unblocks the units of a distinct item.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Subcommand};
use holdfast_client::{Client, Section};
use serde_json::{Value, json};
use unicode_normalization::UnicodeNormalization;

use super::hall::{ChartRow, HallChart, SeatState, section_path};
use super::output::format::counted;
use super::output::{Console, list_in, rows};
use super::request;
use super::response::decode;
use super::{CliError, GlobalArgs};

#[derive(Debug, Subcommand)]
pub(super) enum UnitVerb {
    /// List units with their states.
    #[command(after_help = "Examples:
  holdfast unit list concert --state free
  holdfast unit list concert 104.12 105           # a row and a section
  holdfast hold list concert --unit 104.12.7      # who has this seat")]
    List {
        /// The item's id.
        item: String,
        /// Units, rows or sections, like 104.12.7, 104.12 or 104. Default: all.
        #[arg(value_name = "UNIT")]
        units: Vec<String>,
        /// List only units in this state.
        #[arg(long)]
        state: Option<SeatState>,
        /// Draw the rows of these units instead, one symbol a unit.
        #[arg(long, conflicts_with = "state")]
        map: bool,
    },
    /// Take units off sale. A held or sold unit stays with its buyer, and is not sold again.
    #[command(after_help = "Examples:
  holdfast unit block concert 104.12.7 104.12.8
  holdfast unit block concert 104                 # the whole section")]
    Block(BlockArgs),
    /// Put blocked units on sale again.
    #[command(after_help = "Example:
  holdfast unit unblock concert 104.12.7")]
    Unblock(BlockArgs),
}

#[derive(Debug, Args)]
pub(super) struct BlockArgs {
    /// The item's id.
    item: String,
    /// Units, rows or sections, like 104.12.7, 104.12 or 104. Each section changes atomically.
    #[arg(value_name = "UNIT", required = true)]
    units: Vec<String>,
}

impl UnitVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        match self {
            UnitVerb::List { item, units, state, map } => {
                let mut chart = HallChart::read(&client, &item).await?;
                let chosen = select(&chart, &units)?;
                let is_chosen = |id: &String| units.is_empty() || chosen.contains(id);
                chart.rows.retain(|row| row.units().any(|(id, _)| is_chosen(&id)));
                if map && !console.is_json() {
                    console.line(&chart.draw());
                    return Ok(());
                }
                let listed = chart.rows.iter().flat_map(|row| {
                    row.units()
                        .filter(|(id, is)| is_chosen(id) && state.is_none_or(|state| state == *is))
                        .map(|(id, is)| unit_json(&id, is, row))
                });
                let body = json!({"units": listed.collect::<Value>()});
                let mut columns = vec!["unit", "state", "category"];
                columns
                    .extend(chart.rows.iter().any(|row| row.is_on_request).then_some("on_request"));
                console.data(&body, || rows(list_in(&body), &columns));
                Ok(())
            }
            UnitVerb::Block(args) => args.set_blocked(&client, console, true).await,
            UnitVerb::Unblock(args) => args.set_blocked(&client, console, false).await,
        }
    }
}

fn unit_json(id: &str, state: SeatState, row: &ChartRow) -> Value {
    let mut unit = json!({"unit": id, "state": state, "category": row.category});
    if row.is_on_request {
        unit["on_request"] = true.into();
    }
    unit
}

/// Expands ids of units, rows and sections to unit ids. Fails if one matches nothing.
fn select(chart: &HallChart, names: &[String]) -> Result<BTreeSet<String>, CliError> {
    let all: BTreeSet<_> = chart.rows.iter().flat_map(ChartRow::units).map(|(id, _)| id).collect();
    let mut chosen = BTreeSet::new();
    for name in names {
        let name: String = if all.contains(name) { name.clone() } else { name.nfc().collect() };
        // `/` is the character after `.`.
        let mut within = all.range(format!("{name}.")..format!("{name}/")).peekable();
        if all.contains(&name) {
            chosen.insert(name);
        } else if within.peek().is_some() {
            chosen.extend(within.cloned());
        } else {
            let example = all.first().map_or("", String::as_str);
            return Err(CliError::Usage(format!(
                "the item has no unit, row or section {name:?}. Its ids look like {example:?}"
            )));
        }
    }
    Ok(chosen)
}

impl BlockArgs {
    async fn set_blocked(
        self,
        client: &Client,
        console: Console,
        block: bool,
    ) -> Result<(), CliError> {
        let mut chart = HallChart::read(client, &self.item).await?;
        let chosen = select(&chart, &self.units)?;
        let mut by_section: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (section, place) in chosen.iter().filter_map(|id| id.split_once('.')) {
            by_section.entry(section).or_default().insert(place);
        }
        for (section, places) in by_section {
            let edit = |live: &Value| {
                let Section { blocked, .. } = decode(live)?;
                let old = BTreeSet::from_iter(blocked.iter().flatten().map(String::as_str));
                let mut edited = live.clone();
                edited["blocked"] = json!(if block { &old | &places } else { &old - &places });
                Ok(edited)
            };
            request::edit(client, &section_path(&self.item, section), &edit).await?;
        }
        let verb = if block { "blocked" } else { "unblocked" };
        let units = counted(chosen.len(), "unit");
        console.report(&json!({verb: chosen}), || format!("{units} {verb}"));
        if block && chart.refresh(client).await.is_ok() {
            let taken = chart.units_in(SeatState::Held).chain(chart.units_in(SeatState::Sold));
            if let taken @ 1.. = taken.filter(|id| chosen.contains(id)).count() {
                console.message(&format!("held or sold, and kept by their buyers: {taken}"));
            }
        }
        Ok(())
    }
}

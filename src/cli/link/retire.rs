//! `holdfast link retire`: ends an item's sale in one region, and moves its units to another.
//!
//! The command ends the sale window and does not close the item, because a closed item cannot send.
//! No link supplies an item whose sale is over, and every link fetches the units that come back to
//! it. Each step is safe to repeat.

use clap::Args;
use futures_util::{StreamExt, stream};
use holdfast_client::CallError;
use holdfast_client::api::Timestamp;
use holdfast_ledger::shop::link::LinkState;
use holdfast_server::clock::WallClock;
use serde_json::{Value, json};

use super::regions::LinkedRegions;
use super::run::{ROUNDS_MAX, RoundReport};
use super::survey::{self, LinkSurvey, failure_in};
use super::{CONCURRENCY, LinkTarget};
use crate::item::definition_of;
use crate::item::outline::decode_item;
use crate::output::escape_controls;
use crate::output::format::counted;
use crate::request::{edit, item_path, repeatable};
use crate::{CliError, GlobalArgs};

/// The sale ends this long ago, in ms, in case this machine's clock is ahead of the cluster's.
const CLOCK_MARGIN_MS: u64 = 60_000;

#[derive(Debug, Args)]
pub(crate) struct RetireArgs {
    #[command(flatten)]
    target: LinkTarget,
    /// The region that stops selling.
    #[arg(long, value_name = "REGION")]
    from: String,
    /// The region that gets its units.
    #[arg(long, value_name = "REGION")]
    to: String,
}

/// The regions of the command. `from` and `to` are positions among them.
struct RegionRetirement<'a> {
    regions: &'a LinkedRegions,
    from: usize,
    to: usize,
}

impl RetireArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let file = self.target.regions.clone();
        let (regions, items) = self.target.open(global)?;
        let (from, to) = regions.pair(&file, &self.from, &self.to)?;
        let retirement = RegionRetirement { regions: &regions, from, to };
        let results = stream::iter(&items).map(|item| retirement.retire(item));
        let (surveys, findings): (Vec<_>, Vec<_>) =
            repeatable(results.buffered(CONCURRENCY).unzip()).await?;
        regions.advise_backups(console);
        let retired = surveys.iter().filter(|survey| survey.is_over_in(from));
        let sold = retired.filter_map(|survey| survey.links_in(from)).map(|own| own.sold);
        if let sold @ 1.. = sold.fold(0, u64::saturating_add) {
            console.message(&escape_controls(&format!(
                "note: buyers can still return {} to {}. Keep that region in the file and do not \
                 close its items: `holdfast link run` fetches returned units, and so does this \
                 command",
                counted(sold as usize, "sold unit"),
                self.from
            )));
        }
        survey::report(console, &surveys, findings.into_iter().flatten().collect())
    }
}

impl<'a> RegionRetirement<'a> {
    /// Returns the item's figures afterwards, and the reason why the region is not empty.
    async fn retire(&self, item: &'a str) -> (LinkSurvey<'a>, Option<CliError>) {
        let before = LinkSurvey::read(self.regions, item).await;
        if let Err(failure) = self.end_sale(item, &before).await {
            return (before, Some(failure));
        }
        let mut report = self.drain(item).await;
        for _ in 1..ROUNDS_MAX {
            if report.was_outdated {
                report = self.drain(item).await;
            }
        }
        let after = report.survey(self.regions, item).await;
        let remainder = self.remainder(item, &after);
        (after, remainder)
    }

    async fn end_sale(&self, item: &str, before: &LinkSurvey<'_>) -> Result<(), CliError> {
        let from = self.regions.name(self.from);
        let to = self.regions.name(self.to);
        let unchanged =
            |why: &str| escape_controls(&format!("{item} in {from} is unchanged: {why}"));
        // A restored item may owe its free units to a region that was not read.
        let pair = before.links_in(self.from).zip(before.links_in(self.to));
        let Some((own, receiver)) = pair.filter(|_| before.has_every_peer()) else {
            return Err(CliError::Attention(unchanged("every region of its links must answer")));
        };
        if receiver.state == LinkState::Closed || before.is_over_in(self.to) {
            let why = format!("its sale has ended in {to} too, so name another region with --to");
            return Err(CliError::Broken(unchanged(&why)));
        }
        if matches!(own.state, LinkState::Over | LinkState::Closed) {
            return Ok(());
        }
        let end = Timestamp(WallClock::system().now().0.saturating_sub(CLOCK_MARGIN_MS));
        let client = self.regions.client(self.from);
        let path = item_path(item, "");
        match edit(client, &path, &|current| with_sale_ended(current, end)).await {
            Ok(_) => Ok(()),
            Err(CliError::Refused(problem)) => {
                Err(failure_in(item, from, &CallError::Refused(problem)))
            }
            Err(other) => {
                Err(CliError::Unavailable(escape_controls(&format!("{item} in {from}: {other}"))))
            }
        }
    }

    /// Completes all transfers and pays all debts, and then moves the free units.
    async fn drain(&self, item: &str) -> RoundReport {
        let mut report = RoundReport::of(self.regions, item, None).await;
        let is_settled = !report.has_failed() && !report.was_outdated;
        if let Some(call) = report.round.send_all(self.from, self.to).filter(|_| is_settled) {
            report.record(call, self.regions.call(item, call).await);
            report.finish(self.regions, item).await;
        }
        report
    }

    fn remainder(&self, item: &str, after: &LinkSurvey<'_>) -> Option<CliError> {
        let own = after.links_in(self.from)?;
        let peers = (0..self.regions.count()).filter_map(|at| after.links_in(at));
        let in_transit = peers.map(|peer| own.in_transit_to(peer) + peer.in_transit_to(own));
        let units = |count: u64| counted(count as usize, "unit");
        let why = match (own.state, own.free + in_transit.sum::<u64>(), own.held) {
            (LinkState::Open, ..) => "is still on sale: check this machine's clock".to_owned(),
            (LinkState::Closed, 1.., _) => "is closed, and cannot send its units".to_owned(),
            (_, 0, 0) => return None,
            (_, 0, held) => format!(
                "still has {} in open holds: run the command again when they have ended",
                units(held)
            ),
            (_, left, _) => format!("still has {} to move: run the command again", units(left)),
        };
        let region = self.regions.name(self.from);
        Some(CliError::Attention(escape_controls(&format!("{item} in {region} {why}"))))
    }
}

/// Returns an item's definition with a sale window that has ended by `end`.
fn with_sale_ended(item: &Value, end: Timestamp) -> Result<Value, CallError> {
    let window = decode_item(item)?.sale.unwrap_or_default();
    let closes_at = window.closes_at.map_or(end.0, |at| at.0.min(end.0));
    let mut definition = Value::from(definition_of(item));
    definition["sale"] = json!({"closes_at": Timestamp(closes_at)});
    if let Some(opens_at) = window.opens_at.filter(|at| at.0 < closes_at) {
        definition["sale"]["opens_at"] = json!(opens_at);
    }
    Ok(definition)
}

//! `holdfast link move`: one transfer, which a repetition with `--sent` cannot double.

use std::path::PathBuf;

use clap::Args;
use holdfast_client::CallError;
use holdfast_ledger::shop::link::round::{LinkCall, LinkPurpose};
use holdfast_ledger::shop::link::{ItemLinks, LinkCounter, LinkState};

use super::LOW_DEFAULT;
use super::regions::LinkedRegions;
use super::run::RoundReport;
use super::survey::{self, LinkSurvey, failure_in};
use crate::output::Console;
use crate::output::format::counted;
use crate::parse::quantity;
use crate::{CliError, GlobalArgs};

#[derive(Debug, Args)]
pub(crate) struct MoveArgs {
    /// The TOML file of the regions.
    #[arg(value_name = "FILE")]
    regions: PathBuf,
    /// The item.
    item: String,
    /// The region that gives the units.
    #[arg(long, value_name = "REGION")]
    from: String,
    /// The region that gets them.
    #[arg(long, value_name = "REGION")]
    to: String,
    /// The units to move.
    #[arg(long, value_name = "UNITS", value_parser = quantity, required_unless_present = "sent")]
    quantity: Option<u64>,
    /// Move until so many units have been sent in all. Safe to repeat.
    #[arg(long, value_name = "UNITS", value_parser = quantity, conflicts_with = "quantity")]
    sent: Option<u64>,
}

impl MoveArgs {
    pub(super) async fn run(self, global: &GlobalArgs) -> Result<(), CliError> {
        let console = global.console();
        let item = &self.item;
        let all = LinkedRegions::from_file(&self.regions, global)?;
        let pair = &all.only(all.pair(&self.regions, &self.from, &self.to)?);
        let mut report = RoundReport::begin(pair, item, None).await;
        // The round links the items for good, so a move that cannot succeed ends before it.
        self.call(pair, &report)?;
        report.finish(pair, item).await;
        pair.advise_backups(console);
        let call = self.call(pair, &report)?;
        let (LinkCounter::Sent(sent) | LinkCounter::Accepted(sent)) = call.counter;
        let again = format!("repeat it with --sent {sent} instead of a quantity");
        console.message(&format!("moving {}; if this command fails, {again}", call.units));
        let unfinished = |region: &str, failure| {
            let why = failure_in(item, region, failure);
            CliError::Unavailable(format!("{why}\nThe units may be on their way: {again}"))
        };
        match pair.call(item, call).await {
            Ok(donor) => report.round.answered(call, Some(donor)),
            Err(failure @ CallError::Unknown { .. }) => {
                return Err(unfinished(&self.from, &failure));
            }
            Err(failure) => return Err(failure_in(item, &self.from, &failure)),
        }
        report.finish(pair, item).await;
        let delivered = report.round.regions()[call.peer].as_ref();
        if delivered.is_none_or(|receiver| receiver.with_peer(call.stock_id).accepted < sent) {
            let changed = CallError::Unavailable("the item was created again".to_owned());
            return Err(unfinished(
                &self.to,
                &report.failures.swap_remove(call.peer).unwrap_or(changed),
            ));
        }
        let moved = LinkSurvey::read(pair, item).await;
        self.note_refill(&moved, console);
        if moved.is_over_in(call.peer) {
            let to = &self.to;
            console.message(&format!(
                "note: the sale of {item:?} has ended in {to:?}, so nobody can buy the units \
                 there. `holdfast link retire` moves them to a region that sells"
            ));
        }
        let moved = moved.to_json();
        console.report(&moved, || survey::draw(&moved));
        Ok(())
    }

    /// Warns that a link will refill a donor that was left low.
    fn note_refill(&self, moved: &LinkSurvey<'_>, console: Console) {
        let is_low = |donor: &ItemLinks| donor.state == LinkState::Open && donor.free < LOW_DEFAULT;
        if moved.links_in(0).is_some_and(is_low) {
            let MoveArgs { item, from, .. } = self;
            console.message(&format!(
                "note: {item:?} is still on sale in {from:?}, so a running link may send units \
                 back, and closing the item would strand them. To stop selling there, use \
                 `holdfast link retire`"
            ));
        }
    }

    /// Returns the call to the donor. It is exact once the pair has settled its earlier transfers.
    fn call(&self, pair: &LinkedRegions, settled: &RoundReport) -> Result<LinkCall, CliError> {
        let mut failures = settled.failures.iter().enumerate();
        if let Some((at, failure)) = failures.find_map(|(at, it)| Some((at, it.as_ref()?))) {
            return Err(failure_in(&self.item, pair.name(at), failure));
        }
        let [Some(donor), Some(receiver)] = settled.round.regions() else {
            return Err(CliError::Unavailable("the stock changed meanwhile: try again".to_owned()));
        };
        let before = donor.with_peer(receiver.stock_id).sent;
        let sent = self.sent.unwrap_or(before.saturating_add(self.quantity.unwrap_or(0)));
        if receiver.state == LinkState::Closed && sent > before {
            let MoveArgs { item, to, .. } = self;
            return Err(CliError::Broken(format!(
                "{item:?} is closed in {to:?}: nothing was moved"
            )));
        }
        // A paused receiver may need the units after a restore, even if its sale is over.
        if (donor.state, receiver.state) == (LinkState::Open, LinkState::Over) && sent > before {
            let MoveArgs { item, to, .. } = self;
            return Err(CliError::Broken(format!(
                "the sale of {item:?} has ended in {to:?}: nothing was moved. To sell there again, \
                 first set a later end with `holdfast item set --closes-at`. To move the units \
                 anyway, pause the item there"
            )));
        }
        let units = sent.saturating_sub(before);
        let free = donor.free;
        if units > free.saturating_add(receiver.in_transit_to(donor)) {
            let MoveArgs { item, from, .. } = self;
            let free = counted(free as usize, "free unit");
            return Err(CliError::Broken(format!(
                "{item:?} has only {free} in {from:?}: nothing was moved"
            )));
        }
        Ok(LinkCall {
            purpose: LinkPurpose::Level,
            region: 0,
            stock_id: donor.stock_id,
            peer: 1,
            peer_id: receiver.stock_id,
            counter: LinkCounter::Sent(sent),
            units,
        })
    }
}

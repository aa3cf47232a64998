//! `holdfast link run`: makes the calls of each round, and reports what has changed.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;
use tokio::sync::Semaphore;

use super::CONCURRENCY;
use super::regions::LinkedRegions;
use super::survey::{LinkSurvey, failure_in};
use crate::api::ProblemKind;
use crate::cli::CliError;
use crate::cli::output::format::counted;
use crate::cli::output::{Console, escape_controls};
use crate::client::CallError;
use crate::server::clock::WallClock;
use crate::server::http::OTHER_STOCK;
use crate::server::ledger::link::round::{Levelling, LinkCall, LinkPurpose, LinkRound};
use crate::server::runtime::sleep;

/// The pause between two rounds of an item.
const INTERVAL: Duration = Duration::from_millis(200);
/// The longest call of a running link. A region that is cut off delays each round so long.
pub(super) const CALL_MS_MAX: u64 = 3_000;
/// The most rounds of `--once`, while buyers take the units that it wants to send.
const ROUNDS_MAX: usize = 3;

/// The result of one round.
pub(super) struct RoundReport {
    pub(super) round: LinkRound,
    /// The calls that succeeded.
    calls: Vec<LinkCall>,
    /// The failure of each region that has one.
    pub(super) failures: Vec<Option<CallError>>,
    /// Whether a call was refused only because its region had changed since the read.
    was_outdated: bool,
}

impl RoundReport {
    /// Reads every region, and makes the round's calls.
    async fn of(regions: &LinkedRegions, item: &str, levelling: Levelling) -> RoundReport {
        let mut report = RoundReport::begin(regions, item, Some(levelling)).await;
        report.finish(regions, item).await;
        report
    }

    /// Reads every region, and changes nothing.
    pub(super) async fn begin(
        regions: &LinkedRegions,
        item: &str,
        levelling: Option<Levelling>,
    ) -> RoundReport {
        let answers = regions.read(item).await;
        let failures = answers.iter().map(|answer| answer.clone().err()).collect();
        let round = LinkRound::new(answers.into_iter().map(Result::ok).collect(), levelling);
        RoundReport { round, calls: Vec::new(), failures, was_outdated: false }
    }

    /// Makes the calls that the round has left.
    pub(super) async fn finish(&mut self, regions: &LinkedRegions, item: &str) {
        while let Some(call) = self.round.next_call() {
            let answer = regions.call(item, call).await;
            self.round.answered(call, answer.clone().ok());
            let outdated = [ProblemKind::StockCommitted.slug(), OTHER_STOCK.slug()];
            match answer {
                Ok(_) => self.calls.push(call),
                Err(CallError::Refused(problem)) if outdated.contains(&&*problem.slug) => {
                    self.was_outdated = true;
                }
                Err(failure) => self.failures[call.region] = Some(failure),
            }
        }
    }

    fn seems_indebted(&self) -> bool {
        let known = || self.round.regions().iter().flatten();
        known().any(|own| known().any(|peer| own.owed_to(peer) > 0))
    }
}

/// Runs one round that no buyer has disturbed, and reads the result.
pub(super) async fn once<'a>(
    regions: &'a LinkedRegions,
    item: &'a str,
    levelling: Levelling,
) -> LinkSurvey<'a> {
    let mut report = RoundReport::of(regions, item, levelling).await;
    for _ in 1..ROUNDS_MAX {
        if report.was_outdated {
            report = RoundReport::of(regions, item, levelling).await;
        }
    }
    if report.failures.iter().all(Option::is_none) {
        return LinkSurvey::read(regions, item).await;
    }
    LinkSurvey::after_failure(regions, item, report)
}

/// Fails if the file names one cluster twice, or a server that is no cluster.
pub(super) async fn check_regions(regions: &LinkedRegions, item: &str) -> Result<(), CliError> {
    for (at, answer) in regions.read(item).await.iter().enumerate() {
        if let Err(failure @ CallError::Invalid(_)) = answer {
            return Err(failure_in(item, regions.name(at), failure));
        }
    }
    Ok(())
}

/// Runs rounds until the future is dropped. Prints each transfer and each change of a region's
/// health on `console`.
pub(in crate::cli) async fn for_ever(
    regions: &LinkedRegions,
    items: &[String],
    levelling: Levelling,
    console: Option<Console>,
) {
    if let Some(console) = console {
        let (items, regions) = (counted(items.len(), "item"), counted(regions.0.len(), "region"));
        console.message(&format!("linking {items} over {regions}, until Ctrl-C"));
    }
    let turns = Semaphore::new(CONCURRENCY);
    let rounds = async |item: &String| {
        let (mut is_failing, mut debts) = (vec![false; regions.0.len()], Vec::new());
        loop {
            let turn = turns.acquire().await;
            let report = RoundReport::of(regions, item, levelling).await;
            if let Some(console) = console {
                report.calls.iter().for_each(|call| print_call(console, regions, item, call));
                print_health(console, regions, item, (&report.failures, &mut is_failing));
                let now = match report.seems_indebted() {
                    true => LinkSurvey::read(regions, item).await.debts(),
                    false => Vec::new(),
                };
                now.iter().filter(|debt| !debts.contains(*debt)).for_each(|it| console.message(it));
                debts = now;
            }
            drop(turn);
            sleep(INTERVAL).await;
        }
    };
    join_all(items.iter().map(rounds)).await;
}

fn print_call(console: Console, regions: &LinkedRegions, item: &str, call: &LinkCall) {
    let (own, peer) = (regions.name(call.region), regions.name(call.peer));
    let (step, from, to) = match call.purpose {
        LinkPurpose::Level => ("sent", own, peer),
        LinkPurpose::Deliver => ("delivered", peer, own),
        LinkPurpose::Repair => ("repaid", own, peer),
        LinkPurpose::Introduce => return,
    };
    let (at, units) = (crate::api::Timestamp(WallClock::system().now().0), call.units);
    let line =
        json!({"at": at, "item": item, "step": step, "from": from, "to": to, "units": units});
    let text = || escape_controls(&format!("{at}  {item}  {from} -> {to}  {step} {units}"));
    console.report(&line, text);
}

fn print_health(
    console: Console,
    regions: &LinkedRegions,
    item: &str,
    (failures, is_failing): (&[Option<CallError>], &mut [bool]),
) {
    for (at, (failure, is_failing)) in failures.iter().zip(is_failing).enumerate() {
        let region = regions.name(at);
        match (failure, std::mem::replace(is_failing, failure.is_some())) {
            (Some(failure), false) => {
                console.message(&format!("{}; trying on", failure_in(item, region, failure)));
            }
            (None, true) => {
                console.message(&escape_controls(&format!("{item} in {region} is back")))
            }
            (Some(_), true) | (None, false) => {}
        }
    }
}

//! The calls of one round, and `holdfast link run --once`.

use holdfast_client::CallError;
use holdfast_client::api::ProblemKind;
use holdfast_ledger::shop::link::ItemLinks;
use holdfast_ledger::shop::link::round::{Levelling, LinkCall, LinkRound};
use holdfast_server::http::OTHER_STOCK;

use super::regions::LinkedRegions;
use super::survey::LinkSurvey;

/// The most rounds of a command that ends, while buyers take the units that it wants to send.
pub(super) const ROUNDS_MAX: usize = 3;

pub(super) struct RoundReport {
    pub(super) round: LinkRound,
    /// The failure of each region that has one.
    pub(super) failures: Vec<Option<CallError>>,
    /// Whether a call was refused only because its region had changed since the read.
    pub(super) was_outdated: bool,
}

impl RoundReport {
    /// Begins a round from each region's answer, or `None` for a region that takes no part.
    pub(super) fn new(
        regions: &LinkedRegions,
        mut answers: Vec<Option<Result<ItemLinks, CallError>>>,
        levelling: Option<Levelling>,
    ) -> RoundReport {
        regions.fail_twins(&mut answers);
        let failures = answers.iter().map(|answer| answer.clone()?.err()).collect();
        let round = LinkRound::new(answers.into_iter().map(|it| it?.ok()).collect(), levelling);
        RoundReport { round, failures, was_outdated: false }
    }

    /// Reads every region, and makes the round's calls.
    pub(super) async fn of(
        regions: &LinkedRegions,
        item: &str,
        levelling: Option<Levelling>,
    ) -> RoundReport {
        let mut report = RoundReport::begin(regions, item, levelling).await;
        report.finish(regions, item).await;
        report
    }

    /// Reads every region, and changes nothing.
    pub(super) async fn begin(
        regions: &LinkedRegions,
        item: &str,
        levelling: Option<Levelling>,
    ) -> RoundReport {
        let answers = regions.read(item).await.into_iter().map(Some);
        RoundReport::new(regions, answers.collect(), levelling)
    }

    /// Makes the calls that the round has left.
    pub(super) async fn finish(&mut self, regions: &LinkedRegions, item: &str) {
        while let Some(call) = self.round.next_call() {
            self.record(call, regions.call(item, call).await);
        }
    }

    pub(super) fn record(&mut self, call: LinkCall, answer: Result<ItemLinks, CallError>) {
        self.round.answered(call, answer.clone().ok());
        let outdated = [ProblemKind::StockCommitted.slug(), OTHER_STOCK.slug()];
        match answer {
            Ok(_) => {}
            Err(CallError::Refused(problem)) if outdated.contains(&&*problem.slug) => {
                self.was_outdated = true;
            }
            Err(failure) => self.failures[call.region] = Some(failure),
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failures.iter().any(Option::is_some)
    }

    pub(super) fn seems_indebted(&self) -> bool {
        let known = || self.round.regions().iter().flatten();
        known().any(|own| known().any(|peer| own.owed_to(peer) > 0))
    }

    /// Reads the round's result. After a failure, does not wait for that region again.
    pub(super) async fn survey<'a>(
        &self,
        regions: &'a LinkedRegions,
        item: &'a str,
    ) -> LinkSurvey<'a> {
        match self.has_failed() {
            true => LinkSurvey::of_round(regions, item, self),
            false => LinkSurvey::read(regions, item).await,
        }
    }
}

/// Runs one round that no buyer has disturbed, and reads the result.
pub(super) async fn once<'a>(
    regions: &'a LinkedRegions,
    item: &'a str,
    levelling: Levelling,
) -> LinkSurvey<'a> {
    let mut report = RoundReport::of(regions, item, Some(levelling)).await;
    for _ in 1..ROUNDS_MAX {
        if report.was_outdated {
            report = RoundReport::of(regions, item, Some(levelling)).await;
        }
    }
    report.survey(regions, item).await
}

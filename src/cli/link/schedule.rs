//! The running link: starts each item's rounds so that no region waits for a third one.
//!
//! | begins | with | when |
//! |---|---|---|
//! | a full round | every region whose last read has not failed | the last full round has ended |
//! | a partial round | those of them that owe no answer | the full round still waits |
//! | a probe | a region whose last read has failed | its last probe has ended |
//!
//! Full rounds serve slow regions, and partial rounds serve the others meanwhile. Overlapping
//! rounds are as safe as several links. Each region has its own queues, so a silent one fills no
//! other's.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use holdfast_client::CallError;
use holdfast_client::api::Timestamp;
use holdfast_ledger::shop::link::ItemLinks;
use holdfast_ledger::shop::link::round::{Levelling, LinkCall, LinkPurpose};
use holdfast_server::clock::WallClock;
use holdfast_server::runtime::{Instant, now, sleep, sleep_until};
use serde_json::json;
use tokio::sync::Semaphore;

use super::CONCURRENCY;
use super::regions::LinkedRegions;
use super::run::RoundReport;
use super::survey::{LinkSurvey, failure_in};
use crate::CliError;
use crate::output::format::counted;
use crate::output::{Console, escape_controls};

/// The pause between two rounds of an item, and the longest that a request delays the next round.
const INTERVAL: Duration = Duration::from_millis(200);
/// The most rounds and probes of one item at once, for each region.
const ROUNDS_PER_REGION_MAX: usize = 2;
/// The most calls to one region, and the most second reads of an item. With the other reads, 17
/// regions then need fewer than 1,024 connections.
const CALLS_AT_ONCE: usize = 16;
const SURVEYS_AT_ONCE: usize = 4;

/// Runs [`for_ever`]. Fails if the file names one cluster twice, or a server that is no cluster.
pub(super) async fn checked(
    regions: &LinkedRegions,
    items: &[String],
    levelling: Levelling,
    console: Console,
) -> Result<(), CliError> {
    let rounds = async {
        // The check of a wrong file usually fails before the rounds report it for every item.
        sleep(INTERVAL).await;
        for_ever(regions, items, levelling, Some(console)).await;
        Ok(())
    };
    tokio::try_join!(regions.check(&items[0]), rounds).map(drop)
}

/// Runs rounds until the future is dropped. Prints each transfer and each change of a region's
/// health on `console`.
pub(crate) async fn for_ever(
    regions: &LinkedRegions,
    items: &[String],
    levelling: Levelling,
    console: Option<Console>,
) {
    if let Some(console) = console {
        let items = counted(items.len(), "item");
        let regions = counted(regions.count(), "region");
        console.message(&format!("linking {items} over {regions}, until Ctrl-C"));
    }
    let queues = |turns| (0..regions.count()).map(|_| Semaphore::new(turns)).collect();
    let reads = queues(CONCURRENCY);
    let calls = queues(CALLS_AT_ONCE);
    let surveys = Semaphore::new(SURVEYS_AT_ONCE);
    let link = &RunningLink { regions, levelling, console, reads, calls, surveys };
    join_all(items.iter().map(|item| ItemSchedule::new(link, item).run())).await;
}

struct RunningLink<'a> {
    regions: &'a LinkedRegions,
    levelling: Levelling,
    console: Option<Console>,
    /// Each region's queue of reads.
    reads: Vec<Semaphore>,
    /// Each region's queue of calls. A transfer does not wait behind the reads of other items.
    calls: Vec<Semaphore>,
    /// The queue of the second reads that prove a debt.
    surveys: Semaphore,
}

struct ItemSchedule<'a> {
    link: &'a RunningLink<'a>,
    item: &'a str,
    regions: Vec<RegionProgress>,
    /// When a round last made a request or ended.
    active_at: Cell<Instant>,
    /// The findings that have been printed and still hold.
    findings: RefCell<Vec<String>>,
}

/// The requests of one item in one region.
#[derive(Default)]
struct RegionProgress {
    /// The requests that are queued or unanswered.
    open: Cell<usize>,
    /// The newest figures, or the failure of the newest read.
    latest: RefCell<Option<Result<ItemLinks, CallError>>>,
    /// Whether a failure has been printed, and no recovery yet.
    is_reported: Cell<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RoundKind {
    Full,
    Partial,
    Probe,
}

impl RegionProgress {
    fn has_failed(&self) -> bool {
        matches!(*self.latest.borrow(), Some(Err(_)))
    }

    async fn track<T>(&self, request: impl Future<Output = T>) -> T {
        self.open.set(self.open.get() + 1);
        let answer = request.await;
        self.open.set(self.open.get() - 1);
        answer
    }
}

impl<'a> ItemSchedule<'a> {
    fn new(link: &'a RunningLink<'a>, item: &'a str) -> ItemSchedule<'a> {
        let regions = (0..link.regions.count()).map(|_| RegionProgress::default()).collect();
        let active_at = Cell::new(now());
        let findings = RefCell::default();
        ItemSchedule { link, item, regions, active_at, findings }
    }

    async fn run(self) {
        let mut rounds = FuturesUnordered::new();
        let mut has_full = false;
        loop {
            let (failed, healthy): (Vec<_>, Vec<_>) =
                (0..self.regions.len()).partition(|at| self.regions[*at].has_failed());
            let is_idle = |at: &usize| self.regions[*at].open.get() == 0;
            let next = match has_full {
                true => (RoundKind::Partial, healthy.into_iter().filter(is_idle).collect()),
                false => (RoundKind::Full, healthy),
            };
            let probes = failed.into_iter().filter(is_idle).map(|at| (RoundKind::Probe, vec![at]));
            for (kind, members) in std::iter::once(next).chain(probes) {
                if !members.is_empty() && rounds.len() < ROUNDS_PER_REGION_MAX * self.regions.len()
                {
                    has_full |= kind == RoundKind::Full;
                    rounds.push(self.run_one(kind, members));
                }
            }
            self.active_at.set(now());
            while now() < self.active_at.get() + INTERVAL {
                tokio::select! {
                    biased;
                    Some(ended) = rounds.next() => has_full &= ended != RoundKind::Full,
                    () = sleep_until(self.active_at.get() + INTERVAL) => {}
                }
            }
        }
    }

    async fn run_one(&self, kind: RoundKind, members: Vec<usize>) -> RoundKind {
        join_all(members.iter().map(|at| self.read(*at))).await;
        if kind == RoundKind::Probe {
            return kind;
        }
        let latest = |(at, region): (usize, &RegionProgress)| {
            region.latest.borrow().clone().filter(|_| members.contains(&at))
        };
        let answers = self.regions.iter().enumerate().map(latest).collect();
        let mut report = RoundReport::new(self.link.regions, answers, Some(self.link.levelling));
        while let Some(call) = report.round.next_call() {
            self.active_at.set(now());
            self.regions[call.region].track(self.call_in(call.region, &mut report)).await;
        }
        for (at, failure) in report.failures.iter().enumerate() {
            // A partial round may have had no call for a region that refuses calls.
            let has_served = kind == RoundKind::Full && report.round.regions()[at].is_some();
            if failure.is_some() || has_served {
                self.print_health(at, failure.as_ref());
            }
        }
        self.active_at.set(now());
        if kind == RoundKind::Full {
            self.print_findings(&report).await;
        }
        kind
    }

    async fn read(&self, at: usize) {
        let read = async {
            let _turn = self.link.reads[at].acquire().await;
            self.link.regions.read_in(at, self.item).await
        };
        let answer = self.regions[at].track(read).await;
        if let Err(failure) = &answer {
            self.print_health(at, Some(failure));
        }
        self.regions[at].latest.replace(Some(answer));
    }

    /// Waits for a turn in a region, and makes the round's next call if that is still for it.
    async fn call_in(&self, at: usize, report: &mut RoundReport) {
        let _turn = self.link.calls[at].acquire().await;
        // Another round may have made the call while this one waited.
        for (at, region) in self.regions.iter().enumerate() {
            report.round.refresh(at, region.latest.borrow().clone().and_then(Result::ok));
        }
        let Some(call) = report.round.next_call().filter(|call| call.region == at) else { return };
        let answer = self.link.regions.call(self.item, call).await;
        if let Ok(links) = &answer {
            self.regions[at].latest.replace(Some(Ok(links.clone())));
            self.print_call(call);
        }
        report.record(call, answer);
    }

    fn print_call(&self, call: LinkCall) {
        let RunningLink { regions, console: Some(console), .. } = self.link else { return };
        let own = regions.name(call.region);
        let peer = regions.name(call.peer);
        let (step, from, to) = match call.purpose {
            LinkPurpose::Level => ("sent", own, peer),
            LinkPurpose::Deliver => ("delivered", peer, own),
            LinkPurpose::Repair => ("repaid", own, peer),
            LinkPurpose::Introduce => return regions.advise_backups(*console),
        };
        let at = Timestamp(WallClock::system().now().0);
        let item = self.item;
        let units = call.units;
        let line =
            json!({"at": at, "item": item, "step": step, "from": from, "to": to, "units": units});
        let text = || escape_controls(&format!("{at}  {item}  {from} -> {to}  {step} {units}"));
        console.report(&line, text);
    }

    fn print_health(&self, at: usize, failure: Option<&CallError>) {
        let Some(console) = self.link.console else { return };
        let item = self.item;
        let region = self.link.regions.name(at);
        match (failure, self.regions[at].is_reported.replace(failure.is_some())) {
            (Some(failure), false) => {
                console.message(&format!("{}; trying on", failure_in(item, region, failure)));
            }
            (None, true) => {
                console.message(&escape_controls(&format!("{item} in {region} is back")));
            }
            (Some(_), true) | (None, false) => {}
        }
    }

    /// Prints the debts and the stranded units that are new.
    async fn print_findings(&self, report: &RoundReport) {
        let RunningLink { regions, console: Some(console), .. } = self.link else { return };
        let survey = match report.seems_indebted() {
            true => {
                let _turn = self.link.surveys.acquire().await;
                LinkSurvey::read(regions, self.item).await
            }
            false => LinkSurvey::of_round(regions, self.item, report),
        };
        let found = [survey.debts(), survey.stranded()].concat();
        let known = self.findings.replace(found.clone());
        found.iter().filter(|it| !known.contains(it)).for_each(|it| console.message(it));
    }
}

//! Membership: operations finish, nodes agree on the voters, a drained node leads nothing, and a
//! removed node serves nothing.

use std::collections::BTreeMap;

use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Action, Event, Kind, MS, Op, millis};
use crate::nemesis::{Family, Fault};
use crate::operator::OPERATION_TIMEOUT;

/// The time limit of a membership operation.
const OPERATION_MS_MAX: u64 = 30_000;
/// These operations copy all that the run has stored, and a busy leader throttles the copy.
const COPYING: [&str; 3] = ["add", "add-learner", "replace"];
/// So they get one more second for each of these seconds that the run has lasted.
const RUN_PER_COPY: u64 = 60;
/// How stale a node's report of its leadership may be, in ns.
const REPORT_LAG_NS: u64 = 600_000_000;
/// A drained node campaigns for a shard that has had no leader for five leases, in ns.
const VACANCY_NS: u64 = 2_000_000_000;
/// How long a drained node may keep such a leadership, in ns. It offers the shard at once and again
/// after a second, and the observer needs one round to see the successor.
const HANDOVER_NS_MAX: u64 = 3_500_000_000;

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    operations(indexed, report);
    lists(indexed, report);
    drained(indexed, report);
    removed(indexed, report);
}

/// Returns whether the machine starved for half of the 10 s that nodes get to learn of a change.
fn starved_before(indexed: &HistoryIndex<'_>, time: u64) -> bool {
    indexed.starvation.took_half_of(time, 10_000)
}

fn show(event: &Event) -> String {
    serde_json::to_string(event).expect("plain data")
}

fn seen<'a>(indexed: &HistoryIndex<'a>, action: Action) -> impl Iterator<Item = &'a Event> {
    indexed.events.iter().filter(move |event| event.f == action)
}

fn operations(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::OperationsEnd);
    for event in seen(indexed, Action::Operation) {
        let copies = event.value.operation.as_deref().is_some_and(|it| COPYING.contains(&it));
        let limit = OPERATION_MS_MAX + if copies { event.time / MS / RUN_PER_COPY } else { 0 };
        let ended = event.value.recovery_ms.is_some_and(|ms| ms <= limit);
        let waited = event.value.recovery_ms.unwrap_or(millis(OPERATION_TIMEOUT));
        let starved = indexed.starvation.explains(event.time, waited, limit);
        outcome.expect_in_time(ended, starved, || show(event));
    }
}

fn lists(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::MembersAgree);
    for event in seen(indexed, Action::Members) {
        let same = event.value.voters.is_some() && event.value.voters == event.value.wanted;
        outcome.expect_in_time(same, starved_before(indexed, event.time), || show(event));
    }
}

/// The period in which a node is drained.
#[derive(Debug, Clone, Copy)]
struct DrainPeriod {
    from: u64,
    /// Whether a fault may have disrupted communication in this period. If so, neither the vacancy
    /// nor the handover has a known time limit.
    disturbed: bool,
}

/// Checks a drained node's own reports at both ends of the period, and the observer's in between.
/// The node may lead only a vacant shard, and only until it has handed over.
fn drained(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::DrainedLeadsNothing);
    let mut periods: BTreeMap<u64, DrainPeriod> = BTreeMap::new();
    for (at, event) in indexed.events.iter().enumerate() {
        if disturbs(event) {
            for period in periods.values_mut() {
                period.disturbed = true;
            }
        }
        let Some(node) = event.node else { continue };
        if event.f == Action::Drained {
            // A missing response proves nothing.
            if let Some(leads) = event.value.leads {
                outcome.expect_in_time(leads == 0, starved_before(indexed, event.time), || {
                    show(event)
                });
            }
            match event.value.drained {
                Some(true) => {
                    periods.insert(node, DrainPeriod { from: event.time, disturbed: false })
                }
                Some(false) | None => periods.remove(&node),
            };
        }
        if event.f == Action::Leader && !periods.is_empty() {
            let period = periods.get(&event.value.leader.unwrap_or(node)).copied();
            let fits = period.is_none_or(|period| {
                event.time < period.from + REPORT_LAG_NS
                    || (period.disturbed && handed_over(indexed, at, u64::MAX))
                    || (handed_over(indexed, at, HANDOVER_NS_MAX) && !was_led(indexed, event))
            });
            let starved = starved_before(indexed, event.time + HANDOVER_NS_MAX);
            outcome
                .expect_in_time(fits, starved, || format!("a drained node leads: {}", show(event)));
        }
    }
}

/// Returns whether the event starts a fault that may disrupt communication. A node's exit does not.
fn disturbs(event: &Event) -> bool {
    let fault = event.value.fault.as_deref().and_then(Fault::named);
    let ends = [Fault::KillOne, Fault::KillLeader, Fault::Transfer];
    event.f == Action::FaultStart
        && event.value.effective == Some(true)
        && fault.is_some_and(|fault| fault.family() != Family::Members && !ends.contains(&fault))
}

/// Returns whether the drained node elected at event `at` had a successor, or reached the end of
/// its drain, in the next `within` ns.
fn handed_over(indexed: &HistoryIndex<'_>, at: usize, within: u64) -> bool {
    let elected = &indexed.events[at];
    let leader = elected.value.leader.or(elected.node);
    let until = elected.time.saturating_add(within);
    let mut later = indexed.events[at + 1..].iter().take_while(|event| event.time <= until);
    later.any(|event| {
        let by_another = event.f == Action::Leader
            && event.value.shard == elected.value.shard
            && event.value.leader.or(event.node) != leader;
        // The node's report at the end of the drain is checked separately.
        by_another || (event.f == Action::Drained && event.node == leader)
    })
}

/// Returns whether another leader committed a request sent less than [`VACANCY_NS`] before the new
/// leadership was first seen.
fn was_led(indexed: &HistoryIndex<'_>, elected: &Event) -> bool {
    let value = &elected.value;
    let (Some(shard), Some(term), Some(leader)) = (value.shard, value.term, value.leader) else {
        return false;
    };
    let of_shard = |op: &Op<'_>| op.commit().filter(|commit| commit.shard == shard);
    let leads = |op: &&Op<'_>| of_shard(op).is_some_and(|c| (c.term, c.node) == (term, leader));
    let known = indexed.ops.iter().filter(leads).map(Op::ended).min().unwrap_or(u64::MAX);
    let known = known.min(elected.time);
    indexed.ops.iter().any(|op| {
        of_shard(op).is_some_and(|c| c.term < term && c.node != leader)
            && op.is_fresh_change()
            && op.invoke.time + VACANCY_NS > known
    })
}

/// Checks that a node refuses every request after it has reported its removal.
fn removed(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let outcome = report.of(Property::RemovedServesNothing);
    let mut since: BTreeMap<u64, u64> = BTreeMap::new();
    for event in seen(indexed, Action::Removed) {
        let reported = event.value.stayed_out == Some(true);
        outcome.expect_in_time(reported, starved_before(indexed, event.time), || show(event));
        if let (Some(node), Some(true)) = (event.node, event.value.stayed_out) {
            since.entry(node).or_insert(event.time);
        }
    }
    for op in &indexed.ops {
        let from = op.invoke.node.and_then(|node| since.get(&node)).copied();
        if from.is_none_or(|from| op.invoke.time < from) {
            continue;
        }
        let refused = op.kind() == Kind::Fail
            && op.commit().is_none()
            && op.output().is_none_or(|output| output.status.is_none_or(|status| status == 503));
        outcome.expect(refused || op.kind() == Kind::Info, || op.show());
    }
}

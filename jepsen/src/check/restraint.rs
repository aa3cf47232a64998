//! The cluster does not act without a cause: leaders stay under a fault that no other leader would
//! mend, and only a node on an old copy of its directory is barred for lost writes.

use std::collections::{BTreeMap, BTreeSet};

use super::index::HistoryIndex;
use super::{Property, Report};
use crate::history::{Action, Event, MS};
use crate::nemesis::Fault;

/// The changes of each shard's leader during one such fault. A shard may be due to return to its
/// preferred leader, and the first moments of a fault can look like another.
const CHANGES_MAX: usize = 1;
/// The starved time that excuses more of them, in ms: a real standstill is a cause.
const STARVED_MS: u64 = 1_000;

pub(super) fn check(indexed: &HistoryIndex<'_>, report: &mut Report) {
    let mut put_back = BTreeSet::new();
    for (at, event) in indexed.events.iter().enumerate() {
        let fault = event.value.fault.as_deref().and_then(Fault::named);
        let Some(fault) = fault.filter(|_| event.f == Action::FaultStart) else { continue };
        if fault.keeps_leaders() && event.value.effective == Some(true) {
            check_leaders(indexed, at, fault, report);
        } else if fault.puts_back_a_copy() {
            put_back.extend(event.value.nodes.iter().flatten().next().copied());
        }
    }
    for event in indexed.events.iter().filter(|event| event.f == Action::Barred) {
        let has_lost_writes = event.node.is_some_and(|node| put_back.contains(&node));
        let outcome = report.of(Property::OnlyOldCopyIsBarred);
        outcome.expect(has_lost_writes, || serde_json::to_string(event).expect("plain data"));
    }
}

/// Checks the fault that starts with the event at `at`.
fn check_leaders(indexed: &HistoryIndex<'_>, at: usize, fault: Fault, report: &mut Report) {
    let (start, later) = (&indexed.events[at], &indexed.events[at..]);
    let ends = |it: &Event| it.f == Action::FaultStop && it.value.fault_id == start.value.fault_id;
    let Some(end) = later.iter().position(ends) else { return };
    let mut leaders: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for event in later[..end].iter().filter(|event| event.f == Action::Leader) {
        leaders.entry(event.value.shard.unwrap_or(0)).or_default().extend(event.value.leader);
    }
    let have_stayed = leaders.values().all(|of_shard| of_shard.len() <= CHANGES_MAX);
    let lasted_ms = (later[end].time - start.time) / MS;
    let unstarved_ms = lasted_ms.saturating_sub(STARVED_MS);
    let starved = indexed.starvation.explains(later[end].time, lasted_ms, unstarved_ms);
    report.of(Property::LeadersStay).expect_in_time(have_stayed, starved, || {
        let (name, from_ms) = (fault.name(), start.time / MS);
        format!("during {name}, from {from_ms} ms of the run on, the shards went to {leaders:?}")
    });
}

//! A valid script of a healthy majority, and falsifications of it.

use super::mutations::{Mutation, invented};
use super::stock_keeping::lies;
use super::verbs::{edit, push};
use crate::check::{self, Property};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, Commit, History, HoldState, Kind, MS, Value};
use crate::workload::Workload;

pub(super) const SALE_MUTATIONS: &[Mutation] = lies! {
    "the first sale is late": edit("first", |e| e.kind = Fail);
    "the sales stop for a while": edit("second", |e| e.kind = Info);
    "the sales end early": edit("third", |e| e.kind = Fail);
    "only another node sells": edit("second", |e| e.node = Some(1));
    "only another shard sells": edit("second", |e| e.commit = Commit::parse("2:1.1:1"));
    "a sale is a replay": edit("second", |e| e.value.replayed = Some(true));
    "a hold only waits": edit("second", |e| {
        e.value.row.iter_mut().for_each(|row| row.state = HoldState::Waiting);
    });
};

pub(super) const CATCH_UP_MUTATIONS: &[Mutation] = lies! {
    "the voter is late": catch_up(31_000, true);
    "the voter stays behind": catch_up(45_000, false);
};

/// Node 1 is down from 100 s to 128 s. Nodes 2 and 3 sell on two shards every 7 s.
pub(super) fn history() -> History {
    let rounds = [(99, "calm"), (107, "first"), (114, "second"), (121, "third"), (129, "calm")];
    let mut history = script(&rounds, 128);
    catch_up(&mut history, 9_000, true);
    history
}

fn catch_up(history: &mut History, ms: u64, is_level: bool) -> Option<()> {
    let value =
        Value { span_ms: Some(ms), recovery_ms: is_level.then_some(ms), ..Value::default() };
    mark(history, 200, Action::CaughtUp, value);
    Some(())
}

fn script(rounds: &[(u64, &str)], end_s: u64) -> History {
    let mut history = History::default();
    let fault = Value {
        fault: Some("kill-one".to_owned()),
        fault_id: Some(1),
        effective: Some(true),
        ..Value::default()
    };
    let (nodes, span_ms) = (Some(vec![2, 3]), Some((end_s - 100) * 1_000));
    let majority = Value { nodes, shards: Some(2), span_ms, ..Value::default() };
    mark(&mut history, 100, Action::FaultStart, fault.clone());
    mark(&mut history, end_s, Action::Majority, majority);
    mark(&mut history, end_s, Action::FaultStop, fault);
    for (second, label) in rounds {
        for (at, (node, shard)) in (0..).zip([(2, 0), (2, 1), (3, 0), (3, 1)]) {
            let key = format!("k{second}-{at}");
            let value = Value {
                item: Some("cap".to_owned()),
                // The items of this workload need no final reads.
                workload: Some(Workload::ReCreate.name().to_owned()),
                row: Some(invented("cap", &key)),
                key: Some(key),
                proof: Some((*label).to_owned()),
                ..Value::default()
            };
            push(&mut history, Action::Place, Ok, value);
            for event in history.events.iter_mut().rev().take(2) {
                event.time = (second * 1_000 + 2 * at + u64::from(event.kind == Ok)) * MS;
                event.node = Some(node);
                event.commit = Some(Commit { shard, index: 4 * second + at, term: 1, node: 2 });
            }
        }
    }
    history.events.sort_by_key(|event| event.time);
    super::renumber(&mut history.events);
    history
}

pub(super) fn mark(history: &mut History, second: u64, action: Action, value: Value) {
    push(history, action, Info, value);
    history.events.retain(|event| event.f != action || event.kind != Kind::Invoke);
    history.events.last_mut().expect("it was pushed").time = second * 1_000 * MS;
}

#[test]
fn fault_within_the_limit_counts_only_with_a_sale() {
    for (sale_s, end_s, checked, violations) in
        [(101, 102, 4, 0), (99, 102, 0, 0), (103, 102, 0, 0), (99, 110, 0, 0), (112, 111, 4, 4)]
    {
        let report = check::judge(&script(&[(sale_s, "sale")], end_s));
        let outcome = &report.properties[&Property::HealthyMajoritySells];
        assert_eq!(
            (outcome.checked, outcome.violations),
            (checked, violations),
            "{sale_s}, {end_s}"
        );
    }
}

#[test]
fn longest_gap_names_its_fault_node_and_shard() {
    let mut history = history();
    edit(&mut history, "second", |event| event.kind = Fail);
    let gap = check::judge(&history).sales_gaps.pop().expect("one period");
    assert_eq!(
        (gap.faults[&1].as_str(), gap.node, gap.shard, gap.gap_ms),
        ("kill-one", 2, 0, 14_000)
    );
}

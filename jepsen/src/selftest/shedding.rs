//! A valid script of placements that are shed during a crowd, and falsifications of it.

use super::mutations::{Mutation, invented};
use super::stock_keeping::lies;
use super::verbs::{edit, push};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, Commit, History, HoldRow, HoldState, Kind, Value};
use crate::workload::Workload;
use crate::{check, timeline, verdict};

pub(super) const SHED_MUTATIONS: &[Mutation] = lies! {
    "a retry finds the hold of a shed attempt": edit("retried hold", |e| {
        e.value.row.iter_mut().for_each(|row| row.revision = 11);
    });
    "a retry finds the order of a shed attempt": edit("retried order", |e| {
        e.value.row.iter_mut().for_each(|row| row.revision = 12);
    });
    "a shed attempt is the only one before a hold": edit("lost", |e| e.kind = Fail);
    "an order that was only shed exists": edit("refund", |e| {
        e.value.row.iter_mut().for_each(|row| row.state = HoldState::Expired);
    });
};

/// The grants have the log indices from 10 on. Only the attempt `lost` acts without an answer.
pub(super) fn history() -> History {
    let mut history = History::default();
    shed(&mut history, hold("calm"));
    mark(&mut history, Action::FaultStart);
    grant(&mut history, "first", hold("first"), 10);
    shed(&mut history, hold("ann"));
    grant(&mut history, "other buyer", hold("bob"), 11);
    grant(&mut history, "retried hold", hold("ann"), 12);
    shed(&mut history, order("cat"));
    grant(&mut history, "retried order", order("cat"), 13);
    shed(&mut history, hold("dan"));
    push(&mut history, Action::Place, Info, labelled("lost", hold("dan")));
    grant(&mut history, "later buyer", hold("eve"), 15);
    shed(&mut history, hold("dan"));
    grant(&mut history, "replay", Value { replayed: Some(true), ..hold("dan") }, 14);
    history.events.last_mut().expect("it was pushed").commit = Commit::parse("0:1.1:15");
    shed(&mut history, order("fay"));
    mark(&mut history, Action::FaultStop);
    let row = Some(HoldRow { state: HoldState::Released, ..row_of(&order("fay"), 16) });
    push(&mut history, Action::RecordRefund, Ok, labelled("refund", Value { row, ..order("fay") }));
    history
}

fn hold(key: &str) -> Value {
    Value {
        item: Some("cap".to_owned()),
        key: Some(key.to_owned()),
        // No other checker reads the holds and orders of this workload without its items.
        workload: Some(Workload::OldOrders.name().to_owned()),
        ..Value::default()
    }
}

fn order(key: &str) -> Value {
    Value { item: None, order: Some(true), ..hold(key) }
}

fn labelled(label: &str, input: Value) -> Value {
    Value { proof: Some(label.to_owned()), ..input }
}

fn row_of(input: &Value, revision: u64) -> HoldRow {
    let mut row = HoldRow { revision, ..invented("cap", input.key.as_deref().expect("a key")) };
    row.facts.order = input.is_order();
    row
}

fn shed(history: &mut History, input: Value) {
    push(history, Action::Place, Fail, Value { status: Some(503), ..input });
    history.events.last_mut().expect("it was pushed").error = Some("overloaded".to_owned());
}

fn grant(history: &mut History, label: &str, input: Value, index: u64) {
    let row = Some(row_of(&input, index));
    push(history, Action::Place, Ok, labelled(label, Value { row, ..input }));
    let commit = Commit { shard: 0, index, term: 1, node: 1 };
    history.events.last_mut().expect("it was pushed").commit = Some(commit);
}

fn mark(history: &mut History, action: Action) {
    let fault = Some("crowd".to_owned());
    let value = Value { fault, fault_id: Some(1), effective: Some(true), ..Value::default() };
    push(history, action, Info, value);
    history.events.retain(|event| event.f != action || event.kind != Kind::Invoke);
}

#[test]
fn report_counts_only_the_calls_that_were_shed_during_a_crowd() {
    let history = history();
    let report = check::judge(&history);
    let text = verdict::count(&history, &report).crowds.to_string();
    assert_eq!(text, "1, during which 5 of 12 recorded calls were shed (place 5)");
    assert!(timeline::draw(&history, &report, None).contains(&text));
}

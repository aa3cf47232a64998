//! A valid script of one old order, and falsifications of it.
//!
//! An unanswered return acts late, and a lookup that cannot be completed answers 503.

use super::mutations::{Mutation, invented};
use super::stock_keeping::lies;
use super::verbs::{edit, push};
use crate::check::index::FINAL;
use crate::coverage::Coverage;
use crate::history::HoldState::{Returned, Sold};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, Event, History, HoldRow, Value};
use crate::workload::Workload;
use crate::{check, profile};

/// The item and quantity of each line. A change appends the last one.
const LINES: [(&str, u64); 3] = [("mug", 3), ("cap", 1), ("cap", 1)];

pub(super) const FOUND_MUTATIONS: &[Mutation] = lies! {
    "a failed lookup answers 404": edit("no index", |e| e.value.status = Some(404));
    "a read lacks a line": edit("read", |e| drop(shown(e).facts.lines.pop()));
    "a line loses its shipment": edit("read", |e| shown(e).facts.lines[0].shipped = None);
    "a search is empty": edit("find", |e| rows(e).clear());
    "a search has the row and its recall": edit("find", |e| rows(e).push(order(&[3, 1])));
    "a list lacks the order": edit("list", |e| rows(e).retain(|row| !row.facts.order));
    "a list lacks an appended line": edit("list", |e| drop(rows(e).remove(2)));
    "a list has a line twice": edit("list", |e| rows(e).push(line(1, 1)));
};

pub(super) const KEY_MUTATIONS: &[Mutation] = lies! {
    "a callback buys again": edit("callback", |e| shown(e).id.push('2'));
    "a callback gets no verdict": edit("callback", |e| e.value.row = None);
    "a paid order counts as returned": edit("callback", |e| shown(e).state = Returned);
    "a returned order counts as paid": edit("void", |e| shown(e).state = Sold);
    "a paid key is voided": edit("void", |e| e.value.row = None);
};

pub(super) const RETURN_MUTATIONS: &[Mutation] = lies! {
    "a repeat is no replay": edit("repeat", |e| e.value.replayed = None);
    "a repeat takes another unit": edit("repeat", |e| shown(e).sold = 1);
    "a repeat is refused": edit("too many", |e| e.value.key = text("a"));
    "a return is refused without a cause": edit("lost", |e| {
        (e.kind, e.value.status) = (Fail, Some(409));
    });
    "a return answers 404": edit("too many", |e| e.value.status = Some(404));
    "a fourth mug comes back": edit("too many", |e| e.kind = Ok);
    "a stale row is recalled": edit("change", |e| shown(e).facts.lines[0].sold = 2);
    "a list has the stale row": edit("list", |e| rows(e)[0].sold = 3);
    "a whole return misses a line": edit("all", |e| shown(e).facts.lines[1].sold = 1);
};

pub(super) const STOCK_MUTATIONS: &[Mutation] = lies! {
    "filing loses sold units": edit("audit", |e| e.value.sold = Some(0));
    "an audit fails": edit("audit", |e| e.value.conserved = Some(false));
    "a returned unit stays sold": edit("last audit", |e| {
        (e.value.available, e.value.sold) = (Some(8), Some(1));
    });
};

pub(super) fn history() -> History {
    let showing = |row| Value { row: Some(row), ..Value::default() };
    let listing = |rows| Value { rows: Some(rows), ..Value::default() };
    let status = |status, value| Value { status: Some(status), ..value };
    let keyed = |key, value| Value { key: text(key), ..value };
    let one = |key, value| Value { quantity: Some(1), ..keyed(key, value) };
    let mug = || Value { item: text("mug"), total: Some(9), ..Value::default() };
    let audit = |sold| Value {
        sold: Some(sold),
        available: Some(9 - sold),
        conserved: Some(true),
        ..mug()
    };
    let repeat = |key, sold| Value { replayed: Some(true), ..one(key, showing(line(0, sold))) };
    let list = listing(vec![line(0, 0), line(1, 1), line(2, 1), order(&[0, 1, 1])]);
    let script = vec![
        ("create", Action::Create, Ok, mug()),
        ("place", Action::Place, Ok, showing(order(&[3, 1]))),
        ("ship", Action::Ship, Ok, showing(invented("book", "old"))),
        ("no index", Action::Hold, Fail, status(503, Value::default())),
        ("read", Action::Hold, Ok, showing(order(&[3, 1]))),
        ("find", Action::Find, Ok, listing(vec![order(&[3, 1])])),
        ("audit", Action::Audit, Ok, audit(3)),
        ("callback", Action::Place, Fail, status(409, showing(order(&[3, 1])))),
        ("return", Action::Return, Ok, one("a", showing(line(0, 2)))),
        ("repeat", Action::Return, Ok, repeat("a", 2)),
        ("lost", Action::Return, Info, one("b", Value::default())),
        ("change", Action::Change, Ok, keyed("c", showing(order(&[1, 1, 1])))),
        ("list", Action::Holds, Ok, list),
        ("retry", Action::Return, Ok, repeat("b", 0)),
        ("too many", Action::Return, Fail, one("d", status(409, Value::default()))),
        ("all", Action::Return, Ok, keyed("e", showing(order(&[0; 3])))),
        ("void", Action::Void, Ok, showing(order(&[0; 3]))),
        ("end", Action::Note, Info, Value { note: text(FINAL), ..Value::default() }),
        ("last read", Action::Hold, Ok, showing(order(&[0; 3]))),
        ("last audit", Action::Audit, Ok, audit(0)),
    ];
    let mut history = History::default();
    for (label, action, outcome, value) in script {
        let (workload, status) = (text(Workload::OldOrders.name()), value.status.or(Some(200)));
        let basket = text("old").filter(|_| value.item.is_none());
        let value = Value { workload, status, basket, proof: text(label), ..value };
        push(&mut history, action, outcome, value);
    }
    history
}

/// Returns the order whose lines have these sold units.
fn order(sold: &[u64]) -> HoldRow {
    let state = if sold.iter().all(|units| *units == 0) { Returned } else { Sold };
    let mut order = HoldRow { state, ..invented("book", "old") };
    order.facts.order = true;
    order.facts.lines = (0..sold.len()).map(|at| line(at, sold[at]).as_line(LINES[at].0)).collect();
    order
}

fn line(at: usize, sold: u64) -> HoldRow {
    let (item, quantity) = LINES[at];
    let mut line = HoldRow { state: Sold, quantity, sold, ..invented(item, &at.to_string()) };
    line.facts.cart = Some(invented("book", "old").id);
    line.facts.shipped = (at < 2).then_some(quantity);
    line
}

fn text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn shown(event: &mut Event) -> &mut HoldRow {
    event.value.row.as_mut().expect("the step shows a hold")
}

fn rows(event: &mut Event) -> &mut Vec<HoldRow> {
    event.value.rows.as_mut().expect("the step is a list")
}

/// Returns the figure of a minimum of the workload.
fn reached(history: &History, name: &str) -> String {
    let coverage = Coverage { workloads: vec![Workload::OldOrders], ..Coverage::default() };
    let wanted = profile::named("fast").expect("a profile").minimums;
    let minimums = coverage.minimums(history, &check::judge(history), &wanted);
    minimums.into_iter().find(|minimum| minimum.name == name).expect("the minimum exists").got
}

#[test]
fn old_orders_count_as_tested_only_after_a_check_of_each_law_and_the_final_reads() {
    let (mut history, minimum) = (history(), "checks of each law of old orders");
    assert_eq!(reached(&history, minimum), "2");
    history.events.retain(|event| !matches!(event.f, Action::Audit | Action::Hold));
    assert_eq!(reached(&history, minimum), "0");
    assert_eq!(check::judge(&history).unread, ["the old orders", "mug"]);
}

#[test]
fn only_rows_that_move_during_a_proven_fault_count() {
    // Each reading is the volumes and the filed rows. Two come from a replica that lags.
    let phases: [(&[(u64, u64)], Action); 3] = [
        (&[(1, 10), (1, 9)], Action::FaultStart),
        (&[(2, 19), (1, 10), (2, 17), (2, 19), (2, 16)], Action::FaultStop),
        (&[(2, 16), (3, 26), (3, 20)], Action::Note),
    ];
    for (is_proven, wanted) in [(true, ["10", "3"]), (false, ["0", "0"])] {
        let mut history = History::default();
        for (readings, next) in phases {
            for &(volumes, filed) in readings {
                let (volumes, filed) = (Some(volumes), Some(filed));
                push(
                    &mut history,
                    Action::Limits,
                    Ok,
                    Value { volumes, filed, ..Value::default() },
                );
            }
            let fault = Value { effective: Some(is_proven), ..Value::default() };
            push(&mut history, next, Info, fault);
        }
        let names = ["rows filed during faults", "rows recalled during faults"];
        assert_eq!(names.map(|name| reached(&history, name)), wanted);
    }
}

//! A valid script of one cancellation with its bulk return, and falsifications of it.
//!
//! Ann has paid for the show, and Bob for a pass while the cancellation was under way. Cy is too
//! late, and Dee buys only the matinee. The answer to one page is lost.

use super::mutations::{Mutation, invented};
use super::stock_keeping::lies;
use super::verbs::{edit, push};
use crate::check;
use crate::check::index::FINAL;
use crate::history::HoldState::{Held, Released, Returned, Sold};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, CancelCause, Event, History, HoldRow, HoldState, SaleRow, Value};
use crate::workload::Workload;

const SHOW: &str = "may-show";
const MATINEE: &str = "may-matinee";
const PASS: &str = "may-pass";

pub(super) const UNPAID_MUTATIONS: &[Mutation] = lies! {
    "a late confirm sells": edit("cy pays", |e| {
        e.kind = Ok;
        e.value.row = Some(order("cy", Sold));
    });
    "a cancellation is complete too early": edit("cancel", |e| e.value.status = Some(200));
    "a repeat renews": edit("cy repeats", |e| {
        e.kind = Ok;
        e.value.row = Some(order("cy", Held));
    });
    "a unit stays held": edit("stock", |e| e.value.held = Some(1));
    "a release names another item": edit("cy pays", |e| cause(e).item = MATINEE.to_owned());
    "a release names another line": edit("cy pays", |e| cause(e).line = Some(0));
};

pub(super) const VERDICT_MUTATIONS: &[Mutation] = lies! {
    "a paid order is released": edit("orders", |e| rows(e)[0].state = Released);
    "a paid order is returned whole": edit("orders", |e| rows(e)[0].state = Returned);
    "a released order is sold": edit("orders", |e| rows(e)[2] = order("cy", Sold));
    "a paid order is lost": edit("orders", |e| drop(rows(e).remove(3)));
    "a repeated placement is refused": edit("ann repeats", |e| e.error = text("item-closed"));
    "a repeated confirm is refused": edit("ann pays again", |e| e.kind = Fail);
    "a repeat buys again": edit("ann repeats", |e| shown(e).id.push('2'));
};

pub(super) const RETURN_MUTATIONS: &[Mutation] = lies! {
    "a sale is skipped": edit("last page", |e| sales(e).clear());
    "a sale is listed twice": edit("last page", |e| sales(e).push(sale("ann", 1)));
    "an unpaid order is refunded": edit("last page", |e| sales(e).push(sale("cy", 1)));
    "a repeat returns again": edit("first page", |e| sales(e)[0].returned_in_bulk = 2);
    "a restart forgets a return": edit("restart", |e| sales(e)[0].returned_in_bulk = 0);
    "a part comes back by half": edit("last page", |e| sales(e)[0] = sale("bob", 1));
    "a page leaves a unit sold": edit("first page", |e| sales(e)[0].sold = 1);
    "a page is refused": edit("restart", |e| e.kind = Fail);
    "the show ends with a sale": edit(SHOW, |e| rows(e)[0].sold = 1);
};

pub(super) const OTHER_MUTATIONS: &[Mutation] = lies! {
    "another item is closed": edit("dee places", |e| {
        e.kind = Fail;
        e.error = text("item-closed");
    });
    "another item's order is released": edit("dee places", |e| {
        e.value.row = Some(called_off("dee"));
    });
    "another line comes back": edit(MATINEE, |e| rows(e)[0].sold = 2);
    "a pass comes back with its part": edit(PASS, |e| rows(e)[0].sold = 0);
};

pub(super) fn history() -> History {
    let answer = |status| Value { status: Some(status), ..on_item(SHOW) };
    let refused = |call| Value { status: Some(409), row: Some(called_off("cy")), ..call };
    let pass = Value { includes: Some(vec![line(SHOW, 2), line(MATINEE, 1)]), ..on_item(PASS) };
    let stock = Value { held: Some(0), ..on_item(SHOW) };
    let first_page = Value { note: text("2"), ..page("ann", 1) };
    let paid = |key| order(key, Sold);
    let orders = Some(vec![paid("ann"), paid("bob"), called_off("cy"), paid("dee")]);
    let script = vec![
        ("create", Action::Create, Ok, on_item(SHOW)),
        ("create", Action::Create, Ok, on_item(MATINEE)),
        ("create", Action::Create, Ok, pass),
        ("ann places", Action::Place, Ok, placement("ann", Held)),
        ("ann pays", Action::Confirm, Ok, confirm("ann")),
        ("bob places", Action::Place, Ok, placement("bob", Held)),
        ("cy places", Action::Place, Ok, placement("cy", Held)),
        ("cancel", Action::Cancel, Ok, answer(202)),
        ("bob pays", Action::Confirm, Info, Value { row: None, ..confirm("bob") }),
        ("cancel again", Action::Cancel, Ok, answer(200)),
        ("stock", Action::Stock, Ok, stock),
        ("cy pays", Action::Confirm, Fail, refused(confirm("cy"))),
        ("cy repeats", Action::Place, Fail, refused(placement("cy", Held))),
        ("dee places", Action::Place, Ok, placement("dee", Held)),
        ("dee pays", Action::Confirm, Ok, confirm("dee")),
        ("lost page", Action::ReturnSales, Info, on_item(SHOW)),
        ("first page", Action::ReturnSales, Ok, first_page.clone()),
        ("restart", Action::ReturnSales, Ok, first_page),
        ("last page", Action::ReturnSales, Ok, Value { cursor: text("2"), ..page("bob", 2) }),
        ("ann repeats", Action::Place, Fail, Value { status: Some(409), ..placement("ann", Sold) }),
        ("ann pays again", Action::Confirm, Ok, confirm("ann")),
        ("end", Action::Note, Info, Value { note: text(FINAL), ..Value::default() }),
        ("orders", Action::Holds, Ok, Value { rows: orders, ..Value::default() }),
        (SHOW, Action::Holds, Ok, last_list(SHOW, 0)),
        (MATINEE, Action::Holds, Ok, last_list(MATINEE, 3)),
        (PASS, Action::Holds, Ok, last_list(PASS, 1)),
    ];
    let mut history = History::default();
    for (label, action, outcome, value) in script {
        let value = Value {
            workload: text(Workload::Cancel.name()),
            buyer: text("b-may").filter(|_| value.item.is_none() || action == Action::Create),
            status: value.status.or(Some(200)),
            proof: text(label),
            ..value
        };
        push(&mut history, action, outcome, value);
    }
    edit(&mut history, "ann repeats", |e| e.error = text("hold-confirmed"));
    history
}

fn on_item(name: &str) -> Value {
    Value { item: text(name), total: Some(9), available: Some(9), ..Value::default() }
}

fn line(item: &str, quantity: u64) -> Value {
    Value { item: text(item), quantity: Some(quantity), ..Value::default() }
}

fn placement(key: &str, state: HoldState) -> Value {
    let lines = match key {
        "bob" => vec![line(PASS, 1)],
        "dee" => vec![line(MATINEE, 1)],
        _ => vec![line(MATINEE, 1), line(SHOW, 1)],
    };
    let row = Some(order(key, state));
    Value { order: Some(true), basket: text(key), lines: Some(lines), row, ..Value::default() }
}

fn confirm(key: &str) -> Value {
    Value { hold: Some(order(key, Sold).id), lines: None, ..placement(key, Sold) }
}

fn order(key: &str, state: HoldState) -> HoldRow {
    HoldRow { state, ..invented("book", key) }
}

fn called_off(key: &str) -> HoldRow {
    let mut order = order(key, Released);
    order.facts.cancelled = Some(CancelCause { item: SHOW.to_owned(), line: Some(1) });
    order
}

fn sale(key: &str, quantity: u64) -> SaleRow {
    let id = invented(SHOW, key).id;
    SaleRow { id, reference: key.to_owned(), quantity, sold: 0, returned_in_bulk: quantity }
}

fn page(key: &str, quantity: u64) -> Value {
    Value { sales: Some(vec![sale(key, quantity)]), ..on_item(SHOW) }
}

/// Returns an item's final list, with one row for all its lines.
fn last_list(item: &str, sold: u64) -> Value {
    let row = HoldRow { state: Sold, quantity: 3, sold, ..invented(item, "all") };
    Value { rows: Some(vec![row]), ..on_item(item) }
}

fn text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn shown(event: &mut Event) -> &mut HoldRow {
    event.value.row.as_mut().expect("the step shows an order")
}

fn cause(event: &mut Event) -> &mut CancelCause {
    shown(event).facts.cancelled.as_mut().expect("the order names a cancellation")
}

fn rows(event: &mut Event) -> &mut Vec<HoldRow> {
    event.value.rows.as_mut().expect("the step is a list")
}

fn sales(event: &mut Event) -> &mut Vec<SaleRow> {
    event.value.sales.as_mut().expect("the step is a page")
}

#[test]
fn cancellation_counts_as_tested_only_before_the_last_fault_ends() {
    let mut history = history();
    assert_eq!(check::judge(&history).cancellations, 0);
    push(&mut history, Action::FaultStop, Info, Value::default());
    assert_eq!(check::judge(&history).cancellations, 1);
}

#[test]
fn cancellation_counts_as_read_only_with_its_orders_and_a_whole_pass_of_returns() {
    for step in ["orders", "last page"] {
        let mut history = history();
        history.events.retain(|event| event.value.proof != text(step));
        assert_eq!(check::judge(&history).unread, ["the orders and sales of b-may"], "{step}");
    }
}

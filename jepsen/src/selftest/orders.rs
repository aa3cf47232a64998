//! A valid script of one shop, and falsifications of it.
//!
//! The script contains what could mislead a checker: lost responses, a renewed id, a recorded sale
//! with an interrupted attempt and a deficit, and placements that succeed after a stop.

use super::mutations::{Mutation, invented};
use super::seats::{edit_hold, on};
use super::stock_keeping::{ScriptStep, lies, play};
use super::verbs::edit;
use crate::check::{self, Property};
use crate::consumer::TABLE;
use crate::history::HoldState::{Expired, Held, Released, Returned, Sold};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, History, HoldRow, HoldState, LineRow, Value};
use crate::workload::{Workload, orders};

/// The name from which the ids of orders are made.
const BOOK: &str = "book";
const CAP: &str = "cap";
const EAST: &str = "cap-east";
const WEST: &str = "cap-west";

/// Each order's name, final state and sold caps. Every order has two caps and one unit of `EAST`.
/// Its key is its name up to a `/`.
const ORDERS: [(&str, HoldState, u64); 13] = [
    ("first", Released, 0),
    ("edit", Sold, 1),
    ("exchange", Returned, 0),
    ("late/old", Expired, 0),
    ("late", Sold, 0),
    ("refunded", Released, 0),
    ("lapsed", Expired, 0),
    ("slow", Expired, 0),
    ("paid/interrupted", Released, 0),
    ("paid", Sold, 0),
    ("resumed", Released, 0),
    ("same", Expired, 0),
    ("swap", Expired, 0),
];

pub(super) const WHOLE_MUTATIONS: &[Mutation] = lies! {
    "a line is missing": edit(EAST, |e| e.value.rows.iter_mut().for_each(|it| drop(it.pop())));
    "a line is too small": edit_hold(CAP, "first", |row| row.quantity = 1);
    "`from` takes both items": edit(WEST, |e| e.value.rows = Some(vec![line(WEST, ORDERS[0])]));
    "an edit has another buyer": edit_hold(BOOK, "edit", |row| row.buyer = key_of("guest"));
    "a line has another buyer": edit_hold(CAP, "edit", |row| row.buyer = key_of("guest"));
    "a sale leaves a line out": edit_hold(EAST, "late", |row| row.state = Expired);
    "an ended order keeps a line": edit_hold(CAP, "refunded", |row| row.state = Held);
    "the lines of a renewed id sell": edit_hold(CAP, "late/old", |row| row.state = Sold);
};

pub(super) const VERSION_MUTATIONS: &[Mutation] = lies! {
    "an edited basket sells too": edit_hold(BOOK, "first", |row| row.state = Sold);
    "an edited basket can still buy": edit("old payment", |e| {
        (e.kind, e.value.row) = (Fail, Some(order("first", Expired)));
    });
    "both ids of a renewal sell": edit_hold(BOOK, "late/old", |row| row.state = Sold);
    "a sale is recorded twice": edit_hold(BOOK, "paid/interrupted", |row| row.state = Returned);
};

pub(super) const VERDICT_MUTATIONS: &[Mutation] = lies! {
    "a renewed id says released": edit("old id", |e| {
        e.value.row = Some(order("late/old", Released));
    });
    "a refunded key buys": edit("callback", |e| e.value.row = Some(order("refunded", Sold)));
    "a sold key is voided": edit("void", |e| e.value.key = Some("late".to_owned()));
    "a recorded sale is refunded": edit("refund", |e| {
        e.value.row = Some(order("paid/interrupted", Released));
    });
};

pub(super) const UNIT_MUTATIONS: &[Mutation] = lies! {
    "an exchange returns nothing": edit_hold(CAP, "edit", |row| row.sold = 2);
    "an exchange returns twice": edit_hold(CAP, "edit", |row| row.sold = 0);
    "a refused exchange acts": edit("exchange", |e| e.kind = Fail);
    "a change cancels nothing": edit_hold(CAP, "late", |row| row.sold = 2);
    "a cancelled unit ships": edit_hold(CAP, "late", |row| row.facts.shipped = Some(2));
    "a return is lost": edit("lost return", |e| e.kind = Ok);
    "an order's return misses a line": edit_hold(EAST, "exchange", |row| row.sold = 1);
    "half of a move acts": edit("west's audit", |e| e.value.total = Some(15));
    "a refused move acts": edit("lost move", |e| e.kind = Fail);
    "a move acts after its final refusal": edit("final move", |e| {
        e.error = Some("stock-committed".to_owned());
    });
};

pub(super) const STOP_MUTATIONS: &[Mutation] = lies! {
    "a paused item grants an order": edit("record", |e| e.f = Action::Place);
    "a paused item grants a late confirm": edit("late confirm", |e| e.kind = Ok);
    "a refused attempt excuses its retry": edit("slow", |e| e.kind = Fail);
    "a refused resume takes effect": edit("resume", |e| e.kind = Fail);
    "a closed item grants a larger edit": edit_hold(CAP, "same", |row| row.quantity = 3);
    "a closed item grants a larger exchange": edit("swap", |e| e.value.returned = Some(1));
    "a closed item grants a renewal": edit_hold(BOOK, "same", |row| {
        row.facts.renews = Some(String::new());
    });
};

pub(super) fn history() -> History {
    play([(Workload::Orders, [sales(), stops(), final_reads()].concat())])
}

fn first_item() -> Value {
    Workload::Orders.definition(CAP.to_owned(), 1)
}

fn shop() -> Value {
    orders::on_shop(&first_item())
}

fn key_of(name: &str) -> Option<String> {
    name.split('/').next().map(str::to_owned)
}

fn id(item: &str, name: &str) -> Option<String> {
    Some(invented(item, name).id)
}

fn order(name: &str, state: HoldState) -> HoldRow {
    let mut row = HoldRow { state, reference: key_of(name), ..invented(BOOK, name) };
    (row.buyer, row.facts.order) = (shop().buyer, true);
    row
}

fn line(item: &str, (name, state, caps): (&str, HoldState, u64)) -> HoldRow {
    let (quantity, sold) = if item == CAP { (2, caps) } else { (1, u64::from(state == Sold)) };
    let mut row =
        HoldRow { state, quantity, sold, reference: key_of(name), ..invented(item, name) };
    (row.buyer, row.facts.cart) = (shop().buyer, id(BOOK, name));
    row
}

/// Returns a call with an order's key and terms, and with the order as its response.
fn keyed(name: &str, state: HoldState) -> Value {
    let locations = Some(vec![WEST.to_owned(), EAST.to_owned()]);
    let choice = Value { locations, quantity: Some(1), ..Value::default() };
    let lines = Some(vec![Value { quantity: Some(2), ..on(CAP) }, choice]);
    Value {
        key: key_of(name),
        basket: key_of(name),
        lines,
        row: Some(order(name, state)),
        ..shop()
    }
}

/// Returns a call on an order or a line.
fn upon(item: &str, name: &str) -> Value {
    Value { hold: id(item, name), key: id(item, name), ..shop() }
}

fn edit_of(old: &str, name: &str) -> Value {
    Value { replaces: id(BOOK, old), basket: key_of(old), ..keyed(name, Held) }
}

fn exchange_of(old: &str, caps: u64, name: &str) -> Value {
    Value { returns: id(CAP, old), returned: Some(caps), ..keyed(name, Held) }
}

fn move_west(key: &str, units: i64) -> Value {
    let change = |(item, delta)| Value { delta: Some(delta), ..on(item) };
    let lines = Some([(EAST, -units), (WEST, units)].map(change).to_vec());
    Value { key: key_of(key), lines, ..shop() }
}

fn sales() -> Vec<ScriptStep> {
    let warehouses = Workload::Orders.companions(&first_item());
    let void = Value { key: key_of("unused"), receipt: Some("voided".to_owned()), ..shop() };
    let one_of = |item| Value { quantity: Some(1), ..upon(item, "late") };
    let change = Value { taken_back: Some(vec![one_of(CAP)]), ..upon(BOOK, "late") };
    vec![
        ("caps", Action::Create, Ok, first_item()),
        ("east", Action::Create, Ok, warehouses[0].clone()),
        ("west", Action::Create, Ok, warehouses[1].clone()),
        ("first", Action::Place, Ok, keyed("first", Held)),
        ("edit", Action::Place, Ok, edit_of("first", "edit")),
        ("old payment", Action::Confirm, Info, upon(BOOK, "first")),
        ("payment", Action::Confirm, Info, upon(BOOK, "edit")),
        ("exchange", Action::Place, Info, exchange_of("edit", 1, "exchange")),
        ("lost exchange", Action::Place, Info, exchange_of("edit", 1, "lost")),
        ("whole return", Action::Return, Ok, upon(BOOK, "exchange")),
        ("late", Action::Place, Ok, keyed("late/old", Held)),
        ("renewal", Action::Place, Ok, keyed("late", Held)),
        ("old id", Action::Confirm, Fail, upon(BOOK, "late/old")),
        ("new id", Action::Confirm, Ok, upon(BOOK, "late")),
        ("change", Action::Change, Ok, change),
        ("unanswered return", Action::Return, Info, one_of(CAP)),
        ("lost return", Action::Return, Info, one_of(EAST)),
        ("refunded", Action::Place, Ok, keyed("refunded", Held)),
        ("refund", Action::RecordRefund, Ok, keyed("refunded", Released)),
        ("callback", Action::Place, Fail, keyed("refunded", Released)),
        ("void", Action::Void, Ok, void),
        ("move", Action::Adjust, Ok, move_west("van", 4)),
        ("its repeat", Action::Adjust, Ok, move_west("van", 4)),
        ("lost move", Action::Adjust, Info, move_west("bike", 2)),
        (
            "final move",
            Action::Adjust,
            Fail,
            Value { is_final: Some(true), ..move_west("bike", 2) },
        ),
        ("idle move", Action::Adjust, Info, move_west("cart", 1)),
    ]
}

fn stops() -> Vec<ScriptStep> {
    let applied = || Value { status: Some(200), ..on(CAP) };
    let mut lapsed = order("lapsed", Expired);
    let (item, state) = (CAP.to_owned(), Some(Expired));
    lapsed.facts.lines.push(LineRow { item, state, quantity: 2, ..LineRow::default() });
    vec![
        ("lapsed", Action::Place, Ok, keyed("lapsed", Held)),
        ("its lines", Action::Hold, Ok, Value { row: Some(lapsed), ..upon(BOOK, "lapsed") }),
        ("slow", Action::Place, Info, keyed("slow", Held)),
        ("pause", Action::Pause, Ok, applied()),
        ("slow retry", Action::Place, Ok, keyed("slow", Held)),
        ("late confirm", Action::Confirm, Fail, upon(BOOK, "lapsed")),
        ("interrupted", Action::RecordSale, Info, keyed("paid", Sold)),
        ("record", Action::RecordSale, Ok, keyed("paid", Sold)),
        ("resume", Action::Resume, Info, applied()),
        ("resumed", Action::Place, Ok, keyed("resumed", Held)),
        ("close", Action::Close, Ok, applied()),
        ("same", Action::Place, Ok, edit_of("resumed", "same")),
        ("swap", Action::Place, Ok, exchange_of("paid", 2, "swap")),
    ]
}

fn final_reads() -> Vec<ScriptStep> {
    let kept = ORDERS.iter().filter(|it| it.0 != "late/old");
    let rows = Some(kept.map(|it| order(it.0, it.1)).collect());
    let lines = |item| Value { rows: Some(ORDERS.map(|it| line(item, it)).to_vec()), ..on(item) };
    let audit = |item, total, sold, excess| Value {
        total: Some(total),
        sold: Some(sold),
        available: Some(total - sold),
        excess: Some(excess),
        conserved: Some(true),
        ..on(item)
    };
    vec![
        (BOOK, Action::Holds, Ok, Value { rows, ..shop() }),
        (CAP, Action::Holds, Ok, lines(CAP)),
        (EAST, Action::Holds, Ok, lines(EAST)),
        (WEST, Action::Holds, Ok, Value { rows: Some(Vec::new()), ..on(WEST) }),
        ("cap's audit", Action::Audit, Ok, audit(CAP, 12, 1, 0)),
        ("east's audit", Action::Audit, Ok, audit(EAST, 3, 3, 1)),
        ("west's audit", Action::Audit, Ok, audit(WEST, 14, 0, 0)),
    ]
}

#[test]
fn lost_order_is_found() {
    let mut history = history();
    edit(&mut history, BOOK, |e| e.value.rows.iter_mut().for_each(|rows| drop(rows.remove(0))));
    assert_eq!(check::judge(&history).broken(), [Property::NothingLost]);
}

/// Appends the tables of a consumer that has missed no event. The table of orders comes last.
pub(super) fn consumed(mut history: History) -> History {
    let lists = history.events.iter().filter(|event| event.f == Action::Holds && event.kind == Ok);
    for mut table in lists.rev().cloned().collect::<Vec<_>>() {
        (table.f, table.value.note) = (Action::Note, Some(TABLE.to_owned()));
        table.value.item = table.value.item.or(table.value.buyer.take());
        history.events.push(table);
    }
    history
}

#[test]
fn verdict_without_its_event_is_found() {
    let mut history = consumed(history());
    assert_eq!(check::judge(&history).broken(), []);
    let orders = history.events.last_mut().and_then(|table| table.value.rows.as_mut());
    orders.expect("the table of orders")[0].state = Held;
    assert_eq!(check::judge(&history).broken(), [Property::ReplicasAgree]);
}

#[test]
fn shop_without_its_last_page_is_unread_and_not_invalid() {
    let mut history = history();
    edit(&mut history, BOOK, |e| (e.value.rows, e.value.note) = (Some(Vec::new()), key_of("more")));
    let report = check::judge(&history);
    assert_eq!(report.broken(), []);
    assert_eq!(report.unread, ["the orders of b-cap"]);
}

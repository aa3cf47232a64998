//! A valid script of one paid order that is changed, and falsifications of it.
//!
//! The script contains what could mislead a checker: unanswered changes that act late or never, a
//! swap beside a waiting hold, a returned order that is sold again, and a voucher's own write-off.

use super::mutations::{Mutation, invented};
use super::orders::consumed;
use super::seats::{edit_hold, on};
use super::stock_keeping::{ScriptStep, lies, play};
use super::verbs::edit;
use crate::check::index::FINAL;
use crate::check::{self, Property};
use crate::history::HoldState::{Released, Returned, Sold, Waiting};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, Event, History, HoldRow, LineRow, Value};
use crate::workload::{Workload, orders};

const BOOK: &str = "book";
const SHIRT: &str = "tee";
const VOUCHER: &str = "tee-voucher";
const LAMP: &str = "tee-lamp";

/// Each line's item, key, quantity and change.
const LINES: [(&str, &str, u64, Option<u64>); 6] = [
    (SHIRT, "paid", 2, None),
    (VOUCHER, "paid", 2, None),
    (LAMP, "paid", 1, None),
    (LAMP, "swap", 1, Some(1)),
    (SHIRT, "more", 1, Some(3)),
    (VOUCHER, "more", 1, Some(3)),
];

/// The order's changes, and the `sold`, `shipped` and `came_back` of each line.
type Stage = (u64, &'static [[u64; 3]]);

const PAID: Stage = (0, &[[2, 0, 0], [2, 0, 0], [1, 0, 0]]);
const SHIPPED: Stage = (0, &[[2, 2, 0], [2, 0, 0], [1, 1, 0]]);
const SWAPPED: Stage = (1, &[[2, 2, 0], [2, 0, 0], [0, 1, 1], [1, 0, 0]]);
const REDUCED: Stage = (2, &[[2, 2, 0], [1, 0, 0], [0, 1, 1], [1, 0, 0]]);
const CANCELLED: Stage = (2, &[[2, 2, 0], [0, 0, 0], [0, 1, 1], [0, 0, 0]]);
const LAST: Stage = (3, &[[1, 2, 1], [0, 0, 0], [0, 1, 1], [0, 0, 0], [1, 0, 0], [1, 0, 0]]);

pub(super) const ONCE_MUTATIONS: &[Mutation] = lies! {
    "a change lacks a line": edit(VOUCHER, |e| drop(rows(e).pop()));
    "a repeat appends again": edit(LAMP, |e| rows(e).push(line(LAST, 3)));
    "a change comes in two steps": edit_hold(SHIRT, "more", |row| row.facts.change = Some(4));
    "an acknowledged change is lost": edit("idle", |e| e.kind = Ok);
    "a refused change acts": edit("more", |e| e.kind = Fail);
    "a change acts after its final refusal": edit("retry", |e| e.value.is_stored = Some(true));
    "a repeat is no replay": edit("replay", |e| e.value.replayed = None);
    "a repeat is refused": edit("replay", sell_out);
    "a final refusal is not stored": edit("final", |e| e.value.is_stored = None);
    "a final refusal is forgotten": edit("late copy", |e| e.value.is_stored = None);
};

pub(super) const TURN_MUTATIONS: &[Mutation] = lies! {
    "a change passes the list": edit("final", |e| e.kind = Ok);
    "the list takes the unit of a swap": edit("swap", sell_out);
};

pub(super) const SEQUENCE_MUTATIONS: &[Mutation] = lies! {
    "a change returns nothing": edit_hold(SHIRT, "paid", |row| row.sold = 2);
    "a change returns twice": edit("read", |e| shown(e).facts.lines[1].sold = 0);
    "an answer shows half of a change": edit("replay", |e| drop(shown(e).facts.lines.pop()));
    "an answer lacks its own change": edit("swap", |e| *shown(e) = order(SHIPPED));
    "a read is stale": edit("read", |e| *shown(e) = order(SHIPPED));
    "a refused change returns units": edit("less", |e| e.kind = Fail);
    "units return after a final refusal": edit("final", |e| e.value.key = text("less"));
    "shipped units return as unshipped": edit("more", |e| {
        e.value.taken_back = Some(vec![one(SHIRT)]);
    });
    "a return misses an appended line": edit("cancel", |e| shown(e).facts.lines[3].sold = 1);
    "an old return takes a new line": edit_hold(SHIRT, "more", |row| row.sold = 0);
    "a ship misses a line": edit("late ship", |e| e.value.line_count = Some(4));
};

pub(super) const SHIP_MUTATIONS: &[Mutation] = lies! {
    "a late ship takes a new line": edit("late ship", |e| {
        shown(e).facts.lines[3].shipped = Some(1);
    });
    "a copy without a count does": edit("read", |e| shown(e).facts.lines[3].shipped = Some(1));
    "a ship hides the rest": edit("late ship", |e| shown(e).facts.lines_not_shipped = false);
    "a changed order stays shipped": edit("swap", |e| shown(e).facts.shipped = Some(1));
};

pub(super) const VOUCHER_MUTATIONS: &[Mutation] = lies! {
    "a voucher ships": edit_hold(VOUCHER, "paid", |row| row.facts.shipped = Some(2));
    "an appended voucher may ship": edit_hold(VOUCHER, "more", |row| row.facts.ships = None);
    "its order writes a voucher off": edit("voucher's audit", |e| e.value.total = Some(28));
    "its own write-off is ignored": edit("voucher's audit", |e| e.value.total = Some(30));
};

pub(super) const UNIT_MUTATIONS: &[Mutation] = lies! {
    "a change destroys a unit": edit("shirt's audit", |e| e.value.total = Some(29));
    "an appended line escapes a write-off": edit("lamp's audit", |e| e.value.total = Some(1));
};

pub(super) const LIST_MUTATIONS: &[Mutation] = lies! {
    "a change is not listed": edit("second list", |e| (e.value.note, *rows(e)) = (None, vec![]));
    "an order is missing at the end": edit("last list", |e| rows(e).clear());
    "a shipped order is listed": edit("first list", |e| rows(e).push(order(SHIPPED)));
    "a page is stale": edit("first list", |e| rows(e).push(order(PAID)));
    "two pages share an order": edit("next page", |e| rows(e).push(order(SWAPPED)));
    "a voucher is to ship": edit("last list", |e| rows(e)[0].facts.lines[5].to_ship = Some(1));
    "a listed order lacks a line": edit("last list", |e| drop(rows(e)[0].facts.lines.pop()));
};

pub(super) fn history() -> History {
    let mut history = play([(Workload::Orders, [sale(), calls(), final_reads(LAST)].concat())]);
    // The script has its own marker of the final reads.
    history.events.drain(..2);
    for label in ["final", "late copy"] {
        edit(&mut history, label, sell_out);
    }
    history
}

fn sell_out(event: &mut Event) {
    (event.kind, event.error) = (Fail, text("sold-out"));
}

fn shown(event: &mut Event) -> &mut HoldRow {
    event.value.row.as_mut().expect("the step shows the order")
}

fn rows(event: &mut Event) -> &mut Vec<HoldRow> {
    event.value.rows.as_mut().expect("the step is a list")
}

fn text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn first_item() -> Value {
    Workload::Orders.definition(SHIRT.to_owned(), 1)
}

fn shop() -> Value {
    orders::on_shop(&first_item())
}

fn line(stage: Stage, at: usize) -> HoldRow {
    let ((item, key, quantity, change), [sold, shipped, came_back]) = (LINES[at], stage.1[at]);
    let state = if sold > 0 { Sold } else { Returned };
    let mut row = HoldRow { state, quantity, sold, buyer: shop().buyer, ..invented(item, key) };
    [row.facts.shipped, row.facts.came_back] =
        [shipped, came_back].map(|it| (it > 0).then_some(it));
    (row.facts.cart, row.facts.change) = (Some(invented(BOOK, "paid").id), change);
    row.facts.ships = (item == VOUCHER).then_some(false);
    row
}

fn order(stage: Stage) -> HoldRow {
    let state = if stage == CANCELLED { Returned } else { Sold };
    let mut row = HoldRow { state, buyer: shop().buyer, ..invented(BOOK, "paid") };
    let lines = (0..stage.1.len()).map(|at| line(stage, at).as_line(LINES[at].0));
    row.facts.lines = lines.map(|it| LineRow { to_ship: Some(it.due()), ..it }).collect();
    (row.facts.order, row.facts.changes) = (true, (stage.0 > 0).then_some(stage.0));
    row.facts.lines_not_shipped = stage == SWAPPED;
    row
}

fn wait() -> HoldRow {
    let mut row = HoldRow { state: Waiting, ..invented(LAMP, "wait") };
    row.facts.wait_ms = Some(1);
    row
}

fn one(item: &str) -> Value {
    Value { quantity: Some(1), ..on(item) }
}

/// Returns a call on the order, with the order at a stage as its response.
fn call(key: &str, stage: Option<Stage>) -> Value {
    Value { hold: Some(order(PAID).id), key: text(key), row: stage.map(order), ..shop() }
}

fn change(key: &str, returns: Option<Value>, items: &[&str]) -> Value {
    let lines = Some(items.iter().copied().map(one).collect());
    Value { taken_back: Some(Vec::from_iter(returns)), lines, ..call(key, None) }
}

fn page(stage: Option<Stage>) -> Value {
    Value { rows: Some(Vec::from_iter(stage.map(order))), ..Value::default() }
}

fn sale() -> Vec<ScriptStep> {
    let items = orders::changes::items(&first_item()).into_iter();
    let lines = LINES[..3].iter().map(|it| Value { quantity: Some(it.2), ..on(it.0) });
    let terms = Value { lines: Some(lines.collect()), hold: None, ..call("paid", Some(PAID)) };
    items
        .map(|it| ("item", Action::Create, Ok, it))
        .chain([("sale", Action::Place, Ok, terms)])
        .collect()
}

fn calls() -> Vec<ScriptStep> {
    let parcel = |item| Value { after_shipment: Some(true), ..one(item) };
    let ship = |key, stage| Value { line_count: Some(3), ..call(key, Some(stage)) };
    let swap =
        || Value { row: Some(order(SWAPPED)), ..change("swap", Some(parcel(LAMP)), &[LAMP]) };
    let refused = || Value { is_stored: Some(true), ..change("greedy", None, &[LAMP]) };
    let more = || change("more", Some(parcel(SHIRT)), &[SHIRT, VOUCHER]);
    let destroy = |call| Value { restock: Some(false), ..call };
    let waiting = || Value { row: Some(wait()), ..on(LAMP) };
    vec![
        ("wait", Action::Place, Ok, waiting()),
        ("ship", Action::Ship, Ok, ship("ship", SHIPPED)),
        ("first list", Action::OrdersToShip, Ok, page(None)),
        ("less", Action::Change, Info, change("less", Some(destroy(parcel(VOUCHER))), &[])),
        ("idle", Action::Change, Info, change("idle", None, &[SHIRT])),
        ("swap", Action::Change, Ok, swap()),
        ("replay", Action::Change, Ok, Value { replayed: Some(true), ..swap() }),
        ("second list", Action::OrdersToShip, Ok, Value { note: text("c"), ..page(Some(SWAPPED)) }),
        ("next page", Action::OrdersToShip, Ok, Value { cursor: text("c"), ..page(None) }),
        ("late ship", Action::Ship, Ok, ship("late", SWAPPED)),
        ("bare ship", Action::Ship, Info, call("bare", None)),
        ("greedy", Action::Change, Info, change("greedy", None, &[LAMP])),
        ("final", Action::Change, Fail, Value { is_final: Some(true), ..refused() }),
        ("late copy", Action::Change, Fail, refused()),
        ("poll", Action::Hold, Ok, waiting()),
        ("read", Action::Hold, Ok, call("read", Some(REDUCED))),
        ("cancel", Action::Return, Ok, destroy(call("cancel", Some(CANCELLED)))),
        ("more", Action::Change, Info, more()),
        ("retry", Action::Change, Fail, more()),
    ]
}

fn final_reads(stage: Stage) -> Vec<ScriptStep> {
    let holds = |item| {
        let lines = (0..stage.1.len()).filter(|at| LINES[*at].0 == item).map(|at| line(stage, at));
        let wait = (item == LAMP).then(|| HoldRow { state: Released, ..wait() });
        (item, Action::Holds, Ok, Value { rows: Some(lines.chain(wait).collect()), ..on(item) })
    };
    let audit = |item, total, sold| Value {
        total: Some(total),
        sold: Some(sold),
        conserved: Some(true),
        ..on(item)
    };
    vec![
        ("rest", Action::Note, Info, Value { note: text(FINAL), ..Value::default() }),
        (BOOK, Action::Holds, Ok, Value { rows: Some(vec![order(stage)]), ..shop() }),
        ("last list", Action::OrdersToShip, Ok, page(Some(stage))),
        holds(SHIRT),
        holds(VOUCHER),
        holds(LAMP),
        ("shirt's audit", Action::Audit, Ok, audit(SHIRT, 30, 2)),
        ("voucher's audit", Action::Audit, Ok, audit(VOUCHER, 29, 1)),
        ("lamp's audit", Action::Audit, Ok, audit(LAMP, 0, 0)),
    ]
}

#[test]
fn accepted_ship_of_an_emptied_order_is_found() {
    for (after_shipment, answer, violations) in
        [(None, Fail, 0), (None, Ok, 1), (Some(true), Ok, 0)]
    {
        let calls = vec![
            ("cancel", Action::Return, Ok, Value { after_shipment, ..call("cancel", None) }),
            ("ship", Action::Ship, answer, call("ship", None)),
        ];
        let script = [sale(), calls, final_reads((0, &[[0; 3]; 3]))].concat();
        let report = check::judge(&play([(Workload::Orders, script)]));
        assert_eq!(report.properties[&Property::CallsExplainOrder].violations, violations);
    }
}

#[test]
fn spread_line_may_lag_only_while_a_call_is_open() {
    for (stale, violations) in [("read", 0), ("ship", 1)] {
        let mut history = history();
        let creations = history.events.iter_mut().filter(|it| it.f == Action::Create);
        creations.for_each(|it| it.value.buckets = (it.value.item == text(SHIRT)).then_some(2));
        edit(&mut history, stale, |e| shown(e).facts.lines[0].shipped = None);
        let report = check::judge(&history);
        assert_eq!(report.properties[&Property::CallsExplainOrder].violations, violations);
    }
}

#[test]
fn change_without_its_event_is_found() {
    let mut history = consumed(history());
    assert_eq!(check::judge(&history).broken(), []);
    rows(history.events.last_mut().expect("the table of orders"))[0] = order(REDUCED);
    assert_eq!(check::judge(&history).broken(), [Property::ReplicasAgree]);
}

//! A valid script of seats and carts, and falsifications of it.

use super::mutations::{Mutation, invented};
use super::verbs::{edit, push};
use crate::hall;
use crate::history::HoldState::{Expired, Held, Released, Returned, Sold};
use crate::history::Kind::{Fail, Ok};
use crate::history::{Action, History, HoldFacts, HoldRow, HoldState, Kind, Value};
use crate::workload::Workload;

pub(super) const HOLDER_MUTATIONS: [Mutation; 3] = [
    ("a seat is sold twice", |h, _| edit_hold(h, "hall", "bob", |r| r.facts.units = seats(0..1))),
    ("a seat is given away before its release", |h, _| {
        edit_hold(h, "hall", "cy", |row| row.revision += u64::from(row.state == Released))
    }),
    ("a seat is given away before its deadline", |h, _| {
        edit_hold(h, "show", "dee", |row| row.expires_at += 1)
    }),
];

pub(super) const CHOICE_MUTATIONS: [Mutation; 5] = [
    ("other seats are held", |h, _| edit(h, "name", |e| e.value.units = Some(seats(5..7)))),
    ("seats lie apart", |h, _| edit_hold(h, "hall", "ann", |row| row.facts.units = seats(9..11))),
    ("a retry chooses anew", |h, _| {
        edit(h, "retry", |e| e.value.row.iter_mut().for_each(|row| row.facts.units = seats(5..7)))
    }),
    ("other seats are sold", |h, _| edit(h, "buy one", |e| e.value.units = Some(seats(1..2)))),
    ("a returned seat is kept", |h, _| edit(h, "return", |e| e.value.units = Some(seats(2..3)))),
];

pub(super) const MAP_MUTATIONS: [Mutation; 3] = [
    ("a sale is missing", |h, _| edit(h, "map", |e| e.value.map = hall::decode_map("gAAA"))),
    ("a free seat is held", |h, _| edit(h, "map", |e| e.value.map = hall::decode_map("iQAA"))),
    ("the map is short", |h, _| edit(h, "map", |e| e.value.map = hall::decode_map("iA"))),
];

pub(super) const CART_MUTATIONS: [Mutation; 5] = [
    ("a line is missing", |h, _| edit(h, "lines", |e| e.value.rows = Some(Vec::new()))),
    ("a line is placed twice", |h, _| {
        edit(h, "lines", |e| e.value.rows.iter_mut().for_each(|rows| rows.extend_from_within(..1)))
    }),
    ("a line is too large", |h, _| edit_hold(h, "lot", "eve", |row| row.quantity = 2)),
    ("a line has no order", |h, _| edit_hold(h, "lot", "fay", |row| row.buyer = None)),
    ("a refused cart stays", |h, _| {
        edit_hold(h, "show", "fay", |row| (row.state, row.expires_at) = (Expired, 60_000))
    }),
];

pub(super) const LINE_MUTATIONS: [Mutation; 5] = [
    ("a line stays held", |h, _| edit_hold(h, "lot", "dee", |row| row.state = Held)),
    ("a line is sold alone", |h, _| edit_hold(h, "lot", "dee", |row| row.state = Sold)),
    ("a line is sold early", |h, _| edit_hold(h, "lot", "eve", |row| row.state = Sold)),
    ("a line has no cart", |h, _| edit(h, "carts", |e| e.value.rows = Some(Vec::new()))),
    ("a returned cart releases its line", |h, _| {
        edit_hold(h, "lot", "eve", |row| row.state = if row.sold > 0 { Released } else { Held })
    }),
];

/// Changes every sighting of a buyer's hold.
pub(super) fn edit_hold(
    history: &mut History,
    item: &str,
    buyer: &str,
    change: fn(&mut HoldRow),
) -> Option<()> {
    let id = invented(item, buyer).id;
    for Value { row, rows, .. } in history.events.iter_mut().map(|event| &mut event.value) {
        let all = row.iter_mut().chain(rows.iter_mut().flatten());
        all.filter(|row| row.id == id).for_each(change);
    }
    Some(())
}

fn seats(numbers: std::ops::Range<u64>) -> Vec<String> {
    numbers.map(hall::seat).collect()
}

pub(super) fn held(item: &str, buyer: &str, units: Vec<String>, revision: u64) -> HoldRow {
    let (quantity, facts) =
        (units.len().max(1) as u64, Box::new(HoldFacts { units, ..HoldFacts::default() }));
    HoldRow { buyer: Some(buyer.to_owned()), quantity, revision, facts, ..invented(item, buyer) }
}

/// Returns a hold after its next change. A sold hold keeps its first unit.
pub(super) fn ended(row: &HoldRow, state: HoldState) -> HoldRow {
    let mut row = HoldRow { state, revision: row.revision + 1, ..row.clone() };
    if state == Sold {
        row.sold = 1;
        row.facts.units.truncate(1);
    }
    row
}

pub(super) fn on(item: &str) -> Value {
    Value { item: Some(item.to_owned()), ..Value::default() }
}

pub(super) fn showing(item: &str, row: &HoldRow) -> Value {
    let (key, buyer, quantity) = (row.reference.clone(), row.buyer.clone(), Some(row.quantity));
    Value { key, buyer, quantity, row: Some(row.clone()), ..on(item) }
}

fn created(workload: Workload, item: &str, seats: Option<u64>) -> Value {
    Value { total: Some(10), seats, ..workload.definition(item.to_owned(), 0) }
}

/// Appends the script to a history whose final reads have begun.
pub(super) fn append(history: &mut History) {
    for (label, action, outcome, value) in seat_script().into_iter().chain(cart_script()) {
        // The label cannot be the note, which on a list means that it is incomplete.
        push(history, action, outcome, Value { proof: Some(label.to_owned()), ..value });
    }
}

fn seat_script() -> Vec<(&'static str, Action, Kind, Value)> {
    let ann = held("hall", "ann", seats(0..2), 1);
    let (cy, bob) = (held("hall", "cy", seats(2..4), 3), held("hall", "bob", seats(2..4), 4));
    let last = vec![ended(&ann, Sold), ended(&cy, Released), ended(&bob, Sold)];
    let best = Value { adjacent: Some(true), ..showing("hall", &ann) };
    let naming = |numbers, row| Value { units: Some(seats(numbers)), ..showing("hall", row) };
    vec![
        ("hall", Action::Create, Ok, created(Workload::Seats, "hall", Some(10))),
        ("best", Action::Place, Ok, best.clone()),
        ("retry", Action::Place, Ok, best),
        ("buy one", Action::Confirm, Ok, naming(0..1, &last[0])),
        ("name", Action::Place, Ok, naming(2..4, &cy)),
        ("release", Action::Release, Ok, showing("hall", &last[1])),
        ("name in the entry of the release", Action::Place, Ok, naming(2..4, &bob)),
        ("return", Action::Return, Ok, naming(3..4, &last[2])),
        ("list", Action::Holds, Ok, Value { rows: Some(last.clone()), ..on("hall") }),
        ("map", Action::Map, Ok, Value { map: hall::decode_map("iAAA"), ..on("hall") }),
    ]
}

fn cart_script() -> Vec<(&'static str, Action, Kind, Value)> {
    let cart = |buyer, at| HoldRow {
        placed_at: at,
        expires_at: at + 10,
        ..held("show", buyer, seats(0..1), at)
    };
    let (dee, eve, fay) = (cart("dee", 10), cart("eve", 20), cart("fay", 30));
    let line = |buyer| {
        let facts =
            Box::new(HoldFacts { cart: Some(invented("show", buyer).id), ..HoldFacts::default() });
        HoldRow { facts, ..held("lot", buyer, Vec::new(), 1) }
    };
    let asked = vec![Value { quantity: Some(1), ..on("lot") }];
    let placing = |row| Value { lines: Some(asked.clone()), ..showing("show", row) };
    let carts = vec![ended(&dee, Expired), ended(&eve, Returned), ended(&fay, Released)];
    let lines = [("dee", Released), ("eve", Sold), ("fay", Released)];
    let lines = lines.map(|(buyer, state)| ended(&line(buyer), state)).to_vec();
    vec![
        ("show", Action::Create, Ok, created(Workload::Carts, "show", Some(10))),
        ("lot", Action::Create, Ok, created(Workload::Carts, "lot", None)),
        ("abandoned cart", Action::Place, Ok, placing(&dee)),
        ("paid cart", Action::Place, Ok, placing(&eve)),
        ("read its line", Action::Hold, Ok, showing("lot", &line("eve"))),
        ("pay", Action::Confirm, Ok, showing("show", &ended(&eve, Sold))),
        ("refused cart", Action::Place, Fail, Value { row: None, ..placing(&fay) }),
        ("carts", Action::Holds, Ok, Value { rows: Some(carts), ..on("show") }),
        ("lines", Action::Holds, Ok, Value { rows: Some(lines), ..on("lot") }),
    ]
}

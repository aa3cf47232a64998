//! A valid script of two items with local regions, and falsifications of it.
//!
//! Each item has 10 units, and the floor of `us` is 3. One sells by holds, and one by orders.

use serde_json::json;

use super::mutations::{Mutation, invented};
use super::regions::{hold, place, play_sale, sold_out};
use super::stock_keeping::lies;
use super::verbs::{edit, push};
use crate::check::{self, Property};
use crate::history::Kind::{Fail, Info, Ok};
use crate::history::{Action, Event, History, HoldRow, HoldState, LineRow, Value};
use crate::workload::Workload;

const TICKET: &str = "ticket";

pub(super) const REFUSAL_MUTATIONS: &[Mutation] = lies! {
    "a region does not borrow": edit("beyond the floor", |e| e.value.quantity = Some(7));
    "a verdict outlasts a release": edit("after the release", sold_out);
    "a region cannot buy its floor": edit("beyond its own", |e| e.value.quantity = Some(3));
    "a refused hold counts as gone": edit("lost", |e| e.kind = Fail);
};

fn too_few(event: &mut Event) {
    event.error = Some("insufficient-stock".to_owned());
}

fn definition() -> Value {
    Value {
        total: Some(10),
        regions: Some(json!({"eu": {"quota": 2, "floor": 0}, "us": {"quota": 8, "floor": 3}})),
        local_regions: Some(true),
        ..Value::default()
    }
}

/// `eu` buys all but the floor of `us`. An unanswered placement may have the last unit.
pub(super) fn history() -> History {
    let released = HoldRow { state: HoldState::Released, revision: 99, ..hold("one", "eu", 1) };
    let release =
        Value { hold: Some(released.id.clone()), row: Some(released), ..Value::default() };
    let script = [
        ("create", (Action::Create, Ok, definition())),
        ("beyond the floor", place("beyond the floor", "eu", 8, Fail)),
        ("most", place("most", "eu", 6, Ok)),
        ("one", place("one", "eu", 1, Ok)),
        ("dry", place("dry", "eu", 1, Fail)),
        ("beyond its own", place("beyond its own", "us", 4, Fail)),
        ("release", (Action::Release, Ok, release)),
        ("after the release", place("after the release", "eu", 1, Fail)),
        ("lost", place("lost", "eu", 1, Info)),
        ("after the loss", place("after the loss", "eu", 1, Fail)),
    ];
    let mut history = play_sale(Workload::Regions, &script, ["one", ""]);
    for label in ["beyond the floor", "beyond its own"] {
        edit(&mut history, label, too_few);
    }
    for label in ["dry", "after the loss"] {
        edit(&mut history, label, sold_out);
    }
    history
}

fn order(key: &str, region: &str, quantity: u64) -> Value {
    let (item, region) = (Some(TICKET.to_owned()), Some(region.to_owned()));
    let line = Value { item, region, quantity: Some(quantity), ..Value::default() };
    Value { key: Some(key.to_owned()), lines: Some(vec![line]), ..Value::default() }
}

fn shown(key: &str, state: HoldState) -> Option<HoldRow> {
    let mut row = HoldRow { state, ..invented("book", key) };
    let line = LineRow { item: TICKET.to_owned(), state: Some(state), ..LineRow::default() };
    row.facts.lines.push(line);
    Some(row)
}

/// An order of `eu` expires, and a rival takes its units. The rival is released in the end.
fn shop_history() -> History {
    let on_order = |key| Value { hold: Some(invented("book", key).id), ..Value::default() };
    let granted = |key| Value { row: shown(key, HoldState::Held), ..order(key, "eu", 7) };
    let release = Value { row: shown("rival", HoldState::Released), ..on_order("rival") };
    let item = Some(TICKET.to_owned());
    let script = [
        ("create", Action::Create, Ok, Value { item: item.clone(), ..definition() }),
        ("beyond the floor", Action::Place, Fail, order("beyond the floor", "eu", 8)),
        ("late", Action::Place, Ok, granted("late")),
        ("rival", Action::Place, Ok, granted("rival")),
        ("payment", Action::Confirm, Fail, on_order("late")),
        ("release", Action::Release, Ok, release),
        ("second payment", Action::Confirm, Info, on_order("late")),
    ];
    let mut history = History::default();
    for (label, action, kind, mut value) in script {
        value.workload = Some(Workload::Orders.name().to_owned());
        value.buyer = Some("shop".to_owned());
        value.order = (action != Action::Create).then_some(true);
        value.refused_item.clone_from(&item);
        push(&mut history, action, kind, Value { proof: Some(label.to_owned()), ..value });
        edit(&mut history, label, too_few);
    }
    history
}

/// Returns the number of checks and of violations.
fn judged(history: &History) -> (u64, u64) {
    let outcome = &check::judge(history).properties[&Property::LocalRefusalIsTrue];
    (outcome.checked, outcome.violations)
}

#[test]
fn line_of_a_local_region_is_refused_only_while_other_orders_may_have_its_units() {
    assert_eq!(judged(&shop_history()), (2, 0));
    let mut history = shop_history();
    edit(&mut history, "beyond the floor", |e| e.value.lines = order("", "us", 10).lines);
    assert_eq!(judged(&history), (2, 1));

    let mut history = shop_history();
    edit(&mut history, "second payment", |e| e.kind = Fail);
    assert_eq!(judged(&history), (3, 1));
    edit(&mut history, "release", |e| e.kind = Info);
    assert_eq!(judged(&history), (3, 0));
}

#[test]
fn refusal_of_another_line_or_after_a_write_off_is_not_judged() {
    let mut history = shop_history();
    edit(&mut history, "payment", |e| e.value.refused_item = Some("cap".to_owned()));
    assert_eq!(judged(&history), (1, 0));
    let mut history = shop_history();
    edit(&mut history, "late", |e| e.value.restock = Some(false));
    assert_eq!(judged(&history), (1, 0));
}

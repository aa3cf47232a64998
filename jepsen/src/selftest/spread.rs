//! Scripted histories of items with several buckets.

use super::{OPERATIONS, VALID, world};
use crate::check::{self, Property};
use crate::history::{Action, Event, History, HoldRow, HoldState, Kind, Process, Value};
use crate::workload::LONG_MS;

const MS: u64 = 1_000_000;
/// Units of the item.
const TOTAL: u64 = 60;

/// A history with one event per millisecond.
#[derive(Debug, Default)]
struct Script(History);

impl Script {
    /// Starts with an item of three buckets.
    fn new(ttl_ms: u64) -> Script {
        let input = Value {
            total: Some(TOTAL),
            buckets: Some(3),
            ttl_ms: Some(ttl_ms),
            ..Value::default()
        };
        let mut script = Script::default();
        script.answered(0, Action::Create, input.clone(), input);
        script
    }

    fn push(&mut self, process: u64, f: Action, kind: Kind, value: Value) {
        let index = self.0.events.len() as u64;
        let value = Value { item: Some("seat".to_owned()), ..value };
        let (time, process) = ((index + 1) * MS, Process::Client(process));
        let (node, commit, error) = (None, None, None);
        self.0.events.push(Event { index, time, kind, process, f, value, node, commit, error });
    }

    fn answered(&mut self, process: u64, f: Action, input: Value, output: Value) {
        self.push(process, f, Kind::Invoke, input);
        self.push(process, f, Kind::Ok, output);
    }

    /// Appends an acknowledged placement of two units.
    fn place(&mut self, number: u64) {
        let input =
            Value { key: Some(format!("k{number}")), quantity: Some(2), ..Value::default() };
        let output = Value { row: Some(row(number, HoldState::Held)), ..input.clone() };
        self.answered(number, Action::Place, input, output);
    }

    /// Appends an unanswered operation on the first hold.
    fn ask(&mut self, f: Action, quantity: Option<u64>) {
        let value = Value { hold: Some("hld_0".to_owned()), quantity, ..Value::default() };
        self.push(1_000, f, Kind::Invoke, value);
    }

    fn oversold(&self) -> u64 {
        check::judge(&self.0).properties[&Property::NeverOversold].violations
    }
}

fn row(number: u64, state: HoldState) -> HoldRow {
    HoldRow {
        id: format!("hld_{number}"),
        state,
        quantity: 2,
        sold: 0,
        buyer: None,
        region: "default".to_owned(),
        reference: Some(format!("k{number}")),
        placed_at: 0,
        expires_at: LONG_MS,
        revision: 1,
        facts: Default::default(),
    }
}

#[test]
fn item_that_was_oversold_for_a_moment_is_found_though_it_recovers() {
    let mut script = Script::new(LONG_MS);
    (0..30).for_each(|number| script.place(number));
    assert_eq!(script.oversold(), 0, "60 of 60 units are held");
    script.place(30);
    script.ask(Action::Release, None);
    let read = Value { available: Some(0), held: Some(TOTAL), sold: Some(0), ..Value::default() };
    let read = Value { in_transit: Some(0), total: Some(TOTAL), ..read };
    script.answered(1_001, Action::Stock, Value::default(), read);
    assert_eq!(script.oversold(), 1, "62 of 60 units were held");
}

#[test]
fn units_that_may_have_gone_back_are_not_held_against_an_item() {
    for (f, quantity) in [
        (Action::Release, None),
        (Action::Return, None),
        (Action::Confirm, Some(1)),
        (Action::Confirm, None),
    ] {
        let mut script = Script::new(LONG_MS);
        (0..30).for_each(|number| script.place(number));
        script.ask(f, quantity);
        let mut left = row(30, HoldState::Held);
        left.quantity = 1;
        let input = Value { key: left.reference.clone(), quantity: Some(1), ..Value::default() };
        let output = Value { row: Some(left), ..input.clone() };
        script.answered(30, Action::Place, input, output);
        let wrong = u64::from(f == Action::Confirm && quantity.is_none());
        assert_eq!(script.oversold(), wrong, "{f:?} of {quantity:?} was not answered");
    }
}

#[test]
fn units_that_may_have_come_are_not_held_against_an_item() {
    let mut script = Script::new(LONG_MS);
    (0..30).for_each(|number| script.place(number));
    let more = Value { key: Some("more".to_owned()), delta: Some(2), ..Value::default() };
    script.push(1_000, Action::Adjust, Kind::Invoke, more);
    script.place(30);
    assert_eq!(script.oversold(), 0, "there may be 62 units");
    script.place(31);
    assert_eq!(script.oversold(), 1, "there are never 64");
}

#[test]
fn holds_that_may_have_expired_are_not_held_against_an_item() {
    // Each hold lives for 40 ms and each placement takes two: never more than twenty are alive.
    let mut script = Script::new(40);
    for number in 0..60 {
        script.place(number);
    }
    for event in &mut script.0.events {
        if let Some(row) = event.value.row.as_mut() {
            row.expires_at = 40;
        }
    }
    assert_eq!(script.oversold(), 0);
}

#[test]
fn valid_histories_of_spread_items_are_accepted() {
    for seed in 0..VALID {
        let mut history = world::history(seed, OPERATIONS);
        for event in history.events.iter_mut().filter(|event| event.f == Action::Create) {
            event.value.buckets = Some(3);
        }
        let report = check::judge(&history);
        assert!(report.broken().is_empty(), "seed {seed}: {:?}", report.properties);
        assert_eq!(report.searched_items, 0, "seed {seed}: they are no items of one bucket");
    }
}

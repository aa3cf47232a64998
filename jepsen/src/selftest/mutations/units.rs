//! Mutations of unit counts that leave the final state correct.

use super::{MS, definitions, final_at, invented, later};
use crate::history::{Action, Event, History, HoldState, Kind, Process, Value};
use crate::rng::Rng;
use crate::selftest::verbs::push;

/// An item of several buckets is oversold, and the excess is released before the end.
pub(super) fn oversold_for_a_moment(history: &mut History, rng: &mut Rng) -> Option<()> {
    let created: Vec<(String, Value)> = definitions(history).into_iter().collect();
    let (name, created) = rng.pick(&created)?.clone();
    for event in history.events.iter_mut().filter(|e| e.f == Action::Create) {
        if event.value.item.as_ref() == Some(&name) {
            event.value.buckets = Some(3);
        }
    }
    let adjustments =
        history.events.iter().filter(|e| e.f == Action::Adjust && e.kind == Kind::Invoke);
    let grown: i64 = adjustments.filter_map(|e| e.value.delta).filter(|delta| *delta > 0).sum();
    let mut row = invented(&name, "too-many");
    row.quantity = created.total? + grown.unsigned_abs() + 1;
    let place = Value {
        item: Some(name.clone()),
        key: Some("too-many".to_owned()),
        quantity: Some(row.quantity),
        ..Value::default()
    };
    let release = Value { item: Some(name), hold: Some(row.id.clone()), ..Value::default() };
    let held = Value { row: Some(row.clone()), ..place.clone() };
    row.state = HoldState::Released;
    let released = Value { row: Some(row), ..release.clone() };
    let at = final_at(history);
    let first = history.events[at].clone();
    let events = [
        (Action::Place, Kind::Invoke, place),
        (Action::Place, Kind::Ok, held),
        (Action::Release, Kind::Invoke, release),
        (Action::Release, Kind::Ok, released),
    ];
    let events = events.into_iter().zip(0..).map(|((f, kind, value), step)| {
        let (time, process) = (first.time + step * MS, Process::Client(9_999_999));
        Event { time, kind, process, f, value, ..first.clone() }
    });
    let events: Vec<Event> = events.collect();
    later(history, at, 10);
    history.events.splice(at..at, events);
    Some(())
}

/// Appends a writer and a reader on a new item. One read lags by a single placement.
pub(super) fn misses_one_hold(history: &mut History, rng: &mut Rng) -> Option<()> {
    let item = Value { item: Some("counter".to_owned()), total: Some(10), ..Value::default() };
    push(history, Action::Create, Kind::Ok, item.clone());
    let stale = rng.between(1, 10);
    for count in 1..=10 {
        let row = Some(invented("counter", &count.to_string()));
        push(history, Action::Place, Kind::Ok, Value { row, ..item.clone() });
        let held = Some(count - u64::from(count == stale));
        let read = Value { held, consistency: Some("linearizable".to_owned()), ..item.clone() };
        push(history, Action::Stock, Kind::Ok, read);
    }
    Some(())
}

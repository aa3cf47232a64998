//! Lies about units that nobody misses at the end.

use super::{MS, definitions, final_at, invented, later};
use crate::dice::Dice;
use crate::history::{Act, Event, History, Kind, Process, Standing, Value};
use crate::selftest::verbs::push;

/// An item of several buckets had more held than there ever was, and got it back before the end.
pub(super) fn oversold_for_a_moment(history: &mut History, dice: &mut Dice) -> Option<()> {
    let made: Vec<(String, Value)> = definitions(history).into_iter().collect();
    let (name, made) = dice.pick(&made)?.clone();
    for event in history.events.iter_mut().filter(|e| e.f == Act::Create) {
        if event.value.item.as_ref() == Some(&name) {
            event.value.buckets = Some(3);
        }
    }
    let asked = history.events.iter().filter(|e| e.f == Act::Adjust && e.kind == Kind::Invoke);
    let grown: i64 = asked.filter_map(|e| e.value.delta).filter(|delta| *delta > 0).sum();
    let mut row = invented(&name, "too-many");
    row.quantity = made.total? + grown.unsigned_abs() + 1;
    let place = Value {
        item: Some(name.clone()),
        key: Some("too-many".to_owned()),
        quantity: Some(row.quantity),
        ..Value::default()
    };
    let release = Value { item: Some(name), hold: Some(row.id.clone()), ..Value::default() };
    let held = Value { row: Some(row.clone()), ..place.clone() };
    row.state = Standing::Released;
    let released = Value { row: Some(row), ..release.clone() };
    let at = final_at(history);
    let first = history.events[at].clone();
    let told = [
        (Act::Place, Kind::Invoke, place),
        (Act::Place, Kind::Ok, held),
        (Act::Release, Kind::Invoke, release),
        (Act::Release, Kind::Ok, released),
    ];
    let told = told.into_iter().zip(0..).map(|((f, kind, value), step)| {
        let (time, process) = (first.time + step * MS, Process::Client(9_999_999));
        Event { time, kind, process, f, value, ..first.clone() }
    });
    let told: Vec<Event> = told.collect();
    later(history, at, 10);
    history.events.splice(at..at, told);
    Some(())
}

/// Appends a writer and a reader on a new item. One read lags by a single placement.
pub(super) fn misses_one_hold(history: &mut History, dice: &mut Dice) -> Option<()> {
    let item = Value { item: Some("counter".to_owned()), total: Some(10), ..Value::default() };
    push(history, Act::Create, Kind::Ok, item.clone());
    let stale = dice.between(1, 10);
    for count in 1..=10 {
        let row = Some(invented("counter", &count.to_string()));
        push(history, Act::Place, Kind::Ok, Value { row, ..item.clone() });
        let held = Some(count - u64::from(count == stale));
        let read = Value { held, consistency: Some("linearizable".to_owned()), ..item.clone() };
        push(history, Act::Stock, Kind::Ok, read);
    }
    Some(())
}

//! Carts over a hall, a counted item and a spread item. Any of them may come first, so carts cross.

use std::time::Duration;

use super::{on_hold_request, place, seats};
use crate::group::ClientGroup;
use crate::history::{Action, HoldRow, Kind, Value};
use crate::worker::Worker;

/// The lifetime of a cart: long enough to outlast an election, short enough to expire in a fault.
pub(super) const TTL_MS: u64 = 1_500;

/// Returns the definitions of the items that are sold together with a hall.
pub(super) fn companions(hall: &Value) -> Vec<Value> {
    let named = |suffix| hall.item.as_ref().map(|hall| format!("{hall}-{suffix}"));
    let counted = Value { item: named("parking"), seats: None, total: Some(24), ..hall.clone() };
    vec![Value { item: named("shirt"), buckets: Some(3), ..counted.clone() }, counted]
}

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, hall: &Value) {
    let mut items = companions(hall);
    items.push(hall.clone());
    worker.rng.shuffle(&mut items);
    items.truncate(if worker.rng.percent(70) { 3 } else { 2 });
    let lines = items[1..].iter().map(|item| {
        let Value { item, quantity, units, adjacent, .. } = seats::choose(worker, item);
        Value { item, quantity, units, adjacent, ..Value::default() }
    });
    let lines = Some(lines.collect());
    let input = Value { lines, ..seats::choose(worker, &items[0]) };
    let Some(cart) = place(group, worker, hall, input.clone()).await else { return };
    let request = |label| on_hold_request(&items[0], &cart.id, label);
    match worker.rng.below(20) {
        0..3 => return,
        3..8 => return drop(worker.finish(Action::Release, request("back")).await),
        8..10 => drop(worker.finish(Action::Extend, request("more")).await),
        10..12 => drop(worker.call(Action::Place, input).await),
        12 => on_lines(worker, hall, &cart, Action::Release).await,
        // The confirmation races the deadline.
        13 => tokio::time::sleep(Duration::from_millis(TTL_MS - worker.rng.below(40))).await,
        _ => on_lines(worker, hall, &cart, Action::Hold).await,
    }
    let is_sold = worker.finish(Action::Confirm, request("pay")).await.kind == Kind::Ok;
    if is_sold && worker.rng.percent(85) {
        worker.finish(Action::Return, request("return")).await;
        on_lines(worker, hall, &cart, Action::Return).await;
    }
}

/// Sends one attempt of an operation to each line that the cart shows.
pub(super) async fn on_lines(worker: &mut Worker, hall: &Value, cart: &HoldRow, action: Action) {
    for line in &cart.facts.lines {
        let Some(id) = &line.id else { continue };
        let item = Some(line.item.clone());
        worker.call(action, Value { item, ..on_hold_request(hall, id, &action.name()) }).await;
    }
}

//! Bundles: day passes, weekend passes and carts share the capacity of two days.
//!
//! The checker relies on what this workload leaves out: nothing is shipped, and a cart is only
//! returned whole, so every line stays sold in the same proportion as its cart.

use super::{carts, new_placement, on_hold_request, place_or_batch, read_stock};
use crate::group::ClientGroup;
use crate::history::{Action, HoldRow, Kind, Value};
use crate::worker::Worker;

/// The capacity of a day. The bundle's own total is never the limit.
const DAY_UNITS: u64 = 16;

/// Returns the definition of a weekend pass. In every second one, Sunday counts twice.
pub(super) fn definition(plain: Value, generation: u64) -> Value {
    let part = |(day, quantity)| {
        let item = plain.item.as_ref().map(|weekend| format!("{weekend}-{day}"));
        Value { item, quantity: Some(quantity), ..Value::default() }
    };
    let includes = Some([("saturday", 1), ("sunday", 1 + generation % 2)].map(part).to_vec());
    Value { total: Some(100), ttl_ms: Some(carts::TTL_MS), includes, ..plain }
}

/// Returns the definitions of the parts of an item. Only a bundle has any.
pub(super) fn parts(bundle: &Value) -> Vec<Value> {
    let day = |part: &Value| Value {
        item: part.item.clone(),
        workload: bundle.workload.clone(),
        total: Some(DAY_UNITS),
        ttl_ms: bundle.ttl_ms,
        ..Value::default()
    };
    bundle.includes.iter().flatten().map(day).collect()
}

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, weekend: &Value) {
    let mut days = parts(weekend);
    worker.rng.shuffle(&mut days);
    let (item, line) = match worker.rng.below(100) {
        0..10 => return read_stock(worker, &days[0]).await,
        10..25 => (&days[0], None),
        25..35 => (&days[0], Some(&days[1])),
        35..50 => (&days[0], Some(weekend)),
        _ => (weekend, None),
    };
    let input = order(worker, item, line);
    let Some(row) = place_or_batch(group, worker, weekend, input).await else { return };
    let request = |label| on_hold_request(item, &row.id, label);
    match worker.rng.below(20) {
        0 => {}
        1..4 => drop(worker.finish(Action::Release, request("back")).await),
        _ => {
            let is_sold = worker.finish(Action::Confirm, request("pay")).await.kind == Kind::Ok;
            if is_sold && worker.rng.percent(85) {
                refund(worker, item, &row, line.is_some()).await;
            }
        }
    }
}

fn order(worker: &mut Worker, item: &Value, line: Option<&Value>) -> Value {
    let quantity = worker.rng.between(1, 3);
    let lines = line
        .map(|line| vec![Value { item: line.item.clone(), quantity: Some(1), ..Value::default() }]);
    Value { lines, ..new_placement(worker, item, quantity) }
}

/// Returns a whole cart, or the units of a pass in one or two steps.
async fn refund(worker: &mut Worker, item: &Value, row: &HoldRow, is_cart: bool) {
    let request = |label| on_hold_request(item, &row.id, label);
    if !is_cart && worker.rng.percent(40) {
        worker.finish(Action::Return, Value { quantity: Some(1), ..request("one") }).await;
        if worker.rng.percent(20) {
            // The parts of a bundle refuse a return of their own.
            return carts::on_lines(worker, item, row, Action::Return).await;
        }
    }
    let with_lines = is_cart.then_some(true);
    worker.finish(Action::Return, Value { with_lines, ..request("all") }).await;
}

//! A warehouse: an item is sold and shipped while deliveries and counts change its shelf.
//!
//! The checker relies on what this workload leaves out: no hold expires or is sold in part, and
//! every return names its quantity.

use super::{new_placement, on_hold_request, on_item, place_or_batch, read_request};
use super::{read_stock, shared_hold};
use crate::group::{ClientGroup, SharedHold};
use crate::history::{Action, Value};
use crate::worker::Worker;

/// The differences between a count and the reported shelf. Most leave a sold-out item short.
const FINDINGS: [i64; 7] = [0, 0, 1, -1, -1, -2, -3];
const ALLOWANCES: [i64; 5] = [-2, 0, 0, 2, 4];
/// Deliveries cover about half of the demand, so that most grants take the last units.
const DELIVERIES: [i64; 3] = [1, 2, 4];

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..40 => Box::pin(sell(group, worker, item)).await,
        40..64 => fulfil(group, worker, item).await,
        64..73 => {
            let (key, delta) = (Some(worker.fresh_key()), worker.rng.pick(&DELIVERIES).copied());
            worker.finish(Action::Adjust, Value { key, delta, ..on_item(item) }).await;
        }
        73..86 => drop(Box::pin(count(group, worker, item)).await),
        86..88 => drop(worker.call(Action::Audit, read_request(item, "linearizable")).await),
        _ => read_stock(worker, item).await,
    }
}

async fn sell(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let quantity = worker.rng.between(1, 3);
    let input = new_placement(worker, item, quantity);
    let Some(row) = place_or_batch(group, worker, item, input).await else { return };
    if worker.rng.percent(30) {
        worker.finish(Action::Release, on_hold_request(item, &row.id, "back")).await;
    } else {
        worker.finish(Action::Confirm, on_hold_request(item, &row.id, "pay")).await;
        group.share_hold(item, shared_hold(&row));
    }
}

/// Ships or returns units of a sale. Most sales stay shared, so later ships are late or repeated.
async fn fulfil(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let Some(hold) = group.take_shared_hold(item, worker) else { return };
    if worker.rng.percent(60) {
        group.share_hold(item, hold.clone());
    }
    if worker.rng.percent(30) {
        let calls = [fulfilment(worker, item, &hold), fulfilment(worker, item, &hold)];
        worker.race(&calls).await;
    } else {
        let (action, input) = fulfilment(worker, item, &hold);
        worker.finish(action, input).await;
    }
}

fn fulfilment(worker: &mut Worker, item: &Value, hold: &SharedHold) -> (Action, Value) {
    let request = on_hold_request(item, &hold.id, &worker.fresh_key());
    if worker.rng.percent(70) {
        let shipped = worker.rng.percent(75).then(|| worker.rng.between(0, hold.quantity));
        return (Action::Ship, Value { shipped, key: None, ..request });
    }
    let restock = Some(worker.rng.percent(50));
    (Action::Return, Value { quantity: Some(1), restock, ..request })
}

/// Reads `shipped` and the revision, counts while the work goes on, and reports all three.
async fn count(group: &ClientGroup, worker: &mut Worker, item: &Value) -> Option<()> {
    let consistency = if worker.rng.percent(80) { "linearizable" } else { "local" };
    let Value { total, shipped, on_hand, revision, .. } =
        worker.call(Action::Stock, read_request(item, consistency)).await.value;
    let expected = on_hand.or(i64::try_from(total?.saturating_sub(shipped?)).ok())?;
    if worker.rng.percent(60) {
        fulfil(group, worker, item).await;
    }
    let has_shelf = worker.rng.percent(80);
    let has_allowance = !has_shelf || worker.rng.percent(25);
    let input = Value {
        key: Some(worker.fresh_key()),
        revision,
        on_hand: has_shelf.then_some(expected + worker.rng.pick(&FINDINGS)?),
        shipped: shipped.filter(|_| has_shelf),
        allowance: worker.rng.pick(&ALLOWANCES).copied().filter(|_| has_allowance),
        ..on_item(item)
    };
    worker.finish(Action::Count, input).await;
    read_stock(worker, item).await;
    Some(())
}

//! Retries: one key at several nodes, keys reused for other requests, receipts and voids.

use super::{new_placement, note_refusal, on_hold_request, read_stock, shared_hold};
use crate::group::{ClientGroup, SharedHold};
use crate::history::{Action, Value};
use crate::worker::{Placed, Worker, scope_of};

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..=39 => send_twice(group, worker, item).await,
        40..=64 => {
            if let Some(hold) = group.shared_hold(item, worker) {
                again(worker, item, &hold).await;
            }
        }
        65..=74 => {
            if let Some(hold) = group.shared_hold(item, worker) {
                worker.finish(Action::Confirm, on_hold_request(item, &hold.id, "pay")).await;
            }
        }
        75..=82 => {
            if let Some(hold) = group.shared_hold(item, worker) {
                worker.finish(Action::Release, on_hold_request(item, &hold.id, "back")).await;
            }
        }
        83..=91 => give_up(group, worker, item).await,
        _ => read_stock(worker, item).await,
    }
}

/// Sends the same placement twice, to random nodes.
async fn send_twice(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let quantity = worker.rng.between(1, 2);
    let input = new_placement(worker, item, quantity);
    let first = worker.call(Action::Place, input.clone()).await;
    let second = worker.call(Action::Place, input.clone()).await;
    if first.kind != second.kind && worker.rng.percent(50) {
        worker.call(Action::Receipt, scope_of(&input)).await;
    }
    // The second response does not resolve an unknown first outcome.
    let first = if first.kind == crate::history::Kind::Info { first } else { second };
    match worker.settle(input, first).await {
        Placed::Hold(row) => group.share_hold(item, shared_hold(&row)),
        Placed::Nothing(completion) => note_refusal(group, item, &completion),
        Placed::Unknown => {}
    }
}

/// Repeats a placement, sometimes with another quantity.
async fn again(worker: &mut Worker, item: &Value, hold: &SharedHold) {
    let wrong = worker.rng.percent(20);
    let input = Value {
        item: item.item.clone(),
        workload: item.workload.clone(),
        key: Some(hold.key.clone()),
        buyer: hold.buyer.clone(),
        quantity: Some(if wrong { hold.quantity + 1 } else { hold.quantity }),
        ..Value::default()
    };
    if worker.rng.percent(30) {
        worker.call(Action::Receipt, scope_of(&input)).await;
    } else {
        worker.call(Action::Place, input).await;
    }
}

/// Voids a key before or after its placement, then tries the key again.
async fn give_up(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let input = new_placement(worker, item, 1);
    let placed_first = worker.rng.percent(50);
    if placed_first {
        let first = worker.call(Action::Place, input.clone()).await;
        if first.kind == crate::history::Kind::Fail {
            note_refusal(group, item, &first);
        }
    }
    if let Placed::Hold(row) = worker.void(input.clone()).await {
        return drop(worker.finish(Action::Release, on_hold_request(item, &row.id, "back")).await);
    }
    let late = worker.call(Action::Place, input.clone()).await;
    worker.settle(input, late).await;
}

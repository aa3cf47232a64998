//! Waiting lists: buyers wait for a scarce item, beside newcomers who do not wait.
//!
//! The checker relies on what this workload leaves out: no hold is extended, reacquired or sold in
//! part, and the item is never adjusted or paused.

use super::{new_placement, on_hold_request, on_item, read_request, read_stock, shared_hold};
use crate::group::{ClientGroup, SharedHold};
use crate::history::{Action, HoldRow, HoldState, Value};
use crate::worker::{Placed, Worker, placements, scope_of};

/// The usual wait. It outlasts the short faults, so lists survive elections and restarts.
const WAIT_MS: u64 = 10_000;

/// Returns the definition of an item. An entry serves 128 holds, and the lists of all items that
/// are younger than [`WAIT_MS`] hold far fewer, so no entry leaves a backlog.
pub(super) fn definition(plain: Value, generation: u64) -> Value {
    let ttl_ms = Some(500 + generation % 3 * 500);
    Value { total: Some(6), limit: Some(3), waiting_max: Some(8), ttl_ms, ..plain }
}

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..16 => {
            let input = new_wait(worker, item);
            share(group, item, worker.place(input).await);
        }
        16..19 => {
            let inputs = [new_wait(worker, item), new_wait(worker, item)];
            let firsts = worker.batch(&placements(&inputs)).await;
            for (input, first) in inputs.into_iter().zip(firsts) {
                share(group, item, worker.settle(input, first).await);
            }
        }
        19..31 => {
            let quantity = worker.rng.between(1, 2);
            let input = new_placement(worker, item, quantity);
            share(group, item, worker.place(input).await);
        }
        31..33 => drop(worker.call(Action::Holds, read_request(item, "linearizable")).await),
        33..40 => read_stock(worker, item).await,
        _ => {
            if let Some(hold) = group.take_shared_hold(item, worker)
                && Box::pin(attend(worker, item, &hold)).await
            {
                group.share_hold(item, hold);
            }
        }
    }
}

/// Returns a placement of one to three units. One wait in four is short enough to run out.
fn new_wait(worker: &mut Worker, item: &Value) -> Value {
    let quantity = worker.rng.between(1, 3);
    let wait_ms = if worker.rng.percent(25) { worker.rng.between(100, 900) } else { WAIT_MS };
    Value { wait_ms: Some(wait_ms), ..new_placement(worker, item, quantity) }
}

fn share(group: &ClientGroup, item: &Value, placed: Placed) {
    if let Placed::Hold(row) = placed {
        group.share_hold(item, shared_hold(&row));
    }
}

/// Polls a hold and acts on its state. Returns whether a client should come back to the hold.
async fn attend(worker: &mut Worker, item: &Value, hold: &SharedHold) -> bool {
    let request = |label| on_hold_request(item, &hold.id, label);
    let polled = worker.call(Action::Hold, Value { key: None, ..request("look") }).await;
    let Some(row) = polled.row() else { return true };
    if worker.rng.percent(15) {
        worker.call(Action::Place, placement_of(item, row)).await;
    }
    let (action, input) = match (row.state, worker.rng.below(100)) {
        (HoldState::Waiting, 0..6) | (HoldState::Held, 0..45) => (Action::Release, request("back")),
        // A waiting hold refuses the confirmation, and keeps its place when its key is voided.
        (HoldState::Waiting, 6..10) | (HoldState::Held, 45..85) => {
            (Action::Confirm, request("pay"))
        }
        (HoldState::Waiting, 10..13) => (Action::Void, scope_of(&placement_of(item, row))),
        (HoldState::Waiting, _) => return true,
        (HoldState::Sold, _) => (Action::Return, request("return")),
        // The buyer of a held hold walks away, so the offer lapses.
        (HoldState::Held | HoldState::Expired | HoldState::Released | HoldState::Returned, _) => {
            return false;
        }
    };
    let done = worker.finish(action, input).await;
    !done.row().is_some_and(|row| matches!(row.state, HoldState::Released | HoldState::Returned))
}

/// Rebuilds the request that placed a hold.
fn placement_of(item: &Value, row: &HoldRow) -> Value {
    Value {
        key: row.reference.clone(),
        buyer: row.buyer.clone(),
        quantity: Some(row.quantity),
        wait_ms: row.facts.wait_ms,
        ..on_item(item)
    }
}

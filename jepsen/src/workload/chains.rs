//! Chains: holds of a scarce item are replaced, or passed on, while another call races to end them.
//!
//! The checker relies on what this workload leaves out: no hold is extended, reacquired or sold in
//! part.

use super::{granted, new_placement, on_hold_request, place, read_request};
use super::{read_stock, shared_hold};
use crate::group::ClientGroup;
use crate::history::{Action, HoldRow, HoldState, Value};
use crate::worker::{Worker, placements, scope_of};

/// Returns the definition of an item: plain, with holds that expire, or spread.
pub(super) fn definition(plain: Value, generation: u64) -> Value {
    let scarce = Value { total: Some(9), limit: Some(3), ..plain };
    match generation % 3 {
        1 => scarce,
        2 => Value { ttl_ms: Some(400), ..scarce },
        _ => Value { buckets: Some(3), ..scarce },
    }
}

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..30 => {
            let quantity = worker.rng.between(1, 3);
            let input = new_placement(worker, item, quantity);
            if let Some(row) = place(group, worker, item, input).await {
                group.share_hold(item, shared_hold(&row));
            }
        }
        30..33 => drop(worker.call(Action::Audit, read_request(item, "linearizable")).await),
        33..42 => read_stock(worker, item).await,
        _ => {
            if let Some(old) = open_hold(group, worker, item).await {
                Box::pin(replace(group, worker, item, &old)).await;
                group.share_hold(item, shared_hold(&old));
            }
        }
    }
}

/// Takes shared holds until it reads one that is neither released nor returned.
async fn open_hold(group: &ClientGroup, worker: &mut Worker, item: &Value) -> Option<HoldRow> {
    loop {
        let hold = group.take_shared_hold(item, worker)?;
        let input = Value { key: None, ..on_hold_request(item, &hold.id, "look") };
        let Some(row) = worker.call(Action::Hold, input).await.value.row else {
            group.share_hold(item, hold);
            return None;
        };
        if !matches!(row.state, HoldState::Released | HoldState::Returned) {
            return Some(row);
        }
    }
}

/// Sends a replacement and its rival at once, and shares the successors.
async fn replace(group: &ClientGroup, worker: &mut Worker, item: &Value, old: &HoldRow) {
    let first = successor(worker, item, old);
    let second = rival(worker, item, old, &first);
    let mut calls = Box::new([(Action::Place, first), second]);
    worker.rng.shuffle(&mut *calls);
    let only_places = calls.iter().all(|(action, _)| *action == Action::Place);
    let completions = if only_places && worker.rng.percent(50) {
        let inputs = Vec::from_iter(calls.iter().map(|(_, input)| input.clone()));
        worker.batch(&placements(&inputs)).await
    } else {
        worker.race(&calls).await
    };
    for ((action, input), first) in calls.iter().zip(completions) {
        if *action == Action::Place
            && let Some(row) = granted(group, item, worker.settle(input.clone(), first).await)
        {
            group.share_hold(item, shared_hold(&row));
        }
    }
}

/// Returns a placement that replaces an unsold hold, or returns units of a sold one.
fn successor(worker: &mut Worker, item: &Value, old: &HoldRow) -> Value {
    let quantity = worker.rng.between(1, 3);
    let (input, id) = (new_placement(worker, item, quantity), Some(old.id.clone()));
    if old.state != HoldState::Sold {
        return Value { replaces: id, buyer: old.buyer.clone(), ..input };
    }
    let buyer = if worker.rng.percent(50) { old.buyer.clone() } else { input.buyer.clone() };
    Value { returns: id, returned: Some(worker.rng.between(1, old.sold)), buyer, ..input }
}

fn rival(worker: &mut Worker, item: &Value, old: &HoldRow, first: &Value) -> (Action, Value) {
    let request = |label| on_hold_request(item, &old.id, label);
    match (old.state == HoldState::Sold, worker.rng.below(100)) {
        (_, 0..30) => (Action::Place, successor(worker, item, old)),
        (_, 30..45) => (Action::Void, scope_of(first)),
        (true, _) => (Action::Return, request("return")),
        (false, 45..70) => (Action::Release, request("back")),
        (false, _) => (Action::Confirm, request("pay")),
    }
}

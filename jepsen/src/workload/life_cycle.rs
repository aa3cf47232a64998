//! The life of a hold, with few buyers, a limit, and everything that can be done to a hold.

use super::{on_hold_request, place, read_request, read_stock, shared_hold};
use crate::group::ClientGroup;
use crate::history::{Action, Value};
use crate::worker::Worker;

/// Few enough buyers to reach the limit.
const BUYERS: u64 = 12;

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..=44 => begin(group, worker, item).await,
        45..=79 => continue_hold(group, worker, item).await,
        80..=84 => adjust(worker, item).await,
        85..=87 => drop(worker.call(Action::Audit, read_request(item, "linearizable")).await),
        _ => read_stock(worker, item).await,
    }
}

async fn begin(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let (buyer, quantity) = (worker.rng.below(BUYERS), worker.rng.between(1, 3));
    let input = Value {
        item: item.item.clone(),
        workload: item.workload.clone(),
        key: Some(worker.fresh_key()),
        buyer: Some(format!("buyer-{buyer}")),
        quantity: Some(quantity),
        ..Value::default()
    };
    if let Some(row) = place(group, worker, item, input).await {
        group.share_hold(item, shared_hold(&row));
    }
}

async fn continue_hold(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let Some(hold) = group.shared_hold(item, worker) else { return };
    match worker.rng.below(100) {
        0..=29 => {
            drop(worker.finish(Action::Confirm, on_hold_request(item, &hold.id, "pay")).await)
        }
        30..=39 => {
            let units = worker.rng.between(1, hold.quantity);
            let input = on_hold_request(item, &hold.id, &format!("pay{units}"));
            worker.finish(Action::Confirm, Value { quantity: Some(units), ..input }).await;
        }
        40..=64 => {
            drop(worker.finish(Action::Release, on_hold_request(item, &hold.id, "back")).await)
        }
        65..=79 => {
            drop(worker.finish(Action::Return, on_hold_request(item, &hold.id, "return")).await)
        }
        80..=89 => {
            let turn = worker.rng.below(3);
            let input = on_hold_request(item, &hold.id, &format!("longer{turn}"));
            worker.finish(Action::Extend, input).await;
        }
        _ => {
            let input = on_hold_request(item, &hold.id, "look");
            worker.call(Action::Hold, Value { key: None, ..input }).await;
        }
    }
}

/// Raises or lowers the total. Held and sold units cannot be removed.
async fn adjust(worker: &mut Worker, item: &Value) {
    let size = i64::try_from(worker.rng.between(1, 4)).expect("small");
    let delta = if worker.rng.percent(50) { size } else { -size };
    let input = Value {
        item: item.item.clone(),
        workload: item.workload.clone(),
        key: Some(worker.fresh_key()),
        delta: Some(delta),
        ..Value::default()
    };
    worker.finish(Action::Adjust, input).await;
}

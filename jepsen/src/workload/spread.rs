//! Sells out items of several buckets or regions. Their checks do not depend on which bucket serves
//! a buyer.

use serde_json::json;

use super::{new_placement, on_hold_request, place, read_request, shared_hold};
use crate::group::ClientGroup;
use crate::history::{Action, Value};
use crate::worker::Worker;

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value, regions: &[&str]) {
    match worker.rng.below(100) {
        0..=64 => {
            let quantity = worker.rng.between(1, 2);
            let region = worker.rng.pick(regions).map(|region| (*region).to_owned());
            let input = Value { region, ..new_placement(worker, item, quantity) };
            if let Some(row) = place(group, worker, item, input).await {
                group.share_hold(item, shared_hold(&row));
            }
        }
        65..=89 => {
            if let Some(hold) = group.take_shared_hold(item, worker) {
                let action = if worker.rng.percent(40) { Action::Confirm } else { Action::Release };
                let label = if action == Action::Confirm { "pay" } else { "back" };
                worker.finish(action, on_hold_request(item, &hold.id, label)).await;
            }
        }
        90..=94 => drop(worker.call(Action::Audit, read_request(item, "linearizable")).await),
        _ => drop(worker.call(Action::Stock, read_request(item, "linearizable")).await),
    }
}

/// A turn of selling, or a change of the regions: new quotas and floors, a third region that opens,
/// one that closes.
pub(super) async fn relayout_turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    if !worker.rng.percent(6) {
        return turn(group, worker, item, &["eu", "us", "asia"]).await;
    }
    let read = worker.call(Action::Layout, read_request(item, "linearizable")).await;
    let Some(revision) = read.value.revision else { return };
    let us = if worker.rng.percent(25) { 0 } else { worker.rng.between(4, 10) };
    let asia = worker.rng.below(6);
    let eu = 30 - us - asia;
    let (eu_floor, us_floor) = (worker.rng.below(6), worker.rng.below(us / 2 + 1));
    let regions = json!({
        "eu": {"quota": eu, "floor": eu_floor},
        "us": {"quota": us, "floor": us_floor},
        "asia": {"quota": asia, "floor": 0},
    });
    let input = Value {
        item: item.item.clone(),
        workload: item.workload.clone(),
        revision: Some(revision),
        regions: Some(regions),
        ..Value::default()
    };
    worker.call(Action::Relayout, input).await;
}

//! Last unit: many buyers compete for few units. Winners confirm, release or abandon their holds.

use super::{new_placement, on_hold_request, place, read_stock, shared_hold};
use crate::group::ClientGroup;
use crate::history::{Action, Value};
use crate::worker::Worker;

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    if worker.rng.percent(8) {
        return read_stock(worker, item).await;
    }
    let input = new_placement(worker, item, 1);
    let Some(row) = place(group, worker, item, input).await else { return };
    match worker.rng.below(10) {
        0..=4 => drop(worker.finish(Action::Confirm, on_hold_request(item, &row.id, "pay")).await),
        5..=7 => drop(worker.finish(Action::Release, on_hold_request(item, &row.id, "back")).await),
        _ => group.share_hold(item, shared_hold(&row)),
    }
}

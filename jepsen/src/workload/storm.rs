//! A storm of refusals: many buyers for two units. A released unit must go to the next buyer.

use super::{new_placement, on_hold_request, place, read_stock, shared_hold};
use crate::group::ClientGroup;
use crate::history::{Action, Value};
use crate::worker::Worker;

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..=84 => {
            let input = new_placement(worker, item, 1);
            if let Some(row) = place(group, worker, item, input).await {
                group.share_hold(item, shared_hold(&row));
            }
        }
        85..=94 => {
            if let Some(hold) = group.take_shared_hold(item, worker) {
                worker.finish(Action::Release, on_hold_request(item, &hold.id, "back")).await;
                // This placement must succeed unless another one takes the unit first.
                let input = new_placement(worker, item, 1);
                if let Some(row) = place(group, worker, item, input).await {
                    group.share_hold(item, shared_hold(&row));
                }
            }
        }
        _ => read_stock(worker, item).await,
    }
}

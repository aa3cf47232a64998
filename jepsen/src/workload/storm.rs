//! A storm of refusals: two units, many buyers, and now and then one that comes back and must be
//! sold to the next who asks.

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
                // Whoever asks now must get it, unless another was first.
                let input = new_placement(worker, item, 1);
                if let Some(row) = place(group, worker, item, input).await {
                    group.share_hold(item, shared_hold(&row));
                }
            }
        }
        _ => read_stock(worker, item).await,
    }
}

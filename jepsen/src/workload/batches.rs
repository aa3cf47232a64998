//! Batches: several placements in one request. Each is a decision and an operation of its own.

use super::{new_placement, note_refusal, on_hold_request, read_stock, shared_hold};
use crate::group::ClientGroup;
use crate::history::{Action, Value};
use crate::worker::{LANES, Placed, Worker, placements};

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match worker.rng.below(100) {
        0..=39 => {
            let size = worker.rng.between(2, LANES);
            let mut input = Vec::new();
            for _ in 0..size {
                let quantity = worker.rng.between(1, 2);
                input.push(new_placement(worker, item, quantity));
            }
            let firsts = worker.batch(&placements(&input)).await;
            for (input, completion) in input.into_iter().zip(firsts) {
                match worker.settle(input, completion).await {
                    Placed::Hold(row) => group.share_hold(item, shared_hold(&row)),
                    Placed::Nothing(completion) => note_refusal(group, item, &completion),
                    Placed::Unknown => {}
                }
            }
        }
        40..=84 => {
            if let Some(hold) = group.take_shared_hold(item, worker) {
                let action = if worker.rng.percent(30) { Action::Confirm } else { Action::Release };
                let label = if action == Action::Confirm { "pay" } else { "back" };
                worker.finish(action, on_hold_request(item, &hold.id, label)).await;
            }
        }
        _ => read_stock(worker, item).await,
    }
}

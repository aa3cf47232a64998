//! Operators' verbs during a sale: pause, resume, close, and manual moves between buckets.

use super::{new_placement, on_item, spread};
use crate::group::ClientGroup;
use crate::history::{Action, Kind, Value};
use crate::worker::Worker;

/// Placements that are tried after a pause or close. Each new buyer may map to another bucket.
const ATTEMPTS_WHILE_STOPPED: u32 = 3;

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    match (worker.rng.below(100), item.buckets) {
        (0, _) => stop_sale(worker, item, Action::Close).await,
        (1..=8, _) => stop_sale(worker, item, Action::Pause).await,
        (9..=28, Some(buckets)) => move_stock(worker, item, buckets).await,
        _ => spread::turn(group, worker, item, &[]).await,
    }
}

/// Pauses or closes the item, tries to buy, then tries to resume.
async fn stop_sale(worker: &mut Worker, item: &Value, verb: Action) {
    worker.finish(verb, on_item(item)).await;
    for _ in 0..ATTEMPTS_WHILE_STOPPED {
        let placement = new_placement(worker, item, 1);
        if worker.call(Action::Place, placement.clone()).await.kind == Kind::Info {
            worker.void(placement).await;
        }
    }
    worker.finish(Action::Resume, on_item(item)).await;
}

/// Sends one move twice with the same key.
async fn move_stock(worker: &mut Worker, item: &Value, buckets: u64) {
    let from = worker.rng.below(buckets);
    let request = Value {
        key: Some(worker.fresh_key()),
        from: Some(from),
        to: Some((from + worker.rng.between(1, buckets - 1)) % buckets),
        quantity: Some(worker.rng.between(1, 3)),
        ..on_item(item)
    };
    worker.finish(Action::Move, request.clone()).await;
    worker.finish(Action::Move, request).await;
}

//! Operators' verbs during a sale: pause, resume, close, and manual moves between buckets.

use super::{newcomer, on_item, place, spread};
use crate::history::{Act, Value};
use crate::room::Room;
use crate::worker::Worker;

/// Placements that are tried after a pause or close. Each new buyer may map to another bucket.
const ATTEMPTS_WHILE_STOPPED: u32 = 3;

pub(super) async fn turn(room: &Room, worker: &mut Worker, item: &Value) {
    match (worker.dice.below(100), item.buckets) {
        (0, _) => stop_sale(room, worker, item, Act::Close).await,
        (1..=8, _) => stop_sale(room, worker, item, Act::Pause).await,
        (9..=28, Some(buckets)) => move_stock(worker, item, buckets).await,
        _ => spread::turn(room, worker, item, &[]).await,
    }
}

/// Pauses or closes the item, tries to buy, then tries to resume.
async fn stop_sale(room: &Room, worker: &mut Worker, item: &Value, verb: Act) {
    worker.finish(verb, on_item(item)).await;
    for _ in 0..ATTEMPTS_WHILE_STOPPED {
        let placement = newcomer(worker, item, 1);
        place(room, worker, item, placement).await;
    }
    worker.finish(Act::Resume, on_item(item)).await;
}

/// Sends one move twice with the same key.
async fn move_stock(worker: &mut Worker, item: &Value, buckets: u64) {
    let from = worker.dice.below(buckets);
    let request = Value {
        key: Some(worker.fresh_key()),
        from: Some(from),
        to: Some((from + worker.dice.between(1, buckets - 1)) % buckets),
        quantity: Some(worker.dice.between(1, 3)),
        ..on_item(item)
    };
    worker.finish(Act::Move, request.clone()).await;
    worker.finish(Act::Move, request).await;
}

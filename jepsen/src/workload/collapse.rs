//! A spread item with a limit is collapsed while it sells. Its buyers and their keys come again.

use super::{granted, new_placement, on_item, place_or_batch, shared_hold, spread};
use crate::group::{ClientGroup, SharedHold};
use crate::history::{Action, Value};
use crate::worker::{Worker, scope_of};

/// The buyers who come again. They are few, so that they reach their limits before the collapse.
const REGULARS: u64 = 3;

/// Two items in three have regions, which are spread even on one shard.
pub(super) fn definition(plain: Value, generation: u64) -> Value {
    let plain = Value { limit: Some(2), ..plain };
    match generation % 3 {
        2 => Value { total: Some(30), buckets: Some(4), ..plain },
        other => spread::with_regions(plain, 1 + other),
    }
}

/// An item sells for about 60 turns, so its first collapse usually comes in the first half.
pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let regions: &[&str] = if item.regions.is_some() { &["eu", "us"] } else { &[] };
    let region = worker.rng.pick(regions).map(|region| (*region).to_owned());
    let mut input = Value { region, ..new_placement(worker, item, 1) };
    let rival = match worker.rng.below(100) {
        0..5 => Some((Action::Collapse, on_item(item))),
        5..10 => Some((Action::Void, scope_of(&input))),
        10..15 => Some((Action::Place, input.clone())),
        15..45 => {
            input.buyer = Some(format!("regular-{}", worker.rng.below(REGULARS)));
            input.quantity = Some(worker.rng.between(1, 2));
            None
        }
        45..60 => return Box::pin(repeat(group, worker, item)).await,
        _ => return Box::pin(spread::watched_turn(group, worker, item, regions)).await,
    };
    let hold = if let Some(rival) = rival {
        let calls = Box::new([rival, (Action::Place, input.clone())]);
        let first = Box::pin(worker.race(&calls)).await.remove(1);
        granted(group, item, Box::pin(worker.settle(input, first)).await)
    } else {
        Box::pin(place_or_batch(group, worker, item, input)).await
    };
    if let Some(hold) = hold {
        group.share_hold(item, shared_hold(&hold));
    }
}

/// Repeats the placement of an earlier hold, or voids its key. Either must find that hold.
async fn repeat(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let Some(hold) = group.shared_hold(item, worker) else { return };
    let SharedHold { key, buyer, region, quantity, .. } = hold;
    let region = item.regions.is_some().then_some(region);
    let input = Value { key: Some(key), buyer, region, quantity: Some(quantity), ..on_item(item) };
    if worker.rng.percent(80) {
        worker.call(Action::Place, input).await;
    } else {
        worker.call(Action::Void, scope_of(&input)).await;
    }
}

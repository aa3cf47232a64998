//! The floors of a healed cluster: they must be filled, and filled again after they move.

use std::time::{Duration, Instant};

use serde_json::json;

use super::spread::{REST_TIMEOUT, release_some};
use super::{Workload, on_item, read_request};
use crate::history::{Action, Value};
use crate::worker::Worker;

/// The pause between two readings of a layout that is not at rest yet.
const READING_INTERVAL: Duration = Duration::from_millis(50);
/// The holds that are released before the last moves, so that a floor has free units to claim.
const RELEASED_FIRST: usize = 4;
/// The regions of the workload `re-layout`.
const REGIONS: [&str; 3] = ["eu", "us", "asia"];
/// The regions whose floors rise in turn. Bucket 0 is in `eu`, and `us` gets back what it gave.
const RAISED: [&str; 3] = ["us", "eu", "us"];

/// Lets every item with regions come to rest. Then moves the floors of `re-layout`, and waits after
/// each move. Returns `None` after the first timeout, whose last reading the checker judges.
pub(crate) async fn await_and_move(worker: &mut Worker, items: &[Value]) -> Option<()> {
    for item in items.iter().filter(|it| Workload::spreads(it) && it.regions.is_some()) {
        Box::pin(await_rest(worker, item, 0)).await?;
    }
    let movable = Vec::from_iter(items.iter().filter(|it| Workload::ReLayout.owns(it)));
    for item in &movable {
        Box::pin(release_some(worker, item, RELEASED_FIRST)).await;
    }
    for (round, region) in (1..).zip(RAISED) {
        for item in &movable {
            Box::pin(raise_floor(worker, item, region)).await;
        }
        for item in &movable {
            Box::pin(await_rest(worker, item, round)).await?;
        }
    }
    Some(())
}

/// Reads the layout until two readings agree that it is at rest with its floors filled.
async fn await_rest(worker: &mut Worker, item: &Value, round: u8) -> Option<()> {
    let reading = Value { rest_round: Some(round), ..read_request(item, "linearizable") };
    let (began, mut previous) = (Instant::now(), None);
    loop {
        let is_last = began.elapsed() > REST_TIMEOUT;
        let layout = worker.finish(Action::Layout, reading.clone()).await.value.layout;
        let is_done = layout.as_ref().is_some_and(|it| it.is_still() && it.unfilled().is_none());
        if is_done && layout == previous {
            return Some(());
        }
        if is_last {
            return is_done.then_some(());
        }
        if !is_done || previous.is_some() {
            tokio::time::sleep(READING_INTERVAL).await;
        }
        previous = layout;
    }
}

/// Gives one region a floor that claims two thirds of the free units, and ends the other floors.
async fn raise_floor(worker: &mut Worker, item: &Value, raised: &str) -> Option<()> {
    let read = worker.finish(Action::Layout, read_request(item, "linearizable")).await.value;
    let (layout, total) = (read.layout?, item.total?);
    let free: u64 = layout.buckets.iter().map(|bucket| bucket.available).sum();
    // Each of the two other regions keeps a quota, so that it is open.
    let floor = (layout.taken(raised) + free - free / 3).clamp(1, total - 2);
    let mut regions = json!({raised: {"quota": floor, "floor": floor}});
    let others = REGIONS.into_iter().filter(|region| *region != raised);
    for (region, quota) in others.zip([total - floor - 1, 1]) {
        regions[region] = json!({"quota": quota, "floor": 0});
    }
    let input = Value { revision: read.revision, regions: Some(regions), ..on_item(item) };
    worker.finish(Action::Relayout, input).await;
    Some(())
}

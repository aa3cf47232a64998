//! Sells out items of several buckets or regions. Their checks do not depend on which bucket serves
//! a buyer.

use std::time::{Duration, Instant};

use serde_json::json;

use super::{
    Workload, new_placement, on_hold_request, on_item, place_or_batch, read_request, shared_hold,
};
use crate::group::ClientGroup;
use crate::history::{Action, HoldState, LayoutRow, Value};
use crate::worker::{Placed, Worker};

/// The default of `stock.sold_out_age_ms_max`.
pub(crate) const SOLD_OUT_AGE: Duration = Duration::from_millis(100);
/// How long a healed cluster may take to grant a unit, or to spread a layout.
pub(crate) const REST_TIMEOUT: Duration = Duration::from_secs(10);
/// The readings of a new item's layout while its stock is distributed.
const FIRST_READINGS: u32 = 12;
/// A quantity above 5 % of each item, which raises its bound on stock in transit.
const LARGE_QUANTITY: u64 = 4;
/// The holds that are released before an item's rest is bought.
const RELEASED_AT_LAST: usize = 3;
/// Gives an item two regions with floors.
pub(super) fn with_regions(plain: Value, eu_buckets: u64) -> Value {
    let regions = json!({
        "eu": {"quota": 20, "floor": 5, "buckets": eu_buckets},
        "us": {"quota": 10, "floor": 2, "buckets": 1},
    });
    Value { total: Some(30), regions: Some(regions), ..plain }
}

/// Makes the regions of one item in five local, beginning with the first. That period shares no
/// factor with those of the buyers and the deliveries.
pub(crate) fn local_at_times(item: Value, generation: u64) -> Value {
    if !Workload::Regions.owns(&item) || generation % 5 != 1 {
        return item;
    }
    Value { local_regions: Some(true), ..with_regions(item, 1) }
}

pub(super) async fn turn(group: &ClientGroup, worker: &mut Worker, item: &Value, regions: &[&str]) {
    match worker.rng.below(100) {
        0..=64 => {
            let quantity = worker.rng.between(1, 2);
            let region = worker.rng.pick(regions).map(|region| (*region).to_owned());
            let input = Value { region, ..new_placement(worker, item, quantity) };
            if let Some(row) = place_or_batch(group, worker, item, input).await {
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

/// A turn of selling, or of reading the layout where stock is likely to move.
pub(super) async fn watched_turn(
    group: &ClientGroup,
    worker: &mut Worker,
    item: &Value,
    regions: &[&str],
) {
    let (generation, is_new) = group.generation();
    // A local read also sees the stock that a partition has stranded.
    let reading = read_request(item, if worker.rng.percent(40) { "local" } else { "linearizable" });
    for _ in 0..if is_new { FIRST_READINGS } else { 0 } {
        worker.idle(Duration::from_millis(10)).await;
        worker.call(Action::Layout, reading.clone()).await;
    }
    if worker.rng.percent(85) {
        return Box::pin(turn(group, worker, item, regions)).await;
    }
    let quantity = if generation % 4 == 0 { LARGE_QUANTITY } else { 1 };
    let region = worker.rng.pick(regions).map(|region| (*region).to_owned());
    let input = Value { region, ..new_placement(worker, item, quantity) };
    let calls = [(Action::Place, input.clone()), (Action::Layout, reading)];
    let first = Box::pin(worker.race(&calls)).await.remove(0);
    if let Placed::Hold(row) = Box::pin(worker.settle(input, first)).await {
        group.share_hold(item, shared_hold(&row));
    }
}

/// Two items in three have buyers in one region only, so that they press on the other's floor.
/// Every second item also gets deliveries.
pub(super) async fn regions_turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    let regions: [&[&str]; 3] = [&["eu", "us"], &["us"], &["eu"]];
    let (generation, is_new) = group.generation();
    let gets_deliveries = generation % 2 == 0;
    if gets_deliveries && !is_new && worker.rng.percent(4) {
        return Box::pin(deliver(worker, item)).await;
    }
    watched_turn(group, worker, item, regions[(generation % 3) as usize]).await;
}

/// Sends one protected delivery for `us` twice with the same key, and reads the layout.
async fn deliver(worker: &mut Worker, item: &Value) {
    let delivery = Value {
        key: Some(worker.fresh_key()),
        delta: Some(worker.rng.between(1, 5).cast_signed()),
        region: Some("us".to_owned()),
        protect: Some(true),
        ..on_item(item)
    };
    worker.finish(Action::Adjust, delivery.clone()).await;
    worker.call(Action::Layout, read_request(item, "linearizable")).await;
    worker.finish(Action::Adjust, delivery).await;
}

/// A turn of selling, or a change of the regions: new quotas and floors, a third region that opens,
/// one that closes. Half of the changes have floors up to the quotas, which stock must follow.
pub(super) async fn relayout_turn(group: &ClientGroup, worker: &mut Worker, item: &Value) {
    if !worker.rng.percent(6) {
        return Box::pin(watched_turn(group, worker, item, &["eu", "us", "asia"])).await;
    }
    let read = worker.call(Action::Layout, read_request(item, "linearizable")).await;
    let Some(revision) = read.value.revision else { return };
    let is_open = read.value.layout.is_some_and(|it| !it.regions["us"].closed);
    let closes = is_open && (revision == item.revision.unwrap_or(0) || worker.rng.percent(25));
    let us = if closes { 0 } else { worker.rng.between(4, 20) };
    let asia = worker.rng.below(6);
    let eu = 30 - us - asia;
    let floors_max = if worker.rng.percent(50) { [eu, us] } else { [5, us.min(10) / 2] };
    let [eu_floor, us_floor] = floors_max.map(|floor_max| worker.rng.below(floor_max + 1));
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

/// Releases a few holds of a healed cluster, and lets each open region buy all that it can. One
/// buyer does so, unless the item has a limit, so that every unit must reach one bucket.
/// Returns `None` after a timeout.
pub(crate) async fn buy_the_rest(worker: &mut Worker, item: &Value) -> Option<()> {
    let reading = read_request(item, "linearizable");
    Box::pin(release_some(worker, item, RELEASED_AT_LAST)).await;
    let layout = Box::pin(settled_layout(worker, &reading)).await?;
    tokio::time::sleep(SOLD_OUT_AGE).await;
    let mut open = Vec::from_iter(layout.regions.into_iter().filter(|(_, terms)| !terms.closed));
    while !open.is_empty() {
        let region = Some(open.swap_remove(worker.rng.index(open.len())).0);
        let (buyer, mut since) = (Some(worker.fresh_key()), Instant::now());
        let mut is_sold_out = false;
        while !is_sold_out && since.elapsed() < REST_TIMEOUT {
            let mut input = Value { region: region.clone(), ..new_placement(worker, item, 1) };
            if item.limit.is_none() {
                input.buyer.clone_from(&buyer);
            }
            match Box::pin(worker.place(input)).await {
                Placed::Hold(_) => since = Instant::now(),
                Placed::Nothing(refusal) if refusal.is("sold-out") => is_sold_out = true,
                Placed::Nothing(_) | Placed::Unknown => worker.idle(SOLD_OUT_AGE).await,
            }
        }
        let after = Box::pin(settled_layout(worker, &Value { region, ..reading.clone() })).await?;
        (is_sold_out && after.behind.is_empty()).then_some(())?;
    }
    Some(())
}

/// Releases up to `count` of an item's holds.
pub(super) async fn release_some(worker: &mut Worker, item: &Value, count: usize) {
    let reading = read_request(item, "linearizable");
    let holds = worker.finish(Action::Holds, reading).await.value.rows.unwrap_or_default();
    for hold in holds.iter().filter(|it| it.state == HoldState::Held).take(count) {
        worker.finish(Action::Release, on_hold_request(item, &hold.id, "back")).await;
    }
}

/// Reads the layout until every shard knows it, or the time is up. Returns the last reading.
async fn settled_layout(worker: &mut Worker, reading: &Value) -> Option<Box<LayoutRow>> {
    let began = Instant::now();
    loop {
        let layout = worker.call(Action::Layout, reading.clone()).await.value.layout;
        if layout.as_ref().is_some_and(|it| it.behind.is_empty()) || began.elapsed() > REST_TIMEOUT
        {
            return layout;
        }
        worker.idle(SOLD_OUT_AGE).await;
    }
}

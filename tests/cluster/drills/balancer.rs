//! The balancer with many spread items: it meets every quota, and then leaves them alone.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;

use crate::access::call;
use crate::harness::{Fleet, Plan, SOON, holdfast, pass, wait_for};

async fn wait_for_units(fleet: &Fleet, item: &str, region: &str, units: u64) {
    wait_for(&format!("{region} has {units} units of {item}"), SOON, async || {
        let layout = fleet.read(1, &format!("/v1/items/{item}/layout")).await;
        if layout.body["regions"][region]["available"] == units { Ok(()) } else { Err(layout.text) }
    })
    .await;
}

/// Returns the visits so far, and the node's uptime in seconds.
async fn visits(fleet: &Fleet) -> (f64, f64) {
    let metrics = fleet.metrics(1).await;
    (metrics.sum("holdfast_stock_visits_total", &[]), metrics.sum("holdfast_uptime_seconds", &[]))
}

/// A balancer that polls all buckets makes 2,560 visits a second on each shard.
#[tokio::test]
async fn idle_items_get_only_the_slow_pass_and_a_sale_brings_a_refill() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item().calm()).await;
    let items = Vec::from_iter((0..200).map(|number| format!("item-{number}")));
    let rules = json!({"total": 20, "regions": {"eu": {"quota": 10}, "us": {"quota": 10}}});
    for some in items.chunks(32) {
        join_all(some.iter().map(|item| fleet.put_item(item, &rules))).await;
    }
    for item in &items {
        wait_for_units(&fleet, item, "us", 10).await;
    }
    wait_for("each shard visits 32 items a second", SOON, async || {
        let before = visits(&fleet).await;
        pass(Duration::from_secs(1)).await;
        let after = visits(&fleet).await;
        let (count, steps) = (after.0 - before.0, (after.1 - before.1).ceil());
        if count > 0.0 && count <= 2.0 * 32.0 * steps { Ok(()) } else { Err(count.to_string()) }
    })
    .await;

    // The pass never visits this bucket, and no buyer waits at it.
    let order = json!({"quantity": 9, "region": "us"});
    let placed = fleet.place(1, "item-0", "k", &order).await;
    assert_eq!(placed.status, 201, "{}", placed.text);
    wait_for("the bucket is refilled", SOON, async || {
        let layout = fleet.read(1, "/v1/items/item-0/layout").await;
        let available = layout.body["regions"]["us"]["available"].as_u64();
        if available > Some(1) { Ok(()) } else { Err(layout.text) }
    })
    .await;
}

/// The restart replays no change and the release touches only another bucket, so nothing but the
/// pass leads to bucket 0.
#[tokio::test]
async fn quota_that_lacked_surplus_is_met_after_a_restart() {
    let mut fleet = Fleet::start(Plan::new(1, 2).by_item().calm()).await;
    let regions = json!({"a": {"quota": 1}, "b": {"quota": 10}});
    fleet
        .put_item("x", &json!({"total": 11, "regions": regions, "hold": {"ttl_ms": 600_000}}))
        .await;
    wait_for_units(&fleet, "x", "b", 10).await;
    let order = json!({"quantity": 10, "region": "b"});
    let held = fleet.place(1, "x", "k", &order).await;
    assert_eq!(held.status, 201, "{}", held.text);
    let regions = json!({"regions": {"a": {"quota": 1}, "b": {"quota": 0}, "c": {"quota": 10}}});
    let change = call("", "PUT /v1/items/x/layout").header("If-Match", "*");
    change.json(regions).gets(200, &fleet, 1).await;
    for shard in ["0", "1"] {
        let done = holdfast(&["shard", "checkpoint", shard, "--url", &fleet.url(1)]);
        assert_eq!(done.code, Some(0), "{}", done.output());
    }
    fleet.kill(1);
    fleet.start_node(1);
    fleet.wait_ready().await;
    assert_eq!(fleet.release(1, held.text_of("id"), "r").await.status, 200);
    wait_for_units(&fleet, "x", "c", 10).await;
}

//! Creates items of several buckets, reads their layouts and waits for their transfers.

use serde_json::{Value, json};

use super::{Answer, Fleet, SOON, wait_for};

/// Creates an item with this many buckets.
pub(crate) async fn put_spread(fleet: &Fleet, item: &str, total: u64, buckets: u64) {
    let body = json!({"total": total, "buckets": buckets, "hold": {"ttl_ms": 600_000}});
    fleet.put_item(item, &body).await;
}

pub(crate) async fn layout(fleet: &Fleet, item: &str) -> Answer {
    let id = *fleet.running().first().expect("a node runs");
    fleet.read(id, &format!("/v1/items/{item}/layout")).await
}

pub(crate) fn buckets_of(layout: &Answer) -> Vec<Value> {
    layout.body["buckets"].as_array().cloned().unwrap_or_default()
}

pub(crate) fn shards_of(layout: &Answer, region: &str) -> Vec<u16> {
    let buckets = layout.body["buckets"].as_array().expect("buckets").iter();
    let mine = buckets.filter(|bucket| bucket["region"] == region);
    let shard = |bucket: &Value| u16::try_from(bucket["shard"].as_u64().expect("a shard"));
    mine.map(|bucket| shard(bucket).expect("a small number")).collect()
}

/// Waits until the quotas are distributed and every bucket has stock.
pub(crate) async fn wait_spread(fleet: &Fleet, item: &str) -> Answer {
    wait_for("the stock is spread", SOON, async || {
        let seen = layout(fleet, item).await;
        let buckets = buckets_of(&seen);
        // Nothing was sold yet: every bucket has its share of its region's quota.
        let total: u64 = buckets.iter().filter_map(|one| one["available"].as_u64()).sum();
        let is_even = |one: &Value| {
            let region = &seen.body["regions"][one["region"].as_str().unwrap_or_default()];
            let share = region["quota"].as_u64().zip(region["buckets"].as_u64());
            let share = share.map_or(0, |(quota, buckets)| quota / buckets);
            one["available"].as_u64().is_some_and(|units| units >= share)
        };
        let is_whole = seen.body["total"] == json!(total) && !buckets.is_empty();
        if is_whole && buckets.iter().all(is_even) { Ok(seen) } else { Err(seen.text) }
    })
    .await
}

/// Waits until the buckets have these units, in whatever order.
pub(crate) async fn wait_available(fleet: &Fleet, units: &[u64]) -> Answer {
    let mut expected = units.to_vec();
    expected.sort_unstable();
    wait_for("the stock is spread", SOON, async || {
        let seen = layout(fleet, "ticket").await;
        let buckets = seen.body["buckets"].as_array().cloned().unwrap_or_default();
        let available = |bucket: &Value| bucket["available"].as_u64().unwrap_or(0);
        let mut found: Vec<u64> = buckets.iter().map(available).collect();
        found.sort_unstable();
        if found == expected { Ok(seen) } else { Err(seen.text) }
    })
    .await
}

/// Returns the leaders' audit of an item once no stock is in transit.
pub(crate) async fn settled_audit(fleet: &Fleet, item: &str) -> Answer {
    let path = format!("/v1/items/{item}/audit");
    wait_for("an audit with nothing under way", SOON, async || {
        let id = *fleet.running().first().expect("a node runs");
        let audit = fleet.read(id, &path).await;
        if audit.status != 200 {
            return Err(audit.text);
        }
        assert_eq!(audit.body["conserved"], json!(true), "{}", audit.text);
        if audit.body["in_transit"] == json!(0) { Ok(audit) } else { Err(audit.text) }
    })
    .await
}

/// Places a hold that needs stock from several buckets. Retries, since a busy machine may time out.
pub(crate) async fn gathered(fleet: &Fleet, item: &str, key: &str, body: &Value) -> Answer {
    wait_for("stock is gathered", SOON, async || {
        let placed = fleet.place(2, item, key, body).await;
        match (placed.status, placed.slug()) {
            (201, _) => Ok(placed),
            (409, "insufficient-stock") => Err(placed.text),
            _ => panic!("{placed:?}"),
        }
    })
    .await
}

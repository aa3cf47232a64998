//! Nodes with the largest and the smallest sizes that the settings allow still work together.

use serde_json::{Value, json};

use crate::harness::{Fleet, Plan};

const LARGE: usize = 1;
const SMALL: usize = 2;

/// The limits that concern two nodes: their largest and smallest values that fit together.
const LIMITS: [(&str, u64, u64); 7] = [
    ("batch.entry_bytes_max", 4 << 20, 4 << 10),
    ("peer.append_bytes_max", 8 << 20, 16 << 10),
    ("peer.chunk_bytes_max", 16 << 20, 16 << 10),
    ("peer.frame_bytes_max", 64 << 20, 64 << 10),
    ("peer.queue_bytes_max", 64 << 20, 1 << 20),
    ("http.body_bytes_max", 16 << 20, 16 << 10),
    ("log.segment_bytes", 32 << 20, 1 << 20),
];

/// Places 1,000 holds whose log entries take about 0.4 MB.
async fn place_large_batch(fleet: &Fleet, number: usize) {
    let placement = |at: usize| {
        let key = format!("{number}-{at:0>120}");
        json!({"op": "place", "item": "ticket", "key": key, "buyer": key, "reference": key,
            "quantity": 1})
    };
    let operations: Vec<Value> = (0..1_000).map(placement).collect();
    let results = fleet.place_batch(LARGE, &operations).await;
    assert!(results.iter().all(|it| it["status"] == 201 || it["status"] == 200), "{}", results[0]);
}

/// A returning voter refused the large appends for ever, and a large entry ended its log.
#[tokio::test]
async fn node_with_small_limits_follows_and_leads_one_with_large_limits() {
    let mut fleet = Fleet::prepare(Plan::new(3, 1).calm());
    for (key, large, small) in LIMITS {
        fleet.set_on(LARGE, key, large);
        fleet.set_on(SMALL, key, small);
    }
    fleet.unite().await;
    fleet.put_units("ticket", 1_000_000).await;
    fleet.make_leader(LARGE).await;
    fleet.kill(SMALL);
    for round in 0..3 {
        let batches = (0..6).map(|at| place_large_batch(&fleet, round * 6 + at));
        futures_util::future::join_all(batches).await;
    }
    fleet.start_node(SMALL);
    fleet.wait_ready().await;
    fleet.settle().await;

    // The batch is forwarded in a frame that is larger than the leader's own.
    fleet.make_leader(SMALL).await;
    place_large_batch(&fleet, 99).await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 19_000);
}

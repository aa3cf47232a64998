//! The shards of a spread item on real nodes: the placement of buckets and leaders.

use crate::harness::buckets::{shards_of, wait_available};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use serde_json::json;

async fn leader_of(fleet: &Fleet, shard: u16) -> usize {
    fleet.leader_of_shard(shard).await.0
}

/// A region's buckets are on shards led by its nodes, and preferred leaders return.
#[tokio::test]
async fn regions_buckets_lie_with_its_nodes_and_leadership_comes_home() {
    let mut fleet =
        Fleet::prepare(Plan::new(3, 4).by_item().patient().set("raft.prefer_every_ms", 300));
    for (id, region) in [(1, "eu"), (2, "us"), (3, "asia")] {
        fleet.set_on(id, "node.region", region);
    }
    fleet.unite().await;
    // Preferred leaders are assigned round-robin.
    for shard in 0..4_u16 {
        let meant = 1 + usize::from(shard) % 3;
        wait_for(&format!("shard {shard} is led by node {meant}"), SOON, async || {
            let leader = leader_of(&fleet, shard).await;
            if leader == meant { Ok(()) } else { Err(format!("node {leader} leads")) }
        })
        .await;
    }
    let view = fleet.read(1, "/admin/v1/cluster").await;
    assert_eq!(view.body["shards"][1]["preferred"], json!(2), "{view:?}");
    let regions = json!({
        "asia": {"quota": 100, "buckets": 1},
        "default": {"quota": 100, "buckets": 1},
        "eu": {"quota": 100, "buckets": 2},
        "us": {"quota": 100, "buckets": 1},
    });
    let body = json!({"total": 400, "regions": regions, "hold": {"ttl_ms": 600_000}});
    fleet.put_item("ticket", &body).await;
    let seen = wait_available(&fleet, &[100, 100, 50, 50, 100]).await;
    let mut eu = shards_of(&seen, "eu");
    eu.sort_unstable();
    assert_eq!(eu, [0, 3], "both shards that node 1 leads");
    assert_eq!(shards_of(&seen, "us"), [1]);
    assert_eq!(shards_of(&seen, "asia"), [2]);

    // The preferred leader dies, restarts, and regains its shards once it has caught up.
    fleet.kill(1);
    for shard in [0, 3] {
        wait_for(&format!("another leads shard {shard}"), SOON, async || {
            let leader = leader_of(&fleet, shard).await;
            if leader == 1 { Err("node 1".to_owned()) } else { Ok(()) }
        })
        .await;
    }
    let body = json!({"quantity": 1, "buyer": "b", "region": "eu"});
    let sold = fleet.place(2, "ticket", "meanwhile", &body).await;
    assert_eq!(sold.status, 201, "{sold:?}");
    fleet.start_node(1);
    fleet.wait_ready().await;
    for shard in [0, 3] {
        wait_for(&format!("shard {shard} comes home"), SOON, async || {
            let leader = leader_of(&fleet, shard).await;
            if leader == 1 { Ok(()) } else { Err(format!("node {leader} leads")) }
        })
        .await;
    }
    // The old leader counts the transfer only after it sees the result.
    wait_for("a homecoming is counted", SOON, async || {
        let mut counted = 0.0;
        for id in [2, 3] {
            counted += fleet.metrics(id).await.sum("holdfast_shard_homecomings_total", &[]);
        }
        if counted >= 1.0 { Ok(()) } else { Err("none".to_owned()) }
    })
    .await;
    let again = fleet.place(3, "ticket", "meanwhile", &body).await;
    assert_eq!((again.status, again.text_of("id")), (200, sold.text_of("id")), "{again:?}");
}

//! A majority sells and keeps every acknowledged change. A minority and a wiped node do neither.
//!
//! Covers these faults of other systems:
//! - A voter with an empty disk does not vote (databendlabs/openraft #1535).
//! - Acknowledged changes are durable (spacejam/sled #1160).

use std::fs;

use serde_json::json;
use tokio::time::Instant;

use crate::harness::{Buying, Fleet, Plan, SOON, rounds, seed, wait_for};
use crate::identity::{no_quorum_comes_about, sell};

#[tokio::test]
async fn five_nodes_sell_without_two_and_pause_without_three() {
    let mut fleet = Fleet::start(Plan::new(5, 1).brisk()).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 8, seed());
    let mut dead = Vec::new();
    for _ in 0..2 {
        buying.wait_grants(30).await;
        let leader = fleet.leader_of("ticket").await;
        fleet.kill(leader);
        dead.push(leader);
    }
    buying.wait_grants(30).await;
    let mut records = buying.finish().await;

    // The leader survives with one follower, and two of five must not grant.
    let follower = fleet.others(fleet.leader_of("ticket").await)[0];
    fleet.kill(follower);
    for node in fleet.running() {
        wait_for(&format!("node {node} reports the pause"), SOON, async || {
            let buyer = format!("minority-{}", records.open.len() + records.refused.len());
            let body = json!({"quantity": 1, "buyer": buyer});
            let answer = fleet.caller(node).place("ticket", &buyer, &body).await;
            let answer = answer.expect("a node that runs answers");
            if answer.is_unknown() {
                records.open.insert(buyer);
            } else {
                assert_eq!(answer.status, 503, "{answer:?}");
                records.refused.insert(buyer);
            }
            if answer.slug() == "item-paused" { Ok(()) } else { Err(answer.text) }
        })
        .await;
    }

    // The first leader completes a majority again, although it has missed the most entries.
    fleet.start_node(dead[0]);
    let body = json!({"quantity": 1, "buyer": "back"});
    let placed = fleet.place(dead[0], "ticket", "back", &body).await;
    assert_eq!(placed.text_of("state"), "held", "{placed:?}");
    records.open.insert("back".to_owned());
    fleet.start_node(dead[1]);
    fleet.start_node(follower);
    fleet.wait_ready().await;
    records.verify(&fleet, "ticket").await;
}

/// Acknowledged changes survive when all processes are killed at once. Covers spacejam/sled #1160.
#[tokio::test]
async fn all_nodes_killed_at_once_under_load_lose_nothing_acknowledged() {
    let seed = seed();
    let mut fleet = Fleet::start(Plan::new(3, 2).brisk()).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 12, seed);
    for round in 0..rounds(4) {
        buying.wait_grants(50).await;
        let all = fleet.running();
        fleet.kill_all(&all);
        let from = Instant::now();
        for id in all {
            fleet.start_node(id);
        }
        fleet.wait_ready().await;
        println!("round {round}: ready {:?} after the start", from.elapsed());
        buying.wait_grants(10).await;
    }
    buying.wait_grants(50).await;
    let records = buying.finish().await;
    println!("{} holds; {:?}", records.kept.len(), records.problems);
    records.verify(&fleet, "ticket").await;
}

/// A wiped node restarts at its old address and is adopted as node 3 with the right cluster id. It
/// still does not vote. Covers databendlabs/openraft #1535.
#[tokio::test]
async fn wiped_node_gives_no_vote_whoever_adopts_it() {
    let mut fleet = Fleet::start(Plan::new(3, 2)).await;
    fleet.put_units("ticket", 1_000).await;
    sell(&fleet, 1, 20).await;
    let cluster = fleet.view(1).await.expect("it answers").cluster_id.expect("a cluster");
    fleet.kill(3);
    fs::remove_dir_all(fleet.data_dir(3)).expect("the node is wiped");
    fleet.start_node(3);
    fleet.wait_up(3).await;
    let blank = fleet.caller(3).get("/readyz").await.expect("an answer");
    assert_eq!(blank.status, 503);
    assert!(blank.text.contains("holdfast cluster init"), "{}", blank.text);
    // `cluster init` treats neither the node nor the cluster as new.
    let init = fleet.init("second-plan.json");
    assert_eq!(init.code, Some(2), "{}", init.output());
    assert!(init.output().contains("docs/operating/nodes.md"), "{}", init.output());
    sell(&fleet, 2, 5).await;

    let settings = json!({"shards": 2, "tag_key": "00".repeat(16), "slots": 256, "sweep_max": 512,
        "receipt_retention_ms": 86_400_000, "sold_retention_ms": 7_776_000_000_u64});
    let offer = json!({"cluster_id": cluster, "node": 3, "settings": settings});
    let adopted = fleet.caller(3).post("/admin/v1/adopt", "k", &offer).await.expect("an answer");
    assert_eq!(adopted.status, 200, "{adopted:?}");
    let address = |id: usize| {
        json!({"node": id, "log_uuid": "0".repeat(31) + &id.to_string(),
        "peer_addr": fleet.peer(id).to_string(), "http_addr": fleet.http(id).to_string(),
        "region": "default"})
    };
    let mut own = address(3);
    own["log_uuid"] = adopted.body["log_uuid"].clone();
    let members = json!({"members": [address(1), address(2), own]});
    let begun = fleet.caller(3).post("/admin/v1/begin", "k", &members).await.expect("an answer");
    println!("begin: {begun:?}");
    // One intact node and the wiped node do not form a quorum.
    fleet.kill(1);
    no_quorum_comes_about(&fleet, 2).await;
    fleet.start_node(1);
    fleet.wait_up(1).await;
    sell(&fleet, 1, 20).await;
    fleet.kill(3);
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 25);
}

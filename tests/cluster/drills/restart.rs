//! Restarts of real nodes: simultaneous and rolling, graceful and by SIGKILL.
//!
//! Covers these faults of other systems:
//! - A node restarts after its log was purged (ROCm/spur #368).
//! - A rolling restart damages nothing (sebadob/rauthy #1205).
//! - A stop does not wait for ever (tokio-rs/axum #3478).

use std::time::Duration;

use crate::harness::{self, Buying, Fleet, Plan, pass, place_path, rounds, seed};
use tokio::time::Instant;

/// Each node in turn gets SIGTERM, stops cleanly in time and restarts. A retry with the same key
/// resolves every error that buyers see. Covers sebadob/rauthy #1205 and tokio-rs/axum #3478.
#[tokio::test]
async fn rolling_restart_under_load_loses_nothing_and_every_node_ends_in_good_order() {
    let seed = seed();
    let mut fleet = Fleet::start(Plan::new(3, 4).by_item()).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 12, seed);
    let mut ends = Vec::new();
    for _ in 0..rounds(1) {
        for id in fleet.ids() {
            buying.wait_grants(60).await;
            ends.push(Instant::now());
            let from = Instant::now();
            fleet.terminate(id);
            let status = fleet.wait_exit(id, Duration::from_secs(10)).await;
            println!("node {id} ended after {:?}", from.elapsed());
            assert_eq!(status.code(), Some(0), "node {id}: {}", fleet.stderr_of(id));
            fleet.start_node(id);
            fleet.wait_ready().await;
        }
    }
    buying.wait_grants(60).await;
    let records = buying.finish().await;
    for end in ends {
        println!("SIGTERM -> next grant: {:?}", records.outage_after(end));
    }
    println!("{} holds; {:?}; longest {:?}", records.kept.len(), records.problems, records.longest);
    assert!(records.open.is_empty(), "never answered: {:?}", records.open);
    records.verify(&fleet, "ticket").await;
}

/// Half-sent requests and idle connections do not keep a node from ending. Covers
/// tokio-rs/axum #3478.
#[tokio::test]
async fn node_ends_in_time_beside_half_sent_requests_and_idle_connections() {
    use tokio::io::AsyncWriteExt;
    let seed = seed();
    let mut fleet = Fleet::start(Plan::new(3, 2).by_item().set("http.drain_ms", 2_000)).await;
    fleet.put_units("ticket", 1_000_000).await;
    let leader = fleet.leader_of("ticket").await;
    let mut half = Vec::new();
    for n in 0..100 {
        let mut caller = fleet.caller(leader);
        let stream = caller.connected().await.expect("the node is up");
        if n % 2 == 0 {
            let part = "POST /v1/items/ticket/holds HTTP/1.1\r\nHost: x\r\nContent-Length: 50\r\n";
            stream.write_all(part.as_bytes()).await.expect("sent");
        }
        half.push(caller);
    }
    let buying = Buying::start("ticket", fleet.all_http(), 8, seed);
    buying.wait_grants(40).await;
    let from = Instant::now();
    fleet.terminate(leader);
    let status = fleet.wait_exit(leader, Duration::from_secs(10)).await;
    println!("ended after {:?}", from.elapsed());
    assert_eq!(status.code(), Some(0), "{}", fleet.stderr_of(leader));
    buying.wait_grants(40).await;
    fleet.start_node(leader);
    fleet.wait_ready().await;
    let records = buying.finish().await;
    records.verify(&fleet, "ticket").await;
}

/// A request that waits for frozen followers delays the shutdown, up to its deadline or
/// `http.drain_ms`. After one SIGTERM the node answers it; a second SIGTERM stops the node at once.
#[tokio::test]
async fn first_sigterm_answers_what_is_under_way_and_the_second_stops_at_once() {
    let plan = Plan::new(3, 1)
        .set("http.drain_ms", 25_000)
        .set("raft.heartbeat_ms", 100)
        .set("raft.election_min_ms", 3_000)
        .set("raft.election_max_ms", 4_000)
        .set("raft.pause_after_ms", 3_500);
    let mut fleet = Fleet::start(plan).await;
    fleet.put_units("ticket", 100).await;
    let body = serde_json::json!({"quantity": 1, "buyer": "b"});
    for (twice, key) in [(false, "once"), (true, "twice")] {
        let leader = fleet.leader_of("ticket").await;
        for follower in fleet.others(leader) {
            fleet.freeze(follower);
        }
        let logged = fleet.stderr_of(leader).len();
        let mut caller = fleet.caller(leader);
        let headers = [("Idempotency-Key", key), ("Holdfast-Deadline-Ms", "24000")];
        caller.write("POST", &place_path("ticket"), &headers, Some(&body)).await.expect("sent");
        in_flight(&fleet, leader).await;
        fleet.terminate(leader);
        harness::wait_for("it says that it stops", harness::SOON, async || {
            let output = fleet.stderr_of(leader)[logged..].to_owned();
            if output.contains("stopping") { Ok(()) } else { Err(output) }
        })
        .await;
        if twice {
            let from = Instant::now();
            fleet.terminate(leader);
            let status = fleet.wait_exit(leader, Duration::from_secs(10)).await;
            println!("ended {:?} after the second", from.elapsed());
            assert_eq!(status.code(), Some(130), "{}", fleet.stderr_of(leader));
            assert!(fleet.stderr_of(leader)[logged..].contains("stopping at once"));
            assert!(caller.read().await.is_err(), "nobody was there to answer");
        }
        for follower in fleet.others(leader) {
            fleet.thaw(follower);
        }
        if !twice {
            let answer = caller.read().await.expect("an answer");
            assert_eq!(answer.status, 201, "{answer:?}");
            let status = fleet.wait_exit(leader, Duration::from_secs(10)).await;
            assert_eq!(status.code(), Some(0), "{}", fleet.stderr_of(leader));
            assert!(!fleet.stderr_of(leader)[logged..].contains("stopping at once"));
        }
        fleet.start_node(leader);
        fleet.wait_ready().await;
        let again = fleet.place(leader, "ticket", key, &body).await;
        assert!(again.status == 201 || again.status == 200, "{key}: {again:?}");
    }
    fleet.settle().await;
    assert_eq!(fleet.audit("ticket").await.number_of("held"), 2);
}

/// Waits until a node has a key in flight.
async fn in_flight(fleet: &Fleet, id: usize) {
    harness::wait_for("the request is proposed", harness::SOON, async || {
        let keys = fleet.metrics(id).await.sum("holdfast_keys_in_flight", &[]);
        if keys >= 1.0 { Ok(()) } else { Err(format!("{keys} keys")) }
    })
    .await;
}

/// After three log purges the nodes restart, first one by one and then together. Covers
/// ROCm/spur #368.
#[tokio::test]
async fn nodes_start_again_after_their_logs_were_purged() {
    let seed = seed();
    let plan = Plan::new(3, 1)
        .set("checkpoint.commands", 100)
        .set("checkpoint.interval_ms", 200)
        .set("checkpoint.log_bytes", 65_536);
    let mut fleet = Fleet::start(plan).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 12, seed);
    buying.wait_grants(400).await;
    for id in fleet.ids() {
        let purged = harness::wait_for("the log is purged", harness::SOON, async || {
            let purged = fleet.metrics(id).await.sum("holdfast_shard_purged_index", &[]);
            if purged > 0.0 { Ok(purged) } else { Err(format!("{purged}")) }
        })
        .await;
        println!("node {id}: purged up to {purged}");
        fleet.kill(id);
        fleet.start_node(id);
        fleet.wait_ready().await;
        buying.wait_grants(100).await;
    }
    let all = fleet.running();
    fleet.kill_all(&all);
    let from = Instant::now();
    for id in all {
        fleet.start_node(id);
    }
    fleet.wait_ready().await;
    println!("ready {:?} after the start", from.elapsed());
    assert!(from.elapsed() < Duration::from_secs(10));
    let records = buying.finish().await;
    pass(Duration::from_millis(300)).await;
    records.verify(&fleet, "ticket").await;
}

/// A restarted node has forgotten when it last answered its leader, which may still count on that.
#[tokio::test]
async fn restarted_followers_elect_nobody_within_a_lease() {
    let lease = Duration::from_millis(1_500);
    let plan = Plan::new(3, 1).set("raft.election_max_ms", lease.as_millis());
    let mut fleet = Fleet::start(plan).await;
    fleet.put_units("ticket", 10).await;
    for _ in 0..rounds(2) {
        fleet.settle().await;
        let leader = fleet.leader_of("ticket").await;
        let followers = fleet.others(leader);
        fleet.kill_all(&fleet.running());
        let started = Instant::now();
        for id in followers {
            fleet.start_node(id);
        }
        fleet.leader_of_shard(0).await;
        assert!(started.elapsed() >= lease, "a leader after {:?}", started.elapsed());
        fleet.start_node(leader);
        fleet.wait_ready().await;
    }
}

//! A draw over time: its mark through killed leaders, and the demo.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use crate::access::{call, place, place_on};
use crate::draw::{DRAW, RANGE, draw, excluded, open};
use crate::harness::{Fleet, Plan, SOON, holdfast_with_cluster, pass};

/// Reads the mark through every running node, and checks that it has not fallen.
async fn watch(fleet: &Fleet, mark: &mut u64) {
    for node in fleet.running() {
        let read = call("", &format!("{DRAW}?consistency=linearizable"));
        let now = read.gets(200, fleet, node).await.number_of("mark");
        assert!((*mark..=RANGE).contains(&now), "the mark went from {mark} to {now}");
        *mark = now;
    }
}

async fn await_raise(fleet: &Fleet, mark: &mut u64) {
    watch(fleet, mark).await;
    let before = *mark;
    let deadline = Instant::now() + SOON;
    while *mark == before {
        assert!(Instant::now() < deadline, "the mark stays at {before}");
        pass(Duration::from_millis(100)).await;
        watch(fleet, mark).await;
    }
}

#[tokio::test]
async fn mark_never_falls_through_killed_leaders_and_rests_while_nothing_is_free() {
    let mut fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    open(&fleet, "", json!({"total": 2_000})).await;
    let (mut mark, buyers) = draw(&fleet, "").await;
    let first = mark;
    let (last_number, last) = buyers.last().expect("a buyer");
    for round in 0..3 {
        let leader = fleet.leader_of("ticket").await;
        if round < 2 {
            fleet.kill(leader);
            await_raise(&fleet, &mut mark).await;
            fleet.start_node(leader);
            fleet.wait_ready().await;
        } else {
            fleet.order("POST", "/admin/v1/shards/0/checkpoint", &json!({})).await;
            fleet.kill_all(&[1, 2, 3]);
            fleet.ids().for_each(|id| fleet.start_node(id));
            fleet.wait_ready().await;
            await_raise(&fleet, &mut mark).await;
        }
        let refused = excluded(place("", last, "k"), &fleet, leader).await;
        assert_eq!(refused.number_of("number"), *last_number);
    }
    let (_, reached) = buyers.iter().find(|buyer| buyer.0 >= first).expect("a buyer");
    let all = place_on("", "ticket").key("k").json(json!({"quantity": 2_000, "buyer": reached}));
    let hold = all.gets(201, &fleet, 1).await;
    // A raise that was decided just before the placement may still commit.
    pass(Duration::from_secs(2)).await;
    watch(&fleet, &mut mark).await;
    let resting = mark;
    pass(Duration::from_secs(6)).await;
    watch(&fleet, &mut mark).await;
    assert_eq!(mark, resting);
    let release = format!("POST /v1/holds/{}/release", hold.text_of("id"));
    call("", &release).key("r").gets(200, &fleet, 1).await;
    await_raise(&fleet, &mut mark).await;
    fleet.digests_equal().await;
}

#[test]
fn crowd_demo_sells_out_and_accounts_for_every_buyer() {
    let finished = holdfast_with_cluster(&[
        "demo",
        "--crowd",
        "--once",
        "--json",
        "--buyers=20000",
        "--units=200",
    ]);
    assert_eq!(finished.code, Some(0), "{}", finished.output());
    let report: Value = serde_json::from_str(&finished.stdout).expect("JSON");
    let count = |name: &str| report["sale"][name].as_u64().expect("a count");
    assert_eq!(count("confirmed"), 200);
    assert!(count("not_admitted") > count("admitted"), "{report}");
    assert_eq!(count("not_admitted") + count("admitted"), 20_000);
}

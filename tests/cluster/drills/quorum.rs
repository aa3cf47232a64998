//! A shard without a quorum refuses at once, grants nothing, still serves reads, and resumes when
//! its nodes return.
//!
//! Covers these faults of other systems:
//! - A timeout is an unknown outcome (ietf-wg-httpapi/idempotency #41).

use std::time::Duration;

use crate::harness::{Answer, Fleet, Plan, SOON, pass, place_path, rounds, try_again, wait_for};
use serde_json::json;
use tokio::time::Instant;

/// The time in which a shard must detect a lost quorum: `pause_after` plus a lease, with a margin
/// for a debug build.
const NOTICED: Duration = Duration::from_millis(700);
/// How long the router treats its node as just started.
const NEW_FOR: Duration = Duration::from_millis(1_500);

async fn place(fleet: &Fleet, node: usize, key: &str) -> (Answer, Duration) {
    let sent_at = Instant::now();
    let body = json!({"quantity": 1, "buyer": key});
    let answer = fleet.caller(node).place("ticket", key, &body).await;
    (answer.expect("a node that runs answers"), sent_at.elapsed())
}

/// Checks that a new key, and each key with an unknown outcome, makes exactly one hold.
async fn sells_again(fleet: &Fleet, keys: &[String]) {
    for key in keys {
        let first = wait_for(&format!("{key} is answered"), SOON, async || {
            let body = json!({"quantity": 1, "buyer": key});
            let node = fleet.running()[0];
            let sent = fleet.caller(node).place("ticket", key, &body).await;
            if try_again(&sent) { Err(format!("{sent:?}")) } else { Ok(sent.expect("definite")) }
        })
        .await;
        assert!(first.status == 200 || first.status == 201, "{key}: {first:?}");
        let (again, _) = place(fleet, fleet.running()[1], key).await;
        assert_eq!(again.text_of("id"), first.text_of("id"), "{key}: one key, one hold");
    }
}

/// Covers ietf-wg-httpapi/idempotency #41.
#[tokio::test]
async fn without_a_quorum_nothing_is_granted_and_every_answer_comes_at_once() {
    let mut fleet = Fleet::start(Plan::new(3, 1).undisturbed()).await;
    fleet.put_units("ticket", 1_000).await;
    let mut granted = 0;
    for round in 0..rounds(2) {
        let leader = fleet.leader_of("ticket").await;
        let others = fleet.others(leader);
        let body = json!({"quantity": 1, "buyer": format!("before-{round}")});
        let key = format!("before-{round}");
        let held = fleet.place(leader, "ticket", &key, &body).await;
        assert!(held.status == 201 || held.status == 200, "{held:?}");
        granted += 1;
        fleet.kill_all(&others);
        let mut unknown = Vec::new();
        let from = Instant::now();
        for n in 0..40 {
            let key = format!("during-{round}-{n}");
            let (answer, took) = place(&fleet, leader, &key).await;
            match answer.slug() {
                "item-paused" => {
                    assert_eq!(answer.text_of("reason"), "quorum-lost", "{answer:?}");
                    assert!(took < NOTICED, "{key}: answered after {took:?}");
                }
                // Proposed before the leader detected the loss.
                "outcome-unknown" => unknown.push(key.clone()),
                _ => panic!("{key}: {answer:?}"),
            }
            let late = from.elapsed() > NOTICED + Duration::from_secs(2);
            assert!(!late || answer.slug() == "item-paused", "{key}: {answer:?}");
        }
        println!("round {round}: {} of 40 unknown", unknown.len());
        assert!(unknown.len() < 40);
        stale_reads_go_on(&fleet, leader, granted).await;
        for id in others {
            fleet.start_node(id);
        }
        fleet.wait_ready().await;
        unknown.push(format!("after-{round}"));
        sells_again(&fleet, &unknown).await;
        granted += unknown.len() as u64;
        fleet.settle().await;
        // No request answered with "nothing was taken" made a hold.
        assert_eq!(fleet.audit("ticket").await.number_of("held"), granted);
    }
}

async fn stale_reads_go_on(fleet: &Fleet, node: usize, held: u64) {
    let mut caller = fleet.caller(node);
    let stale = caller.get("/v1/items/ticket/availability").await.expect("an answer");
    assert_eq!((stale.status, stale.number_of("held")), (200, held), "{stale:?}");
    for consistency in ["leader", "linearizable"] {
        let path = format!("/v1/items/ticket/availability?consistency={consistency}");
        let sent_at = Instant::now();
        let truth = caller.get(&path).await.expect("an answer");
        assert_eq!(truth.slug(), "item-paused", "{consistency}: {truth:?}");
        println!("{consistency} read refused after {:?}", sent_at.elapsed());
    }
    let ready = caller.get("/readyz").await.expect("an answer");
    assert_eq!(ready.status, 503);
    assert!(ready.text.contains("quorum-lost"), "{}", ready.text);
    let paused = fleet.metrics(node).await.sum("holdfast_shard_paused", &["quorum-lost"]);
    assert_eq!(paused, 1.0);
}

/// The followers freeze with their connections open, as in a partition. Proposed requests time out
/// as unknown; later requests are refused at once.
#[tokio::test]
async fn leader_cut_off_from_silent_followers_answers_at_once_and_unknown_keys_resolve() {
    let fleet = Fleet::start(Plan::new(3, 1).undisturbed()).await;
    fleet.put_units("ticket", 1_000).await;
    let leader = fleet.leader_of("ticket").await;
    let others = fleet.others(leader);
    let mut unknown = Vec::new();
    for round in 0..rounds(3) {
        let leader = fleet.leader_of("ticket").await;
        let others = fleet.others(leader);
        for id in &others {
            fleet.freeze(*id);
        }
        let body = json!({"quantity": 1, "buyer": "b"});
        let mut early = Vec::new();
        for n in 0..8 {
            let key = format!("early-{round}-{n}");
            let headers = [("Idempotency-Key", key.as_str()), ("Holdfast-Deadline-Ms", "600")];
            let mut caller = fleet.caller(leader);
            caller.write("POST", &place_path("ticket"), &headers, Some(&body)).await.expect("sent");
            early.push((caller, key, Instant::now()));
        }
        for (mut caller, key, sent_at) in early {
            let answer = caller.read().await.expect("an answer");
            assert!(sent_at.elapsed() < NOTICED + NOTICED, "{key}: {:?}", sent_at.elapsed());
            match answer.slug() {
                "outcome-unknown" => unknown.push((key, body.clone())),
                "item-paused" => {}
                _ => panic!("{key}: {answer:?}"),
            }
        }
        for n in 0..10 {
            let (answer, took) = place(&fleet, leader, &format!("late-{round}-{n}")).await;
            assert_eq!(answer.slug(), "item-paused", "{answer:?}");
            assert!(took < Duration::from_millis(250), "answered after {took:?}");
        }
        for id in &others {
            fleet.thaw(*id);
        }
        wait_for("it sells again", SOON, async || {
            let (answer, _) = place(&fleet, leader, &format!("again-{round}")).await;
            if answer.status == 201 || answer.status == 200 {
                return Ok(());
            }
            Err(format!("{answer:?}"))
        })
        .await;
    }
    println!("{} unknown; first leader {leader}, others {others:?}", unknown.len());
    assert!(!unknown.is_empty(), "nothing was in flight: this proved nothing");
    for (key, body) in &unknown {
        let retried = wait_for("the unknown key is answered", SOON, async || {
            let sent = fleet.caller(1).place("ticket", key, body).await;
            if try_again(&sent) { Err(format!("{sent:?}")) } else { Ok(sent.expect("definite")) }
        })
        .await;
        assert!(retried.status == 200 || retried.status == 201, "{retried:?}");
    }
    fleet.settle().await;
    let held = fleet.audit("ticket").await.number_of("held");
    assert_eq!(held, (unknown.len() + rounds(3)) as u64, "one key, one hold");
}

/// An isolated follower refuses at once instead of forwarding requests that would time out.
#[tokio::test]
async fn lone_follower_says_paused_rather_than_waiting_for_a_silent_leader() {
    let fleet = Fleet::start(Plan::new(3, 1).undisturbed()).await;
    fleet.put_units("ticket", 10).await;
    let leader = fleet.leader_of("ticket").await;
    let others = fleet.others(leader);
    let lone = others[0];
    // A node that has just started waits briefly for its first leader.
    pass(NEW_FOR).await;
    fleet.freeze(leader);
    fleet.freeze(others[1]);
    pass(NOTICED).await;
    for n in 0..5 {
        let (answer, took) = place(&fleet, lone, &format!("lone-{n}")).await;
        println!("{} after {took:?}", answer.slug());
        assert_eq!(answer.slug(), "item-paused", "{answer:?}");
        assert!(took < NOTICED, "answered after {took:?}");
    }
    let stale = fleet.caller(lone).get("/v1/items/ticket/availability").await;
    assert_eq!(stale.expect("an answer").number_of("available"), 10);
    fleet.thaw(leader);
    fleet.thaw(others[1]);
    sells_again(&fleet, &["after".to_owned()]).await;
}

//! Deleting and recreating an item of several buckets, on real nodes.

use crate::harness::{Answer, Fleet, Plan, SOON, place_path, verb_path, wait_for};
use serde_json::{Value, json};

/// Creates an item of four buckets and routes a buyer of each through every node. Returns the
/// buyers whose buckets are not on the home shard, each with a released hold.
async fn make_known(fleet: &Fleet, item: &str) -> Vec<(String, String)> {
    let body = json!({"total": 40, "buckets": 4, "hold": {"ttl_ms": 600_000}});
    fleet.put_item(item, &body).await;
    let made = fleet.read(1, &format!("/v1/items/{item}")).await;
    let home = made.body["layout"]["home_shard"].to_string();
    let mut away = Vec::new();
    for buyer in (0..12).map(|n| format!("b{n}")) {
        let path = place_path(item);
        let body = json!({"quantity": 1, "buyer": buyer});
        let placed = wait_for("stock is there", SOON, async || {
            let placed = fleet.insist(1, &path, &format!("first-{buyer}"), &body).await;
            if placed.status < 300 { Ok(placed) } else { Err(placed.text) }
        })
        .await;
        for id in [2, 3] {
            let again = fleet.insist(id, &path, &format!("first-{buyer}"), &body).await;
            assert_eq!(again.status, 200, "{again:?}");
        }
        let hold = placed.text_of("id").to_owned();
        let back = fleet.release(1, &hold, "r").await;
        assert_eq!(back.status, 200, "{back:?}");
        let shard = placed.header("holdfast-commit").and_then(|at| at.split(':').next());
        if shard != Some(&home) {
            away.push((buyer, hold));
        }
    }
    assert!(!away.is_empty(), "twelve buyers have more than one bucket");
    away
}

async fn delete(fleet: &Fleet, id: usize, item: &str, within_ms: &str) -> Answer {
    let headers = [("Holdfast-Deadline-Ms", within_ms)];
    let path = format!("/v1/items/{item}");
    fleet.caller(id).send("DELETE", &path, &headers, None).await.expect("an answer")
}

/// Other shards learn of a deletion late. A node with the old layout must not void a key in the
/// deleted item while the key makes a hold in the new one.
#[tokio::test]
async fn a_key_is_voided_in_the_life_that_an_item_has_now() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    for round in 0..8_usize {
        let item = format!("ticket-{round}");
        let away = make_known(&fleet, &item).await;
        let (buyer, _) = &away[0];
        let gone = delete(&fleet, 1, &item, "20000").await;
        assert_eq!(gone.status, 200, "{gone:?}");
        fleet.put_item(&item, &json!({"total": 2})).await;
        let path = place_path(&item);
        let body = json!({"quantity": 1, "buyer": buyer});
        let scope = json!({"item": item, "buyer": buyer});
        let voided = fleet.insist(2, "/v1/receipts/early/void", "-", &scope).await;
        assert_eq!(voided.text_of("state"), "voided", "{voided:?}");
        let refused = fleet.insist(1, &path, "early", &body).await;
        assert_eq!(refused.slug(), "key-voided", "round {round}: {refused:?}");
        let placed = fleet.insist(1, &path, "late", &body).await;
        assert_eq!(placed.status, 201, "{placed:?}");
        let known = fleet.read(3, &format!("/v1/receipts/late?item={item}&buyer={buyer}")).await;
        assert_eq!(known.text_of("state"), "committed", "round {round}: {known:?}");
        let kept = fleet.insist(3, "/v1/receipts/late/void", "-", &scope).await;
        assert_eq!(kept.text_of("state"), "committed", "round {round}: {kept:?}");
    }
}

/// A retryable error here would make callers retry for ever.
#[tokio::test]
async fn changes_of_a_deleted_items_holds_find_nothing_on_any_shard() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    let away = make_known(&fleet, "ticket").await;
    let gone = delete(&fleet, 1, "ticket", "20000").await;
    assert_eq!(gone.status, 200, "{gone:?}");
    for (at, (_, hold)) in away.iter().enumerate() {
        for step in ["release", "confirm", "extend"] {
            let path = verb_path(hold, step);
            wait_for("the shards have heard of it", SOON, async || {
                let answer = fleet.insist(1 + at % 3, &path, step, &json!({})).await;
                if answer.status == 404 { Ok(()) } else { Err(answer.text) }
            })
            .await;
        }
    }
}

/// A create must not report success for an item that is about to disappear.
#[tokio::test]
async fn an_item_that_is_being_deleted_is_made_anew_when_that_has_ended() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    make_known(&fleet, "ticket").await;
    let home = fleet.leader_of("ticket").await;
    let mut other = None;
    for shard in 0..4 {
        let (leader, _) = fleet.leader_of_shard(shard).await;
        other = other.or((leader != home).then_some(leader));
    }
    let other = other.expect("another node leads some shard");
    fleet.freeze(other);
    let begun = delete(&fleet, home, "ticket", "500").await;
    let seen = fleet.read(home, "/v1/items/ticket").await;
    let body = json!({"total": 7, "buckets": 4});
    let headers = [("Holdfast-Deadline-Ms", "20000"), ("Content-Type", "application/json")];
    let mut caller = fleet.caller(home);
    let making = caller.send("PUT", "/v1/items/ticket", &headers, Some(&body));
    let thawing = async { fleet.thaw(other) };
    let (made, ()) = tokio::join!(making, thawing);
    let made = made.expect("an answer");
    assert_eq!((begun.status, begun.slug()), (504, "outcome-unknown"), "{begun:?}");
    assert_eq!(begun.body["retry_same_key"], Value::Bool(false), "it has none: {begun:?}");
    assert_eq!(seen.text_of("paused_reason"), "deletion", "{seen:?}");
    assert_eq!((made.status, made.number_of("total")), (201, 7), "{made:?}");
    assert_ne!(made.body["number"], seen.body["number"]);
}

#[tokio::test]
async fn repeated_conditional_deletion_spares_the_successor_of_a_spread_item() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    for status in [200, 412] {
        fleet.put_item("gig", &json!({"total": 10, "buckets": 2})).await;
        let headers = [("If-Match", "\"1\""), ("Holdfast-Deadline-Ms", "10000")];
        let answer = fleet.caller(1).send("DELETE", "/v1/items/gig", &headers, None).await;
        assert_eq!(answer.expect("an answer").status, status);
    }
}

#[tokio::test]
async fn old_key_makes_a_new_hold_as_soon_as_the_item_is_made_again() {
    let fleet = Fleet::start(Plan::new(3, 4).by_item().calm()).await;
    for round in 0..3 {
        let item = format!("ticket-{round}");
        let away = make_known(&fleet, &item).await;
        let gone = delete(&fleet, 1, &item, "20000").await;
        assert_eq!(gone.status, 200, "{gone:?}");
        fleet.put_item(&item, &json!({"total": 20})).await;
        for (at, (buyer, _)) in away.iter().enumerate() {
            let key = format!("first-{buyer}");
            let body = json!({"quantity": 1, "buyer": buyer});
            let placed = fleet.place(2 + at % 2, &item, &key, &body).await;
            assert_eq!(placed.body["state"], "held", "round {round}: {placed:?}");
        }
    }
}

//! Replacements on real nodes: forwarded, in batches, on spread items, and in the events.

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::access::call;
use crate::harness::{Answer, Fleet, Plan, SOON, place_line, wait_for};

async fn place(fleet: &Fleet, node: usize, item: &str, key: &str, body: Value) -> Answer {
    fleet.place(node, item, key, &body).await
}

/// Returns the id of a new hold. A dry bucket may refuse while its stock is on the way.
async fn hold(fleet: &Fleet, node: usize, item: &str, key: &str, body: Value) -> Value {
    wait_for("a hold", SOON, async || {
        let mut placed = place(fleet, node, item, key, body.clone()).await;
        if placed.status < 300 { Ok(placed.body["id"].take()) } else { Err(placed.text) }
    })
    .await
}

#[tokio::test]
async fn holds_are_replaced_through_a_follower_in_a_batch_and_on_a_spread_item() {
    let fleet = Fleet::start(Plan::new(3, 2).by_item().calm()).await;
    fleet.put_item("gig", &json!({"total": 8, "limit_per_buyer": 8, "waiting": {}})).await;
    let follower = fleet.others(fleet.leader_of("gig").await)[0];
    let sold = one_of_many_successors_wins(&fleet, follower).await;
    tickets_are_passed_on_in_order(&fleet, follower, &sold).await;
    successor_gets_the_last_units_of_a_spread_item(&fleet).await;
    hold_of_another_item_or_tenant_is_refused(&fleet, follower).await;
    fleet.audit("gig").await;
    fleet.settle().await;
}

/// Sells a sold-out item's units to the winner of a race, and returns that hold.
async fn one_of_many_successors_wins(fleet: &Fleet, follower: usize) -> Value {
    let old = hold(fleet, follower, "gig", "a", json!({"quantity": 8, "buyer": "ann"})).await;
    let wait = json!({"quantity": 1, "buyer": "wes", "wait_ms": 600_000});
    assert_eq!(place(fleet, follower, "gig", "w", wait.clone()).await.status, 202);
    let body = json!({"quantity": 7, "buyer": "ann", "replaces": old});
    let rival = async |n: usize| place(fleet, n % 3 + 1, "gig", &n.to_string(), body.clone()).await;
    let answers = join_all((0..9).map(rival)).await;
    let (won, lost): (Vec<_>, Vec<_>) = answers.iter().partition(|answer| answer.status < 300);
    assert_eq!(won.len(), 1, "{answers:?}");
    assert!(lost.iter().all(|answer| answer.text_of("reason") == "ended"), "{lost:?}");
    let offer = place(fleet, follower, "gig", "w", wait).await;
    assert_eq!(offer.text_of("state"), "held");
    assert_eq!(offer.number_of("revision"), won[0].number_of("revision"), "the same entry");
    assert_eq!(fleet.confirm(follower, won[0].text_of("id"), "pay").await.status, 200);
    won[0].body["id"].clone()
}

async fn tickets_are_passed_on_in_order(fleet: &Fleet, follower: usize, sold: &Value) {
    let pass = |n: usize| {
        json!({"op": "place", "item": "gig", "key": "k", "quantity": 1, "confirm": false,
            "buyer": format!("friend-{n}"), "returns": {"hold": sold, "quantity": 1}})
    };
    let results = fleet.place_batch(follower, &Vec::from_iter((0..7).map(pass))).await;
    assert!(results.iter().all(|result| result["hold"]["replaces"] == *sold), "{results:?}");
    let is_passed = |event: &Value| event["data"]["replaces"] == *sold;
    let events = wait_for("the successors' events", SOON, async || {
        let page = fleet.read(follower, "/v1/events?type=hold").await;
        let events = page.body["events"].as_array().cloned().unwrap_or_default();
        if events.iter().filter(|it| is_passed(it)).count() == 7 {
            Ok(events)
        } else {
            Err(page.text)
        }
    })
    .await;
    let mut returned = Vec::new();
    for event in &events {
        if event["type"] == "hold.returned" {
            assert_eq!((&event["data"]["id"], &event["data"]["returned"]), (sold, &json!(1)));
            returned.push(&event["data"]["revision"]);
        } else if is_passed(event) {
            assert_eq!(event["type"], "hold.placed");
            assert_eq!(returned.pop(), Some(&event["data"]["revision"]), "{events:?}");
        }
    }
}

/// All other buckets together have fewer units than the successor, but enough for the difference.
async fn successor_gets_the_last_units_of_a_spread_item(fleet: &Fleet) {
    fleet.put_item("lamp", &json!({"total": 10, "buckets": 2})).await;
    let mut old = hold(fleet, 1, "lamp", "a", json!({"quantity": 4, "buyer": "ann"})).await;
    for (node, quantity) in [(2, 9), (3, 10)] {
        let body = json!({"quantity": quantity, "buyer": "ann", "replaces": old});
        old = hold(fleet, node, "lamp", &quantity.to_string(), body).await;
    }
    for buyer in [json!("bob"), json!("cat"), json!("dan"), json!("eve"), Value::Null] {
        let body = json!({"quantity": 1, "buyer": buyer, "replaces": old});
        assert_eq!(place(fleet, 2, "lamp", "k", body).await.text_of("reason"), "other-bucket");
    }
    let more = json!({"quantity": 11, "buyer": "ann", "replaces": old});
    let refused = place(fleet, 3, "lamp", "k", more).await;
    assert_eq!((refused.status, &refused.body["retryable"]), (409, &json!(false)), "{refused:?}");
    hold(fleet, 1, "lamp", "k", json!({"quantity": 1, "buyer": "ann", "replaces": old})).await;
    let audit = fleet.read(2, "/v1/items/lamp/audit").await;
    assert_eq!((&audit.body["conserved"], audit.number_of("held")), (&json!(true), 1));
}

async fn hold_of_another_item_or_tenant_is_refused(fleet: &Fleet, follower: usize) {
    let of_mall = |line: &str| call("", line).header("Holdfast-Tenant", "mall").key("k");
    of_mall("PUT /v1/items/gig").json(json!({"total": 1})).gets(201, fleet, 1).await;
    let (mut shards, one) = (Vec::new(), json!({"quantity": 1}));
    for item in ["mug", "cup", "cap", "pen"] {
        fleet.put_units(item, 1).await;
        shards.push(fleet.shard_of(item).await);
        let old = hold(fleet, 1, item, "k", one.clone()).await;
        let edit = json!({"quantity": 1, "buyer": "ann", "replaces": old});
        let refused = place(fleet, follower, "gig", "k", edit);
        assert_eq!(refused.await.text_of("reason"), "other-item");
        let foreign = of_mall(&place_line("gig"));
        foreign.json(json!({"quantity": 1, "replaces": old})).gets(404, fleet, follower).await;
    }
    assert!(shards.contains(&0) && shards.contains(&1), "{shards:?}");
}

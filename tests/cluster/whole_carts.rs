//! Carts in a cluster of one shard.

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::harness::{Fleet, Plan, SOON, place_path, verb_path};

async fn shop() -> Fleet {
    let fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    fleet.put_units("cup", 100).await;
    fleet.put_units("mug", 100).await;
    fleet.digests_equal().await;
    fleet
}

fn pair(buyer: &str, line: &str) -> Value {
    json!({"buyer": buyer, "quantity": 1, "lines": [{"item": line, "quantity": 1}]})
}

#[tokio::test]
async fn order_takes_two_entries_through_every_node() {
    let fleet = shop().await;
    for node in fleet.ids() {
        let mut entries = Vec::new();
        for order in 0..4 {
            let key = format!("{node}-{order}");
            let held = fleet.place(node, "mug", &key, &pair("ann", "cup")).await;
            let sold = fleet.confirm(node, held.body["id"].as_str().expect("an id"), &key).await;
            for (cart, state) in [(&held.body, "held"), (&sold.body, "sold")] {
                let line = &cart["lines"][0];
                assert_eq!((&line["state"], &line["revision"]), (&json!(state), &cart["revision"]));
            }
            entries.push(sold.number_of("revision"));
        }
        // The leader may write an entry of its own between two orders.
        assert_eq!(entries.windows(2).map(|two| two[1] - two[0]).min(), Some(2), "{entries:?}");
    }
    fleet.digests_equal().await;
}

#[tokio::test]
async fn crossing_carts_sell_every_pair_and_losers_keep_their_keys() {
    let fleet = shop().await;
    let operation = |number: usize| {
        let (own, line) = [("mug", "cup"), ("cup", "mug")][number % 2];
        let mut body = pair(&number.to_string(), line);
        (body["op"], body["item"], body["key"]) = (json!("place"), json!(own), json!("k"));
        body
    };
    let operations = Vec::from_iter((0..1_000).map(operation));
    for pairs in [100, 1_000] {
        let batches = fleet.ids().zip(operations.chunks(334)).map(async |(node, own)| {
            let mut results = Vec::new();
            for batch in own.chunks(50) {
                let (body, mut caller) = (json!({"operations": batch}), fleet.caller(node));
                let sent = caller.post_within("/v1/holds:batch", "-", &body, SOON).await;
                results.extend_from_slice(
                    sent.expect("an answer").body["results"].as_array().expect("a list"),
                );
            }
            results
        });
        let results = join_all(batches).await.concat();
        assert_eq!(results.iter().filter(|it| it["hold"]["state"] == "held").count(), pairs);
        for item in ["mug", "cup"] {
            let path = format!("/v1/items/{item}/adjustments");
            fleet.insist(1, &path, "in", &json!({"delta": 900, "reason": "van"})).await;
        }
    }
    fleet.digests_equal().await;
}

#[tokio::test]
async fn new_leader_repeats_a_placement_and_a_confirm_with_their_lines() {
    let mut fleet = shop().await;
    let leader = fleet.leader_of("mug").await;
    let paid = fleet.place(leader, "mug", "paid", &pair("bob", "cup")).await;
    let confirm = verb_path(paid.text_of("id"), "confirm");
    let calls = [(place_path("mug"), pair("ann", "cup")), (confirm, json!({}))];
    let first = join_all(calls.iter().map(|it| fleet.insist(leader, &it.0, "k", &it.1))).await;
    fleet.kill(leader);
    for node in fleet.running() {
        for ((path, body), first) in calls.iter().zip(&first) {
            let again = fleet.insist(node, path, "k", body).await;
            let (line, was) = (&again.body["lines"][0], &first.body["lines"][0]);
            assert_eq!((&line["id"], &line["state"]), (&was["id"], &first.body["state"]));
        }
    }
}

//! A restored cluster gives no verdict until it is reopened.

use serde_json::{Value, json};

use super::orders::{expiry_of, open_shop, order, restore, send, with};
use super::{exits, is_refused, serve};
use crate::harness::{Fleet, Plan};
use crate::sales::{change, post};

async fn act(fleet: &Fleet, hold: &Value, verb: &str, body: Value, status: u16) {
    let path = format!("holds/{}/{verb}", hold["id"].as_str().expect("an id"));
    match status {
        503 => waits(fleet, &path, verb, &body).await,
        _ => drop(send(fleet, &path, verb, &body, status).await),
    }
}

async fn waits(fleet: &Fleet, path: &str, key: &str, body: &Value) {
    let answer = fleet.caller(1).post(&format!("/v1/{path}"), key, body).await.expect("an answer");
    assert_eq!((answer.status, &answer.body["reason"]), (503, &json!("operator")), "{path} {key}");
}

fn basket() -> Value {
    order(&[("mug", 1), ("cup", 1), ("lyon", 1)])
}

fn brief(body: Value) -> Value {
    with(body, json!({"ttl_ms": 1}))
}

fn void() -> Value {
    json!({"order": true, "buyer": "ann"})
}

/// A callback sold an order that the lost cluster had refunded, and refunded one that it had sold.
#[tokio::test]
async fn undecided_keys_wait_for_their_book_and_items_on_four_shards() {
    let mut fleet = open_shop(Plan::new(1, 4).by_item()).await;
    let (single, late) = (json!({"buyer": "ann", "quantity": 1}), json!({"reacquire": true}));
    let place = async |key| send(&fleet, "orders", key, &basket(), 201).await;
    let (sold, ended, held) = (place("sold").await, place("ended").await, place("held").await);
    let spare = place("spare").await;
    let hold = send(&fleet, "items/mug/holds", "hold", &single, 201).await;
    let lapsed = send(&fleet, "items/mug/holds", "lapsed", &brief(single.clone()), 201).await;
    change(&fleet, &sold, "confirm", json!({})).await;
    change(&fleet, &ended, "release", json!({})).await;
    expiry_of(&fleet, &lapsed).await;
    exits(&fleet, "backup --to backup", 0);
    let lost = place("lost").await;
    restore(&mut fleet, "new", "", 0).await;

    for key in ["sold", "ended"] {
        send(&fleet, "orders", key, &basket(), 409).await;
    }
    act(&fleet, &ended, "release", json!({}), 200).await;
    act(&fleet, &sold, "ship", json!({}), 200).await;
    act(&fleet, &sold, "return", json!({"after_shipment": true}), 200).await;
    act(&fleet, &spare, "release", json!({"reason": "holdfast recover"}), 200).await;
    is_refused(&fleet, "item resume mgu", 1, &["not-found"]);
    exits(&fleet, "item create print --total 0", 0);
    for (key, known) in [("held", &held), ("lost", &lost), ("spare", &spare)] {
        waits(&fleet, "orders", key, &basket()).await;
        waits(&fleet, &format!("receipts/{key}/void"), "-", &void()).await;
        act(&fleet, known, "confirm", json!({}), 503).await;
        act(&fleet, known, "release", json!({}), 503).await;
    }
    waits(&fleet, "orders", "newer", &order(&[("poster", 1)])).await;
    waits(&fleet, "items/poster/holds", "newer", &single).await;
    waits(&fleet, "items/mug/holds", "lapsed", &brief(single)).await;
    waits(&fleet, "receipts/lost/void", "-", &json!({"item": "mug", "buyer": "ann"})).await;
    act(&fleet, &lapsed, "release", json!({}), 503).await;
    act(&fleet, &hold, "confirm", late, 503).await;
    act(&fleet, &hold, "release", json!({}), 200).await;

    for item in ["mug", "cup", "lyon"] {
        act(&fleet, &held, "confirm", json!({}), 503).await;
        exits(&fleet, &format!("item resume {item}"), 0);
        send(&fleet, "orders", item, &order(&[(item, 1)]), 201).await;
    }
    // A later pause stops no verdict.
    exits(&fleet, "item pause mug", 0);
    act(&fleet, &held, "confirm", json!({}), 200).await;
}

#[tokio::test]
async fn missing_book_is_paused_through_a_second_restore_and_a_lost_edit_buys() {
    let mut fleet = open_shop(Plan::new(1, 1)).await;
    for line in ["create a --total 1 --tenant other", "create a --total 1 --tenant past"] {
        exits(&fleet, &format!("item {line}"), 0);
    }
    exits(&fleet, "item close a --tenant past --yes", 0);
    exits(&fleet, "backup --to first", 0);
    let first = send(&fleet, "orders", "v1", &basket(), 201).await;
    let edit = with(order(&[("mug", 2)]), json!({"replaces": first["id"]}));
    let paused = async |it: &Fleet| {
        it.read(1, "/admin/v1/cluster").await.body["restore"]["order_books"].take()
    };
    for (backup, next) in [("first", "second"), ("second", "third")] {
        fleet.kill(1);
        exits(
            &fleet,
            &format!("restore {backup} --to {backup}-new --accept-loss --no-sales --yes"),
            0,
        );
        serve(&mut fleet, 1, &format!("{backup}-new")).await;
        assert_eq!(paused(&fleet).await, json!(["default", "other"]));
        waits(&fleet, "orders", "v2", &edit).await;
        waits(&fleet, "receipts/v2/void", "-", &void()).await;
        exits(&fleet, &format!("backup --to {next}"), 0);
    }
    exits(&fleet, "item create poster --total 5", 0);
    assert_eq!(paused(&fleet).await, json!(["other"]));
    assert!(exits(&fleet, "status", 0).stdout.contains("--orders"));
    exits(&fleet, "reopen --from first-new.resume.csv --tenant default", 0);
    exits(&fleet, "reopen --orders", 0);
    assert_eq!(paused(&fleet).await, json!([]));
    post(&fleet, "/v1/order-book/resume", json!({})).await;
    for status in [201, 200] {
        send(&fleet, "orders", "v2", &edit, status).await;
    }
}

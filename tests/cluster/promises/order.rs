//! An order takes all its lines or none, and each of its changes is one entry.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::access::{OPERATOR, call, secured, token};
use crate::cart_rules::act;
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::orders::{basket, cursor_now, each, events_after, expired, moving, order, with};
use crate::sales::{change, place, post};

#[tokio::test]
async fn first_orders_race_beside_an_item_called_orders_and_are_found_after_a_restart() {
    let mut fleet = secured(Plan::new(3, 1).calm()).await;
    let seller = token(&fleet, Some("default"), &["sell"]).await;
    call(OPERATOR, "PUT /v1/items/orders").json(json!({"total": 100})).gets(201, &fleet, 1).await;
    let ids = join_all((0..100).map(async |n| {
        let body = with(basket(&format!("o{n}"), &["orders"]), json!({"buyer": format!("b{n}")}));
        let first = call(&seller, "POST /v1/orders").key("k").json(body);
        first.gets(201, &fleet, n % 3 + 1).await.body["id"].take()
    }))
    .await;
    let all_are_found = async |fleet: &Fleet| {
        for (n, id) in ids.iter().enumerate() {
            let search = call(&seller, &format!("GET /v1/orders?reference=o{n}&consistency=local"));
            wait_for("the node has the order", SOON, async || {
                let found = search.gets(200, fleet, n % 3 + 1).await;
                let orders = &found.body["orders"];
                let shown = json!([each(orders, "id"), orders[0]["lines"][0]["item"]]);
                if shown == json!([[id], "orders"]) { Ok(()) } else { Err(found.text) }
            })
            .await;
        }
        let stock = call(OPERATOR, "GET /v1/stock").gets(200, fleet, 1).await.body;
        assert_eq!(each(&stock["items"], "held"), json!([100]), "{stock}");
        let items = call(OPERATOR, "GET /v1/items").gets(200, fleet, 1).await.body;
        assert_eq!(each(&items["items"], "total"), json!([100]), "{items}");
    };
    all_are_found(&fleet).await;
    // Node 1 then loads pages, and the others replay their logs.
    call(OPERATOR, "POST /admin/v1/shards/0/checkpoint").json(json!({})).gets(200, &fleet, 1).await;
    fleet.kill_all(&[1, 2, 3]);
    for node in fleet.ids() {
        for (key, ms) in [("pause_after", 800), ("election_min", 700), ("election_max", 1_000)] {
            fleet.set_on(node, &format!("raft.{key}_ms"), ms);
        }
        fleet.start_node(node);
    }
    fleet.wait_ready().await;
    all_are_found(&fleet).await;
}

#[tokio::test]
async fn order_with_one_short_line_takes_none_of_its_lines() {
    let fleet = Fleet::start(Plan::new(3, 1).calm()).await;
    fleet.put_units("cap", 1).await;
    fleet.put_units("mug", 0).await;
    let refused = order("both", basket("o7", &["cap", "mug"])).gets(409, &fleet, 2).await;
    assert_eq!(refused.slug(), "sold-out");
    order("one", basket("o8", &["cap"])).gets(201, &fleet, 3).await;
}

/// Checks that the events after `cursor` are those of one entry, the same on every node. `expected`
/// lists the types of the hold events by item, those of orders under "", and offers apart.
async fn one_entry(fleet: &Fleet, cursor: &mut String, expected: Value) {
    fleet.settle().await;
    let elsewhere = events_after(fleet, 2, &mut cursor.clone()).await;
    let events = events_after(fleet, 1, cursor).await;
    assert_eq!(events, elsewhere);
    let mut types = BTreeMap::<&str, Vec<&str>>::new();
    for event in &events {
        let (data, kind) = (&event["data"], event["type"].as_str().expect("a type"));
        let item = data["item"].as_str().expect("an item");
        assert_eq!(data["revision"], events[0]["data"]["revision"], "{}", json!(events));
        assert_eq!(data["order"] == true, item.is_empty(), "{event}");
        assert_eq!(event["subject"], data[if item.is_empty() { "id" } else { "item" }], "{event}");
        let group = if data["offered_at"].is_null() { item } else { "offer" };
        types.entry(group).or_default().extend(kind.strip_prefix("hold."));
    }
    let types: Value = types.into_iter().map(|(item, types)| (item, types.join(" "))).collect();
    assert_eq!(types, expected);
}

#[tokio::test]
async fn each_change_of_an_order_is_one_entry_with_the_events_of_its_holds() {
    let fleet = Fleet::start(Plan::new(2, 1).calm()).await;
    fleet.put_units("cap", 9).await;
    fleet.put_units("mug", 9).await;
    let cursor = &mut cursor_now(&fleet).await;
    let all = |types: &str| json!({"": types, "cap": types, "mug": types});
    let old = order("first", basket("o7", &["cap"])).gets(201, &fleet, 1).await.body;
    one_entry(&fleet, cursor, json!({"": "gathering placed", "cap": "placed"})).await;
    let edit = order("edit", with(basket("o7", &["cap", "mug"]), json!({"replaces": old["id"]})));
    let new = edit.gets(201, &fleet, 2).await.body;
    edit.gets(200, &fleet, 1).await;
    let edited =
        json!({"": "released gathering placed", "cap": "released placed", "mug": "placed"});
    one_entry(&fleet, cursor, edited).await;
    for (verb, types) in [("confirm", "confirmed"), ("return", "returned")] {
        change(&fleet, &new, verb, json!({})).await;
        one_entry(&fleet, cursor, all(types)).await;
    }

    let late = expired(&fleet, "late", basket("o8", &["cap", "mug"])).await;
    let sweep = format!("/v1/events?type=hold.expired&wait_ms=20000&after={cursor}");
    assert_eq!(fleet.read(1, &sweep).await.body["events"].as_array().map(Vec::len), Some(3));
    *cursor = cursor_now(&fleet).await;
    change(&fleet, &late, "confirm", json!({"reacquire": true})).await;
    one_entry(&fleet, cursor, all("confirmed")).await;
    change(&fleet, &late, "ship", json!({})).await;
    *cursor = cursor_now(&fleet).await;
    assert_eq!(act(&late, "return", "early").to(&fleet, 2).await.slug(), "hold-shipped");
    change(&fleet, &late, "return", json!({"after_shipment": true})).await;
    one_entry(&fleet, cursor, all("returned")).await;

    let rules = call("", "PUT /v1/order-book").json(json!({"hold": {"ttl_ms": 900_000}}));
    rules.gets(200, &fleet, 2).await;
    post(&fleet, "/v1/adjustments", moving(2, "cap", "mug")).await;
    one_entry(&fleet, cursor, json!({"cap": "", "mug": ""})).await;
}

#[tokio::test]
async fn exchange_is_one_entry_and_its_refusal_gives_the_waiting_list_nothing() {
    let fleet = Fleet::start(Plan::new(2, 1).calm()).await;
    fleet.put_item("medium", &json!({"total": 1, "limit_per_buyer": 1, "waiting": {}})).await;
    fleet.put_units("large", 0).await;
    let held = post(&fleet, "/v1/orders", basket("o7", &["medium"])).await;
    let mut sold = change(&fleet, &held, "confirm", json!({})).await;
    place(&fleet, "medium", json!({"buyer": "eve", "quantity": 1, "wait_ms": 600_000})).await;
    let exchange = |old: &Value, buyer: &str, item| {
        let returns = json!({"hold": old["lines"][0]["id"], "quantity": 1});
        let members = json!({"buyer": buyer, "returns": returns, "confirm": true});
        order(item, with(basket("o8", &[item]), members))
    };
    let (cursor, new) = (&mut cursor_now(&fleet).await, "gathering placed confirmed");
    // In one direction, the receiver's slot precedes the giver's.
    for buyer in ["bob", "ann"] {
        sold = exchange(&sold, buyer, "medium").gets(201, &fleet, 2).await.body;
        one_entry(&fleet, cursor, json!({"": new, "medium": "returned placed confirmed"})).await;
    }

    let larger = exchange(&sold, "ann", "large");
    for node in fleet.ids() {
        let refused = larger.gets(409, &fleet, node).await;
        assert_eq!((refused.slug(), refused.text_of("item")), ("sold-out", "large"));
    }
    one_entry(&fleet, cursor, json!({})).await;
    assert_eq!(fleet.audit("medium").await.number_of("sold"), 1);

    post(&fleet, "/v1/items/large/adjustments", json!({"delta": 1, "reason": "van"})).await;
    *cursor = cursor_now(&fleet).await;
    larger.gets(201, &fleet, 1).await;
    assert_eq!(larger.to(&fleet, 2).await.slug(), "hold-confirmed");
    let served =
        json!({"": new, "large": "placed confirmed", "medium": "returned", "offer": "placed"});
    one_entry(&fleet, cursor, served).await;
}

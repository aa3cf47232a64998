//! Orders on real nodes. The basic cases are in `promises/order.rs`, and the slow ones in
//! `drills/orders.rs`.

mod large_batches;
mod several_shards;

use serde_json::{Value, json};

use crate::access::{Call, call};
use crate::harness::{Fleet, SOON, wait_for};

/// Returns the body of Ann's order of one unit of each item.
pub(crate) fn basket(reference: &str, items: &[&str]) -> Value {
    let lines: Vec<_> = items.iter().map(|item| json!({"item": item, "quantity": 1})).collect();
    json!({"buyer": "ann", "reference": reference, "lines": lines})
}

/// Returns the body of a move. The receiver comes first, so a refusal follows a valid change.
pub(crate) fn moving(units: i64, from: &str, to: &str) -> Value {
    let changes = [json!({"item": to, "delta": units}), json!({"item": from, "delta": -units})];
    json!({"reason": "van", "changes": changes})
}

/// Returns `body` with further members.
pub(crate) fn with(mut body: Value, mut members: Value) -> Value {
    body.as_object_mut().expect("an object").append(members.as_object_mut().expect("an object"));
    body
}

pub(crate) fn order(key: &str, body: Value) -> Call {
    call("", "POST /v1/orders").key(key).json(body)
}

/// Repeats the placement of an order until it has expired, and returns the order.
pub(crate) async fn expired(fleet: &Fleet, key: &str, body: Value) -> Value {
    let brief = order(key, with(body, json!({"ttl_ms": 1})));
    wait_for("the order expires", SOON, async || {
        let mut answer = brief.to(fleet, 1).await;
        if answer.status == 410 { Ok(answer.body["hold"].take()) } else { Err(answer.text) }
    })
    .await
}

/// Reads the events that a node has after `cursor`, and advances the cursor.
pub(crate) async fn events_after(fleet: &Fleet, node: usize, cursor: &mut String) -> Vec<Value> {
    let mut events = Vec::new();
    loop {
        let page = fleet.read(node, &format!("/v1/events?limit=10000&after={cursor}")).await;
        events.extend_from_slice(page.body["events"].as_array().expect("a page of events"));
        page.text_of("next").clone_into(cursor);
        if page.body["more"] == false {
            return events;
        }
    }
}

/// Returns a cursor behind every change so far.
pub(crate) async fn cursor_now(fleet: &Fleet) -> String {
    fleet.settle().await;
    fleet.read(1, "/v1/events?after=now").await.text_of("next").to_owned()
}

/// Returns one member of each element of a list.
pub(crate) fn each(list: &Value, member: &str) -> Value {
    let list = list.as_array().unwrap_or_else(|| panic!("no list: {list}"));
    list.iter().map(|element| element[member].clone()).collect()
}

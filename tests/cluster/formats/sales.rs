//! The records of the sample `v5-sales`: seats, carts, waits, a draw, a webhook and events.

use serde_json::{Value, json};

use super::ask;
use crate::access::call;
use crate::harness::{Fleet, SOON, hold_path, place_path, wait_for};

/// Receives nothing: the webhook's item does not exist.
pub(super) const WEBHOOK_ORIGIN: &str = "http://receiver.invalid";

async fn place(fleet: &Fleet, item: &str, buyer: &str, mut body: Value) -> String {
    body["buyer"] = json!(buyer);
    let hold = ask(fleet, &place_path(item), "k", &body).await;
    hold_path(hold["id"].as_str().expect("an id"))
}

async fn put(fleet: &Fleet, path: &str, body: Value) {
    let answer = call("", &format!("PUT {path}")).json(body).to(fleet, 1).await;
    assert_eq!(answer.status / 100, 2, "{path}: {answer:?}");
}

pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let [hall, lamp, drop] = ["hall", "lamp", "drop"].map(|name| format!("{name}-{round}"));
    fleet.put_item(&hall, &json!({"total": 0})).await;
    let rows = json!([{"row": "1", "numbers": [1, 20]}, {"row": "W", "names": ["A", "B"]}]);
    let section = json!({"category": "gold", "resale": false, "blocked": ["1.7"], "rows": rows});
    put(fleet, &format!("/v1/items/{hall}/sections/A"), section).await;
    let named = place(fleet, &hall, "ann", json!({"units": ["A.1.1", "A.W.A", "A.W.B"]})).await;
    ask(fleet, &format!("{named}/confirm"), "c", &json!({"units": ["A.1.1", "A.W.A"]})).await;
    ask(fleet, &format!("{named}/return"), "r", &json!({"units": ["A.W.A"]})).await;
    place(fleet, &hall, "bob", json!({"quantity": 3, "category": "gold", "adjacent": true})).await;
    let order = json!({"quantity": 1, "lines": [{"item": hall, "quantity": 2}]});
    let cart = place(fleet, &hall, "cem", order.clone()).await;
    ask(fleet, &format!("{cart}/confirm"), "c", &json!({})).await;
    place(fleet, &hall, "dee", order).await;

    let waiting = json!({"max": 10, "longest_ms": 3_600_000});
    fleet.put_item(&lamp, &json!({"total": 1, "limit_per_buyer": 1, "waiting": waiting})).await;
    let mut waits = Vec::new();
    for buyer in ["ann", "bob", "cem"] {
        waits.push(place(fleet, &lamp, buyer, json!({"quantity": 1, "wait_ms": 600_000})).await);
    }
    ask(fleet, &format!("{}/release", waits[0]), "r", &json!({})).await;

    let (sale, draw) = (json!({"opens_at": "2099-01-01T00:00:00Z"}), json!({"source": "dice"}));
    fleet
        .put_item(&drop, &json!({"total": 5, "limit_per_buyer": 1, "sale": sale, "draw": draw}))
        .await;
    ask(fleet, &format!("/v1/items/{drop}/draw"), "v", &json!({"value": "5f".repeat(32)})).await;
    let hook = json!({"url": WEBHOOK_ORIGIN, "item": "absent"});
    put(fleet, &format!("/v1/webhooks/hook-{round}"), hook).await;
}

/// Returns what callers can read of those records, without the parts that time changes.
pub(crate) async fn read_back(fleet: &Fleet) -> Value {
    let mut lines = Vec::new();
    for round in 0..2 {
        let draw = fleet.read(1, &format!("/v1/items/drop-{round}/draw?buyer=ann")).await.body;
        let hook = fleet.read(1, &format!("/v1/webhooks/hook-{round}")).await.body;
        lines.push(json!([draw["number"], hook["url"]]).to_string());
        for (item, count) in [("hall", 12), ("lamp", 5)] {
            let path = format!("/v1/events?item={item}-{round}&type=hold&limit={count}");
            let events = wait_for("the events", SOON, async || {
                let page = fleet.read(1, &path).await.body;
                let events = page["events"].as_array().filter(|all| all.len() >= count);
                events.cloned().ok_or_else(|| page.to_string())
            });
            for event in events.await {
                let [id, kind, hold] = ["id", "type", "data"].map(|name| &event[name]);
                lines.push(json!([id, kind, hold["buyer"], hold["units"]]).to_string());
            }
        }
    }
    json!(lines)
}

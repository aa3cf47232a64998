//! The records of schema version 8: lasting verdicts, times to pay, renewals and forgotten orders.

use serde_json::{Map, Value, json};

use super::ask;
use super::shop::note;
use crate::access::{Call, call};
use crate::harness::{Fleet, SOON, place_line, place_path, verb_path, wait_for};
use crate::orders::{basket, expired, order, with};
use crate::sales::{change, post};

const DAY_MS: u64 = 86_400_000;
/// The age of the old records. Their receipts have ended, so they are compacted.
pub(super) const OLD_RECORD_DAYS: i64 = 500;
/// The most rounds of a sample. Each forgets the old order of one tenant.
const ROUNDS_MAX: u32 = 3;
const ITEM: &str = "quilt";

fn single() -> Value {
    json!({"buyer": "ann", "quantity": 1})
}

fn withdrawal() -> Value {
    json!({"delta": -100, "only_free": true, "reason": "van"})
}

fn as_tenant(round: u32, line: &str) -> Call {
    call("", line).header("Holdfast-Tenant", &format!("gone{round}"))
}

/// Writes every kind of verdict, and the paid orders that [`add_records`] lets the book forget.
pub(super) async fn add_old_records(fleet: &Fleet) {
    let kept = json!({"sold_retention_ms": 3_660 * DAY_MS});
    fleet.put_item(ITEM, &with(kept.clone(), json!({"total": 50}))).await;
    let mut rules = kept.clone();
    if fleet.view(1).await.expect("it answers").shards.len() == 1 {
        rules["hold_for_payment_ms"] = json!(14 * DAY_MS);
    }
    call("", "PUT /v1/order-book").json(rules).gets(200, fleet, 1).await;
    Box::pin(add_verdicts(fleet, "old")).await;
    for round in 0..ROUNDS_MAX {
        as_tenant(round, "PUT /v1/order-book").json(kept.clone()).gets(200, fleet, 1).await;
        as_tenant(round, "PUT /v1/items/pen").json(json!({"total": 5})).gets(201, fleet, 1).await;
        let place = as_tenant(round, "POST /v1/orders").key("k").json(basket("gone", &["pen"]));
        let placed = place.gets(201, fleet, 1).await;
        for verb in ["confirm", "return"] {
            let change =
                as_tenant(round, &format!("POST {}", verb_path(placed.text_of("id"), verb)));
            change.key(verb).json(json!({})).gets(200, fleet, 1).await;
        }
    }
}

/// Writes every kind of verdict again, and the entry that forgets an old order.
pub(super) async fn add_records(fleet: &Fleet, round: u32) {
    let search = as_tenant(round, "GET /v1/orders?reference=gone");
    assert_eq!(search.gets(200, fleet, 1).await.body["orders"][0]["state"], "returned");
    let shorter = json!({"sold_retention_ms": 400 * DAY_MS});
    as_tenant(round, "PUT /v1/order-book").json(shorter).gets(200, fleet, 1).await;
    // The cluster's retention counts too, and a new one makes the leader search at once.
    let usual = fleet.read(1, "/admin/v1/limits").await.number_of("sold_retention_ms");
    let limit = |ms| call("", "PUT /admin/v1/limits").json(json!({"sold_retention_ms": ms}));
    limit(400 * DAY_MS - u64::from(round)).gets(200, fleet, 1).await;
    wait_for("the old order is forgotten", SOON, async || {
        let found = search.gets(200, fleet, 1).await;
        if found.body["orders"] == json!([]) { Ok(()) } else { Err(found.text) }
    })
    .await;
    limit(usual).gets(200, fleet, 1).await;
    Box::pin(add_verdicts(fleet, &round.to_string())).await;
}

/// Writes orders that are due, renewed, released and void, `final` calls, and recorded refunds.
async fn add_verdicts(fleet: &Fleet, batch: &str) {
    let (key, body) = (|stem| format!("{stem}-{batch}"), || basket("verdict", &[ITEM]));
    let due = || with(body(), json!({"pay_within_ms": 14 * DAY_MS}));
    ask(fleet, "/v1/orders", &key("due"), &due()).await;
    let old = expired(fleet, &key("renewed"), body()).await;
    let new = ask(fleet, "/v1/orders", &key("renewed"), &with(due(), json!({"ttl_ms": 1}))).await;
    assert_ne!(old["id"], new["id"]);
    change(fleet, &new, "confirm", json!({})).await;
    let ended = ask(fleet, "/v1/orders", &key("ended"), &body()).await;
    change(fleet, &ended, "release", json!({})).await;
    let void = format!("/v1/receipts/{}/void", key("voided"));
    post(fleet, &void, json!({"order": true, "buyer": "ann"})).await;

    post(fleet, &void, json!({"item": ITEM, "buyer": "ann", "final": true})).await;
    let hold = ask(fleet, &place_path(ITEM), &key("ended"), &single()).await;
    change(fleet, &hold, "release", json!({"final": true})).await;
    post(fleet, &format!("/v1/items/{ITEM}/pause"), json!({})).await;
    let refund = format!("/v1/receipts/{}/refund", key("refunded"));
    post(fleet, &refund, json!({"item": ITEM, "buyer": "ann"})).await;
    post(fleet, &refund, json!({"order": true, "buyer": "ann"})).await;
    post(fleet, &format!("/v1/items/{ITEM}/resume"), json!({})).await;
    let refused = call("", &format!("POST /v1/items/{ITEM}/adjustments")).key(&key("refused"));
    refused.json(with(withdrawal(), json!({"final": true}))).gets(409, fleet, 1).await;
}

/// Returns each read of those records, with the members that neither time nor a restore changes.
pub(super) async fn note_reads(fleet: &Fleet) -> Map<String, Value> {
    let mut reads = Map::new();
    for (path, members) in [
        ("/v1/order-book", "ttl_ms sold_retention_ms hold_for_payment_ms"),
        ("/v1/orders?reference=verdict", "pay_by"),
    ] {
        reads.insert(path.to_owned(), note(fleet, path, members).await);
    }
    reads
}

/// Checks that each key repeats its verdict, from a compacted record, a page and the log.
pub(crate) async fn check_retries(fleet: &Fleet) {
    for batch in ["old", "0", "1"] {
        for (stem, slug) in
            [("ended", "hold-released"), ("voided", "key-voided"), ("refunded", "key-voided")]
        {
            let key = format!("{stem}-{batch}");
            let hold = call("", &place_line(ITEM)).key(&key).json(single());
            for retry in [order(&key, basket("verdict", &[ITEM])), hold] {
                let answer = retry.to(fleet, 1).await;
                assert_eq!(answer.slug(), slug, "{key}: {}", answer.text);
            }
        }
    }
    let forgotten = as_tenant(1, "GET /v1/orders?reference=gone").gets(200, fleet, 1).await;
    assert_eq!(forgotten.body["orders"], json!([]));
}

//! `retryable` is true only if the request can succeed without an operator, for every kind of item.

use serde_json::{Value, json};

use crate::access::place_on;
use crate::cart_rules::{act, cart, hall, in_batch};
use crate::draw;
use crate::harness::{Fleet, Plan, SOON, wait_for};

/// Places a hold, and confirms it if `is_sold`.
async fn take(fleet: &Fleet, item: &str, body: Value, is_sold: bool) {
    let key = format!("{body}").replace(|it: char| !it.is_alphanumeric(), "");
    let hold = wait_for("a hold", SOON, async || {
        let placed = fleet.place(1, item, &key, &body).await;
        if placed.status < 300 { Ok(placed.body) } else { Err(placed.text) }
    })
    .await;
    if is_sold {
        act(&hold, "confirm", "c").gets(200, fleet, 1).await;
    }
}

/// Checks a refusal, alone and in a batch.
async fn check(fleet: &Fleet, item: &str, mut body: Value, slug: &str, is_retryable: bool) {
    let single = place_on("", item).key("k").json(body.clone());
    let single = single.gets(409, fleet, 1).await;
    assert_eq!((single.slug(), &single.body["retryable"]), (slug, &json!(is_retryable)), "{body}");
    (body["op"], body["key"], body["item"]) = (json!("place"), json!("k"), json!(item));
    let batched = in_batch(fleet, 1, body).await;
    assert_eq!(batched["problem"]["retryable"], is_retryable, "{batched}");
}

#[tokio::test]
async fn refusal_is_retryable_only_if_the_request_can_ever_succeed() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    seats(&fleet).await;
    limits_and_floors(&fleet).await;
    carts(&fleet).await;
}

async fn seats(fleet: &Fleet) {
    let rows = json!([
        {"row": "A", "numbers": [1, 2], "category": "gold"},
        {"row": "B", "numbers": [1, 4], "category": "silver"},
        {"row": "C", "numbers": [1, 1], "category": "bronze"},
    ]);
    hall(fleet, "hall", json!({"rows": rows})).await;
    take(fleet, "hall", json!({"units": ["s.A.1", "s.A.2", "s.B.2"]}), true).await;
    take(fleet, "hall", json!({"units": ["s.B.1", "s.B.3", "s.B.4"]}), false).await;
    let wishes = [
        (json!({"quantity": 1, "category": "gold"}), false),
        (json!({"quantity": 1, "row": "A"}), false),
        (json!({"quantity": 3, "category": "silver"}), true),
        (json!({"quantity": 4, "category": "silver"}), false),
        (json!({"quantity": 2, "adjacent": true}), true),
        (json!({"quantity": 3, "adjacent": true}), false),
    ];
    for (wish, is_retryable) in &wishes {
        check(fleet, "hall", wish.clone(), "insufficient-stock", *is_retryable).await;
    }
    take(fleet, "hall", json!({"units": ["s.C.1"]}), true).await;
    for (wish, is_retryable) in wishes {
        check(fleet, "hall", wish, "sold-out", is_retryable).await;
    }

    hall(fleet, "box", json!({"rows": [{"numbers": [1, 1]}]})).await;
    take(fleet, "box", json!({"quantity": 1}), false).await;
    check(fleet, "box", json!({"quantity": 1}), "sold-out", true).await;
    crate::access::run(fleet, "unit block box s.1");
    check(fleet, "box", json!({"quantity": 1}), "sold-out", false).await;
}

async fn limits_and_floors(fleet: &Fleet) {
    fleet.put_item("hall", &json!({"limit_per_buyer": 2})).await;
    let seats = |units: &[&str]| json!({"buyer": "new", "units": units});
    check(fleet, "hall", seats(&["s.B.1", "s.B.3"]), "units-taken", true).await;
    check(fleet, "hall", seats(&["s.B.1", "s.B.3", "s.B.4"]), "units-taken", false).await;

    let early = json!({"total": 2, "sale": {"opens_at": "2200-01-01T00:00:00Z"}});
    fleet.put_item("early", &early).await;
    draw::open(fleet, "", json!({"total": 2})).await;
    for (quantity, is_retryable) in [(2, true), (3, false)] {
        let body = json!({"quantity": quantity, "buyer": "ann"});
        check(fleet, "early", body.clone(), "sale-not-open", is_retryable).await;
        check(fleet, "ticket", body, "not-admitted", is_retryable).await;
    }

    let regions = json!({"eu": {"quota": 1, "floor": 1}, "us": {"quota": 1, "floor": 1}});
    fleet.put_item("lamp", &json!({"total": 2, "regions": regions})).await;
    take(fleet, "lamp", json!({"quantity": 1, "region": "us"}), false).await;
    take(fleet, "lamp", json!({"quantity": 1, "region": "eu"}), true).await;
    for (region, is_retryable) in [("us", true), ("eu", false)] {
        let body = json!({"quantity": 1, "region": region});
        let refused = fleet.place(1, "lamp", "k", &body).await;
        assert_eq!(refused.body["retryable"], is_retryable, "{refused:?}");
    }
}

async fn carts(fleet: &Fleet) {
    for (item, total, is_sold) in [("busy", 2, false), ("gone", 1, true)] {
        fleet.put_units(item, total).await;
        take(fleet, item, json!({"quantity": total}), is_sold).await;
    }
    fleet.put_units("free", 9).await;
    let line = |item: &str, quantity: u64| json!({"item": item, "quantity": quantity});
    let rows = json!([{"row": "A", "numbers": [1, 2]}, {"row": "B", "numbers": [1, 2]}]);
    hall(fleet, "full", json!({"rows": rows})).await;
    take(fleet, "full", json!({"quantity": 4}), false).await;
    let row = |name: &str| json!({"item": "full", "quantity": 2, "row": name});
    let seat = json!({"item": "full", "units": ["s.A.1"]});
    for (item, lines, is_retryable) in [
        ("free", json!([row("B"), seat]), true),
        ("free", json!([row("A"), seat]), false),
        ("free", json!([row("A"), row("A")]), false),
        ("busy", json!([line("free", 9), line("busy", 1)]), true),
        ("free", json!([line("busy", 1), line("busy", 1)]), true),
        ("free", json!([line("busy", 2), line("busy", 1)]), false),
        ("free", json!([line("busy", 1), line("gone", 1)]), false),
        ("busy", json!([line("busy", 2)]), false),
        ("busy", json!([line("gone", 1)]), false),
        ("busy", json!([line("unknown", 1)]), false),
        ("busy", json!([{"item": "hall", "quantity": 1, "category": "gold"}]), false),
    ] {
        let refused = cart(item, "k", json!({"quantity": 1}), lines.clone());
        let refused = refused.gets(409, fleet, 1).await;
        assert_eq!(refused.body["retryable"], is_retryable, "{item} {lines}: {refused:?}");
    }
}

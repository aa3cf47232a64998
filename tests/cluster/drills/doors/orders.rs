//! The guards and limits on the item that `from` chooses, and on joint adjustments.

use serde_json::{Value, json};

use super::door::{CHANGES, Door, ORDERS, SPARE, SPREAD_SPARE, signed};
use super::guards::secured_shop;
use super::shop::Shop;
use super::shop::Step::{self, Define, HoldsLeft, Limit, Send, Take};
use super::{agrees, because, granted, merged, problem};
use crate::access::token;
use crate::orders::moving;

/// Sends Eve's wish through each door of orders, and with a `hold` also as a change.
async fn expect(shop: &mut Shop, changes: Value, expected: &Value) {
    let ways = [ORDERS, if changes["hold"].is_null() { &[] } else { CHANGES }].concat();
    for door in Door::all().filter(|door| ways.contains(&door.way)) {
        expect_at(shop, door, &changes, expected).await;
    }
}

async fn expect_at(shop: &mut Shop, door: Door, changes: &Value, expected: &Value) {
    let wish = merged(shop.wish(SPARE, changes), &json!({"buyer": "eve"}));
    let verdict = shop.pass(door, &[wish]).await.remove(0);
    shop.require(agrees(&verdict, expected), || format!("{door:?} {changes}: {verdict}"));
}

/// Each item stands between an empty one and one that would serve.
async fn choices(shop: &mut Shop) {
    let (usual, eve) = (|| Define(json!({})), || Take(json!({"buyer": "eve"})));
    let (verb, wrong) = (|path| Send("POST", path, json!({})), || problem(422, "validation"));
    let too_many = |reason| because(429, "too-many-requests", reason);
    let over = Define(json!({"sale": {"closes_at": "2000-01-01T00:00:00Z"}}));
    let attempts = Limit(json!({"buyer_attempts_per_minute": 1}));
    shop.apply("empty", &[Define(json!({"total": 0}))]).await;
    let door = Door::all().find(|door| CHANGES.contains(&door.way)).expect("a door");
    let paid = shop.wish_at(door, SPARE, &json!({"buyer": "eve"})).await["hold"].take();
    for (item, steps, expected) in [
        ("paused", vec![usual(), verb("/pause")], granted()),
        ("closed", vec![usual(), verb("/close")], granted()),
        ("over", vec![over], granted()),
        ("unknown", vec![], problem(404, "not-found")),
        (
            "limited",
            vec![Define(json!({"limit_per_buyer": 1})), eve()],
            problem(409, "buyer-limit"),
        ),
        ("drawn", vec![Step::draw(2200), Step::draw(2000)], wrong()),
        // On one shard, its default region has only bucket 0.
        (SPREAD_SPARE, vec![], if shop.shards() == 1 { granted() } else { wrong() }),
        ("hall", Step::hall(json!({"rows": [{"numbers": [1, 9]}]})), wrong()),
        ("bundle", vec![Define(json!({"includes": [{"item": SPARE}], "waiting": null}))], wrong()),
        ("attempts", vec![usual(), attempts, eve()], too_many("buyer")),
        ("holds", vec![usual(), HoldsLeft(1)], too_many("holds")),
    ] {
        shop.apply(item, &steps).await;
        let wish = json!({"item": null, "from": ["empty", item, SPARE], "hold": paid});
        expect(shop, wish, &expected).await;
    }
    let stock = shop.send(false, &shop.call(&format!("GET /v1/items/{SPARE}/audit"))).await;
    let is_chosen = stock.body["held"] == 12 && stock.body["sold"] == 1 + 12;
    shop.require(is_chosen, || format!("other items were chosen: {}", stock.text));
    shop.limit(json!({})).await;
}

/// An edit is one command, in which no draw could be checked and no other shard reached.
async fn edits(shop: &mut Shop) {
    let refusal = merged(problem(422, "validation"), &json!({"line": 0}));
    // The default region has a bucket on each shard, so the next bucket is on the order's shard.
    let in_default = if shop.shards() == 1 { granted() } else { refusal.clone() };
    let body = json!({"buyer": "eve", "lines": [{"item": SPARE, "quantity": 1}]});
    for (item, region, expected) in [
        ("drawn", "default", refusal),
        (SPREAD_SPARE, "default", in_default),
        (SPREAD_SPARE, "far", granted()),
    ] {
        for door in Door::all().filter(|door| ORDERS.contains(&door.way)) {
            let key = format!("old-{}", shop.next_serial());
            let placement = shop.call("POST /v1/orders").key(&key).json(body.clone());
            let old = shop.send(false, &placement).await;
            let wish = json!({"item": item, "region": region, "replaces": old.text_of("id")});
            expect_at(shop, door, &wish, &expected).await;
        }
    }
}

async fn joint_adjustments(shop: &mut Shop) {
    let of = async |tenant, scope| token(&shop.fleet, Some(tenant), &[scope]).await;
    let (own, seller) = (of("shop", "configure").await, of("shop", "sell").await);
    let stranger = of("other", "configure").await;
    let at_line = |status| json!({"status": status, "line": 1});
    let rows = [
        ("", "usual", 1, json!({"status": 401})),
        (&seller, "usual", 1, json!({"status": 403, "reason": "scope"})),
        (&stranger, "usual", 1, json!({"status": 404})),
        (&own, "unknown", 1, at_line(404)),
        (&own, "hall", 1, at_line(409)),
        (&own, SPREAD_SPARE, 1, at_line(422)),
        (&own, "usual", 100_000, at_line(409)),
        (&own, "empty", 1, json!({"status": 422})),
        (&own, "usual", 2, json!({"status": 200})),
        (&own, "usual", 3, json!({"type": "/problems/idempotency-key-reused"})),
        (&own, "paused", 2, json!({"type": "/problems/idempotency-key-reused"})),
    ];
    for (token, from, units, expected) in rows {
        if from == SPREAD_SPARE && shop.shards() == 1 {
            // Its regions are local, and give units like any item.
            continue;
        }
        let call = signed(&json!({"token": token}), "POST /v1/adjustments");
        let call = call.key("van").json(moving(units, from, "empty"));
        for is_forwarded in [true, false] {
            let answer = shop.send(is_forwarded, &call).await;
            let verdict = merged(answer.body, &json!({"status": answer.status}));
            shop.require(agrees(&verdict, &expected), || format!("{call:?}: {verdict}"));
        }
    }
    let stock = shop.send(false, &shop.call("GET /v1/items/empty/audit")).await;
    shop.require(stock.body["total"] == 2, || format!("not one move: {}", stock.text));
}

#[tokio::test]
async fn rules_treat_a_choice_and_a_joint_adjustment_alike_at_every_door() {
    for plan in Shop::plans() {
        let mut shop = secured_shop(plan).await;
        choices(&mut shop).await;
        edits(&mut shop).await;
        joint_adjustments(&mut shop).await;
        shop.report().await;
    }
}

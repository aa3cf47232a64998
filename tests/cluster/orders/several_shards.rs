//! Orders on four shards, where they gather their lines step by step.

use serde_json::{Value, json};

use super::{basket, cursor_now, each, events_after, expired, moving, order, with};
use crate::access::{Call, call, everywhere, prepare};
use crate::cart_rules::{act, in_batch};
use crate::changes::swap;
use crate::draw;
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::homes::Till;
use crate::sales::{change, post, sell};

#[tokio::test]
async fn orders_meet_spread_items_draws_and_tenants_and_refuse_what_needs_one_shard() {
    let mut fleet = prepare(Plan::new(3, 4).by_item().calm().set("stock.transit_percent_max", 100));
    fleet.unite().await;
    // One of these items shares the book's shard.
    let mut items = [const { String::new() }; 4];
    for item in (0..).map(|n| format!("mug-{n}")) {
        fleet.put_units(&item, 100).await;
        items[usize::from(fleet.shard_of(&item).await)].clone_from(&item);
        if !items.contains(&String::new()) {
            break;
        }
    }
    let items = items.each_ref().map(String::as_str);
    for item in items {
        Box::pin(abilities_of_one_shard_are_refused(&fleet, item)).await;
    }
    Box::pin(longest_order_reaches_every_shard(&fleet, &items)).await;
    Box::pin(spread_item_sells_its_last_unit(&fleet, items[0])).await;
    Box::pin(draw_decides_on_the_whole_order(&fleet, items[0])).await;
    Box::pin(each_tenant_has_its_own_order_book_and_limits(&fleet)).await;
    fleet.settle().await;
}

async fn abilities_of_one_shard_are_refused(fleet: &Fleet, item: &str) {
    let one = || basket(item, &[item]);
    let late = expired(fleet, &format!("late-{item}"), one()).await;
    let held = post(fleet, "/v1/orders", one()).await;
    let sold = sell(fleet, item, json!({"buyer": "ann", "quantity": 1})).await;
    Till::of(fleet, "default").has_taken(item, [1, 1]).await;
    let cursor = &mut cursor_now(fleet).await;
    let changes = json!({"reason": "van", "changes": [{"item": item, "delta": 1}]});
    let mut problems = Vec::new();
    for body in [changes, moving(1, item, "other")] {
        problems.push(fleet.insist(2, "/v1/adjustments", "move", &body).await.body);
    }
    for members in [
        json!({"replaces": held["id"]}),
        json!({"returns": {"hold": sold["id"], "quantity": 1}}),
        json!({"lines": [{"from": [item, "other"], "quantity": 1}]}),
        basket(item, &[item; 33]),
    ] {
        let body = with(one(), members);
        problems.push(order(item, body.clone()).to(fleet, 2).await.body);
        let operation = with(body, json!({"op": "order", "key": item}));
        problems.push(in_batch(fleet, 3, operation).await["problem"].take());
    }
    problems.push(act(&held, "change", "c1").json(swap("", item)).to(fleet, 2).await.body);
    let operation = with(swap("", item), json!({"op": "change", "hold": held["id"], "key": "c1"}));
    problems.push(in_batch(fleet, 3, operation).await["problem"].take());
    problems.push(fleet.read(2, "/v1/orders?unshipped=true").await.body);
    for problem in problems {
        let shown = json!(["status", "type", "reason"].map(|name| &problem[name]));
        assert_eq!(shown, json!([409, "/problems/cluster-refused", "several-shards"]), "{problem}");
        let detail = problem["detail"].to_string();
        assert!(detail.contains("homes by tenant"), "{problem}");
        assert!(detail.contains("holdfast regroup"), "{problem}");
    }
    act(&late, "confirm", "pay").json(json!({"reacquire": true})).gets(410, fleet, 3).await;
    fleet.settle().await;
    assert_eq!(json!(events_after(fleet, 1, cursor).await), json!([]));
    order(item, one()).gets(201, fleet, 1).await;
}

async fn longest_order_reaches_every_shard(fleet: &Fleet, items: &[&str]) {
    let mut lines = items.repeat(8);
    let placed = order("long", basket("long", &lines)).gets(201, fleet, 1).await.body;
    lines.reverse();
    let again = order("long", basket("long", &lines)).gets(200, fleet, 2).await.body;
    assert_eq!(each(&again["lines"], "id"), each(&placed["lines"], "id"));
    let other = order("long", basket("long", &lines[1..])).to(fleet, 3).await;
    assert_eq!(other.slug(), "idempotency-key-reused", "{}", other.text);
    let (paid, back) = (json!({"reference": "pay-7"}), json!({"after_shipment": true}));
    for (verb, body, sold) in [("confirm", paid, 9), ("ship", json!({}), 9), ("return", back, 1)] {
        change(fleet, &placed, verb, body).await;
        for item in items {
            Till::of(fleet, "default").has_taken(item, [2, sold]).await;
        }
    }
    let found = fleet.read(2, "/v1/orders?reference=pay-7").await.body;
    assert_eq!(each(&found["orders"][0]["lines"], "came_back"), json!(vec![1; 32]), "{found}");
    let listed = fleet.read(3, "/v1/orders?state=returned&limit=1").await.body;
    assert_eq!(each(&listed["orders"][0]["lines"], "id"), each(&placed["lines"], "id"), "{listed}");
}

/// Returns an order of one `item` and some units of a second one.
fn pair(buyer: &str, item: &str, second: &str, quantity: u64) -> Value {
    let lines =
        [json!({"item": item, "quantity": 1}), json!({"item": second, "quantity": quantity})];
    json!({"buyer": buyer, "lines": lines})
}

async fn spread_item_sells_its_last_unit(fleet: &Fleet, item: &str) {
    fleet.put_item("pass", &json!({"total": 8, "buckets": 4})).await;
    let mut keys = (0..).map(|n| format!("pass-{n}"));
    let all = wait_for("the stock reaches the buyer's bucket", SOON, async || {
        let key = keys.next().expect("a key");
        let answer = order(&key, pair("ann", item, "pass", 8)).to(fleet, 2).await;
        if answer.status == 201 { Ok(answer.body) } else { Err(answer.text) }
    })
    .await;
    let refused = order("k", pair("bob", item, "pass", 1)).gets(409, fleet, 3).await;
    assert_eq!((refused.number_of("line"), refused.text_of("item")), (1, "pass"));
    change(fleet, &all, "confirm", json!({})).await;
    Till::of(fleet, "default").has_taken("pass", [0, 8]).await;
    Till::of(fleet, "default").has_taken(item, [2, 2]).await;
}

async fn draw_decides_on_the_whole_order(fleet: &Fleet, item: &str) {
    draw::open(fleet, "", json!({"total": 10_000})).await;
    let (_, buyers) = draw::draw(fleet, "").await;
    for node in fleet.ids() {
        let ((_, early), (number, late)) = (&buyers[node], &buyers[buyers.len() - node]);
        let refused = draw::excluded(order("k", pair(late, item, "ticket", 1)), fleet, node).await;
        assert_eq!(["line", "number"].map(|name| refused.number_of(name)), [1, *number]);
        order("k", pair(early, item, "ticket", 1)).gets(201, fleet, node).await;
    }
    Till::of(fleet, "default").has_taken(item, [5, 2]).await;
}

async fn each_tenant_has_its_own_order_book_and_limits(fleet: &Fleet) {
    for (tenant, limits, reason) in [
        ("north", json!({"buyer_attempts_per_minute": 1}), "buyer"),
        // The lines fill their shard. With room for one, both could pass while they are in flight.
        ("south", json!({"holds": 2}), "holds"),
    ] {
        let own = |request: Call| request.header("Holdfast-Tenant", tenant);
        let place = |key| own(order(key, basket("long", &["cap", "cap"])));
        everywhere(fleet, &format!("PUT /admin/v1/tenants/{tenant}"), limits).await;
        own(call("", "PUT /v1/items/cap").json(json!({"total": 9}))).gets(201, fleet, 1).await;
        let placed = place("long").gets(201, fleet, 1).await.body;
        let found = own(call("", "GET /v1/orders?reference=long")).gets(200, fleet, 2).await;
        assert_eq!(each(&found.body["orders"], "id"), json!([placed["id"]]));
        let refused = place("more").gets(429, fleet, 3).await;
        assert_eq!(refused.text_of("reason"), reason);
        assert!(!refused.text.contains(" orders"), "{}", refused.text);
        place("long").gets(200, fleet, 2).await;
        let paying = with(basket("long", &["cap", "cap"]), json!({"pay_within_ms": 0}));
        let begun = own(order("long", paying)).gets(200, fleet, 3).await;
        assert_eq!(begun.body["pay_by"], placed["expires_at"], "no limit stops a payment");
        act(&placed, "confirm", "pay").gets(404, fleet, 3).await;
        own(act(&placed, "confirm", "pay")).gets(200, fleet, 3).await;
    }
}

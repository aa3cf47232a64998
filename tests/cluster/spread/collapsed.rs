//! The abilities that a collapse gives back.

use serde_json::json;

use super::basket_of;
use crate::changes::clerk::{Clerk, has, says, swap};
use crate::harness::{SOON, wait_for};
use crate::orders::with;

pub(super) async fn orders_are_edited_and_changed_within_the_limit(shop: Clerk<'_>) {
    let mut orders = Vec::new();
    for buyer in shop.spread("shoe", json!({"limit_per_buyer": 4})).await {
        let paid = shop.sell_to(&buyer, "old", "shoe").await;
        shop.fails(&paid, "change", swap("", "shoe"), "422").await;
        orders.push((buyer, paid));
    }
    shop.collapse("shoe").await;
    for (buyer, paid) in &orders {
        let held = says(shop.order("new", basket_of(buyer, "shoe")).await, "201");
        let edit = |lines| with(basket_of(buyer, lines), json!({"replaces": held["id"]}));
        says(shop.order("greedy", edit("shoe=4")).await, "409 buyer-limit");
        says(shop.order("edit", edit("shoe=2")).await, "201");
        let at_last = |lines| with(swap("", lines), json!({"final": true}));
        shop.fails(paid, "change", at_last("shoe=2"), "409 buyer-limit").await;
        shop.does(paid, "change", at_last("shoe")).await;
        shop.does(paid, "ship", json!({"line_count": 2, "unit_count": 2})).await;
        assert_eq!(shop.lines(paid).await, "shoe 1/0, shoe 1/0");
    }
    shop.audit_shows("shoe", "/buckets/0/available", 12).await;
    let note = json!({"reason": "van", "changes": [{"item": "shoe", "delta": -12}]});
    has(&shop.grant("POST /v1/adjustments", note).await["items"][0], json!({"total": 8}));
}

pub(super) async fn last_unit_sells_and_is_waited_for(shop: Clerk<'_>) {
    let [near, far] = shop.spread("shoe", json!({})).await;
    let old = says(shop.take("shoe", "old", json!({"buyer": far})).await, "201");
    shop.collapse("shoe").await;
    shop.sell_to(&far, "rest", "shoe=19").await;
    for buyer in [&near, &far] {
        let refused = says(shop.order("late", basket_of(buyer, "shoe")).await, "409 sold-out");
        has(&refused, json!({"line": 0, "item": "shoe", "may_return": true}));
        says(shop.take("shoe", "late", json!({"buyer": buyer})).await, "409 sold-out");
    }
    shop.define("shoe", json!({"limit_per_buyer": 30, "waiting": {}})).await;
    let wait = json!({"buyer": far, "wait_ms": 600_000});
    let waiter = says(shop.take("shoe", "wait", wait).await, "202");
    shop.does(&old, "release", json!({})).await;
    shop.audit_shows("shoe", "/buckets/0/held", 1).await;
    shop.does(&waiter, "confirm", json!({})).await;
    shop.audit_shows("shoe", "/sold", 20).await;
}

pub(super) async fn shelf_is_counted_once_the_old_sales_have_shipped(shop: Clerk<'_>) {
    let [_, far] = shop.spread("shoe", json!({})).await;
    let old = shop.sell_to(&far, "old", "shoe=2").await;
    shop.collapse("shoe").await;
    shop.audit_shows("shoe", "/buckets/0/available", 18).await;
    says(shop.count("shoe", 20).await, "422 on_hand");
    shop.does(&old, "ship", json!({})).await;
    has(&says(shop.count("shoe", 15).await, "200"), json!({"total": 17}));
    has(&shop.figures("shoe").await, json!({"on_hand": 15, "shipped": 2, "available": 15}));
    shop.does(&old, "return", json!({"after_shipment": true})).await;
    shop.audit_shows("shoe", "/buckets/0/available", 17).await;
    shop.grant("POST /v1/items/shoe/adjustments", json!({"delta": -3, "reason": "wet"})).await;
    has(&shop.figures("shoe").await, json!({"on_hand": 14, "shipped": 0, "total": 14}));
}

/// The figures of a shelf add up to its total, although the old tickets never leave their bucket.
pub(super) async fn shelf_shows_dormant_tickets_as_shipped(shop: Clerk<'_>) {
    let [_, far] = shop.spread("ticket", json!({"ships": false})).await;
    shop.sell_to(&far, "old", "ticket=2").await;
    shop.collapse("ticket").await;
    shop.audit_shows("ticket", "/buckets/0/available", 18).await;
    let shelf = json!({"total": 21, "on_hand": 18, "shipped": 2});
    has(&says(shop.report_shelf("ticket", json!({"allowance": 1})).await, "200"), shelf.clone());
    has(&shop.figures("ticket").await, shelf);
    says(shop.count("ticket", 18).await, "422 on_hand");
}

pub(super) async fn late_confirm_invites_a_retry_only_in_bucket_0(shop: Clerk<'_>) {
    let mut holds = Vec::new();
    for buyer in shop.spread("shoe", json!({})).await {
        let brief = json!({"buyer": buyer, "quantity": 2, "ttl_ms": 1});
        holds.push(says(shop.take("shoe", "old", brief).await, "201"));
    }
    shop.collapse("shoe").await;
    shop.audit_shows("shoe", "/buckets/0/available", 20).await;
    says(shop.take("shoe", "most", json!({"buyer": "bob", "quantity": 19})).await, "201");
    for (hold, is_dormant) in holds.iter().zip([false, true]) {
        // A node whose replica lags gives no advice.
        wait_for("the advice fits the hold's bucket", SOON, async || {
            let late = shop.act(hold, "confirm", "pay", json!({"reacquire": true})).await;
            let advises_new_key = late.text_of("detail").contains("a new hold under a new key");
            let problem = says(late, "409 insufficient-stock");
            let fits = problem["retryable"] == !is_dormant && advises_new_key == is_dormant;
            if fits { Ok(()) } else { Err(problem.to_string()) }
        })
        .await;
    }
}

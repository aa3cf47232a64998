//! The abilities that a collapse gives back.

use serde_json::{Value, json};

use super::basket_of;
use crate::changes::choices::asks_for;
use crate::changes::clerk::{Clerk, has, says, swap};
use crate::harness::{SOON, wait_for};
use crate::homes::Till;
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

pub(super) async fn shelf_is_counted_before_and_after_the_old_sales_ship(shop: Clerk<'_>) {
    let [_, far] = shop.spread("shoe", json!({})).await;
    let old = shop.sell_to(&far, "old", "shoe=2").await;
    shop.collapse("shoe").await;
    let shelf = json!({"total": 19, "on_hand": 19, "shipped": 0});
    has(&says(shop.count("shoe", 19).await, "200"), shelf.clone());
    has(&shop.figures("shoe").await, with(shelf, json!({"available": 17})));
    shop.does(&old, "ship", json!({})).await;
    has(&shop.figures("shoe").await, json!({"on_hand": 17, "shipped": 2, "available": 17}));
    has(&says(shop.count("shoe", 15).await, "200"), json!({"total": 17}));
    has(&shop.figures("shoe").await, json!({"on_hand": 15, "shipped": 2, "available": 15}));
    shop.does(&old, "return", json!({"after_shipment": true})).await;
    shop.audit_shows("shoe", "/buckets/0/available", 17).await;
    shop.grant("POST /v1/items/shoe/adjustments", json!({"delta": -3, "reason": "wet"})).await;
    has(&shop.figures("shoe").await, json!({"on_hand": 14, "shipped": 0, "total": 14}));
}

pub(super) async fn empty_shelf_ships_no_line_of_a_dormant_bucket(shop: Clerk<'_>) {
    let [_, far] = shop.spread("shoe", json!({})).await;
    let old = shop.sell_to(&far, "old", "shoe=2").await;
    shop.collapse("shoe").await;
    says(shop.count("shoe", 0).await, "200");
    asks_for(shop.act(&old, "ship", "-", json!({})).await, "have-left");
    shop.does(&old, "ship", json!({"have_left": true})).await;
}

/// With homes by item, one of the items is on another shard than the order.
pub(super) async fn empty_shelf_ships_no_line_on_any_shard(shop: Clerk<'_>) {
    for item in ["coat", "hat", "cap", "mug", "pen", "cup"] {
        shop.stock(&format!("{item}=5")).await;
        let order = shop.sell(item, item).await;
        shop.audit_shows(item, "/sold", 1).await;
        says(shop.count(item, 0).await, "200");
        // The node judges by its own replica.
        shop.fleet.settle().await;
        asks_for(shop.act(&order, "ship", "-", json!({})).await, "have-left");
        shop.does(&order, "ship", json!({"have_left": true})).await;
        shop.does(&order, "ship", json!({})).await;
    }
}

pub(super) async fn cancellations_cover_a_shortage_first(shop: Clerk<'_>) {
    let [near, far] = shop.spread("shoe", json!({"total": 24})).await;
    let mut orders = Vec::new();
    for key in ["o1", "o2", "o3", "o4"] {
        orders.push(shop.sell_to(&far, key, "shoe").await);
    }
    shop.sell_to(&far, "more", "shoe=8").await;
    shop.sell_to(&near, "rest", "shoe=12").await;
    shop.collapse("shoe").await;
    has(&says(shop.count("shoe", 21).await, "200"), json!({"total": 24, "short": 3}));
    for (returned, order) in (1..=3).zip(&orders) {
        shop.does(order, "return", json!({})).await;
        shop.audit_shows("shoe", "/buckets/0/available", returned).await;
        says(shop.take("shoe", "late", json!({"buyer": near})).await, "409");
    }
    shop.does(&orders[3], "return", json!({})).await;
    shop.audit_shows("shoe", "/buckets/0/available", 4).await;
    has(&shop.figures("shoe").await, json!({"on_hand": 21, "short": 0, "available": 1}));
}

/// The old tickets never leave their bucket, and stay promised like the new ones.
pub(super) async fn shelf_shows_dormant_tickets_as_promised(shop: Clerk<'_>) {
    let [_, far] = shop.spread("ticket", json!({"ships": false})).await;
    shop.sell_to(&far, "old", "ticket=2").await;
    shop.collapse("ticket").await;
    shop.audit_shows("ticket", "/buckets/0/available", 18).await;
    let shelf = json!({"total": 21, "on_hand": 20, "shipped": 0});
    has(&says(shop.report_shelf("ticket", json!({"allowance": 1})).await, "200"), shelf.clone());
    has(&shop.figures("ticket").await, shelf);
    has(&says(shop.count("ticket", 18).await, "200"), json!({"total": 19}));
}

pub(super) async fn stale_condition_changes_nothing(shop: Clerk<'_>) {
    shop.spread("shoe", json!({})).await;
    let stale = shop.read("/v1/items/shoe").await["revision"].to_string();
    shop.deliver("shoe", 1).await;
    let before = shop.read("/v1/items/shoe").await;
    let send = async |line: &str, body: Value, revision: &str| {
        let call = Till::of(shop.fleet, shop.tenant).call(line).key("k");
        call.header("If-Match", revision).json(body).to(shop.fleet, shop.node).await
    };
    let verbs = ["collapse", "pause", "resume", "close"].map(|verb| (verb, json!({})));
    let transfer = ("transfers", json!({"from": 0, "to": 1, "quantity": 1}));
    for (verb, body) in verbs.into_iter().chain([transfer]) {
        says(send(&format!("POST /v1/items/shoe/{verb}"), body, &stale).await, "412");
    }
    assert_eq!(shop.read("/v1/items/shoe").await, before);
    let present = before["revision"].to_string();
    let collapsed = send("POST /v1/items/shoe/collapse", json!({}), &present).await;
    has(&says(collapsed, "20"), json!({"collapsed": true}));
}

pub(super) async fn late_confirm_borrows_until_the_collapse(shop: Clerk<'_>) {
    let [near, far] = shop.spread("shoe", json!({})).await;
    for (buyer, rest) in [(far, 10), (near, 6)] {
        let brief = json!({"buyer": buyer, "quantity": 2, "ttl_ms": 1});
        let late = says(shop.take("shoe", "late", brief).await, "201");
        shop.audit_shows("shoe", "/held", 0).await;
        let rival = json!({"buyer": buyer, "quantity": rest});
        let rival = says(shop.take("shoe", "rival", rival).await, "201");
        shop.does(&rival, "confirm", json!({})).await;
        let paid = shop.does(&late, "confirm", json!({"reacquire": true})).await;
        has(&paid, json!({"state": "sold", "sold": 2}));
    }
    shop.audit_shows("shoe", "/sold", 20).await;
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

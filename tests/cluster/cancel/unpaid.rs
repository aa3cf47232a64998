//! No way of buying sells a cancelled item. The cases share a cluster, as those of `changes` do.

use serde_json::{Value, json};

use super::{cancel, is_called_off};
use crate::access::BATCH;
use crate::changes::clerk::{Clerk, has, says, swap, units};
use crate::changes::{OrderCase, cases, run_cases};
use crate::harness::{Answer, SOON, place_line, wait_for};
use crate::orders::{basket, with};

const CASES: &[(&str, OrderCase)] = cases![
    holds_orders_and_bundles_end_with_all_their_lines,
    seats_are_free_and_not_for_sale,
    waits_end_and_get_no_returned_unit,
    edit_exchange_and_change_get_no_unit,
    late_payment_buys_nothing_even_after_the_item_is_made_again,
    repeat_of_a_sale_succeeds,
];

#[tokio::test]
async fn cancelled_item_sells_neither_on_the_leader_nor_in_forwarded_calls_and_batches() {
    run_cases(&[(CASES, 1, false), (CASES, 2, false), (CASES, 2, true)]).await;
}

/// Sends a placement, in a batch if the clerk uses them. A body with an `item` is a single hold.
async fn place(shop: Clerk<'_>, key: &str, body: &Value) -> Answer {
    let mut body = body.clone();
    if shop.is_batched {
        let op = if body["item"].is_null() { "order" } else { "place" };
        let operation = with(body, json!({"op": op, "key": key}));
        return shop.send(BATCH, key, json!({"operations": [operation]})).await;
    }
    match body.as_object_mut().expect("an object").remove("item") {
        Some(item) => shop.send(&place_line(item.as_str().expect("a name")), key, body).await,
        None => shop.send("POST /v1/orders", key, body).await,
    }
}

/// Sends a confirm, in a batch if the clerk uses them.
async fn confirm(shop: Clerk<'_>, hold: &Value, terms: Value) -> Answer {
    if !shop.is_batched {
        return shop.act(hold, "confirm", "pay", terms).await;
    }
    let operation = with(terms, json!({"op": "confirm", "hold": hold["id"], "key": "pay"}));
    shop.send(BATCH, "pay", json!({"operations": [operation]})).await
}

fn single(item: &str) -> Value {
    json!({"item": item, "buyer": "ann", "quantity": 1})
}

async fn holds_orders_and_bundles_end_with_all_their_lines(shop: Clerk<'_>) {
    shop.stock("ticket=9 mug=9 cap=9").await;
    shop.define("pass", json!({"total": 9, "includes": units("cap ticket")})).await;
    let paying = with(basket("paying", &["ticket"]), json!({"pay_within_ms": 600_000}));
    let purchases = [
        ("single", single("ticket"), json!({"item": "ticket"})),
        ("bundle", single("pass"), json!({"item": "ticket"})),
        ("order", basket("order", &["mug", "ticket"]), json!({"item": "ticket", "line": 1})),
        ("season", basket("season", &["mug", "cap", "pass"]), json!({"item": "ticket", "line": 2})),
        ("paying", paying, json!({"item": "ticket", "line": 0})),
    ];
    let mut holds = Vec::new();
    for (key, body, _) in &purchases {
        holds.push(says(place(shop, key, body).await, "20"));
    }
    let bystander = says(shop.place("bystander", "mug cap").await, "20");
    cancel(shop, "ticket").await;

    // No call of a buyer is needed to free the units.
    for (item, held) in [("ticket", 0), ("pass", 0), ("mug", 1), ("cap", 1)] {
        has(&shop.figures(item).await, json!({"held": held, "sold": 0}));
    }
    for ((key, body, cause), hold) in purchases.iter().zip(&holds) {
        has(&shop.reread(hold).await, json!({"state": "released", "cancelled": cause}));
        is_called_off(confirm(shop, hold, json!({})).await, cause);
        is_called_off(confirm(shop, hold, json!({"reacquire": true})).await, cause);
        is_called_off(shop.act(hold, "extend", "longer", json!({})).await, cause);
        is_called_off(place(shop, key, body).await, cause);
        says(place(shop, &format!("{key}-again"), body).await, "409 item-closed");
    }
    says(confirm(shop, &bystander, json!({})).await, "200");
    shop.has_sold("ticket=0 pass=0 mug=1 cap=1").await;
}

async fn seats_are_free_and_not_for_sale(shop: Clerk<'_>) {
    shop.build_hall(4).await;
    let seat = |seat: &str| json!({"buyer": "ann", "lines": [{"item": "hall", "units": [seat]}]});
    let paid = says(place(shop, "paid", &seat("a.1")).await, "20");
    says(confirm(shop, &paid, json!({})).await, "200");
    let unpaid = says(place(shop, "unpaid", &seat("a.2")).await, "20");
    cancel(shop, "hall").await;
    is_called_off(confirm(shop, &unpaid, json!({})).await, &json!({"item": "hall", "line": 0}));
    says(place(shop, "again", &seat("a.2")).await, "409 item-closed");
    let moving = json!({"returns": seat("a.1")["lines"], "lines": seat("a.3")["lines"]});
    shop.fails(&paid, "change", moving, "409 item-closed").await;
    has(&shop.figures("hall").await, json!({"held": 0, "sold": 1}));
}

async fn waits_end_and_get_no_returned_unit(shop: Clerk<'_>) {
    shop.define("lamp", json!({"total": 2, "limit_per_buyer": 9, "waiting": {}})).await;
    let paid = shop.sell("paid", "lamp").await;
    let unpaid = says(place(shop, "unpaid", &single("lamp")).await, "20");
    let waits = [shop.join_list("lamp").await, shop.join_list("lamp").await];
    cancel(shop, "lamp").await;
    shop.does(&paid, "return", json!({})).await;
    let cause = json!({"item": "lamp"});
    for hold in waits.iter().chain([&unpaid]) {
        // As after `close`, a wait expires at once. Its next call releases it.
        let state = shop.reread(hold).await["state"].take();
        assert!(state == "expired" || state == "released", "{state}");
        is_called_off(confirm(shop, hold, json!({})).await, &cause);
        has(&shop.reread(hold).await, json!({"state": "released", "cancelled": cause}));
    }
    let wait = with(single("lamp"), json!({"wait_ms": 600_000}));
    says(place(shop, "late", &wait).await, "409 item-closed");
    has(&shop.figures("lamp").await, json!({"held": 0, "sold": 0, "waiting_holds": 0}));
}

async fn edit_exchange_and_change_get_no_unit(shop: Clerk<'_>) {
    shop.stock("ticket=9 mug=9").await;
    let edit = |old: &Value| with(basket("o", &["mug", "ticket"]), json!({"replaces": old["id"]}));
    let exchange = |old: &Value, confirm: bool| {
        let returns = json!({"hold": old["lines"][0]["id"], "quantity": 1});
        with(basket("swap", &["ticket"]), json!({"returns": returns, "confirm": confirm}))
    };
    let plain = says(place(shop, "plain", &basket("o", &["mug"])).await, "20");
    let first = says(place(shop, "first", &basket("o", &["ticket"])).await, "20");
    let edited = says(place(shop, "edited", &edit(&first)).await, "20");
    let dates = shop.sell("dates", "ticket=2").await;
    let mugs = shop.sell("mugs", "mug=2").await;
    let swapped = says(place(shop, "swapped", &exchange(&mugs, false)).await, "20");
    cancel(shop, "ticket").await;

    is_called_off(confirm(shop, &edited, json!({})).await, &json!({"item": "ticket", "line": 1}));
    is_called_off(confirm(shop, &swapped, json!({})).await, &json!({"item": "ticket", "line": 0}));
    says(place(shop, "escape", &edit(&edited)).await, "409");
    says(place(shop, "addition", &edit(&plain)).await, "409 item-closed");
    has(&shop.reread(&plain).await, json!({"state": "held"}));
    // An exchange for the same item would need no free unit.
    for (key, old) in [("from-mugs", &mugs), ("from-dates", &dates)] {
        says(place(shop, key, &exchange(old, true)).await, "409 item-closed");
    }
    shop.fails(&mugs, "change", swap("", "ticket"), "409 item-closed").await;
    shop.fails(&dates, "change", swap("ticket", "ticket"), "409 item-closed").await;
    has(&shop.figures("ticket").await, json!({"held": 0, "sold": 2}));
    shop.does(&dates, "change", swap("ticket", "mug")).await;
    shop.has_sold("ticket=1").await;
}

/// Places a hold or an order, and returns it once it has expired.
async fn expired(shop: Clerk<'_>, key: &str, body: &Value) -> Value {
    wait_for("the hold expires", SOON, async || {
        let mut answer = place(shop, key, body).await;
        if answer.status == 410 { Ok(answer.body["hold"].take()) } else { Err(answer.text) }
    })
    .await
}

async fn late_payment_buys_nothing_even_after_the_item_is_made_again(shop: Clerk<'_>) {
    shop.stock("ticket=9 mug=9").await;
    let order = with(basket("late", &["mug", "ticket"]), json!({"ttl_ms": 1}));
    let renewals = [
        ("reacquire", with(order.clone(), json!({"reacquire": true}))),
        ("pay-within", with(order.clone(), json!({"pay_within_ms": 600_000}))),
    ];
    for (key, _) in &renewals {
        expired(shop, key, &order).await;
    }
    let late_order = expired(shop, "confirm", &order).await;
    let late_hold = expired(shop, "single", &with(single("ticket"), json!({"ttl_ms": 1}))).await;
    cancel(shop, "ticket").await;

    let late = json!({"reacquire": true});
    let cause = json!({"item": "ticket", "line": 1});
    is_called_off(confirm(shop, &late_hold, late.clone()).await, &json!({"item": "ticket"}));
    for _ in 0..2 {
        for (key, body) in &renewals {
            is_called_off(place(shop, key, body).await, &cause);
        }
        is_called_off(confirm(shop, &late_order, late.clone()).await, &cause);
        shop.grant("DELETE /v1/items/ticket", Value::Null).await;
        shop.stock("ticket=9").await;
    }
    has(&shop.figures("mug").await, json!({"held": 0, "sold": 0}));
    shop.sell("new", "ticket").await;
}

async fn repeat_of_a_sale_succeeds(shop: Clerk<'_>) {
    shop.stock("ticket=9 mug=9").await;
    let mut sales = Vec::new();
    for (key, body) in [("single", single("ticket")), ("order", basket("o", &["mug", "ticket"]))] {
        let hold = says(place(shop, key, &body).await, "20");
        sales.push((key, body, says(confirm(shop, &hold, json!({})).await, "200")));
    }
    let mugs = shop.sell("mugs", "mug").await;
    says(shop.act(&mugs, "change", "more", swap("", "ticket")).await, "200");
    cancel(shop, "ticket").await;

    for (key, body, sale) in &sales {
        let sold = json!({"id": sale["id"], "state": "sold", "cancelled": null});
        has(&says(confirm(shop, sale, json!({})).await, "200"), sold.clone());
        has(&says(place(shop, key, body).await, "409 hold-confirmed")["hold"], sold);
    }
    says(shop.act(&mugs, "change", "more", swap("", "ticket")).await, "200");
    shop.has_sold("ticket=3 mug=2").await;
}

//! Paid orders with a line of a spread item. The shard of a buyer's bucket changes no answer.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{FAR_NODE, basket_of};
use crate::changes::clerk::{Clerk, has, lines_of, says, swap};
use crate::harness::{Fleet, SOON, verb_path, wait_for};
use crate::homes::Till;
use crate::orders::{each, with};

const TWO_WEEKS_MS: u64 = 14 * 86_400_000;

pub(super) async fn spreading_is_not_retroactive(shop: Clerk<'_>) {
    shop.stock("shoe=6 socks=9").await;
    let paid = shop.sell("o1", "shoe socks").await;
    let held = says(shop.place("o2", "shoe").await, "201");
    let layout = Till::of(shop.fleet, shop.tenant).call("PUT /v1/items/shoe/layout");
    shop.define("shoe", json!({"local_regions": false})).await;
    let regions = json!({"regions": {"default": {"quota": 2}, "us": {"quota": 4}}});
    says(layout.header("If-Match", "*").json(regions).to(shop.fleet, 1).await, "20");
    shop.audit_shows("shoe", "/buckets/1/available", 4).await;
    shop.does(&paid, "change", swap("socks", "socks=2")).await;
    // Bucket 0 is dry, and a final change must not store that as its refusal.
    shop.does(&paid, "change", with(swap("", "shoe=3"), json!({"final": true}))).await;
    let edit = with(basket_of("ann", "shoe=2"), json!({"replaces": held["id"]}));
    says(shop.order("edit", edit).await, "201");
    let trial = with(swap("", "shoe"), json!({"final": false}));
    shop.fails(&paid, "change", trial, "409 sold-out").await;
    assert_eq!(shop.lines(&paid).await, "shoe 1/1, socks 0/0, socks 2/2, shoe 3/3");
}

pub(super) async fn change_reaches_a_distant_line_once(shop: Clerk<'_>) {
    shop.stock("boot=9").await;
    for buyer in shop.spread("shoe", json!({})).await {
        let order = shop.sell_to(&buyer, "o1", "shoe=3").await;
        for _ in 0..2 {
            let changed = says(shop.act(&order, "change", "c", swap("shoe", "boot")).await, "200");
            assert_eq!(lines_of(&changed), "shoe 2/2, boot 1/1");
        }
        shop.does(&order["lines"][0], "return", json!({"quantity": 1})).await;
        has(
            &shop.does(&order["lines"][0], "ship", json!({"shipped": 1})).await,
            json!({"shipped": 1}),
        );
        shop.fails(&order, "change", swap("shoe", "boot"), "409 hold-shipped").await;
        assert_eq!(shop.lines(&order).await, "shoe 1/0, boot 1/1");
        shop.does(&order, "change", swap("boot", "")).await;
        assert_eq!(shop.lines(&order).await, "shoe 1/0, boot 0/0");
        shop.does(&order, "return", json!({"after_shipment": true})).await;
        // A batch does not wait for the lines of a whole return.
        shop.audit_shows("shoe", "/sold", 0).await;
    }
}

pub(super) async fn cancelled_line_does_not_ship(shop: Clerk<'_>) {
    for buyer in shop.spread("shoe", json!({})).await {
        let order = shop.sell_to(&buyer, "o1", "shoe").await;
        shop.audit_shows("shoe", "/sold", 1).await;
        shop.does(&order["lines"][0], "return", json!({})).await;
        shop.fails(&order, "ship", json!({}), "409 hold-released").await;
    }
    has(&shop.figures("shoe").await, json!({"sold": 0, "shipped": 0}));
}

pub(super) async fn damaged_parcel_leaves_the_total(shop: Clerk<'_>) {
    for (buyer, total) in shop.spread("shoe", json!({})).await.iter().zip([18, 16]) {
        let order = shop.sell_to(buyer, "o1", "shoe=2").await;
        shop.does(&order, "ship", json!({})).await;
        let damaged = json!({"after_shipment": true, "restock": false});
        has(&shop.does(&order, "return", damaged).await, json!({"stayed_sold": null}));
        shop.audit_shows("shoe", "/total", total).await;
        shop.audit_shows("shoe", "/available", total).await;
        has(&shop.reread(&order).await["lines"][0], json!({"sold": 0, "billable": 0}));
    }
}

pub(super) async fn tickets_are_never_packed(shop: Clerk<'_>) {
    for buyer in shop.spread("ticket", json!({"ships": false})).await {
        shop.sell_to(&buyer, "o1", "ticket").await;
    }
    assert_eq!(json!(shop.to_ship(1).await), json!([]));
}

pub(super) async fn invoice_and_delivery_note_take_a_spread_item(shop: Clerk<'_>) {
    shop.stock("mug=9").await;
    shop.grant("PUT /v1/order-book", json!({"hold_for_payment_ms": TWO_WEEKS_MS})).await;
    for buyer in shop.spread("shoe", json!({})).await {
        let invoice = with(basket_of(&buyer, "shoe"), json!({"pay_within_ms": TWO_WEEKS_MS}));
        let due = says(shop.order("o1", invoice).await, "201");
        has(&due, json!({"expires_at": due["pay_by"]}));
    }
    let changes = json!([{"item": "mug", "delta": 1}, {"item": "shoe", "delta": 5}]);
    let note = shop.grant("POST /v1/adjustments", json!({"reason": "van", "changes": changes}));
    assert_eq!(each(&note.await["items"], "total"), json!([10, 25]));
}

pub(super) async fn deleted_line_is_undeliverable(shop: Clerk<'_>) {
    for buyer in shop.spread("shoe", json!({})).await {
        shop.sell_to(&buyer, "waits", "shoe=2").await;
        shop.does(&shop.sell_to(&buyer, "sent", "shoe").await, "ship", json!({})).await;
    }
    shop.grant("DELETE /v1/items/shoe?erase_sales=true", Value::Null).await;
    let lost = json!([{"item": "shoe", "quantity": 2}]);
    wait_for("both orders say so", SOON, async || {
        let listed = json!(shop.to_ship(9).await);
        let is_so = each(&listed, "undeliverable") == json!([lost, lost]);
        if is_so { Ok(()) } else { Err(listed.to_string()) }
    })
    .await;
    for order in shop.to_ship(9).await {
        shop.does(&order, "ship", json!({"line_count": 1, "unit_count": 0})).await;
    }
    assert_eq!(json!(shop.to_ship(9).await), json!([]));
}

/// A whole return needs no reading, so it is decided at once and delivered later.
pub(crate) async fn decision_is_unknown_until_its_line_has_it(fleet: &Fleet) {
    let shop = Clerk::of(fleet, "default");
    shop.stock("boot=9").await;
    let ([_, far], mut calls) = (shop.spread("shoe", json!({})).await, Vec::new());
    for (verb, body) in
        [("change", swap("shoe", "boot")), ("ship", json!({})), ("return", json!({}))]
    {
        let single = shop.sell_to(&far, verb, "shoe").await;
        calls.push((verb_path(single["id"].as_str().expect("an id"), verb), body.clone()));
        let order = shop.sell_to(&far, &format!("batched-{verb}"), "shoe").await;
        let mut operation = with(body, json!({"op": verb, "hold": order["id"]}));
        if verb != "ship" {
            operation["key"] = json!("k");
        }
        calls.push(("/v1/holds:batch".to_owned(), json!({"operations": [operation]})));
    }
    let send_all = |within| {
        join_all(calls.iter().map(move |(path, body)| async move {
            let sent = fleet.caller(1).post_within(path, "k", body, within).await;
            let answer = sent.expect("an answer");
            answer.body["results"][0]["status"].as_u64().unwrap_or(answer.status.into())
        }))
    };
    fleet.freeze(FAR_NODE);
    assert_eq!(send_all(Duration::from_secs(1)).await, [504, 504, 504, 504, 200, 200]);
    fleet.thaw(FAR_NODE);
    for _ in 0..2 {
        assert_eq!(send_all(SOON).await, [200; 6]);
        shop.audit_shows("shoe", "/sold", 2).await;
        has(&shop.figures("shoe").await, json!({"shipped": 2}));
        shop.has_sold("boot=2").await;
    }
}

/// In a rush, each such loser fetched the rest from the bucket of the last one.
pub(super) async fn order_above_the_whole_stock_moves_none(shop: Clerk<'_>) {
    let buyers = shop.spread("shoe", json!({"total": 4})).await;
    // Until the donor has the acknowledgement, a survey cannot tell the whole stock, and pulls.
    wait_for("the first transfer is acknowledged", SOON, async || {
        let stock = shop.read("/v1/items/shoe/availability?detail=buckets").await;
        let is_settled = each(&stock["buckets"], "in_transit_out") == json!([0, 0]);
        if is_settled { Ok(()) } else { Err(stock.to_string()) }
    })
    .await;
    for buyer in buyers.iter().cycle().take(4) {
        says(shop.order("many", basket_of(buyer, "shoe=5")).await, "409 insufficient-stock");
        shop.audit_shows("shoe", "/buckets/1/available", 2).await;
    }
    says(shop.order("all", basket_of(&buyers[1], "shoe=4")).await, "201");
}

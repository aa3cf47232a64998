//! A plain shipment books only the units that can be in its parcel.

use serde_json::{Value, json};

use super::choices::{asks_for, hold};
use super::clerk::{Clerk, has, says, swap, units};
use crate::access::call;
use crate::backup::{exits, is_refused, serve};
use crate::harness::{Fleet, Plan};
use crate::orders::with;

fn counts_of(order: &Value) -> Value {
    json!({"line_count": order["line_count"], "unit_count": order["unit_count"]})
}

async fn sell_single(shop: Clerk<'_>, item: &str, key: &str, body: Value) -> Value {
    let body = with(json!({"buyer": "ann", "quantity": 3}), body);
    shop.does(&says(hold(shop, item, key, body).await, "201"), "confirm", json!({})).await
}

/// Creates an item with an empty shelf, and 20 units for pre-orders.
async fn open_pre_orders(shop: Clerk<'_>, item: &str) {
    let revision = &shop.define(item, json!({"total": 0})).await["revision"];
    let request = call(shop.token, &format!("POST /v1/items/{item}/adjustments"));
    let request = request.header("Holdfast-Tenant", shop.tenant).key("pre-orders");
    let request = request.header("If-Match", &format!("\"{revision}\""));
    let request = request.json(json!({"allowance": 20, "reason": "pre-orders"}));
    says(request.on(&mut shop.fleet.caller(shop.node)).await, "200");
}

pub(super) async fn changed_order_ships_only_with_its_counts(shop: Clerk<'_>) {
    shop.stock("plate=20 cap=9 card=9").await;
    shop.spread("far", json!({})).await;
    for (number, returns, lines) in [("o1", "plate", ""), ("o2", "", "cap"), ("o3", "far", "")] {
        let order = shop.sell(number, "plate=3 far=3").await;
        let changed = shop.does(&order, "change", swap(returns, lines)).await;
        asks_for(shop.act(&order, "ship", "-", json!({})).await, "counts");
        if lines.is_empty() {
            asks_for(shop.act(&order, "ship", "-", json!({"line_count": 2})).await, "counts");
        }
        has(&shop.reread(&order).await["lines"][0], json!({"shipped": null}));
        shop.does(&order, "ship", counts_of(&changed)).await;
        // No unit is left to book wrongly.
        shop.does(&order, "ship", json!({})).await;
    }

    let order = shop.sell("o4", "plate=3 card=2").await;
    shop.does(&order, "change", swap("card", "card")).await;
    shop.does(&order, "ship", json!({})).await;
}

pub(super) async fn hold_with_a_cancelled_unit_ships_only_by_its_total(shop: Clerk<'_>) {
    shop.stock("plate=20").await;
    let line = shop.sell("o1", "plate=3").await["lines"][0].take();
    for sale in [line, sell_single(shop, "plate", "h1", json!({})).await] {
        shop.does(&sale, "return", json!({"quantity": 1})).await;
        has(
            &asks_for(shop.act(&sale, "ship", "-", json!({})).await, "counts"),
            json!({"field": "shipped"}),
        );
        shop.fails(&sale, "ship", json!({"shipped": 3}), "422 shipped").await;
        shop.does(&sale, "ship", json!({"shipped": 2})).await;
    }
    // The second buyer's line is on another shard.
    for buyer in shop.spread("far", json!({})).await {
        let body = json!({"buyer": buyer, "lines": units("far=2")});
        let whole = sell_single(shop, "plate", "whole", body.clone()).await;
        shop.does(&whole, "ship", json!({"lines": true})).await;
        has(&shop.reread(&whole).await["lines"][0], json!({"shipped": 2}));

        let cart = sell_single(shop, "plate", "cart", body).await;
        let line = &shop.reread(&cart).await["lines"][0];
        shop.does(line, "return", json!({"quantity": 1})).await;
        for _ in 0..2 {
            asks_for(shop.act(&cart, "ship", "-", json!({"lines": true})).await, "counts");
            shop.does(&cart, "ship", json!({})).await;
        }
        shop.does(line, "ship", json!({"shipped": 1})).await;
        shop.does(&cart, "ship", json!({"lines": true})).await;
    }
}

pub(super) async fn empty_shelf_ships_only_units_that_have_left(shop: Clerk<'_>) {
    shop.stock("cap=9").await;
    open_pre_orders(shop, "teapot").await;
    let order = shop.sell("o1", "cap teapot=5").await;
    let single = sell_single(shop, "teapot", "h1", json!({})).await;
    shop.deliver("teapot", 2).await;
    for body in [json!({}), counts_of(&order)] {
        asks_for(shop.act(&order, "ship", "-", body).await, "have-left");
    }
    for sale in [&single, &order["lines"][1]] {
        asks_for(shop.act(sale, "ship", "-", json!({})).await, "have-left");
    }
    shop.define("set", json!({"total": 9, "includes": units("teapot=3")})).await;
    let set = &shop.sell("o2", "set").await["lines"][0];
    asks_for(shop.act(set, "ship", "-", json!({"lines": true})).await, "have-left");
    assert_eq!(shop.lines(&order).await, "cap 1/1, teapot 5/5");

    shop.deliver("teapot", 1).await;
    shop.does(&single, "ship", json!({})).await;
    shop.does(&order["lines"][1], "ship", json!({"shipped": 1})).await;
    shop.does(&order, "ship", json!({"have_left": true})).await;
    shop.does(&order, "ship", json!({})).await;
    has(&shop.figures("teapot").await, json!({"shipped": 8, "on_hand": -5}));
}

pub(super) async fn list_counts_the_single_holds_to_ship(shop: Clerk<'_>) {
    let count = async || shop.read("/v1/orders?unshipped=true").await["single_holds"].take();
    shop.stock("mug=20 cap=9 ticket=9").await;
    shop.sell("o1", "mug").await;
    says(hold(shop, "mug", "unpaid", json!({"quantity": 1})).await, "201");
    sell_single(shop, "ticket", "ticket", json!({})).await;
    assert_eq!(count().await, Value::Null);

    let shipped = sell_single(shop, "mug", "h1", json!({})).await;
    let returned = sell_single(shop, "mug", "h2", json!({})).await;
    sell_single(shop, "cap", "cart", json!({"lines": units("mug")})).await;
    shop.does(&shipped, "ship", json!({"shipped": 2})).await;
    assert_eq!(count().await, 3);
    shop.does(&shipped, "ship", json!({})).await;
    shop.does(&returned, "return", json!({})).await;
    assert_eq!(count().await, 1);
    shop.grant("DELETE /v1/items/cap?erase_sales=true", Value::Null).await;
    assert_eq!(count().await, Value::Null);
}

#[tokio::test]
async fn commands_ask_too_but_not_for_a_shipment_that_a_restore_has_lost() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    let shop = Clerk::of(&fleet, "default");
    shop.stock("plate=20").await;
    open_pre_orders(shop, "teapot").await;
    for number in ["changed", "changed-later"] {
        let order = shop.sell(number, "plate=3").await;
        shop.does(&order, "change", swap("plate", "")).await;
    }
    shop.sell("early", "teapot").await;
    shop.sell("swapped", "plate").await;
    sell_single(shop, "plate", "h1", json!({})).await;
    exits(&fleet, "order exchange swapped --return plate=1 --line teapot=1", 0);
    exits(&fleet, "backup --to backup", 0);

    is_refused(&fleet, "order ship changed", 1, &["--line-count", "--unit-count"]);
    exits(&fleet, "order ship changed --line-count 1 --unit-count 2", 0);
    is_refused(&fleet, "order ship early", 1, &["--have-left"]);
    exits(&fleet, "order ship early --have-left", 0);
    is_refused(&fleet, "order ship swapped --have-left", 1, &["was exchanged"]);

    fleet.kill(1);
    exits(&fleet, "restore backup --to restored --accept-loss --no-sales --yes", 0);
    serve(&mut fleet, 1, "restored").await;
    is_refused(&fleet, "order list --unshipped", 0, &["1 paid single hold must ship too"]);
    exits(&fleet, "order ship changed", 0);
    exits(&fleet, "order ship early", 0);
    exits(&fleet, "reopen --from restored.resume.csv", 0);
    is_refused(&fleet, "order ship changed-later", 1, &["--unit-count"]);
}

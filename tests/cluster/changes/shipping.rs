//! Shipments and returns of changed orders, and the list of orders to ship.

use std::time::Duration;

use serde_json::{Value, json};

use super::clerk::{Clerk, has, says, swap, units};
use crate::harness::pass;
use crate::orders::each;

/// A shipment has no key, so only `line_count` tells its copy from a new parcel.
pub(super) async fn late_copy_of_a_shipment_leaves_later_lines(shop: Clerk<'_>) {
    shop.stock("mug=9 pen large cap ticket").await;
    let (order, first) = (shop.sell("o1", "mug pen").await, |n: u64| json!({"line_count": n}));
    has(&shop.does(&order, "ship", json!({})).await, json!({"shipped": 1}));
    has(&shop.does(&order, "change", swap("", "ticket")).await, json!({"shipped": 1}));
    shop.does(&order, "ship", json!({})).await;
    has(&shop.does(&order, "change", swap("", "large")).await, json!({"shipped": null}));
    for body in [json!({}), first(0), first(1), first(5)] {
        shop.fails(&order, "ship", body, "422 line_count").await;
    }
    shop.fails(&order["lines"][0], "ship", first(1), "422").await;
    has(&shop.does(&order, "ship", first(2)).await, json!({"lines_not_shipped": true}));
    assert_eq!(shop.lines(&order).await, "mug 1/0, pen 1/0, ticket 1/0, large 1/1");

    // The packer has read four lines when the cap arrives.
    shop.does(&order, "change", swap("", "cap")).await;
    has(&shop.does(&order, "ship", first(4)).await, json!({"lines_not_shipped": true}));
    assert_eq!(shop.lines(&order).await, "mug 1/0, pen 1/0, ticket 1/0, large 1/0, cap 1/1");
    for body in [first(5), first(2), json!({})] {
        let shipped = shop.does(&order, "ship", body).await;
        has(&shipped, json!({"shipped": 1, "lines_not_shipped": null}));
    }
    assert_eq!(shop.lines(&order).await, "mug 1/0, pen 1/0, ticket 1/0, large 1/0, cap 1/0");
}

pub(super) async fn cancelled_rest_takes_no_later_line(shop: Clerk<'_>) {
    shop.stock("mug pen large").await;
    let order = shop.sell("o1", "mug pen").await;
    shop.does(&order["lines"][0], "ship", json!({})).await;
    let cancel = async || says(shop.act(&order, "return", "rest", json!({})).await, "200");
    has(&cancel().await, json!({"state": "returned"}));
    has(&shop.does(&order, "change", swap("", "large")).await, json!({"state": "sold"}));
    cancel().await;
    assert_eq!(shop.lines(&order).await, "mug 1/0, pen 0/0, large 1/1");
    shop.does(&order, "return", json!({})).await;
    assert_eq!(shop.lines(&order).await, "mug 1/0, pen 0/0, large 0/0");
    shop.does(&order, "change", swap("", "pen")).await;
    shop.ships(&order).await;
    shop.does(&order, "return", json!({"after_shipment": true})).await;
    shop.has_sold("mug=0 pen=0 large=0").await;
}

pub(super) async fn part_that_shipped_alone_comes_back_with_its_order(shop: Clerk<'_>) {
    shop.stock("mug=9 cup=9").await;
    shop.define("set", json!({"total": 9, "includes": units("mug=2 cup")})).await;
    let order = shop.does(&shop.sell("o1", "set").await, "change", swap("", "set")).await;
    shop.does(&order["lines"][1], "ship", json!({"shipped": 1})).await;
    shop.does(&order["lines"][5], "ship", json!({})).await;
    let left = "set 1/1, +mug 2/1, +cup 1/1, set 1/1, +mug 2/2, +cup 1/0";
    assert_eq!(shop.lines(&order).await, left);
    shop.does(&order, "return", json!({"after_shipment": true})).await;
    for item in ["set", "mug", "cup"] {
        has(&shop.figures(item).await, json!({"total": 9, "sold": 0, "shipped": 0}));
    }
    assert_eq!(json!(shop.to_ship(1).await), json!([]));
}

pub(super) async fn line_keeps_the_setting_of_its_placement(shop: Clerk<'_>) {
    has(&shop.define("map", json!({"total": 9})).await, json!({"ships": null}));
    let order = shop.sell("o1", "map").await;
    for rules in [json!({"ships": false}), json!({"limit_per_buyer": 9})] {
        has(&shop.define("map", rules).await, json!({"ships": false}));
    }
    shop.does(&order, "change", swap("", "map=2")).await;
    assert_eq!(shop.lines(&order).await, "map 1/1, map 2/0");
    let held = says(shop.place("o2", "map").await, "201");
    has(
        &shop.define("map", json!({"ships": true, "limit_per_buyer": 9})).await,
        json!({"ships": null}),
    );
    shop.does(&held, "confirm", json!({})).await;
    assert_eq!(shop.lines(&held).await, "map 1/0");
    let picks = shop.read("/v1/holds?unshipped=true").await;
    assert_eq!(each(&picks["holds"], "id"), json!([order["lines"][0]["id"]]));
}

pub(super) async fn pages_have_each_order_once_while_orders_ship(shop: Clerk<'_>) {
    assert_eq!(shop.read("/v1/orders?unshipped=true").await, json!({"orders": []}));
    shop.stock("mug=99").await;
    let mut orders = Vec::new();
    for number in ["a", "b", "c", "d", "e"] {
        // Each buyer has a slot of its own, which must not decide the sequence.
        let body = json!({"buyer": number, "reference": number, "lines": units("mug")});
        orders.push(shop.grant("POST /v1/orders", body).await);
        // The orders of one millisecond are equally old.
        pass(Duration::from_millis(2)).await;
    }
    for order in orders.iter().rev() {
        shop.does(order, "confirm", json!({})).await;
    }
    let numbers = async |limit| each(&json!(shop.to_ship(limit).await), "reference");
    for limit in [1, 2, 5] {
        assert_eq!(numbers(limit).await, json!(["a", "b", "c", "d", "e"]));
    }
    let first = shop.read("/v1/orders?unshipped=true&limit=2").await;
    for order in &orders[..3] {
        shop.does(order, "ship", json!({})).await;
    }
    let cursor = first["next_cursor"].as_str().expect("a cursor");
    let other_node = Clerk { node: 3 - shop.node, ..shop };
    let rest = other_node.read(&format!("/v1/orders?unshipped=true&cursor={cursor}")).await;
    assert_eq!(each(&rest["orders"], "reference"), json!(["d", "e"]));
    shop.does(&orders[1], "change", swap("", "mug")).await;
    assert_eq!(numbers(2).await, json!(["b", "d", "e"]));
    for query in ["reference=a", "limit=0", "limit=101", "cursor=none"] {
        let line = format!("GET /v1/orders?unshipped=true&{query}");
        says(shop.send(&line, "read", Value::Null).await, "400");
    }
}

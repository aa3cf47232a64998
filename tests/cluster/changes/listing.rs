//! The list of a tenant's orders, newest first and by state.

use serde_json::{Value, json};

use super::clerk::{Clerk, has, says, units};
use crate::harness::{SOON, wait_for};
use crate::orders::each;

pub(super) async fn orders_are_listed_newest_first_and_by_state(shop: Clerk<'_>) {
    assert_eq!(shop.read("/v1/orders").await, json!({"orders": []}));
    shop.stock("mug=9 cap=9").await;
    let brief = json!({"buyer": "bob", "reference": "e", "lines": units("mug"), "ttl_ms": 1});
    shop.grant("POST /v1/orders", brief).await;
    shop.sell("s", "mug cap").await;
    shop.does(&shop.sell("b", "cap").await, "return", json!({})).await;
    shop.does(&says(shop.place("r", "mug").await, "201"), "release", json!({})).await;
    says(shop.place("refused", "mug=99").await, "409");
    shop.grant("POST /v1/items/mug/holds", json!({"buyer": "cy", "quantity": 1})).await;
    let held = says(shop.place("h", "mug=2").await, "201");

    let numbers = async |filter: &str, limit| {
        let orders = shop.pages(&format!("/v1/orders?{filter}"), "orders", limit).await;
        each(&json!(orders), "reference")
    };
    wait_for("the brief order has expired", SOON, async || {
        let expired = numbers("state=expired&", 1).await;
        if expired == json!(["e"]) { Ok(()) } else { Err(expired.to_string()) }
    })
    .await;
    for (state, number) in [("held", "h"), ("released", "r"), ("returned", "b"), ("sold", "s")] {
        assert_eq!(numbers(&format!("state={state}&"), 1).await, json!([number]), "{state}");
    }
    let all = shop.read("/v1/orders").await;
    let times = each(&all["orders"], "placed_at");
    let times = Vec::from_iter(times.as_array().into_iter().flatten().map(Value::as_str));
    assert!(times.len() == 5 && times.iter().rev().is_sorted(), "{all}");
    for limit in [1, 2, 5] {
        assert_eq!(numbers("", limit).await, each(&all["orders"], "reference"));
    }
    let listed = &shop.read("/v1/orders?state=held").await["orders"][0];
    has(listed, json!({"id": held["id"], "buyer": "ann", "expires_at": held["expires_at"]}));
    has(&listed["lines"][0], json!({"item": "mug", "quantity": 2}));

    // A cursor works on another node, and a later order does not shift its page.
    let first = shop.read("/v1/orders?limit=2").await;
    shop.sell("later", "cap").await;
    let cursor = first["next_cursor"].as_str().expect("a cursor");
    let other_node = Clerk { node: 3 - shop.node, ..shop };
    let rest = other_node.read(&format!("/v1/orders?cursor={cursor}")).await;
    let older = json!(all["orders"].as_array().expect("a list")[2..]);
    assert_eq!(each(&rest["orders"], "id"), each(&older, "id"));

    // A script with an empty variable must not get all orders.
    let wrong = "reference= state= state=waiting state=held&reference=h state=sold&unshipped=true";
    for query in wrong.split(' ') {
        says(shop.send(&format!("GET /v1/orders?{query}"), "read", Value::Null).await, "400");
    }
}

//! The requests and answers of orders and joint adjustments. The ledger's tests have their rules.

use holdfast_server::shard::Outcome;
use serde_json::{Value, json};

use crate::after_sale::{has, is_problem};
use crate::backend::Shop;
use crate::reference::fits;
use crate::schemas::DOCUMENT;

/// A shop of 3 caps and 5 mugs.
async fn open() -> Shop {
    let shop = Shop::selling("cap", 3).await;
    shop.put("mug", r#"{"total": 5}"#).await;
    shop
}

async fn post(shop: &Shop, path: &str, key: &str, body: Value) -> Value {
    shop.post(&format!("/v1/{path}"), key, &body.to_string()).await.json()
}

async fn act(shop: &Shop, hold: &Value, verb: &str, body: Value) -> Value {
    let id = hold["id"].as_str().unwrap_or_else(|| panic!("no hold: {hold}"));
    post(shop, &format!("holds/{id}/{verb}"), verb, body).await
}

fn both() -> Value {
    let lines = json!([{"item": "mug", "quantity": 1}, {"item": "cap", "quantity": 2}]);
    json!({"buyer": "ann", "reference": "o+7", "lines": lines})
}

/// A key in flight counted as unused, so its order seemed lost.
#[tokio::test]
async fn recorded_sale_waits_for_an_order_in_flight_with_its_key() {
    let shop = open().await;
    let body = json!({"buyer": "ann", "lines": [{"from": ["cap", "mug"], "quantity": 1}]});
    let order = post(&shop, "orders", "o7", body.clone()).await;
    shop.backend.force(Outcome::InFlight);
    let sale = post(&shop, "sales", "o7", body).await;
    assert_eq!((&sale["id"], &sale["state"]), (&order["id"], &json!("sold")), "{sale}");
}

/// These paths answered 404, with advice about `%2F`.
#[tokio::test]
async fn every_call_on_an_order_works_under_its_own_path() {
    let shop = open().await;
    let call = async |order: &Value, verb: &str, body: Value| {
        let id = order["id"].as_str().expect("an order");
        let answer = post(&shop, &format!("orders/{id}/{verb}"), verb, body).await;
        assert!(fits(&answer, &DOCUMENT["components"]["schemas"]["Hold"]), "{verb}: {answer}");
        let read = shop.get(&format!("/v1/orders/{id}")).await.json();
        has(&read, json!({"id": id, "state": answer["state"], "revision": answer["revision"]}));
        answer
    };
    let unpaid = post(&shop, "orders", "unpaid", both()).await;
    has(&call(&unpaid, "extend", json!({"ttl_ms": 660_000})).await, json!({"extends_left": 0}));
    has(&call(&unpaid, "release", json!({})).await, json!({"state": "released"}));

    let order = post(&shop, "orders", "paid", both()).await;
    has(&call(&order, "confirm", json!({})).await, json!({"state": "sold"}));
    let more = json!({"lines": [{"item": "cap", "quantity": 1}]});
    has(&call(&order, "change", more.clone()).await, json!({"line_count": 3}));
    // Both paths share their keys.
    has(&act(&shop, &order, "change", more).await, json!({"line_count": 3}));
    assert_eq!(shop.stock("cap").await, (0, 0, 3));
    has(
        &call(&order, "ship", json!({"line_count": 3, "unit_count": 4})).await["lines"][1],
        json!({"shipped": 2}),
    );
    call(&order, "return", json!({"after_shipment": true})).await;
    assert_eq!(shop.stock("cap").await, (3, 0, 0));
}

#[tokio::test]
async fn order_ships_and_comes_back_as_one_thing() {
    let shop = open().await;
    let order = post(&shop, "orders", "k", both()).await;
    has(&order, json!({"order": true, "item": "", "state": "held", "line_count": 2}));
    act(&shop, &order, "confirm", json!({})).await;
    assert_eq!(shop.get("/v1/holds?unshipped=true").await.json()["holds"][0]["item"], "cap");
    is_problem(&act(&shop, &order, "ship", json!({"shipped": 1})).await, "validation");
    let shipped = act(&shop, &order, "ship", json!({})).await;
    has(&shipped["lines"][1], json!({"shipped": 2, "reference": "o+7"}));
    has(&shipped, json!({"lines_not_shipped": null}));
    is_problem(&act(&shop, &order, "return", json!({})).await, "hold-shipped");
    is_problem(&act(&shop, &order, "return", json!({"quantity": 1})).await, "validation");
    let returned = act(&shop, &order, "return", json!({"after_shipment": true})).await;
    has(&returned["lines"][1], json!({"state": "returned", "came_back": 2}));
    assert_eq!(shop.stock("cap").await, (3, 0, 0));
    is_problem(&post(&shop, "orders", "k", both()).await, "hold-released");
}

#[tokio::test]
async fn search_pages_through_the_orders_of_a_reference() {
    let shop = open().await;
    assert_eq!(shop.get("/v1/orders?reference=o+7").await.json(), json!({"orders": []}));
    let first = post(&shop, "orders", "1", both()).await;
    let mut edit = both();
    edit["replaces"] = first["id"].clone();
    let second = post(&shop, "orders", "2", edit).await;
    let page = shop.get("/v1/orders?reference=o+7&limit=1").await.json();
    has(&page["orders"][0], json!({"id": second["id"], "lines": second["lines"]}));
    let cursor = page["next_cursor"].as_str().expect("a second page");
    let page = shop.get(&format!("/v1/orders?reference=o%2B7&cursor={cursor}")).await.json();
    has(&page["orders"][0], json!({"id": first["id"], "replaced_by": second["id"]}));
    for query in ["reference=", "reference=a&cursor=1-2", "reference=a&limit=101"] {
        assert_eq!(shop.get(&format!("/v1/orders?{query}")).await.status, 400, "{query}");
    }
}

#[tokio::test]
async fn void_stops_a_tenants_first_order_and_no_route_reaches_the_book() {
    let shop = open().await;
    let receipt = async || shop.get("/v1/receipts/k?order=true&buyer=ann").await.json();
    assert_eq!(receipt().await["state"], "not_found");
    post(&shop, "receipts/k/void", "-", json!({"order": true, "buyer": "ann"})).await;
    assert_eq!(receipt().await["state"], "voided");
    is_problem(&post(&shop, "orders", "k", both()).await, "key-voided");
    for path in ["/v1/items/%20orders", "/v1/holds?item=%20orders", "/v1/holds?item=+orders"] {
        assert!(shop.get(path).await.status.is_client_error(), "{path}");
    }
    for path in ["/v1/items", "/v1/stock", "/v1/catalog"] {
        assert!(!shop.get(path).await.text.contains("orders"), "{path}");
    }
}

#[tokio::test]
async fn refusal_names_its_line_and_invites_a_retry_only_if_that_can_succeed() {
    let shop = open().await;
    let order = post(&shop, "orders", "k", both()).await;
    let from = |quantity: u64| {
        let line = json!({"from": ["cap", "mug"], "item": null, "quantity": quantity});
        json!({"buyer": "bob", "lines": [line]})
    };
    for (quantity, retryable) in [(5, true), (6, false)] {
        let refused = post(&shop, "orders", "k", from(quantity)).await;
        has(
            &refused,
            json!({"line": 0, "item": "mug", "available_hint": 4, "retryable": retryable}),
        );
    }
    shop.backend.pass(600_000);
    let rival = post(&shop, "orders", "k", from(2)).await;
    for retryable in [true, false] {
        let refused = act(&shop, &order, "confirm", json!({"reacquire": true})).await;
        has(&refused, json!({"status": 409, "line": 1, "item": "cap", "retryable": retryable}));
        act(&shop, &rival, "confirm", json!({})).await;
    }
}

#[tokio::test]
async fn wrong_member_is_named() {
    let shop = open().await;
    let order = |line: Value| ("orders", json!({"buyer": "ann", "lines": [line]}));
    let note = |changes: Value| ("adjustments", json!({"reason": "van", "changes": changes}));
    let (one, more) = (json!({"item": "cap", "quantity": 1}), json!({"item": "cap", "delta": 1}));
    for ((path, body), field) in [
        (("orders", json!({"lines": [one]})), "buyer"),
        (("orders", json!({"buyer": "ann", "lines": []})), "lines"),
        (("orders", json!({"buyer": "ann", "lines": vec![&one; 101]})), "lines"),
        (order(json!({"item": " orders", "quantity": 1})), "lines.0.item"),
        (order(json!({"item": "cap", "from": ["mug"], "quantity": 1})), "lines.0.item"),
        (order(json!({"from": ["cap", " orders"], "quantity": 1})), "lines.0.from"),
        (order(json!({"from": vec!["cap"; 9], "quantity": 1})), "lines.0.from"),
        (note(json!(vec![&more; 251])), "changes"),
        (note(json!([more, more])), "changes.1.item"),
        (note(json!([{"item": "cap", "delta": 1, "only_free": true}])), "changes.0.only_free"),
    ] {
        let problem = post(&shop, path, "k", body).await;
        assert_eq!(problem["errors"][0]["field"], field, "{problem}");
    }
}

#[tokio::test]
async fn cancellation_leaves_shipped_lines_which_can_still_come_back() {
    let shop = open().await;
    shop.put("gone", r#"{"total": 1}"#).await;
    let lines = ["gone", "mug", "cap"].map(|item| json!({"item": item, "quantity": 1}));
    let order = post(&shop, "orders", "k", json!({"buyer": "ann", "lines": lines})).await;
    is_problem(&act(&shop, &order, "confirm", json!({"quantity": 1})).await, "validation");
    act(&shop, &order, "confirm", json!({})).await;
    act(&shop, &order["lines"][1], "ship", json!({})).await;
    shop.call("DELETE", "/v1/items/gone?erase_sales=true", &[], "").await;
    let cancelled = act(&shop, &order, "return", json!({})).await;
    has(&cancelled["lines"][0], json!({"item": "mug", "kept_units": true}));
    has(&cancelled["lines"][1], json!({"item": "cap", "kept_units": null, "sold": 0}));
    let path = format!("holds/{}/return", order["id"].as_str().expect("an id"));
    let parcel =
        post(&shop, &path, "parcel", json!({"after_shipment": true, "restock": false})).await;
    has(&parcel, json!({"state": "returned", "stayed_sold": null}));
    assert_eq!([shop.stock("mug").await, shop.stock("cap").await], [(4, 0, 0), (3, 0, 0)]);

    let order = act(&shop, &post(&shop, "orders", "2", both()).await, "confirm", json!({})).await;
    for line in order["lines"].as_array().expect("lines") {
        act(&shop, line, "ship", json!({})).await;
    }
    is_problem(&act(&shop, &order, "return", json!({})).await, "hold-shipped");
}

#[tokio::test]
async fn order_that_is_only_in_its_own_way_is_not_retryable() {
    let shop = open().await;
    shop.put("none", r#"{"total": 0}"#).await;
    let lines = json!([{"item": "cap", "quantity": 3}, {"from": ["cap", "none"], "quantity": 1}]);
    let refused = post(&shop, "orders", "k", json!({"buyer": "ann", "lines": lines})).await;
    has(&refused, json!({"line": 1, "may_return": false, "retryable": false}));
}

#[tokio::test]
async fn null_in_from_is_like_no_from() {
    let lines = json!([{"item": "cap", "from": null, "quantity": 1}]);
    let order = post(&open().await, "orders", "k", json!({"buyer": "ann", "lines": lines})).await;
    has(&order, json!({"state": "held"}));
}

#[tokio::test]
async fn usual_orders_of_a_batch_travel_together_and_keep_their_places() {
    let shop = open().await;
    shop.put("pen", r#"{"total": 200}"#).await;
    shop.put("set", r#"{"total": 5, "includes": [{"item": "mug", "quantity": 1}]}"#).await;
    post(&shop, "orders", "opens-the-book", both()).await;
    let order = |buyer: usize, item| {
        let lines = [json!({"item": item, "quantity": 1})];
        json!({"op": "order", "key": "k", "buyer": format!("b{buyer}"), "lines": lines})
    };
    let mut operations = Vec::from_iter((0..300).map(|buyer| order(buyer, "pen")));
    operations[5] = order(5, "set");
    operations[150] = order(0, "pen");
    let singles = shop.backend.arrived();
    let batch = post(&shop, "holds:batch", "", json!({"operations": operations})).await;
    let results = batch["results"].as_array().expect("a list");
    // Only the bundle's order, and the reading of the replayed one's line.
    assert_eq!((shop.backend.arrived() - singles, results.len()), (2, 300));
    for (at, result) in results.iter().enumerate() {
        match at {
            150 => has(result, json!({"status": 200, "replayed": true})),
            202.. => has(&result["problem"], json!({"type": "/problems/sold-out", "line": 0})),
            _ => has(&result["hold"], json!({"state": "held", "buyer": format!("b{at}")})),
        }
    }
    assert_eq!(results[150]["hold"]["id"], results[0]["hold"]["id"]);
    assert_eq!(results[5]["hold"]["line_count"], 2);
}

//! `POST /v1/sales:check`: its results, pages and limits, and the refunds that it names.

use serde_json::{Value, json};

use crate::after_sale::is_problem;
use crate::backend::{JSON, Shop};

async fn check(shop: &Shop, body: &Value) -> Value {
    shop.post("/v1/sales:check", "-", &body.to_string()).await.json()
}

fn row(buyer: Option<&str>, key: &str) -> Value {
    json!({"item": "cap", "buyer": buyer, "key": key, "quantity": 1})
}

fn results(page: &Value) -> Vec<&Value> {
    let rows = page["rows"].as_array().unwrap_or_else(|| panic!("{page}"));
    rows.iter().map(|row| &row["result"]).collect()
}

async fn shop_with_order() -> Shop {
    let shop = Shop::selling("cap", 20_000).await;
    let body = r#"{"buyer": "Ann Lee", "lines": [{"item": "cap", "quantity": 1}]}"#;
    let id = shop.post("/v1/orders", "Order-4", body).await.json()["id"].take();
    shop.post(&format!("/v1/holds/{}/confirm", id.as_str().expect("an id")), "pay", "{}").await;
    shop
}

#[tokio::test]
async fn known_order_in_another_spelling_gets_no_call() {
    let shop = shop_with_order().await;
    for (buyer, key, result) in [
        (Some("Ann Lee"), "Order-4", "known"),
        (Some("Ann\u{a0}Lee"), "Order-4", "doubtful"),
        (Some("Ann Lee"), "order-4", "doubtful"),
        (None, "Order-4", "doubtful"),
        (Some("Bob"), "Order-4", "missing"),
    ] {
        let body = json!({"rows": [row(buyer, key)]});
        let page = check(&shop, &body).await;
        assert_eq!(results(&page), [result], "{body}");
        assert_eq!(page["calls"] != json!([]), result == "missing", "{page}");
        let headers = [JSON, ("holdfast-tenant", "other")];
        let foreign = shop
            .call("POST", "/v1/sales:check", &headers, body.to_string())
            .await
            .json()
            .to_string();
        assert!(foreign.contains("no such item") && !foreign.contains("hld_"), "{foreign}");
    }
    assert_eq!(shop.stock("cap").await, (19_999, 0, 1));
}

#[tokio::test]
async fn no_row_is_missing_before_the_last_page_and_a_doubt_lasts_until_then() {
    let shop = shop_with_order().await;
    // The holds of other buyers with the sought key fill the first page.
    for buyer in 0..500 {
        shop.placed("cap", "k", &format!(r#"{{"buyer": "b{buyer}", "quantity": 1}}"#)).await;
    }
    let mut rows = vec![row(Some("new"), "k"), row(None, "Order-4")];
    rows.extend((0..500).map(|buyer| row(Some(&format!("B{buyer}")), "k")));
    let first = check(&shop, &json!({"rows": rows})).await;
    assert_eq!(results(&first)[..2], ["pending", "doubtful"]);
    assert_eq!(first["calls"], json!([]));
    let mut last = first;
    while last["next_cursor"].is_string() {
        last = check(&shop, &json!({"rows": rows, "cursor": last["next_cursor"]})).await;
    }
    assert_eq!(results(&last)[1..], ["doubtful"; 501]);
    let body = json!({"buyer": "new", "quantity": 1});
    let call = json!({"rows": [0], "path": "/v1/items/cap/sales", "key": "k", "body": body});
    assert_eq!(last["calls"], json!([call]));
}

#[tokio::test]
async fn check_refuses_rows_beyond_its_limits() {
    let (shop, one) = (shop_with_order().await, row(None, "k"));
    let many = Vec::from_iter((0..2_001).map(|key| row(None, &key.to_string())));
    let mut bodies = vec![
        json!({"rows": []}),
        json!({"rows": many}),
        json!({"rows": vec![&one; 251]}),
        json!({"rows": [one], "cursor": "x"}),
    ];
    for (name, value) in [
        ("row", json!(0)),
        ("checkout_refunded", json!(true)),
        ("as_order", json!(true)),
        ("seats", json!(["A.1", "A.2"])),
        ("shipped", json!(2)),
    ] {
        let mut other = one.clone();
        other[name] = value;
        bodies.push(json!({"rows": [one, other]}));
    }
    for body in bodies {
        is_problem(&check(&shop, &body).await, "validation");
    }
}

#[tokio::test]
async fn recorded_refund_lasts_like_a_sale_and_never_ends_one() {
    let (shop, one) = (shop_with_order().await, r#"{"quantity": 1}"#);
    shop.placed("cap", "held", one).await;
    shop.post("/v1/receipts/voided/void", "-", r#"{"item": "cap"}"#).await;
    let keys = [("held", "hold-released"), ("voided", "key-voided"), ("lost", "key-voided")];
    for (key, _) in keys {
        shop.post(&format!("/v1/receipts/{key}/refund"), "-", r#"{"item": "cap"}"#).await;
    }
    let order = r#"{"order": true, "buyer": "Ann Lee"}"#;
    assert_eq!(
        shop.post("/v1/receipts/Order-4/refund", "-", order).await.json()["hold"]["sold"],
        1
    );
    shop.backend.pass(3 * 86_400_000);
    shop.placed("cap", "later", one).await;
    for (key, slug) in keys {
        assert_eq!(shop.place("cap", key, one).await.slug(), slug);
    }
}

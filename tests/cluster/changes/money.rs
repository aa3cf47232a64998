//! The figures by which a shop charges, refunds and packs. `tests/golden` has their rules.

use serde_json::{Value, json};

use super::clerk::{Clerk, has, says};
use crate::orders::with;

fn column(holds: &Value, member: &str) -> Value {
    holds.as_array().expect("a list").iter().map(|it| it[member].clone()).collect()
}

pub(super) async fn line_has_the_deadline_of_its_order(shop: Clerk<'_>) {
    shop.stock("mug").await;
    let mut order = says(shop.place("o1", "mug").await, "201");
    for verb in ["extend", "confirm", "ship"] {
        let (line, same) = (&order["lines"][0], json!({"expires_at": order["expires_at"]}));
        has(line, with(same.clone(), json!({"billable": 1})));
        has(&shop.reread(line).await, same.clone());
        for list in ["item=mug", "buyer=ann"] {
            let holds = shop.pages(&format!("/v1/holds?{list}&"), "holds", 9).await;
            has(holds.iter().find(|it| it["id"] == line["id"]).expect("listed"), same.clone());
        }
        let body = if verb == "extend" { json!({"ttl_ms": 900_000}) } else { json!({}) };
        shop.does(&order, verb, body).await;
        order = shop.reread(&order).await;
    }
}

pub(super) async fn every_page_marks_the_units_that_the_shelf_lacks(shop: Clerk<'_>) {
    shop.stock("pot=6").await;
    for number in ["o1", "o2", "o3"] {
        shop.sell(number, "pot=2").await;
    }
    let revision = shop.figures("pot").await["revision"].clone();
    let count =
        json!({"item": "pot", "key": "k", "revision": revision, "on_hand": 3, "shipped": 0});
    shop.grant("POST /v1/adjustments:batch", json!({"adjustments": [count]})).await;
    let orders = shop.to_ship(1).await;
    let short =
        Value::from_iter(orders.iter().map(|it| json!([it["short"], it["lines"][0]["short"]])));
    assert_eq!(short, json!([[null, null], [1, 1], [1, 2]]));
    let lines = shop.pages("/v1/holds?unshipped=true&", "holds", 1).await;
    assert_eq!(column(&lines.into(), "short"), json!([null, 1, 2]));
}

pub(super) async fn deletion_names_its_sales_and_their_orders_say_so(shop: Clerk<'_>) {
    shop.stock("coat=3 scarf").await;
    let (sent, waits) = (shop.sell("o1", "coat scarf").await, shop.sell("o2", "coat=2").await);
    shop.does(&sent, "ship", json!({})).await;
    let deleted = shop.grant("DELETE /v1/items/coat?erase_sales=true", Value::Null).await;
    assert_eq!(column(&deleted["sales"], "cart"), json!([waits["id"], sent["id"]]), "{deleted}");
    has(&deleted, json!({"more_sales": null}));
    has(&shop.reread(&sent).await, json!({"missing_lines": 1, "undeliverable": null}));
    let listed = Value::from(shop.to_ship(9).await);
    assert_eq!(column(&listed, "undeliverable"), json!([[{"item": "coat", "quantity": 2}]]));
    shop.does(&waits, "ship", json!({"line_count": 1, "unit_count": 0})).await;
    assert!(shop.to_ship(9).await.is_empty());
}

pub(super) async fn order_waits_if_it_cannot_list_its_erased_lines(shop: Clerk<'_>) {
    let items = Vec::from_iter((0..9).map(|number| format!("{number}{}", "x".repeat(120))));
    shop.stock(&items.join(" ")).await;
    let order = shop.sell("o1", &items.join(" ")).await;
    for item in &items {
        shop.grant(&format!("DELETE /v1/items/{item}?erase_sales=true"), Value::Null).await;
    }
    has(&shop.to_ship(9).await[0], json!({"missing_lines": 9, "short": 1}));
    shop.does(&order, "return", json!({})).await;
    assert!(shop.to_ship(9).await.is_empty());
}

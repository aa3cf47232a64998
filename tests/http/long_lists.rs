//! Pages of an item that has more holds or adjustments than one step reads.

use serde_json::{Value, json};

use crate::backend::{JSON, Shop};

/// Returns a shop with 5,000 holds of `cap`, and the ids of the five that are sold.
async fn shop_with_few_sales() -> (Shop, Vec<String>) {
    let (shop, mut sold) = (Shop::selling("cap", 9_000).await, Vec::new());
    for batch in 0..5 {
        let keys = (0..1_000).map(|n| format!("{batch}-{n}"));
        let place = |key| json!({"op": "place", "item": "cap", "key": key, "quantity": 1});
        let body = json!({"operations": Vec::from_iter(keys.map(place))}).to_string();
        let placed = shop.call("POST", "/v1/holds:batch", &[JSON], body).await.json();
        let id = placed["results"][0]["hold"]["id"].as_str().expect("a hold");
        assert_eq!(shop.post(&format!("/v1/holds/{id}/confirm"), "pay", "{}").await.status, 200);
        sold.push(id.to_owned());
    }
    (shop, sold)
}

#[tokio::test]
async fn pages_of_a_rare_state_have_each_of_its_holds_once() {
    let (shop, mut sold) = shop_with_few_sales().await;
    let (mut listed, mut sizes, mut cursor) = (Vec::new(), Vec::new(), String::new());
    loop {
        let page = shop.get(&format!("/v1/holds?item=cap&state=sold&limit=2{cursor}")).await.json();
        let holds = page["holds"].as_array().expect("a page");
        sizes.push(holds.len());
        listed.extend(holds.iter().map(|hold| hold["id"].as_str().expect("an id").to_owned()));
        let Value::String(next) = &page["next_cursor"] else { break };
        cursor = format!("&cursor={next}");
    }
    listed.sort();
    sold.sort();
    assert_eq!((listed, sizes), (sold, vec![2, 2, 1]));
}

#[tokio::test]
async fn list_of_an_item_that_is_deleted_between_two_steps_is_not_cut_off() {
    let (shop, _) = shop_with_few_sales().await;
    shop.backend.pass(3_600_000);
    let reads_before = shop.backend.replica_reads();
    let deletion = async {
        while shop.backend.replica_reads() == reads_before {
            tokio::task::yield_now().await;
        }
        shop.call("DELETE", "/v1/items/cap?erase_sales=true", &[], "").await
    };
    let (list, deleted) = tokio::join!(shop.get("/v1/holds?item=cap&state=sold"), deletion);
    assert!(deleted.status.is_success(), "{deleted:?}");
    assert_eq!(list.slug(), "not-found");
}

#[tokio::test]
async fn adjustments_of_an_item_that_is_replaced_between_two_steps_are_not_cut_off() {
    let shop = Shop::selling("cap", 1).await;
    for number in 0..900 {
        let (key, delivery) = (format!("a-{number}"), r#"{"delta": 1, "reason": "delivery"}"#);
        assert!(shop.post("/v1/items/cap/adjustments", &key, delivery).await.status.is_success());
    }
    let reads_before = shop.backend.replica_reads();
    let replacement = async {
        while shop.backend.replica_reads() == reads_before {
            tokio::task::yield_now().await;
        }
        assert!(
            shop.call("DELETE", "/v1/items/cap?erase_sales=true", &[], "")
                .await
                .status
                .is_success()
        );
        assert!(shop.put("cap", r#"{"total": 1}"#).await.status.is_success());
    };
    let (list, ()) = tokio::join!(shop.get("/v1/items/cap/adjustments?limit=1000"), replacement);
    assert_eq!(list.slug(), "not-found");
}

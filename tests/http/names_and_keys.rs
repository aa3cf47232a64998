//! Names beyond ASCII, plus signs, keys in quotes, and the keys that a void concerns.

use holdfast::client::path_segment;
use holdfast_ledger::SchemaVersion;
use holdfast_server::shard::Outcome;
use serde_json::{Value, json};

use crate::backend::{Read, Shop};

const ONE: &str = r#"{"quantity":1}"#;

async fn shop_at(version: u16) -> Shop {
    let shop = Shop::new();
    shop.backend.write_as(SchemaVersion(version));
    shop.put("gig", r#"{"total":20}"#).await;
    shop
}

async fn batch(shop: &Shop, operations: Value) -> Value {
    let body = json!({ "operations": operations }).to_string();
    shop.post("/v1/holds:batch", "-", &body).await.json()["results"].clone()
}

async fn void(shop: &Shop, key: &str, buyer: Option<&str>) -> Read {
    let body = json!({"item": "gig", "buyer": buyer}).to_string();
    shop.post(&format!("/v1/receipts/{}/void", path_segment(key)), "-", &body).await
}

fn one_for(buyer: Option<&str>) -> String {
    json!({"quantity": 1, "buyer": buyer}).to_string()
}

#[tokio::test]
async fn ordinary_names_and_keys_work_in_paths_queries_and_batches() {
    let shop = Shop::new();
    let (key, buyer) = ("ab/cd+ef==", "zoë@example.com");
    for item in ["SKU 12/B", "Größe-M", "gid://shop/Variant/1", "チケット"] {
        let [path, in_path, in_query] = [item, key, buyer].map(path_segment);
        let made = shop.put(&path, r#"{"total":3}"#).await;
        assert_eq!(shop.get(made.header("location").expect("created")).await.json()["item"], item);
        let id = shop.placed(&path, key, &one_for(Some(buyer))).await;
        let read = shop.get(&format!("/v1/receipts/{in_path}?item={path}&buyer={in_query}")).await;
        assert_eq!(read.json()["hold"]["id"], id);
        let again = json!({"op": "place", "item": item, "key": key, "buyer": buyer, "quantity": 1});
        let results = batch(&shop, json!([again, {"op": "confirm", "hold": id, "key": key}])).await;
        assert_eq!(results[0]["hold"]["id"], id);
        assert_eq!(shop.stock(&path).await, (2, 0, 1));
    }
}

#[tokio::test]
async fn composed_and_decomposed_names_are_one_name() {
    let shop = Shop::new();
    shop.put(&path_segment("cafe\u{301}"), r#"{"total":3,"limit_per_buyer":1}"#).await;
    let item = path_segment("caf\u{e9}");
    shop.placed(&item, "a", &one_for(Some("zo\u{eb}"))).await;
    assert_eq!(shop.place(&item, "b", &one_for(Some("zoe\u{308}"))).await.slug(), "buyer-limit");
    // The limit of 128 bytes applies after normalisation.
    for (letters, status) in [(64, 201), (65, 422)] {
        let body = one_for(Some(&"e\u{308}".repeat(letters)));
        assert_eq!(shop.place(&item, "c", &body).await.status, status);
    }
}

#[tokio::test]
async fn slashes_do_not_join_different_scopes() {
    let shop = Shop::selling("a", 9).await;
    shop.put("a%2Fb", r#"{"total":9}"#).await;
    for (item, buyer, key) in [
        ("a", Some("b/c"), "d"),
        ("a", Some("b"), "c/d"),
        ("a", None, "b/c/d"),
        ("a%2Fb", Some("c"), "d"),
    ] {
        shop.placed(item, key, &one_for(buyer)).await;
    }
}

#[tokio::test]
async fn plus_in_a_query_is_a_space_and_still_finds_a_plus() {
    let shop = Shop::new();
    for (item, buyer) in [("a b", "ann lee"), ("c+d", "ann+shop@example.com"), ("e++", "+4930")] {
        shop.put(&path_segment(item), r#"{"total":3}"#).await;
        let id = shop.placed(&path_segment(item), "k", &one_for(Some(buyer))).await;
        let query = format!("item={item}&buyer={buyer}").replace(' ', "+");
        assert_eq!(shop.get(&format!("/v1/receipts/k?{query}")).await.json()["hold"]["id"], id);
        assert_eq!(shop.get(&format!("/v1/receipts/x?{query}")).await.json()["state"], "not_found");
        assert_eq!(shop.get(&format!("/v1/holds?{query}")).await.json()["holds"][0]["id"], id);
    }
    let plus = shop.get("/v1/receipts/k?item=a+b&buyer=ann%2Blee").await;
    assert_eq!(plus.json()["state"], "not_found");
    shop.put("a%20c", r#"{"total":3}"#).await;
    for (cursor, next) in [("a+b", "a c"), ("c+d", "e++")] {
        let page = shop.get(&format!("/v1/items?cursor={cursor}")).await.json();
        assert_eq!(page["items"][0]["item"], next);
    }
}

#[tokio::test]
async fn key_in_quotes_is_the_same_key_even_if_stored_before_the_upgrade() {
    for (version, buyer) in [(3, None), (3, Some("ann")), (4, None), (4, Some("ann"))] {
        for (first, second) in [("\"k\"", "k"), ("k", "\"k\"")] {
            let shop = shop_at(version).await;
            let sold = shop.placed("gig", "sale", r#"{"quantity":5}"#).await;
            shop.post(&format!("/v1/holds/{sold}/confirm"), "pay", "{}").await;
            let mut ids = Vec::new();
            for key in [first, first, second] {
                ids.push(shop.place("gig", key, &one_for(buyer)).await.json()["id"].clone());
                shop.post(&format!("/v1/holds/{sold}/return"), key, ONE).await;
                shop.post("/v1/items/gig/adjustments", key, r#"{"delta":9,"reason":"r"}"#).await;
                shop.backend.write_as(SchemaVersion::NEWEST);
            }
            assert_eq!(shop.stock("gig").await, (24, 1, 4), "{version} {buyer:?} {first}");
            assert_eq!(ids, vec![void(&shop, second, buyer).await.json()["hold"]["id"].clone(); 3]);
        }
    }
    let (shop, longest) = (shop_at(4).await, "k".repeat(128));
    let id = shop.placed("gig", &format!("\"{longest}\""), ONE).await;
    assert_eq!(shop.place("gig", &longest, ONE).await.json()["id"], id);
}

#[tokio::test]
async fn void_and_receipt_cover_both_spellings_in_every_version() {
    for version in [3, 4] {
        for (placed, requested) in [("\"k\"", "k"), ("k", "\"k\"")] {
            let shop = shop_at(version).await;
            let id = shop.placed("gig", placed, ONE).await;
            shop.backend.write_as(SchemaVersion::NEWEST);
            let path = format!("/v1/receipts/{}?item=gig", path_segment(requested));
            assert_eq!(shop.get(&path).await.json()["hold"]["id"], id);
            assert_eq!(void(&shop, requested, None).await.json()["hold"]["id"], id);
            let results =
                batch(&shop, json!([{"op": "void", "item": "gig", "key": requested}])).await;
            assert_eq!(results[0]["hold"]["id"], id);
            assert_eq!(void(&shop, requested, Some("ann")).await.json()["state"], "voided");
            assert_eq!(shop.place("gig", placed, &one_for(Some("ann"))).await.slug(), "key-voided");
            assert_eq!(shop.place("gig", requested, ONE).await.json()["id"], id);
        }
    }
}

#[tokio::test]
async fn unknown_outcome_advises_a_void_for_placements_only() {
    let shop = shop_at(4).await;
    let id = shop.placed("gig", "k", ONE).await;
    for verb in ["extend", "confirm", "release", "return"] {
        shop.backend.force(Outcome::Unknown);
        let read = shop.post(&format!("/v1/holds/{id}/{verb}"), "pay-9", "{}").await;
        assert_eq!(read.json()["reason"], format!("{verb}-unanswered"));
        assert!(!read.text.contains("void"), "{read:?}");
        assert_eq!(read.text.contains("200, 409 or 410, and refund nothing"), verb == "confirm");
        shop.backend.force(Outcome::Unknown);
        let results = batch(&shop, json!([{"op": verb, "hold": id, "key": "pay-9"}])).await;
        assert_eq!(results[0]["problem"], read.json());
    }
    shop.backend.force(Outcome::Unknown);
    let adjust = shop.post("/v1/items/gig/adjustments", "a", r#"{"delta":1,"reason":"r"}"#).await;
    assert!(adjust.status == 504 && !adjust.text.contains("void"), "{adjust:?}");
    shop.backend.force(Outcome::Unknown);
    assert!(shop.place("gig", "p", ONE).await.text.contains("or void the key"));
}

#[tokio::test]
async fn void_of_a_confirms_key_says_that_the_sale_stands() {
    for version in [3, 4] {
        let shop = shop_at(version).await;
        let id = shop.placed("gig", "order-9", &one_for(Some("ann"))).await;
        shop.post(&format!("/v1/holds/{id}/confirm"), "pay-9", "{}").await;
        for (key, buyer) in [("pay-9", Some("ann")), ("\"pay-9\"", Some("ann")), ("pay-9", None)] {
            let problem = void(&shop, key, buyer).await.json();
            assert_eq!([&problem["reason"], &problem["state"]], ["not-a-placing-key", "sold"]);
            assert_eq!(problem["hold"]["id"], id);
            let operation = json!({"op": "void", "item": "gig", "key": key, "buyer": buyer});
            assert_eq!(batch(&shop, json!([operation])).await[0]["problem"], problem);
        }
        assert_eq!(shop.place("gig", "pay-9", ONE).await.slug(), "key-voided");
        let other = void(&shop, "pay-9", Some("bob")).await;
        assert!(other.status == 200 && other.text.contains("placing keys only"), "{other:?}");
        shop.post("/v1/items/gig/adjustments", "more", r#"{"delta":1,"reason":"r"}"#).await;
        assert_eq!(void(&shop, "more", None).await.json()["reason"], "not-a-placing-key");
        // The index forgets the key together with its receipt.
        shop.backend.pass(10 * 86_400_000);
        assert_eq!(void(&shop, "pay-9", None).await.json()["state"], "voided");
    }
}

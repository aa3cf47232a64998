//! Required buyers, revisions, shortages, the texts of a hold and the list of adjustments.

use holdfast::api::{AdjustmentList, BatchResults};
use serde_json::{Value, json};

use crate::backend::{JSON, Read, Shop};

const ITEM: &str = "/v1/items/gig";
const ADJUSTMENTS: &str = "/v1/items/gig/adjustments";

async fn delete_if(shop: &Shop, tag: &str) -> Read {
    shop.call("DELETE", ITEM, &[("If-Match", tag)], "").await
}

async fn batch(shop: &Shop, operation: Value) -> Value {
    let body = json!({"operations": [operation]}).to_string();
    let read = shop.post("/v1/holds:batch", "k", &body).await;
    serde_json::from_str::<BatchResults>(&read.text).expect("the published type");
    read.json()["results"][0].clone()
}

async fn page(shop: &Shop, query: &str) -> AdjustmentList {
    let read = shop.get(&format!("{ADJUSTMENTS}{query}")).await;
    serde_json::from_str(&read.text).unwrap_or_else(|error| panic!("{error}: {read:?}"))
}

#[tokio::test]
async fn buyer_required_refuses_a_placement_without_a_buyer_and_names_the_field() {
    let shop = Shop::new();
    let item = shop.put("gig", r#"{"total":9,"limit_per_buyer":2,"buyer_required":true}"#).await;
    assert_eq!(item.json()["limit_per_buyer"], 2);
    assert_eq!(item.json()["buyer_required"], true);
    assert_eq!(shop.get("/v1/items").await.json()["items"][0], item.json());
    let refused = shop.place("gig", "a", r#"{"quantity":2}"#).await;
    assert_eq!(refused.status, 422);
    assert_eq!(refused.json()["errors"][0]["field"], "buyer");
    shop.placed("gig", "a", r#"{"quantity":2,"buyer":"ann"}"#).await;
    shop.put("gig", r#"{"limit_per_buyer":null,"buyer_required":false}"#).await;
    shop.placed("gig", "a", r#"{"quantity":2}"#).await;
}

#[tokio::test]
async fn etag_of_a_deleted_item_does_not_match_its_successor() {
    let shop = Shop::selling("gig", 5).await;
    assert_eq!(delete_if(&shop, "\"1\"").await.status, 200);
    assert_eq!(shop.put("gig", r#"{"total":5}"#).await.header("etag"), Some("\"2\""));
    assert_eq!(delete_if(&shop, "\"1\"").await.status, 412);
    assert_eq!(shop.call("PUT", ITEM, &[JSON, ("If-Match", "\"1\"")], "{}").await.status, 412);
    assert_eq!(shop.call("GET", ITEM, &[("If-None-Match", "\"1\"")], "").await.status, 200);
}

#[tokio::test]
async fn shortage_is_retryable_only_if_ending_holds_can_cover_it() {
    let shop = Shop::selling("gig", 100).await;
    let expired = shop.placed("gig", "old", r#"{"quantity":90,"ttl_ms":1}"#).await;
    shop.backend.pass(1);
    let sold = shop.placed("gig", "sold", r#"{"quantity":40}"#).await;
    shop.post(&format!("/v1/holds/{sold}/confirm"), "pay", "{}").await;
    for slug in ["insufficient-stock", "sold-out"] {
        shop.placed("gig", slug, r#"{"quantity":30}"#).await;
        for (quantity, retryable) in [(60, true), (61, false), (1_000, false)] {
            let refused = shop.place("gig", "a", &json!({"quantity": quantity}).to_string()).await;
            assert_eq!(refused.slug(), slug);
            assert_eq!(refused.json()["retryable"], retryable, "{refused:?}");
            let invites = retryable && slug == "insufficient-stock";
            assert_eq!(refused.header("retry-after"), invites.then_some("1"));
            let place = json!({"op": "place", "item": "gig", "key": "a", "quantity": quantity});
            assert_eq!(batch(&shop, place).await["problem"], refused.json());
        }
        let path = format!("/v1/holds/{expired}/confirm");
        let refused = shop.post(&path, "pay", r#"{"reacquire":true}"#).await;
        assert_eq!(refused.json()["retryable"], false, "{refused:?}");
        let confirm = json!({"op": "confirm", "hold": expired, "key": "pay", "reacquire": true});
        assert_eq!(batch(&shop, confirm).await["problem"], refused.json());
    }
}

#[tokio::test]
async fn floor_of_another_region_does_not_make_a_shortage_retryable() {
    let shop = Shop::with_distant_regions();
    let regions = json!({"eu": {"quota": 6, "floor": 4}, "us": {"quota": 4}});
    shop.put("gig", &json!({"total": 10, "regions": regions}).to_string()).await;
    for (quantity, retryable) in [(6, true), (7, false)] {
        let body = json!({"quantity": quantity, "region": "us"}).to_string();
        let refused = shop.place("gig", "a", &body).await;
        assert_eq!(refused.slug(), "insufficient-stock");
        assert_eq!(refused.json()["retryable"], retryable, "{refused:?}");
    }
}

#[tokio::test]
async fn reference_of_a_confirm_is_shown_beside_that_of_the_placement() {
    let shop = Shop::selling("gig", 5).await;
    let id = shop.placed("gig", "a", r#"{"quantity":1,"reference":"cart"}"#).await;
    let path = format!("/v1/holds/{id}");
    let sold = shop.post(&format!("{path}/confirm"), "c", r#"{"reference":"pay"}"#).await.json();
    assert_eq!((&sold["reference"], &sold["confirm_reference"]), (&json!("cart"), &json!("pay")));
    assert_eq!(shop.get(&path).await.json(), sold);
    assert_eq!(shop.get("/v1/holds?item=gig").await.json()["holds"][0], sold);
    assert_eq!(shop.get("/v1/receipts/a?item=gig").await.json()["hold"], sold);
    let confirm = json!({"op": "confirm", "hold": id, "key": "c", "reference": "pay"});
    assert_eq!(batch(&shop, confirm).await["hold"], sold);
    let retry = shop.place("gig", "a", r#"{"quantity":1,"reference":"cart"}"#).await;
    assert_eq!(retry.json()["hold"]["reference"], "cart");
}

#[tokio::test]
async fn hold_without_a_reference_takes_the_confirms_but_not_a_release_reason() {
    let shop = Shop::selling("gig", 5).await;
    let id = shop.placed("gig", "a", r#"{"quantity":1}"#).await;
    let sold = shop.post(&format!("/v1/holds/{id}/confirm"), "c", r#"{"reference":"pay"}"#).await;
    assert_eq!(sold.json()["reference"], "pay");
    let id = shop.placed("gig", "b", r#"{"quantity":1}"#).await;
    let ended = shop.post(&format!("/v1/holds/{id}/release"), "r", r#"{"reason":"left"}"#).await;
    assert_eq!(ended.json()["release_reason"], "left");
    assert_eq!(ended.json().get("reference"), None);
}

#[tokio::test]
async fn adjustments_are_listed_newest_first_with_time_delta_and_reason() {
    let shop = Shop::selling("gig", 10).await;
    shop.post(ADJUSTMENTS, "a", r#"{"delta":5,"reason":"found"}"#).await;
    shop.backend.pass(3 * 86_400_000);
    let headers = [JSON, ("Idempotency-Key", "b"), ("If-Match", "\"2\"")];
    shop.call("POST", ADJUSTMENTS, &headers, r#"{"set_total":12,"reason":"count"}"#).await;
    let expected = json!({"adjustments": [
        {"at": "2026-05-04T09:30:00.000Z", "delta": -3, "set_total": 12, "reason": "count"},
        {"at": "2026-05-01T09:30:00.000Z", "delta": 5, "reason": "found"},
    ]});
    assert_eq!(shop.get(ADJUSTMENTS).await.json(), expected);
    let cursor = page(&shop, "?limit=1").await.next_cursor.expect("a second page");
    let last = page(&shop, &format!("?limit=1&cursor={cursor}")).await;
    assert_eq!((last.adjustments[0].delta, last.next_cursor), (Some(5), None));
    assert_eq!(shop.get(&format!("{ADJUSTMENTS}?cursor=x")).await.status, 400);
    let foreign = shop.call("GET", ADJUSTMENTS, &[("Holdfast-Tenant", "other")], "").await;
    assert_eq!(foreign.status, 404);
}

#[tokio::test]
async fn newest_1000_adjustments_outlive_their_receipts() {
    let shop = Shop::selling("gig", 0).await;
    for delta in 1..=1_005 {
        let body = json!({"delta": delta, "reason": "daily"}).to_string();
        shop.post(ADJUSTMENTS, &format!("k{delta}"), &body).await;
        shop.backend.pass(86_400_000);
    }
    let all = page(&shop, "?limit=1000").await;
    assert_eq!((all.adjustments[999].delta, all.next_cursor), (Some(6), None));
}

//! The names `.` and `..`, which clients resolve in a path: no new thing gets one.

use http::StatusCode;
use serde_json::json;

use crate::backend::{JSON, Read, Shop};

const DOTS: [(&str, &str); 2] = [(".", "%2E"), ("..", "%2E%2E")];
const STOCK: &str = r#"{"total":3}"#;

#[track_caller]
fn assert_refused(answer: &Read, field: &str) {
    assert_eq!(answer.slug(), "validation", "{answer:?}");
    let error = &answer.json()["errors"][0];
    assert_eq!(error["field"], field, "{answer:?}");
    assert!(error["rule"].as_str().is_some_and(|rule| rule.contains("`.` or `..`")), "{answer:?}");
}

#[tokio::test]
async fn new_item_cannot_be_named_with_dots_through_any_door() {
    let shop = Shop::new();
    for (name, in_path) in DOTS {
        assert_refused(&shop.put(in_path, STOCK).await, "item");
        let batch = json!({"items": [{"item": name, "total": 3}]}).to_string();
        let answer = shop.post("/v1/items:batch", "-", &batch).await.json();
        assert_eq!(answer["results"][0]["problem"]["errors"][0]["field"], "item", "{answer}");
    }
    assert_eq!(shop.get("/v1/items").await.json()["items"], json!([]));
    assert_eq!(shop.put("...", STOCK).await.status, StatusCode::CREATED);
}

#[tokio::test]
async fn stored_item_with_such_a_name_sells_and_changes_until_it_is_deleted() {
    let shop = Shop::new();
    for (name, in_path) in DOTS {
        shop.backend.store_item("default", name, 3);
        let changed = shop.put(in_path, r#"{"metadata":{"a":"b"}}"#).await;
        assert_eq!(changed.status, StatusCode::OK, "{changed:?}");
        for spelling in [name, in_path, &in_path.to_lowercase()] {
            assert_eq!(shop.get(&format!("/v1/items/{spelling}")).await.json()["item"], name);
        }
        let hold = shop.placed(in_path, "k", r#"{"quantity":1}"#).await;
        assert_eq!(shop.stock(in_path).await, (2, 1, 0));

        shop.post(&format!("/v1/holds/{hold}/release"), "r", "{}").await;
        let deleted = shop.call("DELETE", &format!("/v1/items/{in_path}"), &[], "").await;
        assert!(deleted.status.is_success(), "{deleted:?}");
        assert_refused(&shop.put(in_path, STOCK).await, "item");
    }
}

#[tokio::test]
async fn new_tenant_cannot_be_named_with_dots() {
    let shop = Shop::new();
    for (name, in_path) in DOTS {
        let headers = [JSON, ("Holdfast-Tenant", name)];
        let token = json!({"name": "t", "tenant": name, "scopes": ["read"]}).to_string();
        let limits = format!("/admin/v1/tenants/{in_path}");
        for (method, path, body) in [
            ("PUT", "/v1/items/mug", STOCK),
            ("PUT", "/v1/webhooks/books", r#"{"url":"http://localhost/"}"#),
            ("PUT", &limits, r#"{"holds":5}"#),
            ("POST", "/admin/v1/tokens", &token),
        ] {
            assert_refused(&shop.call(method, path, &headers, body.to_owned()).await, "tenant");
        }

        shop.backend.store_item(name, "cup", 1);
        let second = shop.call("PUT", "/v1/items/mug", &headers, STOCK).await;
        assert_eq!(second.status, StatusCode::CREATED, "{second:?}");
    }
}

#[tokio::test]
async fn new_webhook_cannot_be_named_with_dots() {
    let shop = Shop::new();
    for (_, in_path) in DOTS {
        let path = format!("/v1/webhooks/{in_path}");
        let answer = shop.call("PUT", &path, &[JSON], r#"{"url":"http://localhost/"}"#).await;
        assert_refused(&answer, "name");
    }
}

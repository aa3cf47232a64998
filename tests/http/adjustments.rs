//! Equal counts, `only_free`, the audit's losses and deficits, alone and in batches.

use holdfast_ledger::SchemaVersion;
use holdfast_server::shard::Outcome;
use serde_json::{Value, json};

use crate::backend::{JSON, Read, Shop};

const BATCH: &str = "/v1/adjustments:batch";

/// Sends one adjustment of the mug, with its `revision` as `If-Match`.
async fn adjust(shop: &Shop, key: &str, mut body: Value) -> Read {
    let revision = body.as_object_mut().and_then(|body| body.remove("revision"));
    let tag = revision.map(|revision| revision.to_string());
    let mut headers = vec![JSON, ("Idempotency-Key", key)];
    headers.extend(tag.as_deref().map(|tag| ("If-Match", tag)));
    shop.call("POST", "/v1/items/mug/adjustments", &headers, body.to_string()).await
}

async fn batch(shop: &Shop, adjustments: Value) -> Value {
    let body = json!({"adjustments": adjustments}).to_string();
    shop.post(BATCH, "-", &body).await.json()["results"].take()
}

fn entry(key: &str, mut body: Value) -> Value {
    (body["item"], body["key"]) = ("mug".into(), key.into());
    body
}

fn count(on_hand: i64, revision: u64) -> Value {
    json!({"on_hand": on_hand, "shipped": 0, "revision": revision})
}

fn delta(units: i64) -> Value {
    json!({"delta": units, "reason": "van"})
}

fn only_free(mut body: Value) -> Value {
    body["only_free"] = true.into();
    body
}

async fn read(shop: &Shop, tail: &str) -> Value {
    shop.get(&format!("/v1/items/mug{tail}")).await.json()
}

async fn allow(shop: &Shop, allowance: i64) {
    let revision = read(shop, "").await["revision"].take();
    let body = json!({"allowance": allowance, "revision": revision});
    assert_eq!(adjust(shop, &format!("a{revision}"), body).await.status, 200);
}

#[tokio::test]
async fn equal_count_fails_an_older_one_and_shares_one_record() {
    let shop = Shop::selling("mug", 10).await;
    for revision in 1..=4 {
        for _ in 0..2 {
            let counted = adjust(&shop, &format!("c{revision}"), count(10, revision)).await;
            assert_eq!(counted.json()["revision"], revision + 1);
        }
        assert_eq!(adjust(&shop, "late", count(12, revision)).await.status, 412);
    }
    let listed = async || read(&shop, "/adjustments").await["adjustments"].as_array().map(Vec::len);
    assert_eq!(listed().await, Some(2));
    // The first count has no delta either, but keeps its receipt.
    assert_eq!(adjust(&shop, "c1", count(10, 1)).await.status, 200);
    assert_eq!(adjust(&shop, "c2", count(10, 2)).await.status, 412);
    adjust(&shop, "d", delta(1)).await;
    adjust(&shop, "c6", count(11, 6)).await;
    assert_eq!(listed().await, Some(4));
}

#[tokio::test]
async fn only_free_takes_neither_promised_units_nor_an_allowance_nor_safety_stock() {
    let shop = Shop::selling("mug", 10).await;
    shop.placed("mug", "h", r#"{"quantity": 3}"#).await;
    for (allowance, free) in [(0, 7), (-2, 5), (50, 7)] {
        allow(&shop, allowance).await;
        let refused = adjust(&shop, "v", only_free(delta(-free - 1))).await;
        assert_eq!(refused.slug(), "stock-committed");
        assert_eq!(refused.json()["available"], free);
    }
    for _ in 0..2 {
        assert_eq!(adjust(&shop, "v", only_free(delta(-7))).await.json()["on_hand"], 3);
    }
    // A replay would claim that a promised unit had been free.
    assert_eq!(adjust(&shop, "loss", delta(-1)).await.json()["short"], 1);
    assert_eq!(adjust(&shop, "loss", only_free(delta(-1))).await.slug(), "idempotency-key-reused");
}

#[tokio::test]
async fn allowances_of_version_6_stay_written_off_and_later_ones_are_not() {
    let shop = Shop::new();
    shop.backend.write_as(SchemaVersion(6));
    shop.put("mug", r#"{"total": 10}"#).await;
    let audit = async || {
        let audit = read(&shop, "/audit").await;
        json!([audit["conserved"], audit["buckets"][0]["received"], audit["written_off"]])
    };
    allow(&shop, 5).await;
    allow(&shop, 0).await;
    assert_eq!(audit().await, json!([true, 15, 5]));
    shop.backend.write_as(SchemaVersion::NEWEST);
    adjust(&shop, "c", count(10, 3)).await;
    for allowance in [50, -2, 0] {
        allow(&shop, allowance).await;
    }
    assert_eq!(audit().await, json!([true, 15, 5]));
    adjust(&shop, "loss", delta(-3)).await;
    assert_eq!(audit().await, json!([true, 15, 8]));
}

#[tokio::test]
async fn batch_answers_each_adjustment_as_the_single_call_does() {
    let cases = [
        ("a", delta(5), 200),
        ("a", delta(5), 200),
        ("a", delta(6), 422),
        ("b", only_free(delta(-16)), 409),
        ("b", only_free(delta(1)), 422),
        ("b", only_free(count(1, 2)), 422),
        ("b", only_free(json!({"set_total": 1, "revision": 2})), 422),
        ("b", json!({"delta": "many", "colour": 1}), 422),
        ("b", json!({"delta": 1, "reason": "r", "region": "moon"}), 404),
        ("b", json!({"delta": -1, "reason": "r", "region": "default"}), 200),
        ("c", json!({"set_total": 9, "revision": 3}), 200),
        ("d", count(8, 3), 412),
        ("d", count(8, 4), 200),
    ];
    let (alone, together) = (Shop::selling("mug", 10).await, Shop::selling("mug", 10).await);
    let entries = cases.iter().map(|(key, body, _)| entry(key, body.clone()));
    let results = batch(&together, entries.collect()).await;
    for (at, (key, body, status)) in cases.into_iter().enumerate() {
        let (single, result) = (adjust(&alone, key, body).await.json(), &results[at]);
        assert_eq!(result["status"], status, "{result}");
        assert_eq!(result[if status == 200 { "item" } else { "problem" }], single);
        assert_eq!(result["replayed"] == true, at == 1);
    }
}

#[tokio::test]
async fn batch_has_a_limit_and_its_own_members_have_rules() {
    let shop = Shop::selling("mug", 0).await;
    for (wrong, status, word) in [
        (json!(7), 422, "object"),
        (json!({"item": "mug", "delta": 1, "reason": "r"}), 400, "`key`"),
        (json!({"key": "k", "delta": 1, "reason": "r"}), 422, "`item`"),
        (entry("k", json!({"allowance": 1})), 428, "`revision`"),
        (entry("k", json!({"allowance": 1, "revision": -1})), 422, "`revision`"),
        (entry("k", json!({"delta": 1, "reason": "r", "revision": 1})), 400, "`revision`"),
    ] {
        let result = batch(&shop, json!([wrong])).await[0].take();
        assert!(result["status"] == status && result.to_string().contains(word), "{result}");
    }
    let many = |count| Value::from_iter((0..count).map(|n| entry(&format!("k{n}"), delta(1))));
    let over = json!({"adjustments": many(1_001)}).to_string();
    assert_eq!(shop.post("/v1/adjustments%3Abatch", "-", &over).await.status, 413);
    assert_eq!(shop.post(BATCH, "-", "{}").await.status, 422);
    assert_eq!(batch(&shop, many(0)).await, json!([]));
    assert_eq!(batch(&shop, many(1_000)).await[999]["item"]["total"], 1_000);
    shop.backend.force(Outcome::Unknown);
    assert_eq!(batch(&shop, many(1)).await[0]["status"], 504);
}

/// Opens with a mug of which 2 were in stock and 5 are paid for, and returns the sale's path.
async fn with_deficit() -> (Shop, String) {
    let shop = Shop::selling("mug", 2).await;
    shop.post("/v1/items/mug/pause", "-", "{}").await;
    let sale = shop.post("/v1/items/mug/sales", "paid", r#"{"quantity": 5}"#).await.json();
    shop.post("/v1/items/mug/resume", "-", "{}").await;
    (shop, format!("/v1/holds/{}", sale["id"].as_str().expect("an id")))
}

async fn figures(shop: &Shop) -> Value {
    let stock = read(shop, "/availability").await;
    json!([stock["total"], stock["available"], stock["short"], stock["on_hand"]])
}

#[tokio::test]
async fn deficit_stays_off_sale_and_fixes_the_item_until_a_delivery_pays_it() {
    let (shop, sale) = with_deficit().await;
    assert_eq!(figures(&shop).await, json!([5, 0, 3, null]));
    shop.post(&format!("{sale}/return"), "r", r#"{"quantity": 1}"#).await;
    assert_eq!(figures(&shop).await, json!([5, 0, 2, null]));
    assert_eq!(adjust(&shop, "v", delta(-1)).await.slug(), "stock-committed");
    let item = adjust(&shop, "d1", delta(1)).await.json();
    assert_eq!([&item["total"], &item["short"]], [5, 1]);
    let set_total = async |item: &Value| {
        adjust(&shop, "t", json!({"set_total": 9, "revision": item["revision"]})).await
    };
    let refused = set_total(&item).await;
    assert!(refused.status == 422 && refused.text.contains("deficit of 2"), "{}", refused.text);
    let rows = r#"{"rows": [{"numbers": [1, 4]}]}"#;
    assert_eq!(shop.call("PUT", "/v1/items/mug/sections/A", &[JSON], rows).await.status, 422);
    let item = adjust(&shop, "d2", delta(3)).await.json();
    assert_eq!(figures(&shop).await, json!([6, 2, null, null]));
    assert_eq!(set_total(&item).await.status, 200);
}

#[tokio::test]
async fn deficit_ends_when_returns_cover_it() {
    let (shop, sale) = with_deficit().await;
    shop.post(&format!("{sale}/return"), "r", r#"{"quantity": 4}"#).await;
    assert_eq!(figures(&shop).await, json!([2, 1, null, null]));
    let total = json!({"set_total": 9, "revision": read(&shop, "").await["revision"]});
    assert_eq!(adjust(&shop, "t", total).await.status, 200);
}

#[tokio::test]
async fn link_pays_a_deficit_and_never_sends_it() {
    let (shop, sale) = with_deficit().await;
    shop.post(&format!("{sale}/return"), "r", r#"{"quantity": 1}"#).await;
    let links = read(&shop, "/links").await;
    assert_eq!([&links["total"], &links["free"]], [2, 0]);
    let raise = async |counter: &str, units: u64| {
        let body = json!({"stock_id": links["stock_id"], counter: units}).to_string();
        shop.call("PUT", "/v1/items/mug/links/0000000000000007", &[JSON], body).await
    };
    assert_eq!(raise("sent", 1).await.slug(), "stock-committed");
    assert_eq!(raise("accepted", 2).await.json()["total"], 4);
    assert_eq!(figures(&shop).await, json!([4, 0, null, null]));
    raise("accepted", 4).await;
    assert_eq!(figures(&shop).await, json!([6, 2, null, null]));
}

/// An unanswered removal of 5 from a shelf of 2 could act after the next delivery.
#[tokio::test]
async fn final_refusal_ends_its_key_at_every_door_and_changes_nothing() {
    let shop = Shop::selling("mug", 2).await;
    shop.put("cup", r#"{"total": 0}"#).await;
    let send = async |door: &str, key: &str, is_final: bool| {
        let alone = json!({"delta": -5, "reason": "van", "final": is_final});
        let changes = json!([{"item": "cup", "delta": 5}, {"item": "mug", "delta": -5}]);
        let joint = json!({"changes": changes, "reason": "van", "final": is_final}).to_string();
        let answer = match door {
            "single" => adjust(&shop, key, alone).await.json(),
            "batch" => batch(&shop, json!([entry(key, alone)])).await[0]["problem"].take(),
            _ => shop.post("/v1/adjustments", key, &joint).await.json(),
        };
        json!([answer["type"], answer["final"]])
    };
    let state = async || [read(&shop, "").await, read(&shop, "/adjustments").await];
    let (doors, before) = (["single", "batch", "joint"], state().await);
    let refused = |is_final: Option<bool>| json!(["/problems/stock-committed", is_final]);
    for door in doors {
        assert_eq!(send(door, door, false).await, refused(None));
        assert_eq!(send(door, door, true).await, refused(Some(true)));
    }
    assert_eq!(state().await, before);
    adjust(&shop, "delivery", delta(20)).await;
    for (door, is_final) in doors.into_iter().flat_map(|door| [(door, true), (door, false)]) {
        for key in doors {
            assert_eq!(send(door, key, is_final).await, refused(Some(true)), "{door} {key}");
        }
        assert_eq!(send(door, &format!("new-{door}"), is_final).await, json!([null, null]));
    }
    assert_eq!(adjust(&shop, "single", count(9, 5)).await.json()["final"], true);
    assert_eq!(read(&shop, "").await["total"], 7);
}

#[tokio::test]
async fn deficit_stays_off_sale_in_a_new_local_region() {
    let (shop, sale) = with_deficit().await;
    let regions = r#"{"regions": {"default": {"quota": 5}, "eu": {"quota": 0}}}"#;
    let layout =
        shop.call("PUT", "/v1/items/mug/layout", &[JSON, ("If-Match", "*")], regions).await;
    assert_eq!(layout.status, 200, "{layout:?}");
    shop.post(&format!("{sale}/return"), "r", r#"{"quantity": 3}"#).await;
    let european = r#"{"quantity": 1, "region": "eu"}"#;
    assert_eq!(shop.place("mug", "k", european).await.slug(), "sold-out");
    adjust(&shop, "d", delta(1)).await;
    shop.placed("mug", "k", european).await;
}

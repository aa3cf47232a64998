//! `/v1/items:batch`: many definitions in one request, and many items with their other reads.

use serde_json::{Value, json};

use crate::backend::Shop;

const BATCH: &str = "/v1/items:batch";

async fn define(shop: &Shop, items: Value) -> Vec<Value> {
    let answer = shop.post(BATCH, "-", &json!({"items": items}).to_string()).await;
    answer.json()["results"].as_array().expect("a list of results").clone()
}

fn names(page: &Value) -> Vec<&str> {
    let items = page["items"].as_array().expect("a list").iter();
    items.map(|reading| reading["item"]["item"].as_str().expect("a name")).collect()
}

fn without_time(mut result: Value) -> Value {
    result.as_object_mut().map(|members| members.remove("as_of"));
    result
}

#[tokio::test]
async fn each_definition_gets_the_result_of_its_single_call() {
    let shop = Shop::selling("mug", 10).await;
    shop.put("cap", r#"{"total": 3}"#).await;
    shop.put("hat", r#"{"total": 3}"#).await;
    let results = define(
        &shop,
        json!([
            {"item": "pin", "total": 5},
            {"item": "mug", "revision": 1, "limit_per_buyer": 2},
            {"item": "cap", "revision": 7, "limit_per_buyer": 2},
            {"item": "hat", "total": 4},
            {"item": "jug", "total": -1},
            {"total": 1},
        ]),
    )
    .await;
    let statuses = Vec::from_iter(results.iter().map(|result| &result["status"]));
    assert_eq!(statuses, [201, 200, 412, 409, 422, 422]);
    assert_eq!(results[1]["item"], shop.get("/v1/items/mug").await.json());
    assert_eq!(results[1]["item"]["limit_per_buyer"], 2);
    assert_eq!(shop.get("/v1/items/cap").await.json()["limit_per_buyer"], Value::Null);
    assert_eq!([shop.stock("pin").await.0, shop.stock("hat").await.0], [5, 3]);

    let too_many = json!({"items": vec![json!({"item": "x", "total": 1}); 1_001]});
    assert_eq!(shop.post(BATCH, "-", &too_many.to_string()).await.status, 413);
    assert_eq!(shop.get("/v1/items/x").await.status, 404);
}

#[tokio::test]
async fn each_reading_equals_its_single_call() {
    let shop = Shop::selling("mug", 10).await;
    shop.put("set", r#"{"total": 50, "includes": [{"item": "mug", "quantity": 2}]}"#).await;
    shop.placed("mug", "k", r#"{"quantity": 3}"#).await;
    shop.post("/v1/items/mug/adjustments", "van", r#"{"delta": 4, "reason": "van"}"#).await;
    let query = "availability=true&adjustments=true&links=true&audit=true";
    let page = shop.get(&format!("{BATCH}?{query}")).await.json();
    assert_eq!(names(&page), ["mug", "set"]);
    for (at, item) in ["mug", "set"].into_iter().enumerate() {
        let reading = &page["items"][at];
        assert_eq!(reading["item"], shop.get(&format!("/v1/items/{item}")).await.json());
        assert_eq!(reading["links"], json!([]));
        for read in ["availability", "adjustments", "audit"] {
            let single = shop.get(&format!("/v1/items/{item}/{read}")).await.json();
            assert_eq!(without_time(reading[read].clone()), without_time(single), "{item} {read}");
        }
    }
    assert_eq!(page["items"][1]["availability"]["available"], 5);
    let plain = shop.get(BATCH).await.json();
    assert_eq!(plain["items"][0].as_object().map(|members| members.len()), Some(1));
}

#[tokio::test]
async fn pages_follow_the_names_and_omit_unknown_ones() {
    let shop = Shop::new();
    define(&shop, ["a", "b", "c", "d+e"].map(|item| json!({"item": item, "total": 1})).into())
        .await;
    let page = async |query: &str| shop.get(&format!("{BATCH}?{query}")).await.json();
    let first = page("limit=3").await;
    assert_eq!((names(&first), &first["next_cursor"]), (vec!["a", "b", "c"], &json!("c")));
    let last = page("limit=3&cursor=c").await;
    assert_eq!((names(&last), &last["next_cursor"]), (vec!["d+e"], &Value::Null));
    assert_eq!(names(&page("item=d%2Be&item=gone&item=a&item=a").await), ["a", "d+e"]);
    assert_eq!(names(&page("item=c&item=a&cursor=a").await), ["c"]);
    assert_eq!(shop.get(&format!("{BATCH}?{}", "item=a&".repeat(101))).await.status, 400);
}

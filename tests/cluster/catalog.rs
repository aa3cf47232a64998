//! The catalogue. `drills/sales_history.rs` has the history across restarts.

use serde_json::{Value, json};

use crate::access::{call, run};
use crate::harness::{Fleet, Plan};

/// Places a hold on node 1 and confirms it. Returns its id.
pub(crate) async fn sell(fleet: &Fleet, item: &str, order: Value) -> String {
    let hold = fleet.place(1, item, &format!("k{}", rand::random::<u64>()), &order).await;
    let id = hold.text_of("id");
    let sold = fleet.confirm(1, id, "pay").await;
    assert_eq!(sold.status, 200, "{}", sold.text);
    id.to_owned()
}

/// Reports the units on the shelf of an item that has shipped none.
pub(crate) async fn count(fleet: &Fleet, item: &str, on_hand: u64, reason: &str) {
    let stock = fleet.read(1, &format!("/v1/items/{item}/availability?consistency=leader")).await;
    let count = call("", &format!("POST /v1/items/{item}/adjustments")).key("count");
    let count = count.header("If-Match", &format!("\"{}\"", stock.number_of("revision")));
    count
        .json(json!({"on_hand": on_hand, "shipped": 0, "reason": reason}))
        .gets(200, fleet, 1)
        .await;
}

/// Creates the items `sku-0000` and so on, with ten units each.
pub(crate) fn import(fleet: &Fleet, items: usize) {
    let rows: Vec<String> = (0..items).map(|number| format!("sku-{number:04},10")).collect();
    let file = fleet.dir().join("items.csv");
    std::fs::write(&file, format!("item,total\n{}\n", rows.join("\n"))).expect("written");
    run(fleet, &format!("item import {}", file.display()));
}

fn names(catalog: &Value) -> Vec<&str> {
    let items = catalog["items"].as_array().expect("a page");
    items.iter().filter_map(|item| item["stock"]["item"].as_str()).collect()
}

pub(crate) fn sum(steps: &Value) -> u64 {
    steps.as_array().expect("steps").iter().filter_map(Value::as_u64).sum()
}

#[tokio::test]
async fn catalogue_sums_and_filters_all_items_of_its_tenant_only() {
    let fleet = Fleet::start(Plan::new(1, 2).by_item()).await;
    import(&fleet, 1100);
    fleet.put_item("spread", &json!({"total": 100, "buckets": 2})).await;
    fleet.put_item("set", &json!({"total": 50, "includes": [{"item": "sku-1099"}]})).await;
    for (item, quantity) in [("sku-1099", 10), ("sku-0700", 7), ("sku-0003", 4), ("spread", 1)] {
        sell(&fleet, item, json!({"quantity": quantity})).await;
    }
    count(&fleet, "sku-0003", 1, "lost").await;
    fleet.place(1, "sku-0900", "k", &json!({"quantity": 2})).await;
    call("", "POST /v1/items/sku-0500/pause").gets(200, &fleet, 1).await;
    let theirs = |line| call("", line).header("Holdfast-Tenant", "other");
    theirs("PUT /v1/items/theirs").json(json!({"total": 7})).gets(201, &fleet, 1).await;

    let read = async |query: &str| fleet.read(1, &format!("/v1/catalog?{query}")).await.body;
    let all = read("order=rate&limit=5").await;
    let items = json!({"all": 1102, "sold_out": 3, "low": 1, "short": 1, "paused": 1,
        "deficit": 1});
    let totals = json!({"items": items, "available": 11_070, "held": 2, "sold": 22, "short": 3,
        "sold_last_minute": 22});
    assert_eq!(all["totals"], totals);
    assert_eq!(names(&all), ["sku-1099", "sku-0700", "sku-0003", "spread", "sku-0900"]);
    let rates = ["sold_last_minute", "sold_last_hour"].map(|rate| &all["items"][1][rate]);
    assert_eq!(rates, [7, 7]);
    for (query, expected) in [
        ("filter=sold-out", vec!["set", "sku-0003", "sku-1099"]),
        ("filter=low", vec!["sku-0700"]),
        ("filter=low&low=8", vec!["sku-0700", "sku-0900"]),
        ("filter=short", vec!["sku-0003"]),
        ("filter=deficit", vec!["sku-0003"]),
        ("filter=paused", vec!["sku-0500"]),
        ("limit=2&offset=1", vec!["sku-0000", "sku-0001"]),
        ("offset=999", vec!["sku-0998"]),
        ("prefix=sku-109&order=rate&limit=2", vec!["sku-1099", "sku-1090"]),
        ("prefix=theirs", vec![]),
    ] {
        assert_eq!(names(&read(query).await), expected, "{query}");
    }
    let some = read("prefix=sku-10").await;
    assert_eq!([&some["matches"]["all"], &some["totals"]["items"]["all"]], [100, 1102]);
    for query in ["filter=x", "order=busy", "offset=1000", "low=0", "limit=1001", "prefix="] {
        assert_eq!(read(query).await["status"], 400, "{query}");
    }

    let other = theirs("GET /v1/catalog").gets(200, &fleet, 1).await.body;
    assert_eq!((names(&other), &other["totals"]["available"]), (vec!["theirs"], &json!(7)));
    let history = theirs("GET /v1/sales-history").gets(200, &fleet, 1).await.body;
    assert_eq!(sum(&history["minutes"]), 0);
    theirs("GET /v1/sales-history?item=spread").gets(404, &fleet, 1).await;
}

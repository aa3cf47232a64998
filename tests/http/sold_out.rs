//! The sold-out list of a large shop: short steps, one walk for all callers, and a bounded age.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use holdfast_server::shard::Outcome;
use serde_json::{Value, json};

use crate::backend::Shop;

const ITEMS: u64 = 1_300;
/// The steps of one walk, with 256 names in each.
const STEPS: u64 = ITEMS.div_ceil(256);

fn name(number: u64) -> String {
    format!("sku-{number:04}")
}

/// Returns a shop in which every fifth item is sold out.
async fn shop_of(items: u64) -> Shop {
    let shop = Shop::new();
    for number in 0..items {
        let made = shop.put(&name(number), &json!({"total": number % 5}).to_string()).await;
        assert_eq!(made.status, 201, "{made:?}");
    }
    shop
}

fn names(page: &Value) -> Vec<String> {
    let entries = page["items"].as_array().expect("a page").iter();
    entries.map(|entry| entry["item"].as_str().expect("a name").to_owned()).collect()
}

/// Follows the cursors through pages of 100.
async fn all_names(shop: &Shop) -> Vec<String> {
    let (mut all, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = shop.get(&format!("/v1/sold-out?limit=100{cursor}")).await.json();
        all.extend(names(&page));
        let Some(next) = page["next_cursor"].as_str() else { return all };
        cursor = format!("&cursor={next}");
    }
}

/// Each call walked through all items in one hold of the shard's lock.
#[tokio::test]
async fn callers_and_pages_share_one_walk_of_short_steps() {
    let shop = shop_of(ITEMS).await;
    let (before, began) = (shop.backend.replica_reads(), Instant::now());
    let lists = join_all((0..10).map(|_| shop.get("/v1/sold-out"))).await;
    assert_eq!(shop.backend.replica_reads() - before, STEPS);
    let expected = Vec::from_iter((0..ITEMS).step_by(5).map(name));
    for list in &lists {
        assert_eq!(names(&list.json()), expected);
        assert_eq!(list.header("etag"), lists[0].header("etag"));
    }
    assert_eq!(all_names(&shop).await, expected);
    let walks_max = 1 + began.elapsed().as_secs();
    assert!(shop.backend.replica_reads() - before <= walks_max * STEPS);
}

#[tokio::test]
async fn shared_list_is_a_tenants_own_and_shows_a_change_after_a_second() {
    let shop = shop_of(ITEMS).await;
    assert!(!all_names(&shop).await.contains(&name(1)));
    let other = shop.call("GET", "/v1/sold-out", &[("Holdfast-Tenant", "other")], "").await;
    assert_eq!(other.json()["items"], json!([]));
    shop.placed(&name(1), "k", r#"{"quantity":1}"#).await;
    let changed = Instant::now();
    loop {
        let age = changed.elapsed();
        if all_names(&shop).await.contains(&name(1)) {
            return;
        }
        assert!(age < Duration::from_secs(1), "the list is stale after {age:?}");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn each_region_has_its_own_shared_list_and_tag() {
    let shop = shop_of(ITEMS).await;
    let only_europe = json!({"total": 5, "regions": {"eu": {"quota": 5}}});
    assert_eq!(shop.put("cam", &only_europe.to_string()).await.status, 201);
    let all = shop.get("/v1/sold-out").await;
    let us = shop.get("/v1/sold-out?region=us").await;
    let eu = shop.get("/v1/sold-out?region=eu").await;
    assert_eq!(names(&eu.json()), names(&all.json()));
    assert_eq!(names(&us.json()), [vec!["cam".to_owned()], names(&all.json())].concat());
    assert_ne!(us.header("etag"), eu.header("etag"));
}

#[tokio::test]
async fn list_of_a_thousand_items_shows_a_change_at_once() {
    let shop = shop_of(1_000).await;
    assert!(!all_names(&shop).await.contains(&name(1)));
    shop.placed(&name(1), "k", r#"{"quantity":1}"#).await;
    assert!(all_names(&shop).await.contains(&name(1)));
}

#[tokio::test]
async fn node_that_offers_no_replica_answers_by_a_query() {
    let shop = shop_of(600).await;
    let walked = all_names(&shop).await;
    shop.backend.hide_replica();
    assert_eq!((walked.len(), all_names(&shop).await), (120, walked));
    assert_eq!(shop.get("/v1/sold-out?region=us").await.slug(), "not-implemented");
    shop.backend.force(Outcome::Unknown);
    assert_eq!(shop.get("/v1/sold-out").await.slug(), "deadline-passed");
}

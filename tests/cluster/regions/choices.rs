//! The plainest item with regions keeps its limit and its floors.

use serde_json::{Value, json};

use super::{ann_orders, lines_in, markets, plain_markets};
use crate::access::BATCH;
use crate::changes::choices::{asks_for, put};
use crate::changes::clerk::{Clerk, has, says, units};
use crate::orders::with;

fn shards_of(item: &Value) -> usize {
    let buckets = item["layout"]["buckets"].as_array().expect("a layout");
    let mut shards = Vec::from_iter(buckets.iter().map(|bucket| bucket["shard"].as_u64()));
    shards.sort_unstable();
    shards.dedup();
    shards.len()
}

fn far(rules: Value) -> Value {
    with(markets([(10, 5), (10, 5)]), rules)
}

pub(super) async fn new_regions_are_local_unless_the_item_says_otherwise(shop: Clerk<'_>) {
    let near = shop.define("near", plain_markets([(10, 5), (10, 5)])).await;
    assert_eq!((&near["local_regions"], shards_of(&near)), (&json!(true), 1));
    assert_eq!(shards_of(&shop.define("far", far(json!({}))).await), 2);
    // The request that has created an item stays valid without the setting.
    assert_eq!(shards_of(&shop.define("far", plain_markets([(10, 5), (10, 5)])).await), 2);

    for (item, rules, shards) in
        [("cap", json!({}), 1), ("hat", json!({"local_regions": false}), 2)]
    {
        shop.define(item, with(json!({"total": 9}), rules)).await;
        let regions = json!({"default": {"quota": 5}, "us": {"quota": 4}});
        says(shop.set_regions(item, regions).await, "20");
        assert_eq!(shards_of(&shop.read(&format!("/v1/items/{item}")).await), shards);
    }
}

pub(super) async fn local_regions_have_one_limit_through_every_door(shop: Clerk<'_>) {
    shop.define("cam", with(plain_markets([(10, 0), (10, 0)]), json!({"limit_per_buyer": 2})))
        .await;
    shop.define("kit", with(plain_markets([(9, 0), (9, 0)]), json!({"includes": units("cam")})))
        .await;
    says(shop.order("three", ann_orders("cam@eu=2 cam@us")).await, "409 buyer-limit");
    let order = shop.sell_in("two", "cam@eu=2").await;
    for is_collapsed in [false, true] {
        if is_collapsed {
            shop.grant("POST /v1/items/cam/collapse", json!({})).await;
        }
        for lines in ["cam@us", "kit@us"] {
            says(shop.order("more", ann_orders(lines)).await, "409 buyer-limit");
        }
        shop.fails(&order, "change", json!({"lines": lines_in("cam@us")}), "409 buyer-limit").await;
        let place = json!({"op": "place", "item": "cam", "buyer": "ann", "region": "us"});
        let hold = |key| with(place.clone(), json!({"key": key, "quantity": 1}));
        let run = json!({"operations": [hold("a"), hold("b"), hold("c")]});
        says(shop.send(BATCH, "-", run).await, "409 buyer-limit");

        let unit = json!({"hold": order["lines"][0]["id"], "quantity": 1});
        shop.does(&order, "change", json!({"returns": [unit], "lines": lines_in("cam@us")})).await;
        shop.has_sold("cam=2").await;
    }
}

pub(super) async fn limit_on_several_shards_must_count_by_region(shop: Clerk<'_>) {
    let limit = || json!({"limit_per_buyer": 1});
    asks_for(put(shop, "cam", far(limit())).await, "limit-per-region");
    shop.define("cam", far(json!({}))).await;
    asks_for(put(shop, "cam", limit()).await, "limit-per-region");
    let item = shop.define("cam", with(limit(), json!({"limit_per_region": true}))).await;
    has(&item, json!({"limit_per_region": true}));
    let undone = with(limit(), json!({"limit_per_region": false}));
    asks_for(put(shop, "cam", undone).await, "limit-per-region");

    shop.define("cap", with(limit(), json!({"total": 9, "local_regions": false}))).await;
    let regions = json!({"default": {"quota": 5}, "us": {"quota": 4}});
    asks_for(shop.set_regions("cap", regions).await, "limit-per-region");
}

pub(super) async fn line_names_its_region_unless_the_item_has_a_default(shop: Clerk<'_>) {
    shop.stock("cap=9").await;
    shop.define("near", plain_markets([(10, 5), (10, 5)])).await;
    shop.define("far", far(json!({}))).await;
    for item in ["near", "far"] {
        let refused =
            asks_for(shop.order(item, ann_orders(&format!("cap {item}"))).await, "region");
        has(&refused, json!({"line": 1, "item": item}));
        asks_for(shop.take(item, "single", json!({"buyer": "ann"})).await, "region");
        // The key is unused.
        says(shop.order(item, ann_orders(&format!("cap {item}@eu"))).await, "201");
    }
    let order = shop.sell("paid", "cap").await;
    asks_for(shop.act(&order, "change", "add", json!({"lines": units("near")})).await, "region");
    says(shop.act(&order, "change", "add", json!({"lines": lines_in("near@us")})).await, "200");

    let regions = json!({"default": {"quota": 5}, "us": {"quota": 4}});
    shop.define("mug", json!({"total": 9, "regions": regions})).await;
    shop.define("pen", json!({"total": 9, "regions": {"eu": {"quota": 9}}})).await;
    shop.sell("plain", "mug pen").await;
}

pub(super) async fn bundle_takes_no_part_from_the_floor_of_another_region(shop: Clerk<'_>) {
    shop.define("near", plain_markets([(10, 5), (10, 5)])).await;
    shop.define("far", far(json!({}))).await;
    let bundle_of = |part| json!({"includes": units(part)});
    shop.define("plain", with(json!({"total": 9}), bundle_of("near"))).await;
    shop.define("kit", with(plain_markets([(9, 0), (9, 0)]), bundle_of("far"))).await;
    for lines in ["plain", "kit@us"] {
        asks_for(shop.order(lines, ann_orders(lines)).await, "part-region");
    }
    asks_for(shop.take("plain", "single", json!({"buyer": "ann"})).await, "part-region");
    says(shop.order("at-home", ann_orders("kit@eu")).await, "201");
    says(shop.set_regions("near", json!({"eu": {"floor": 0}, "us": {}})).await, "200");
    says(shop.order("plain", ann_orders("plain")).await, "201");
}

pub(super) async fn floor_is_protected_when_its_call_returns(shop: Clerk<'_>) {
    let in_europe = |units: u64| json!({"buyer": "ann", "region": "eu", "quantity": units});
    for round in 0..4 {
        let item = &format!("cam-{round}");
        shop.define(item, markets([(10, 0), (30, 20)])).await;
        says(shop.take(item, "new", in_europe(21)).await, "409");

        let regions = json!({"eu": {"quota": 2}, "us": {"quota": 38, "floor": 38}});
        let layout = says(shop.set_regions(item, regions).await, "200");
        has(&layout["regions"]["us"], json!({"available": 38}));
        says(shop.take(item, "raised", in_europe(3)).await, "409");
    }
}

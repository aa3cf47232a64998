//! Bundles whose parts have local regions.

use serde_json::{Value, json};

use super::{ann_orders, lines_in};
use crate::changes::clerk::{Clerk, has, says, units};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::orders::{each, with};

/// Defines `cam`, whose units are all in floors, and `kit` of one camera and one `bag`.
async fn define_kit(shop: Clerk<'_>, cameras_each: u64) {
    shop.stock("bag=99").await;
    shop.define_local("cam", [(cameras_each, cameras_each); 2], json!({})).await;
    shop.define_local("kit", [(40, 0), (40, 0)], json!({"includes": units("cam bag")})).await;
}

/// Returns the regions of the cameras among the lines of an order or a cart.
fn regions_of_cameras(order: &Value) -> Value {
    let lines = order["lines"].as_array().expect("lines").iter();
    lines.filter(|line| line["item"] == "cam").map(|line| line["region"].clone()).collect()
}

async fn sold_cameras(shop: Clerk<'_>) -> Value {
    each(&shop.read("/v1/items/cam/layout").await["buckets"], "sold")
}

/// American kits took Europe's whole floor, and were then sold out beside America's cameras.
pub(super) async fn part_takes_the_region_of_its_line_through_every_door(shop: Clerk<'_>) {
    define_kit(shop, 6).await;
    let held = says(shop.order("o1", ann_orders("kit@us")).await, "201");
    assert_eq!(each(&held["lines"], "region"), json!(["us", "us", "default"]));
    let edit = with(ann_orders("kit@us=2"), json!({"replaces": held["id"]}));
    let paid = shop.does(&says(shop.order("o2", edit).await, "201"), "confirm", json!({})).await;
    let changed = shop.does(&paid, "change", json!({"lines": lines_in("kit@us")})).await;
    assert_eq!(regions_of_cameras(&changed), json!(["us", "us"]));
    let one_back = json!({"hold": paid["lines"][0]["id"], "quantity": 1});
    let exchange = with(ann_orders("kit@us=2"), json!({"returns": one_back, "confirm": true}));
    says(shop.order("o3", exchange).await, "20");

    let single = json!({"buyer": "ann", "region": "us", "quantity": 1});
    let hold = shop.grant("POST /v1/items/kit/holds", single).await;
    shop.does(&hold, "confirm", json!({})).await;
    let kit_in_cart = json!({"buyer": "ann", "quantity": 1, "lines": lines_in("kit@us")});
    let cart = shop.grant("POST /v1/items/bag/holds", kit_in_cart).await;
    shop.does(&cart, "confirm", json!({})).await;
    shop.audit_shows("cam", "/buckets/1/sold", 6).await;

    let refused = says(shop.order("o4", ann_orders("kit@us")).await, "409 sold-out");
    has(&refused, json!({"item": "cam", "retryable": false}));
    shop.sell_in("o5", "kit@eu=6").await;
    assert_eq!(sold_cameras(shop).await, json!([6, 6]));
}

pub(super) async fn late_and_recorded_payments_take_the_region(shop: Clerk<'_>) {
    define_kit(shop, 6).await;
    let brief = with(ann_orders("kit@us"), json!({"ttl_ms": 1}));
    let late = says(shop.order("late", brief.clone()).await, "201");
    says(shop.order("renewed", brief.clone()).await, "201");
    shop.audit_shows("cam", "/held", 0).await;
    shop.does(&late, "confirm", json!({"reacquire": true})).await;
    let renewed = says(shop.order("renewed", with(brief, json!({"reacquire": true}))).await, "20");
    shop.does(&renewed, "confirm", json!({"reacquire": true})).await;

    for item in ["kit", "cam", "bag"] {
        shop.grant(&format!("POST /v1/items/{item}/pause"), json!({})).await;
    }
    let single = json!({"buyer": "ann", "region": "us", "quantity": 1});
    for _ in 0..2 {
        says(shop.send("POST /v1/sales", "lost", ann_orders("kit@us")).await, "20");
        says(shop.send("POST /v1/items/kit/sales", "alone", single.clone()).await, "20");
    }
    shop.audit_shows("cam", "/buckets/1/sold", 4).await;
    assert_eq!(sold_cameras(shop).await, json!([0, 4]));
}

/// The kit was listed as sold out once Europe had no cameras.
pub(super) async fn stock_of_a_bundle_counts_the_floors_that_it_can_sell(shop: Clerk<'_>) {
    define_kit(shop, 3).await;
    shop.define("plain", json!({"total": 9, "includes": units("cam")})).await;
    shop.sell_in("o1", "kit@eu=3").await;
    has(&shop.figures("kit").await, json!({"available": 3, "state": "on-sale"}));
    has(&shop.figures("plain").await, json!({"available": 0, "state": "sold-out"}));
    wait_for("the node's replica has the sale", SOON, async || {
        let rows = shop.grant("GET /v1/stock?includes=cam", Value::Null).await;
        let is_current = each(&rows["items"], "available") == json!([3, 0]);
        if is_current { Ok(()) } else { Err(rows.to_string()) }
    })
    .await;
}

pub(super) async fn limit_of_a_part_counts_in_each_region_also_after_its_collapse(shop: Clerk<'_>) {
    define_kit(shop, 6).await;
    shop.define("cam", json!({"limit_per_buyer": 1, "limit_per_region": true})).await;
    shop.sell_in("o1", "kit@us").await;
    shop.collapse("cam").await;
    says(shop.order("o2", ann_orders("kit@us")).await, "409 buyer-limit");
    assert_eq!(regions_of_cameras(&shop.sell_in("o3", "kit@eu").await), json!(["eu"]));
}

#[tokio::test]
#[cfg(feature = "drills")]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn orders_from_before_a_migration_keep_their_parts() {
    let mut fleet = crate::released::migration::start_at(10, Plan::new(1, 2)).await;
    let shop = Clerk::of(&fleet, "default");
    define_kit(shop, 6).await;
    let held = says(shop.order("held", ann_orders("kit@us")).await, "201");
    assert_eq!(regions_of_cameras(&held), json!(["eu"]));
    shop.sell_in("sold", "kit@us").await;
    let brief = with(ann_orders("kit@us"), json!({"ttl_ms": 1}));
    let expired = says(shop.order("expired", brief).await, "201");
    shop.audit_shows("cam", "/held", 1).await;

    crate::released::migration::migrate(&mut fleet).await;
    let shop = Clerk::of(&fleet, "default");
    assert_eq!(regions_of_cameras(&shop.sell_in("new", "kit@us").await), json!(["us"]));
    let retried = says(shop.order("held", ann_orders("kit@us")).await, "20");
    assert_eq!(each(&retried["lines"], "id"), each(&held["lines"], "id"));
    shop.does(&held, "confirm", json!({})).await;
    shop.does(&expired, "confirm", json!({"reacquire": true})).await;
    for key in ["held", "sold", "expired"] {
        says(shop.send("POST /v1/sales", key, ann_orders("kit@us")).await, "200");
    }
    assert_eq!(sold_cameras(shop).await, json!([3, 1]));
}

#[tokio::test]
async fn part_on_another_shard_than_its_order_takes_the_region() {
    let fleet = Fleet::start(Plan::new(1, 4).by_item()).await;
    let shop = Clerk::of(&fleet, "default");
    define_kit(shop, 2).await;
    let mut homes = std::collections::BTreeSet::new();
    for item in ["kit", "cam", "bag"] {
        homes
            .insert(shop.read(&format!("/v1/items/{item}")).await["layout"]["home_shard"].as_u64());
    }
    assert!(homes.len() > 1, "the order must take the steps");
    assert_eq!(regions_of_cameras(&shop.sell_in("o1", "kit@us=2").await), json!(["us"]));
    says(shop.order("o2", ann_orders("kit@us")).await, "409 sold-out");
    shop.sell_in("o3", "kit@eu=2").await;
}

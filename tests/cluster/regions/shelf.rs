//! Local regions as one shelf: its counts, its shortage, and the units that come back to it.

use serde_json::json;

use super::{ann_orders, lines_in, markets};
use crate::changes::clerk::{Clerk, has, says};
use crate::harness::{SOON, wait_for};
use crate::homes::Till;
use crate::orders::{each, with};

/// Defines `cam` with the regions `eu`, `uk` and `us`, each from its quota and its floor.
async fn define_three(shop: Clerk<'_>, plans: [(u64, u64); 3]) {
    let total: u64 = plans.iter().map(|(quota, _)| quota).sum();
    let [eu, uk, us] = plans.map(|(quota, floor)| json!({"quota": quota, "floor": floor}));
    let regions = json!({"eu": eu, "uk": uk, "us": us});
    shop.define("cam", json!({"total": total, "regions": regions, "local_regions": true})).await;
}

async fn floors_of(shop: Clerk<'_>) -> Vec<u64> {
    let item = shop.read("/v1/items/cam").await;
    let regions = item["regions"].as_object().expect("regions").values();
    regions.map(|region| region["floor"].as_u64().unwrap_or(0)).collect()
}

/// The count was refused, and three cancellations then sold the missing units again.
pub(super) async fn cancellations_cover_a_counted_shortage_first(shop: Clerk<'_>) {
    shop.define_local("cam", [(10, 5), (10, 5)], json!({})).await;
    shop.sell_in("first", "cam@eu=7 cam@us=7").await;
    let mut late = Vec::new();
    for (number, region) in ["eu", "us", "us", "eu"].into_iter().enumerate() {
        late.push(shop.sell_in(&format!("o{number}"), &format!("cam@{region}")).await);
    }
    has(&says(shop.count("cam", 15).await, "200"), json!({"on_hand": 15, "short": 3}));
    for order in &late[..3] {
        shop.does(order, "return", json!({})).await;
        for lines in ["cam@eu", "cam@us"] {
            says(shop.order("vain", ann_orders(lines)).await, "409 sold-out");
        }
    }
    has(&shop.figures("cam").await, json!({"available": 0, "short": 0}));
    shop.does(&late[3], "return", json!({})).await;
    shop.sell_in("last", "cam@us").await;
    assert_eq!(floors_of(shop).await, [5, 5]);

    let loss = json!({"delta": -2, "reason": "broken"});
    shop.grant("POST /v1/items/cam/adjustments", loss).await;
    has(&shop.figures("cam").await, json!({"on_hand": 13, "short": 2}));
}

pub(super) async fn item_that_was_counted_gets_regions_and_pre_orders(shop: Clerk<'_>) {
    shop.define("cam", json!({"total": 9, "local_regions": true})).await;
    says(shop.count("cam", 8).await, "200");
    let regions =
        with(markets([(3, 1), (3, 1)])["regions"].take(), json!({"default": {"quota": 2}}));
    says(shop.set_regions("cam", regions).await, "200");
    shop.sell_in("o1", "cam@us=7").await;
    says(shop.order("o2", ann_orders("cam@us")).await, "409 sold-out");

    let revision = shop.read("/v1/items/cam").await["revision"].to_string();
    let allow = Till::of(shop.fleet, shop.tenant)
        .call("POST /v1/items/cam/adjustments")
        .key("allow")
        .header("If-Match", &revision)
        .json(json!({"allowance": 4, "reason": "next ship"}));
    says(Box::pin(allow.to(shop.fleet, shop.node)).await, "200");
    shop.sell_in("o3", "cam@us=4").await;
    says(shop.order("o4", ann_orders("cam@us")).await, "409 sold-out");
    shop.sell_in("o5", "cam@eu").await;
    has(&shop.figures("cam").await, json!({"on_hand": 8, "sold": 12, "available": 0}));
}

/// Both were refused on the verdict that the first refusal had cached.
pub(super) async fn late_payment_and_paid_change_get_a_unit_just_after_a_refusal(shop: Clerk<'_>) {
    shop.stock("cap=1").await;
    shop.define_local("cam", [(1, 0), (0, 0)], json!({})).await;
    let brief = with(ann_orders("cam@us"), json!({"ttl_ms": 1}));
    let expired = says(shop.order("late", brief).await, "201");
    shop.audit_shows("cam", "/held", 0).await;
    let rival = says(shop.order("rival", ann_orders("cam@eu")).await, "201");
    says(shop.order("vain", ann_orders("cam@us")).await, "409 sold-out");
    shop.does(&rival, "release", json!({})).await;
    has(
        &shop.does(&expired, "confirm", json!({"reacquire": true})).await,
        json!({"state": "sold"}),
    );

    let paid = shop.sell_in("paid", "cap").await;
    says(shop.order("vain", ann_orders("cam@us")).await, "409 sold-out");
    let delivery = json!({"delta": 1, "region": "eu", "reason": "van"});
    shop.grant("POST /v1/items/cam/adjustments", delivery).await;
    shop.does(&paid, "change", json!({"lines": lines_in("cam@us"), "final": true})).await;
}

pub(super) async fn order_borrows_for_two_regions_and_the_item_is_listed_as_sold_out(
    shop: Clerk<'_>,
) {
    define_three(shop, [(1, 0), (1, 0), (10, 0)]).await;
    says(shop.order("greedy", ann_orders("cam@eu=6 cam@uk=7")).await, "409");
    let layout = shop.read("/v1/items/cam/layout").await;
    assert_eq!(each(&layout["buckets"], "available"), json!([1, 1, 10]));
    says(shop.order("o1", ann_orders("cam@eu=6 cam@uk=6")).await, "201");
    let expected = json!([{"item": "cam", "may_return": true}]);
    wait_for("the item is listed", SOON, async || {
        let page = shop.read_local("/v1/sold-out").await;
        if page["items"] == expected { Ok(()) } else { Err(page.to_string()) }
    })
    .await;
}

/// America's floor fell from 10 to 7.
pub(super) async fn write_offs_spare_the_floor_of_another_region(shop: Clerk<'_>) {
    define_three(shop, [(10, 0), (3, 0), (10, 10)]).await;
    let order = shop.sell_in("o1", "cam@uk=6").await;
    shop.does(&order, "return", json!({"restock": false})).await;
    has(&shop.read("/v1/items/cam").await, json!({"total": 17}));
    assert_eq!(floors_of(shop).await, [0, 0, 10]);
    says(shop.order("o2", ann_orders("cam@eu=8")).await, "409 insufficient-stock");
    shop.sell_in("o3", "cam@eu=7 cam@us=10").await;
}

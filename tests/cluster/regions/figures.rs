//! The reads with a `region` say what an order of that region gets.

use serde_json::{Value, json};

use super::{ann_orders, markets};
use crate::changes::clerk::{Clerk, has, says, units};
use crate::harness::{SOON, wait_for};
use crate::orders::{each, with};

/// Europe can buy 8 + 1 units, and America 4 + 2.
const PLANS: [(u64, u64); 2] = [(8, 6), (4, 3)];
/// Other regions' bundles may take a part from Europe.
const WITHOUT_FIRST_FLOOR: [(u64, u64); 2] = [(8, 0), (4, 3)];

impl Clerk<'_> {
    /// Creates an item with [`PLANS`], and waits until America has its quota.
    async fn define_markets(self, item: &str, is_local: bool) {
        self.define(item, with(markets(PLANS), json!({"local_regions": is_local}))).await;
        self.audit_shows(item, "/buckets/1/available", 4).await;
    }

    /// Reads a path from the node's replicas.
    pub(super) async fn read_local(self, path: &str) -> Value {
        self.grant(&format!("GET {path}"), Value::Null).await
    }

    /// Waits until all three reads show this state and figure to a region. Returns the item's
    /// entry in the sold-out list, or `null`.
    async fn offers(self, item: &str, region: &str, state: &str, available: u64) -> Value {
        let availability = format!("/v1/items/{item}/availability?region={region}");
        let stock = format!("/v1/stock?item={item}&region={region}");
        Box::pin(wait_for(&format!("{region} gets {available} of {item}"), SOON, async || {
            let rows = [
                self.read(&availability).await,
                self.read_local(&availability).await,
                self.read_local(&stock).await["items"][0].take(),
            ];
            let list = self.read_local(&format!("/v1/sold-out?region={region}")).await;
            let entries = list["items"].as_array().expect("a list");
            let entry = entries.iter().find(|entry| entry["item"] == item).cloned();
            let is_right = |row: &Value| row["state"] == state && row["available"] == available;
            if rows.iter().all(is_right) && entry.is_none() == (state == "on-sale") {
                Ok(entry.unwrap_or_default())
            } else {
                Err(json!([rows, list]).to_string())
            }
        }))
        .await
    }

    /// Checks that the reads offer `most` units to a region, and that `line` gets exactly as many.
    /// Returns the order that holds them.
    async fn takes_at_most(self, line: &str, region: &str, most: u64) -> Value {
        let item = line.split('@').next().expect("an item");
        self.offers(item, region, "on-sale", most).await;
        let order = async |units: u64| {
            let lines = format!("{line}={units}");
            self.order(&lines, ann_orders(&lines)).await
        };
        says(order(most + 1).await, "409");
        let held = says(order(most).await, "201");
        self.offers(item, region, "sold-out", 0).await;
        held
    }

    /// Closes America, and gives Europe all 12 units.
    async fn close_america(self, item: &str) {
        let regions = json!({"eu": {"quota": 12}, "us": {"quota": 0}});
        says(self.set_regions(item, regions).await, "20");
    }

    async fn define_kit(self, rules: Value, includes: &str) {
        self.define("kit", with(rules, json!({"includes": units(includes)}))).await;
    }
}

/// `/v1/stock` said "on-sale" to an American whose order got `sold-out`.
pub(super) async fn figure_is_the_largest_order_of_a_region(shop: Clerk<'_>) {
    for (item, is_local) in [("near", true), ("far", false)] {
        shop.define_markets(item, is_local).await;
        shop.offers(item, "eu", "on-sale", 9).await;
        shop.takes_at_most(&format!("{item}@us"), "us", 6).await;
        let whole = json!({"state": "on-sale", "available": 6, "held": 6, "total": 12});
        has(&shop.figures(item).await, whole);
        let american = shop.read(&format!("/v1/items/{item}/availability?region=us")).await;
        has(&american, json!({"available": 0, "held": 6, "total": 12}));
        assert_eq!(shop.read_local("/v1/sold-out").await["items"], json!([]));
    }
    for item in ["near", "far"] {
        shop.offers(item, "eu", "on-sale", 6).await;
        shop.sell_in(item, &format!("{item}@eu=6")).await;
        shop.offers(item, "eu", "sold-out", 0).await;
    }
}

pub(super) async fn region_of_two_buckets_lends_and_buys_as_one(shop: Clerk<'_>) {
    let eu = json!({"quota": 8, "floor": 6, "buckets": 2});
    shop.define("cam", json!({"total": 12, "regions": {"eu": eu, "us": {"quota": 4}}})).await;
    shop.audit_shows("cam", "/buckets/2/available", 4).await;
    shop.takes_at_most("cam@us", "us", 6).await;
    shop.takes_at_most("cam@eu", "eu", 6).await;
}

pub(super) async fn held_units_return_only_above_their_floor(shop: Clerk<'_>) {
    for (item, is_local) in [("near", true), ("far", false)] {
        shop.define_markets(item, is_local).await;
        let american = shop.takes_at_most(&format!("{item}@us"), "us", 6).await;
        let european = ann_orders(&format!("{item}@eu=6"));
        says(shop.order(item, european).await, "201");
        has(&shop.offers(item, "us", "sold-out", 0).await, json!({"may_return": true}));
        shop.does(&american, "confirm", json!({})).await;
        shop.audit_shows(item, "/sold", 6).await;
        has(&shop.offers(item, "us", "sold-out", 0).await, json!({"may_return": false}));
        has(&shop.offers(item, "eu", "sold-out", 0).await, json!({"may_return": true}));
    }
}

pub(super) async fn count_lowers_the_figure_and_a_shortage_keeps_held_units(shop: Clerk<'_>) {
    shop.define_markets("cam", true).await;
    says(shop.count("cam", 10).await, "200");
    shop.takes_at_most("cam@us", "us", 4).await;
    has(&says(shop.count("cam", 0).await, "200"), json!({"short": 4}));
    shop.offers("cam", "eu", "sold-out", 0).await;
    has(&shop.offers("cam", "us", "sold-out", 0).await, json!({"may_return": false}));
}

pub(super) async fn page_mixes_items_with_and_without_the_region(shop: Clerk<'_>) {
    shop.stock("cap=9 mug=0").await;
    shop.define_markets("cam", true).await;
    shop.define_markets("closed", false).await;
    shop.close_america("closed").await;
    shop.define("home", json!({"total": 5, "regions": {"eu": {"quota": 5}}})).await;
    shop.define("rush", json!({"total": 4, "buckets": 2})).await;
    shop.takes_at_most("rush", "us", 4).await;
    shop.takes_at_most("cap", "us", 9).await;
    shop.deliver("cap", 2).await;
    shop.offers("cap", "us", "on-sale", 2).await;
    shop.offers("closed", "eu", "on-sale", 12).await;
    for (item, refusal) in [("closed", "409 region-closed"), ("home", "404")] {
        has(&shop.offers(item, "us", "closed", 0).await, json!({"may_return": false}));
        says(shop.order(item, ann_orders(&format!("{item}@us"))).await, refusal);
    }

    let page = shop.read_local("/v1/stock?region=us").await;
    assert_eq!(each(&page["items"], "available"), json!([6, 2, 0, 0, 0, 0]));
    let first = shop.read_local("/v1/sold-out?region=us&limit=2").await;
    assert_eq!(each(&first["items"], "item"), json!(["closed", "home"]));
    let second = shop.read_local("/v1/sold-out?region=us&cursor=home").await;
    assert_eq!(each(&second["items"], "item"), json!(["mug", "rush"]));

    shop.grant("POST /v1/items/cam/pause", json!({})).await;
    has(&shop.offers("cam", "us", "paused", 6).await, json!({"paused_reason": "operator"}));
    has(&shop.offers("cam", "asia", "closed", 0).await, json!({"paused_reason": null}));
    for path in ["stock", "sold-out", "items/cam/availability"] {
        for query in ["region=", "region=a/b", "region=eu&region=us"] {
            says(shop.send(&format!("GET /v1/{path}?{query}"), "-", Value::Null).await, "400");
        }
    }
}

pub(super) async fn collapsed_item_has_one_stock_for_its_open_regions(shop: Clerk<'_>) {
    for (item, is_local) in [("near", true), ("far", false)] {
        shop.define_markets(item, is_local).await;
        shop.collapse(item).await;
        shop.audit_shows(item, "/buckets/0/available", 12).await;
        shop.offers(item, "asia", "closed", 0).await;
        shop.takes_at_most(&format!("{item}@us"), "us", 12).await;
    }
    shop.define_markets("cam", true).await;
    shop.close_america("cam").await;
    shop.collapse("cam").await;
    shop.offers("cam", "us", "closed", 0).await;
    shop.offers("cam", "eu", "on-sale", 12).await;
}

pub(super) async fn bundle_without_regions_takes_the_default_ones(shop: Clerk<'_>) {
    shop.define_local("cam", WITHOUT_FIRST_FLOOR, json!({})).await;
    shop.define_kit(json!({"total": 99}), "cam=2").await;
    shop.takes_at_most("kit", "us", 4).await;
}

pub(super) async fn part_on_other_shards_stays_in_its_default_region(shop: Clerk<'_>) {
    shop.define("cam", markets(WITHOUT_FIRST_FLOOR)).await;
    shop.audit_shows("cam", "/buckets/1/available", 4).await;
    let local = with(markets([(50, 0), (50, 0)]), json!({"local_regions": true}));
    shop.define_kit(local, "cam").await;
    shop.offers("kit", "asia", "closed", 0).await;
    shop.takes_at_most("kit@us", "us", 9).await;
}

pub(super) async fn local_part_counts_in_the_region_of_its_line(shop: Clerk<'_>) {
    shop.stock("strap=7").await;
    shop.define_markets("cam", true).await;
    let local = with(markets([(50, 0), (50, 0)]), json!({"local_regions": true}));
    shop.define_kit(local, "cam strap").await;
    shop.offers("kit", "eu", "on-sale", 7).await;
    let american = shop.read("/v1/items/kit/availability?region=us").await;
    has(&american, json!({"available": 6, "limited_by": "cam"}));
    shop.takes_at_most("kit@us", "us", 6).await;
    shop.offers("kit", "eu", "on-sale", 1).await;
}

//! The lines of an item whose regions are all on its home shard.

use serde_json::{Value, json};

use super::{ann_orders, lines_in, markets};
use crate::changes::clerk::{Clerk, has, lines_of, says, units};
use crate::orders::{each, with};

/// America has 2 units, and can borrow 5 of Europe's 8.
const PLANS: [(u64, u64); 2] = [(8, 3), (2, 0)];

fn final_change(returns: &str, lines: &str) -> Value {
    json!({"returns": units(returns), "lines": lines_in(lines), "final": true})
}

fn edit_of(order: &Value, lines: &str) -> Value {
    with(ann_orders(lines), json!({"replaces": order["id"]}))
}

pub(super) async fn all_buckets_stay_at_home(shop: Clerk<'_>) {
    shop.define_local("cam", PLANS, json!({})).await;
    let layout = shop.read("/v1/items/cam/layout").await;
    assert_eq!(each(&layout["buckets"], "available"), json!([8, 2]));

    let asia = |buckets: u64| {
        let new = json!({"quota": 2, "buckets": buckets});
        json!({"eu": {"quota": 6}, "us": {}, "asia": new})
    };
    says(shop.set_regions("cam", asia(2)).await, "422");
    says(shop.set_regions("cam", asia(1)).await, "200");
    let item = shop.define("cam", json!({"limit_per_buyer": 9})).await;
    let home = &item["layout"]["home_shard"];
    assert_eq!(each(&item["layout"]["buckets"], "shard"), json!([home, home, home]));
    has(&item, json!({"local_regions": true}));

    let far = shop.define("far", markets(PLANS)).await;
    assert_ne!(far["layout"]["buckets"][1]["shard"], *home);
    let late = shop.send("PUT /v1/items/far", "-", json!({"local_regions": true})).await;
    says(late, "422 local_regions");
}

pub(super) async fn line_borrows_through_every_door(shop: Clerk<'_>) {
    shop.stock("cap=9").await;
    shop.define_local("cam", PLANS, json!({})).await;
    let held = says(shop.order("o1", ann_orders("cap cam@us=3")).await, "201");
    let edited = says(shop.order("o2", edit_of(&held, "cap=2 cam@us=4")).await, "201");
    let paid = shop.does(&edited, "confirm", json!({})).await;
    let changed = shop.does(&paid, "change", final_change("cap", "cam@us")).await;
    assert_eq!(lines_of(&changed), "cap 1/1, cam 4/4, cam 1/1");

    let one_back = json!({"hold": paid["lines"][1]["id"], "quantity": 1});
    let exchange = with(ann_orders("cam@us=3"), json!({"returns": one_back, "confirm": true}));
    has(&says(shop.order("o3", exchange).await, "20"), json!({"state": "sold"}));
    says(shop.order("o4", ann_orders("cam@us")).await, "409 sold-out");
    shop.sell_in("o5", "cam@eu=3").await;
    shop.audit_shows("cam", "/buckets/1/sold", 7).await;
}

pub(super) async fn final_change_is_refused_only_at_the_other_floor(shop: Clerk<'_>) {
    shop.stock("cap=9").await;
    shop.define_local("cam", PLANS, json!({})).await;
    let order = shop.sell_in("o1", "cap").await;
    let greedy = final_change("cap", "cam@us=8");
    has(&says(shop.act(&order, "change", "c1", greedy.clone()).await, "409"), json!({"line": 0}));
    shop.deliver("cam", 1).await;
    says(shop.act(&order, "change", "c1", greedy.clone()).await, "409");
    assert_eq!(lines_of(&shop.does(&order, "change", greedy).await), "cap 0/0, cam 8/8");
}

pub(super) async fn late_payment_borrows(shop: Clerk<'_>) {
    shop.define_local("cam", PLANS, json!({})).await;
    let brief = with(ann_orders("cam@us=2"), json!({"ttl_ms": 1}));
    let mut expired = Vec::new();
    for key in ["confirmed", "renewed"] {
        expired.push(says(shop.order(key, brief.clone()).await, "201"));
        shop.audit_shows("cam", "/held", 0).await;
    }
    shop.sell_in("rival", "cam@us=2").await;
    let paid = shop.does(&expired[0], "confirm", json!({"reacquire": true})).await;
    has(&paid, json!({"state": "sold"}));
    let renewed = says(shop.order("renewed", with(brief, json!({"reacquire": true}))).await, "20");
    shop.does(&renewed, "confirm", json!({"reacquire": true})).await;
    shop.audit_shows("cam", "/buckets/1/sold", 6).await;
}

pub(super) async fn two_regions_of_one_order_share_the_last_units(shop: Clerk<'_>) {
    shop.stock("cap=9").await;
    shop.define_local("cam", [(5, 0), (5, 0)], json!({})).await;
    says(shop.order("o1", ann_orders("cam@eu=4 cam@us=7")).await, "409");
    let order = shop.sell_in("o2", "cap").await;
    shop.fails(&order, "change", final_change("", "cam@eu=4 cam@us=7"), "409").await;
    shop.does(&order, "change", final_change("", "cam@eu=8 cam@us=2")).await;
    shop.audit_shows("cam", "/sold", 10).await;
}

pub(super) async fn choice_borrows_before_it_passes_over_an_item(shop: Clerk<'_>) {
    for item in ["berlin", "lyon"] {
        shop.define_local(item, PLANS, json!({})).await;
    }
    shop.stock("plain=9").await;
    let mixed = json!([{"from": ["berlin", "plain"], "region": "us", "quantity": 1}]);
    let refused = says(shop.order("o0", json!({"buyer": "ann", "lines": mixed})).await, "404");
    has(&refused, json!({"item": "plain"}));
    let either = json!([{"from": ["berlin", "lyon"], "region": "us", "quantity": 4}]);
    for (key, chosen) in [("o1", "berlin"), ("o2", "lyon")] {
        let order = says(shop.order(key, json!({"buyer": "ann", "lines": either})).await, "201");
        has(&order["lines"][0], json!({"item": chosen, "region": "us"}));
    }
}

pub(super) async fn limit_counts_in_each_region_on_request_and_a_part_across_all(shop: Clerk<'_>) {
    shop.define_local("cam", PLANS, json!({"limit_per_buyer": 3, "limit_per_region": true})).await;
    let order = shop.sell_in("o1", "cam@us=3 cam@eu=3").await;
    shop.fails(&order, "change", final_change("", "cam@us"), "409 buyer-limit").await;

    shop.define("use", json!({"total": 99, "limit_per_buyer": 1})).await;
    shop.define_local("voucher", [(1, 0), (0, 0)], json!({"includes": units("use")})).await;
    shop.deliver("voucher", 1).await;
    let used = shop.sell_in("o2", "voucher@us").await;
    says(shop.order("o3", ann_orders("voucher@eu")).await, "409 buyer-limit");
    let moved = shop.does(&used, "change", final_change("voucher", "voucher@eu")).await;
    assert_eq!(lines_of(&moved), "voucher 0/0, +use 0/0, voucher 1/1, +use 1/1");
}

pub(super) async fn orders_stay_editable_through_a_collapse(shop: Clerk<'_>) {
    shop.define_local("cam", PLANS, json!({})).await;
    let paid = shop.sell_in("o1", "cam@us").await;
    let held = says(shop.order("o2", ann_orders("cam@us")).await, "201");
    shop.collapse("cam").await;
    shop.does(&paid, "change", final_change("cam", "cam@us=5")).await;
    says(shop.order("o3", edit_of(&held, "cam@us=4")).await, "201");
    shop.audit_shows("cam", "/buckets/0/available", 1).await;
    has(&says(shop.count("cam", 8).await, "200"), json!({"short": 1}));
}

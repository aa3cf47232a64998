//! A floor is filled, whatever happened before. `floor_model.rs` has the random histories.

use serde_json::json;

use super::{ann_orders, markets};
use crate::changes::clerk::{Clerk, has, says};
use crate::homes::Till;
use crate::orders::with;

pub(super) async fn moved_quota_reaches_the_first_region(shop: Clerk<'_>) {
    shop.define("cam", markets([(20, 20), (20, 20)])).await;
    shop.audit_shows("cam", "/buckets/1/available", 20).await;
    for [eu, us] in [[35, 5], [5, 35], [35, 5]] {
        let regions = markets([(eu, eu), (us, us)])["regions"].take();
        says(shop.set_regions("cam", regions).await, "20");
        shop.audit_shows("cam", "/buckets/0/available", eu).await;
        shop.audit_shows("cam", "/buckets/1/available", us).await;
    }
    for (region, units) in [("us", 5), ("eu", 35)] {
        shop.sell_in(region, &format!("cam@{region}={units}")).await;
        says(shop.order("more", ann_orders(&format!("cam@{region}"))).await, "409");
    }
}

pub(super) async fn only_a_protected_delivery_stays_in_its_region(shop: Clerk<'_>) {
    for (item, is_local) in [("near", true), ("far", false)] {
        let rules = with(markets([(10, 10), (10, 10)]), json!({"local_regions": is_local}));
        shop.define(item, rules).await;
        shop.audit_shows(item, "/buckets/1/available", 10).await;
        for region in ["eu", "us"] {
            shop.sell_in(&format!("{item}-{region}"), &format!("{item}@{region}=10")).await;
        }
        let line = format!("POST /v1/items/{item}/adjustments");
        let open = json!({"delta": 10, "region": "us", "reason": "van"});
        let protected = with(open.clone(), json!({"protect": true}));
        for _ in 0..2 {
            let made = says(shop.send(&line, "van", protected.clone()).await, "200");
            has(&made["regions"]["us"], json!({"quota": 20, "floor": 20}));
        }
        let one_in_europe = json!({"buyer": "bob", "region": "eu"});
        says(shop.take(item, "early", one_in_europe.clone()).await, "409");
        shop.sell_in(&format!("{item}-new"), &format!("{item}@us=10")).await;

        shop.grant(&line, open).await;
        let hold = format!("POST /v1/items/{item}/holds");
        let till = Till::of(shop.fleet, shop.tenant);
        till.achieve(&hold, with(one_in_europe, json!({"quantity": 10}))).await;
    }
}

pub(super) async fn unknown_region_is_refused_with_advice(shop: Clerk<'_>) {
    shop.stock("cap=9").await;
    let refused = says(shop.order("k", ann_orders("cap@us")).await, "404");
    let detail = refused["detail"].as_str().expect("a detail");
    assert!(detail.contains("leave `region` out") && !detail.contains("tenant"), "{detail}");
    has(&refused, json!({"line": 0, "item": "cap"}));
}

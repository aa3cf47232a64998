//! The keys, limits and draws of a collapsed item.

use serde_json::{Value, json};

use super::basket_of;
use crate::access::{everywhere, place};
use crate::changes::clerk::{Clerk, has, says};
use crate::draw;
use crate::harness::{Fleet, place_line};
use crate::homes::Till;
use crate::orders::order;

impl Clerk<'_> {
    async fn void_shoe(self, buyer: &str, key: &str) {
        let body = json!({"item": "shoe", "buyer": buyer, "final": true});
        let line = format!("POST /v1/receipts/{key}/void");
        says(self.submit(&line, key, body, json!({"op": "void"})).await, "200");
    }

    /// Lets a buyer use keys in every way. Returns the hold that is sold.
    pub(super) async fn use_keys(self, buyer: &str, age: &str) -> Value {
        let key = |stem| format!("{age}-{stem}");
        let take = async |key: String| self.take("shoe", &key, json!({"buyer": buyer})).await;
        let ended = says(take(key("ended")).await, "20");
        self.void_shoe(buyer, &key("ended")).await;
        self.does(&ended, "release", json!({"final": true})).await;
        self.void_shoe(buyer, &key("void")).await;
        self.does(&says(take(key("sold")).await, "20"), "confirm", json!({})).await
    }

    /// Checks the receipts and the retries of [`Clerk::use_keys`].
    pub(super) async fn check_keys(self, age: &str, sold: &Value) {
        let buyer = sold["buyer"].as_str().expect("a buyer");
        let receipt = async |stem: &str| {
            let line = format!("GET /v1/receipts/{age}-{stem}?item=shoe&buyer={buyer}");
            self.grant(&line, Value::Null).await
        };
        has(&receipt("unused").await, json!({"state": "not_found"}));
        has(&receipt("void").await, json!({"state": "voided"}));
        has(&receipt("sold").await["hold"], json!({"id": sold["id"]}));
        for (stem, verdict) in [
            ("sold", "409 hold-confirmed"),
            ("ended", "409 hold-released"),
            ("void", "409 key-voided"),
        ] {
            let key = format!("{age}-{stem}");
            says(self.take("shoe", &key, json!({"buyer": buyer})).await, verdict);
        }
    }
}

pub(super) async fn each_key_keeps_its_verdict(shop: Clerk<'_>) {
    let (buyers, mut sales) = (shop.spread("shoe", json!({})).await, Vec::new());
    for age in ["old", "new"] {
        for buyer in &buyers {
            sales.push((age, shop.use_keys(buyer, age).await));
        }
        shop.collapse("shoe").await;
    }
    for (age, sold) in &sales {
        shop.check_keys(age, sold).await;
    }
    shop.audit_shows("shoe", "/buckets/0/sold", 3).await;
    shop.audit_shows("shoe", "/buckets/0/available", 16).await;
    has(&shop.define("shoe", json!({"total": 20, "buckets": 2})).await, json!({"collapsed": true}));

    // The leader of the buyer's old bucket redirects nobody, so no caller goes in a circle.
    let far_shard =
        1 - shop.read("/v1/items/shoe").await["layout"]["home_shard"].as_u64().expect("a shard");
    let (leader, _) = shop.fleet.leader_of_shard(far_shard as u16).await;
    let call = Till::of(shop.fleet, shop.tenant).call(&place_line("shoe")).key("direct");
    let call = call.header("Prefer", "redirect");
    call.json(json!({"buyer": buyers[1], "quantity": 1})).gets(201, shop.fleet, leader).await;
}

pub(super) async fn each_region_keeps_its_limit_and_its_closing(shop: Clerk<'_>) {
    let till = Till::of(shop.fleet, shop.tenant);
    let mut regions = json!({"asia": {"quota": 9}, "eu": {"quota": 9}, "us": {"quota": 9}});
    let rules = json!({
        "total": 27, "limit_per_buyer": 2, "limit_per_region": true,
        "regions": regions, "local_regions": false,
    });
    till.define("shoe", rules).await;
    let take = async |key: &str, region: &str| {
        shop.take("shoe", key, json!({"buyer": "ann", "region": region})).await
    };
    let mut old = Vec::new();
    for region in ["asia", "eu", "us"] {
        old.push((region, says(take("old", region).await, "201")));
    }
    shop.collapse("shoe").await;
    for (region, hold) in &old {
        has(&says(take("old", region).await, "200"), json!({"id": hold["id"]}));
        for status in ["201", "200"] {
            has(&says(take("new", region).await, status), json!({"region": region}));
        }
        says(take("more", region).await, "409 buyer-limit");
        let lines = json!([{"item": "shoe", "quantity": 1, "region": region}]);
        let body = json!({"buyer": "ann", "lines": lines});
        says(shop.order(region, body.clone()).await, "409 buyer-limit");
        shop.does(hold, "release", json!({})).await;
        let order = says(shop.order(&format!("{region}-2"), body).await, "201");
        has(&order["lines"][0], json!({"region": region}));
        shop.does(&order, "release", json!({})).await;
    }
    shop.audit_shows("shoe", "/held", 3).await;
    regions["eu"]["quota"] = json!(0);
    let layout = till.call("PUT /v1/items/shoe/layout").header("If-Match", "*");
    says(layout.json(json!({"regions": regions})).to(shop.fleet, 1).await, "20");
    says(take("more", "eu").await, "409 region-closed");
    says(take("more", "us").await, "201");
}

pub(super) async fn referred_attempt_counts_once(shop: Clerk<'_>) {
    let buyers = shop.spread("shoe", json!({"limit_per_buyer": 9})).await;
    for buyer in &buyers {
        says(shop.take("shoe", "old", json!({"buyer": buyer})).await, "201");
    }
    shop.collapse("shoe").await;
    let (line, limits) =
        (format!("PUT /admin/v1/tenants/{}", shop.tenant), json!({"buyer_attempts_per_minute": 3}));
    everywhere(shop.fleet, &line, limits).await;
    for buyer in &buyers {
        says(shop.order("o1", basket_of(buyer, "shoe")).await, "201");
        for (key, status) in
            [("a", "201"), ("b", "201"), ("c", "429"), ("a", "200"), ("old", "200")]
        {
            says(shop.take("shoe", key, json!({"buyer": buyer})).await, status);
        }
    }
}

pub(super) async fn draw_still_admits_by_number(fleet: &Fleet) {
    draw::open(fleet, "", json!({"total": 10_000, "buckets": 2})).await;
    Clerk::of(fleet, "default").collapse("ticket").await;
    let (_, buyers) = draw::draw(fleet, "").await;
    for (at, node) in fleet.ids().cycle().take(9).enumerate() {
        let (early, late) = (&buyers[at].1, &buyers[buyers.len() - 1 - at].1);
        let calls = |buyer: &str| [place("", buyer, "k"), order("k", basket_of(buyer, "ticket"))];
        for (admitted, excluded) in calls(early).into_iter().zip(calls(late)) {
            admitted.gets(201, fleet, node).await;
            draw::excluded(excluded, fleet, node).await;
        }
    }
}

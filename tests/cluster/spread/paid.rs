//! A buyer who has paid gets a unit that came back just after another buyer was told "sold out".
//!
//! The cluster keeps its verdicts for as long as it may, so a cached one would refuse each call.

use serde_json::{Value, json};

use super::{basket_of, plan, run_cases};
use crate::changes::clerk::{Clerk, has, says};
use crate::changes::{OrderCase, cases};
use crate::orders::with;
use crate::regions::{lines_in, markets};

const CASES: &[(&str, OrderCase)] = cases![
    late_confirm_gets_a_cancelled_unit,
    renewal_gets_a_cancelled_unit,
    edit_gets_a_cancelled_unit,
    final_change_gets_a_cancelled_unit,
];

#[tokio::test]
async fn purchase_that_has_begun_is_refused_on_no_cached_verdict() {
    let plan = plan().shop().set("stock.sold_out_age_ms_max", 10_000);
    run_cases(plan, &[(CASES, 2, false)]).await;
}

impl Clerk<'_> {
    /// Lets `rival` hold the last unit of `shoe`, has `buyer` refused, and cancels that hold. Both
    /// are the `buyer` and `region` of a hold, in different buckets.
    async fn cancel_after_refusal(self, buyer: &Value, rival: &Value) {
        let last = says(self.take("shoe", "last", rival.clone()).await, "201");
        says(self.take("shoe", "vain", buyer.clone()).await, "409 sold-out");
        self.does(&last, "release", json!({})).await;
    }

    /// Creates `shoe` with two buckets and two units. Returns a buyer of each bucket.
    async fn two_shoes(self) -> [Value; 2] {
        self.spread("shoe", json!({"total": 2})).await.map(|buyer| json!({"buyer": buyer}))
    }
}

async fn late_confirm_gets_a_cancelled_unit(shop: Clerk<'_>) {
    let [near, far] = shop.two_shoes().await;
    let mut expired = Vec::new();
    for buyer in [&near, &far] {
        let brief = with(buyer.clone(), json!({"ttl_ms": 1}));
        expired.push(says(shop.take("shoe", "late", brief).await, "201"));
    }
    shop.audit_shows("shoe", "/held", 0).await;
    says(shop.take("shoe", "other", near.clone()).await, "201");
    shop.cancel_after_refusal(&far, &near).await;
    let late = json!({"reacquire": true});
    has(&shop.does(&expired[1], "confirm", late.clone()).await, json!({"state": "sold"}));
    shop.fails(&expired[0], "confirm", late, "409 sold-out").await;
}

/// An order with such a line takes the steps, and its probe meets the dry bucket first.
async fn renewal_gets_a_cancelled_unit(shop: Clerk<'_>) {
    let [near, far] = shop.two_shoes().await;
    let order = |buyer: &Value| {
        with(basket_of(buyer["buyer"].as_str().expect("a buyer"), "shoe"), json!({"ttl_ms": 1_000}))
    };
    for buyer in [&near, &far] {
        says(shop.order("late", order(buyer)).await, "201");
    }
    shop.audit_shows("shoe", "/held", 0).await;
    says(shop.take("shoe", "other", near.clone()).await, "201");
    shop.cancel_after_refusal(&far, &near).await;
    let paid = json!({"reacquire": true});
    let renewed = says(shop.order("late", with(order(&far), paid.clone())).await, "20");
    has(&shop.does(&renewed, "confirm", paid.clone()).await, json!({"state": "sold"}));
    says(shop.order("late", with(order(&near), paid)).await, "410 hold-expired");
}

async fn edit_gets_a_cancelled_unit(shop: Clerk<'_>) {
    let [near, far] = shop.two_shoes().await;
    let first = says(shop.take("shoe", "first", near.clone()).await, "201");
    shop.cancel_after_refusal(&near, &far).await;
    let edit = with(near, json!({"quantity": 2, "replaces": first["id"]}));
    has(&says(shop.take("shoe", "edit", edit).await, "201"), json!({"quantity": 2}));
}

/// The region `eu` has its one bucket on the home shard, and `us` on the other.
async fn final_change_gets_a_cancelled_unit(shop: Clerk<'_>) {
    shop.stock("cap=1").await;
    shop.define("shoe", markets([(0, 0), (1, 0)])).await;
    shop.audit_shows("shoe", "/buckets/1/available", 1).await;
    let order = shop.sell("o1", "cap").await;
    let [eu, us] = ["eu", "us"].map(|region| json!({"buyer": "bob", "region": region}));
    shop.cancel_after_refusal(&eu, &us).await;
    let change = json!({"lines": lines_in("shoe@eu"), "final": true});
    shop.does(&order, "change", change.clone()).await;
    shop.fails(&order, "change", change, "409").await;
    shop.audit_shows("shoe", "/sold", 1).await;
}

//! Spread and collapsed items after restarts, and after their sales were filed.

use serde_json::json;

use crate::changes::clerk::{Clerk, says, units};
use crate::history::{OldShop, plan};

#[tokio::test]
async fn bundle_comes_back_and_keys_keep_their_verdicts_on_day_100() {
    let mut plan = plan(3);
    plan.shards = 2;
    let Some(mut shop) = Box::pin(OldShop::start(plan)).await else { return };
    let (clerk, mut orders, mut sales) = (shop.clerk(1), Vec::new(), Vec::new());
    for buyer in clerk.spread("set", json!({"includes": units("mug=2")})).await {
        for is_batched in [false, true] {
            let order = clerk.sell_to(&buyer, &is_batched.to_string(), "set").await;
            orders.push((clerk.does(&order, "ship", json!({})).await, is_batched));
        }
    }
    // Without units in the dormant bucket, any node refers the buyer, unless the key is filed.
    let [_, far] = clerk.spread("shoe", json!({})).await;
    for age in ["old", "new"] {
        let sold = clerk.use_keys(&far, age).await;
        sales.push((age, clerk.does(&sold, "ship", json!({})).await));
        clerk.collapse("shoe").await;
    }
    shop.file_after(100).await;
    for node in shop.fleet.ids() {
        let clerk = Clerk { is_batched: node == 2, ..shop.clerk(node) };
        for (age, sold) in &sales {
            clerk.check_keys(age, sold).await;
        }
        says(clerk.take("shoe", &node.to_string(), json!({"buyer": far})).await, "20");
    }
    for (order, is_batched) in orders {
        let clerk = Clerk { is_batched, ..shop.clerk(2) };
        clerk.does(&order, "return", json!({"after_shipment": true})).await;
    }
    for (item, sold) in [("set", 0), ("mug", 0), ("shoe", 2)] {
        shop.clerk(1).audit_shows(item, "/sold", sold).await;
    }
    shop.clerk(1).audit_shows("shoe", "/buckets/0/held", 3).await;
    shop.fleet.settle().await;
}

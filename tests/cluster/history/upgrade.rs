//! The sales that schema version 7 keeps behind an unshipped one reach the history of version 8.

use serde_json::{Value, json};

use super::{OldShop, PAST_RETENTION};
use crate::access::call;
use crate::backup::serve;
use crate::changes::clerk::{has, says};
use crate::harness::{Fleet, Plan, place_line};

const BEGIN_HISTORY: &str = "cluster limits --history 3660d";

/// Starts a cluster of version 7 that can be upgraded. Returns it with a sale that is overdue.
async fn with_overdue_sale(shards: u16) -> Option<(OldShop, Value)> {
    let mut shop = OldShop::start(Plan::new(1, shards).set("node.schema_max", 7)).await?;
    let clerk = shop.clerk(1);
    let revision = clerk.figures("mug").await["revision"].to_string();
    let count = call("", "POST /v1/items/mug/adjustments").key("k").header("If-Match", &revision);
    count.json(json!({"on_hand": 9, "shipped": 0})).gets(200, &shop.fleet, 1).await;
    let sell = async |buyer: &str| {
        let held = clerk.grant(&place_line("mug"), json!({"buyer": buyer, "quantity": 1})).await;
        clerk.does(&held, "confirm", json!({})).await
    };
    Box::pin(sell("ann")).await;
    let shipped = clerk.does(&Box::pin(sell("bob")).await, "ship", json!({})).await;
    shop.fleet.set_on(1, "node.schema_max", 8);
    shop.pass_days(PAST_RETENTION).await;
    Some((shop, shipped))
}

fn advises(shop: &OldShop, line: &str, advice: &str) {
    let output = shop.exits(line, 0).output();
    assert!(output.contains(&format!("run `holdfast {advice}`")), "{line}: {output}");
}

async fn history_takes(shop: &OldShop, sale: &Value) {
    shop.wait_filed(1).await;
    let returned = shop.clerk(1).does(sale, "return", json!({"after_shipment": true})).await;
    has(&returned, json!({"state": "returned"}));
}

#[tokio::test]
async fn upgrade_advises_a_history_and_keeps_the_overdue_sales_for_it() {
    let Some((mut shop, sale)) = Box::pin(with_overdue_sale(1)).await else { return };
    advises(&shop, "cluster upgrade --dry-run --json", BEGIN_HISTORY);
    advises(&shop, "cluster upgrade --json", BEGIN_HISTORY);
    shop.clerk(1).deliver("mug", 1).await;
    shop.pass_days(6).await;
    shop.exits(BEGIN_HISTORY, 0);
    Box::pin(history_takes(&shop, &sale)).await;
}

#[tokio::test]
async fn regroup_begins_a_history_that_takes_the_overdue_sales() {
    let Some((mut shop, sale)) = Box::pin(with_overdue_sale(2)).await else { return };
    advises(&shop, "cluster upgrade --dry-run --json", "regroup");
    shop.fleet.stop_all().await;
    shop.exits("regroup n1/data --to new", 0);
    serve(&mut shop.fleet, 1, "new").await;
    Box::pin(history_takes(&shop, &sale)).await;
}

#[tokio::test]
async fn regrouped_cluster_remembers_an_order_for_as_long_as_a_founded_shop() {
    let history_of =
        async |it: &Fleet| it.read(1, "/admin/v1/limits").await.number_of("history_ms");
    let founded = history_of(&Fleet::start(super::plan(1)).await).await;
    let Some(mut shop) = OldShop::start(Plan::new(1, 2)).await else { return };
    shop.sell(1).await;
    shop.fleet.stop_all().await;
    shop.exits("regroup n1/data --to new", 0);
    crate::homes::reopen(&mut shop.fleet, "new").await;
    assert_eq!(history_of(&shop.fleet).await, founded);
    shop.file_after(100).await;
    shop.finds_all(1).await;
    says(shop.clerk(1).place("o0", "mug cap").await, "409 hold-confirmed");
}

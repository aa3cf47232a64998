//! The sales that version 7 keeps behind an unshipped one reach the history after a migration.

use serde_json::{Value, json};

use super::{OldShop, PAST_RETENTION};
use crate::access::call;
use crate::backup::serve;
use crate::changes::clerk::has;
use crate::harness::{Plan, place_line};
use crate::released::migration::{install_today, prepare_at};

const BEGIN_HISTORY: &str = "cluster limits --history 3660d";

/// Starts a cluster of version 7 that awaits its upgrade. Returns it with a sale that is overdue.
async fn with_overdue_sale(shards: u16) -> Option<(OldShop, Value)> {
    let mut shop = OldShop::on(prepare_at(7, Plan::new(1, shards).by_item())).await?;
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
    shop.pass_days(PAST_RETENTION).await;
    install_today(&mut shop.fleet).await;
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
#[ignore = "needs the last released binary: run `make test-released`"]
async fn upgrade_advises_a_history_and_keeps_the_overdue_sales_for_it() {
    let Some((mut shop, sale)) = Box::pin(with_overdue_sale(1)).await else { return };
    advises(&shop, "cluster upgrade --dry-run --json", BEGIN_HISTORY);
    advises(&shop, "cluster upgrade --yes --json", BEGIN_HISTORY);
    shop.clerk(1).deliver("mug", 1).await;
    shop.pass_days(6).await;
    shop.exits(BEGIN_HISTORY, 0);
    Box::pin(history_takes(&shop, &sale)).await;
}

#[tokio::test]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn regroup_begins_a_history_that_takes_the_overdue_sales() {
    let Some((mut shop, sale)) = Box::pin(with_overdue_sale(2)).await else { return };
    advises(&shop, "cluster upgrade --dry-run --json", "regroup");
    shop.fleet.stop_all().await;
    shop.exits("regroup n1/data --to new --yes", 0);
    serve(&mut shop.fleet, 1, "new").await;
    Box::pin(history_takes(&shop, &sale)).await;
}

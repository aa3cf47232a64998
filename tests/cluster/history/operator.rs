//! Turns history on and off. Replaced nodes and lost volumes are in `drills/volumes.rs`.

use serde_json::{Value, json};

use super::OldShop;
use crate::access::call;
use crate::backup::{exits, is_refused, report_of};
use crate::changes::clerk::{Clerk, has, says};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::orders::each;

#[tokio::test]
async fn history_begins_while_the_cluster_sells_and_ends_only_with_consent() {
    let Some(mut shop) = OldShop::start(Plan::new(1, 1).by_item()).await else { return };
    shop.clerk(1).define("rare", json!({"total": 9, "limit_per_buyer": 1})).await;
    shop.sell(2).await;
    // This tenant reports no parcels.
    let other = Clerk::of(&shop.fleet, "other");
    other.stock("cap=9").await;
    other.sell("unshipped", "cap").await;
    shop.pass_days(30).await;
    let shorten = "cluster limits --sold-retention 14d";
    let plan = wait_for("the receipts have ended", SOON, async || {
        let plan = report_of(&shop.fleet, &format!("{shorten} --dry-run"), 0);
        if plan["sales_to_forget"] == 8 { Ok(plan) } else { Err(plan.to_string()) }
    })
    .await;
    let only = |item| json!({"items": [item], "has_more": false});
    has(&plan, json!({"limited": null, "unshipped": only("other/cap")}));
    assert!(shop.exits("history", 0).stdout.contains("nothing is filed"));

    shop.exits("cluster limits --history 20d --yes", 0);
    is_refused(&shop.fleet, shorten, 2, &["forgotten: 8", "--yes"]);
    assert!(!shop.exits("hold list mug", 0).stderr.contains("leaves out"));

    let printed = shop.exits(&format!("{shorten} --history 3660d --yes"), 0).stderr;
    for words in ["being filed: 8", "being forgotten: 0", "count as shipped: other/cap\n"] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    shop.sell(1).await;
    shop.wait_filed(3).await;
    shop.finds_all(1).await;
    let mugs = shop.clerk(1).pages("/v1/holds?item=mug&buyer=ann&", "holds", 2).await;
    assert_eq!(each(&json!(mugs), "item"), json!(["mug", "mug", "mug"]));
    has(&shop.clerk(1).read("/v1/holds?item=mug").await, json!({"omits_old_sales": true}));
    assert!(shop.exits("hold list mug", 0).stderr.contains("item movements mug --csv"));
    has(&shop.clerk(1).read("/v1/orders?state=sold").await, json!({"omits_old_sales": true}));
    has(&shop.clerk(1).read("/v1/orders?state=held").await, json!({"omits_old_sales": null}));
    assert!(shop.exits("order list", 0).stderr.contains("past their retention"));
    assert!(
        shop.exits("item movements cap --tenant other", 0)
            .stdout
            .contains("old sales counted as shipped")
    );
    assert!(shop.exits("history", 0).stderr.contains("no file was verified now"));
    assert!(shop.exits("order show o0", 0).stdout.contains("mug"));
    assert!(shop.exits("status", 0).stdout.contains("filed orders and other rows: 3"));
    has(&report_of(&shop.fleet, "history", 0)["shards"][0], json!({"filed": 3, "missing": 0}));
    assert_eq!(shop.fleet.metrics(1).await.sum("holdfast_history_rows", &[]) as u64, 3);
    let kept = call("", "DELETE /admin/v1/history/0/0").gets(409, &shop.fleet, 1).await;
    assert_eq!(kept.text_of("reason"), "volume-is-lost");

    shop.exits("cluster limits --history 400d --yes", 0);
    is_refused(&shop.fleet, "cluster limits --history off", 2, &["forgotten: 3", "--yes"]);
    shop.finds_all(1).await;
    shop.exits("cluster limits --history off --yes", 0);
    wait_for("the files are deleted", SOON, async || {
        shop.volumes(1).first().map_or(Ok(()), |file| Err(file.display().to_string()))
    })
    .await;
    let read = format!("GET /v1/holds/{}", shop.orders[0]["id"].as_str().expect("an id"));
    says(shop.clerk(1).send(&read, "k", Value::Null).await, "404");
}

#[tokio::test]
async fn cluster_without_a_history_has_no_volume_to_give_up() {
    let fleet = Fleet::start(Plan::new(1, 1).by_item()).await;
    is_refused(&fleet, "cluster limits --history 3660", 2, &["with its unit"]);
    assert!(exits(&fleet, "history give-up", 0).stdout.contains("no volume is lost"));
    has(&fleet.read(1, "/admin/v1/cluster").await.body, json!({"history": null}));
    for (path, status) in [("0/0", 200), ("1/0", 404), ("0/-1", 404)] {
        call("", &format!("DELETE /admin/v1/history/{path}")).gets(status, &fleet, 1).await;
    }
}

/// Waits until `status` has exactly these findings about sales.
async fn notes_on_sales(shop: &OldShop, expected: &[&str]) {
    wait_for("the findings", SOON, async || {
        let found = super::report(shop, "status", 0)["sale_findings"].take();
        let all = found.as_array().expect("a list").iter().filter_map(|it| it["what"].as_str());
        let is_right = all.filter(|what| what.contains("sales")).eq(expected.iter().copied());
        if is_right { Ok(()) } else { Err(found.to_string()) }
    })
    .await;
}

#[tokio::test]
async fn status_tells_a_shop_without_history_that_it_forgets() {
    let Some(shop) = OldShop::start(super::plan(1)).await else { return };
    notes_on_sales(&shop, &[]).await;
    shop.exits("cluster limits --history off --yes", 0);
    notes_on_sales(&shop, &["history is off, so the shop forgets its sales after 90d"]).await;
}

#[tokio::test]
async fn status_names_an_unshipped_sale_two_weeks_before_it_counts_as_shipped() {
    let Some(mut shop) = OldShop::start(super::plan(1)).await else { return };
    let warning = |items| format!("unshipped sales will soon count as shipped: {items}");
    shop.exits("item create ticket --total 9 --no-shipping", 0);
    shop.exits("item create late --total 9 --sold-retention 200d", 0);
    shop.clerk(1).sell("plain", "cap ticket").await;
    // This order keeps its mug for as long as its other line.
    shop.clerk(1).sell("mixed", "mug late").await;
    shop.pass_days(70).await;
    notes_on_sales(&shop, &[]).await;
    shop.pass_days(10).await;
    notes_on_sales(&shop, &[&warning("default/cap")]).await;
    shop.exits("item set cap --sold-retention 400d", 0);
    notes_on_sales(&shop, &[]).await;
    shop.pass_days(110).await;
    notes_on_sales(&shop, &[&warning("default/late, default/mug")]).await;
    assert_eq!(shop.clerk(1).to_ship(9).await.len(), 2);
    // After its first parcel, the shop keeps the others.
    shop.sell(1).await;
    notes_on_sales(&shop, &[]).await;
}

//! Turns history on and off. Replaced nodes and lost volumes are in `drills/volumes.rs`.

use serde_json::{Value, json};

use super::OldShop;
use crate::access::call;
use crate::backup::{exits, is_refused, report_of};
use crate::changes::clerk::{has, says};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::orders::each;

#[tokio::test]
async fn history_begins_while_the_cluster_sells_and_ends_only_with_consent() {
    let Some(mut shop) = OldShop::start(Plan::new(1, 1)).await else { return };
    shop.clerk(1).define("rare", json!({"total": 9, "limit_per_buyer": 1})).await;
    let own = json!({"total": 9, "limit_per_buyer": 1, "sold_retention_ms": 400 * 86_400_000_u64});
    shop.clerk(1).define("kept", own).await;
    shop.sell(2).await;
    shop.clerk(1).sell("unshipped", "cap").await;
    shop.pass_days(30).await;
    let shorten = "cluster limits --sold-retention 14d";
    let plan = wait_for("the receipts have ended", SOON, async || {
        let plan = report_of(&shop.fleet, &format!("{shorten} --dry-run"), 0);
        if plan["sales_to_forget"] == 8 { Ok(plan) } else { Err(plan.to_string()) }
    })
    .await;
    let only = |item| json!({"items": [item], "has_more": false});
    has(&plan, json!({"limited": only("default/rare"), "unshipped": only("default/cap")}));
    assert!(shop.exits("history", 0).stdout.contains("nothing is filed"));

    shop.exits("cluster limits --history 20d", 0);
    is_refused(&shop.fleet, shorten, 2, &["forgotten: 8", "--yes"]);
    assert!(!shop.exits("hold list mug", 0).stderr.contains("leaves out"));

    let printed = shop.exits(&format!("{shorten} --history 3660d"), 0).stderr;
    for words in ["being filed: 8", "being forgotten: 0", "limit_per_buyer: default/rare\n"] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    shop.sell(1).await;
    shop.wait_filed(3).await;
    shop.finds_all(1).await;
    let mugs = shop.clerk(1).pages("/v1/holds?item=mug&buyer=ann&", "holds", 2).await;
    assert_eq!(each(&json!(mugs), "item"), json!(["mug", "mug", "mug"]));
    has(&shop.clerk(1).read("/v1/holds?item=mug").await, json!({"omits_old_sales": true}));
    assert!(shop.exits("hold list mug", 0).stderr.contains("item movements mug --csv"));
    assert!(shop.exits("item movements cap", 0).stdout.contains("old sales counted as shipped"));
    assert!(shop.exits("history", 0).stderr.contains("no file was verified now"));
    assert!(shop.exits("order show o0", 0).stdout.contains("mug"));
    assert!(shop.exits("status", 0).stdout.contains("filed orders and other rows: 3"));
    has(&report_of(&shop.fleet, "history", 0)["shards"][0], json!({"filed": 3, "missing": 0}));
    assert_eq!(shop.fleet.metrics(1).await.sum("holdfast_history_rows", &[]) as u64, 3);
    let kept = call("", "DELETE /admin/v1/history/0/0").gets(409, &shop.fleet, 1).await;
    assert_eq!(kept.text_of("reason"), "volume-is-lost");

    shop.exits("cluster limits --history 400d", 0);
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
async fn cluster_of_schema_version_7_has_no_history_and_refuses_one() {
    let fleet = Fleet::start(Plan::new(1, 1).set("node.schema_max", 7)).await;
    is_refused(&fleet, "cluster limits --history 3660d", 1, &["cluster upgrade"]);
    is_refused(&fleet, "cluster limits --history 3660", 2, &["with its unit"]);
    assert!(exits(&fleet, "history give-up", 0).stdout.contains("no volume is lost"));
    has(&fleet.read(1, "/admin/v1/cluster").await.body, json!({"history": null}));
    for (path, status) in [("0/0", 200), ("1/0", 404), ("0/-1", 404)] {
        call("", &format!("DELETE /admin/v1/history/{path}")).gets(status, &fleet, 1).await;
    }
}

//! Local regions after an upgrade, a regroup, a restore and 100 days.

use std::fs;

use serde_json::{Value, json};

use super::{ann_orders, lines_in, markets};
use crate::backup::{command_in, exits, report_of, serve, writing_to};
use crate::changes::clerk::{Clerk, lines_of, says, units};
use crate::harness::{Fleet, Plan, SOON, finish, wait_for};
use crate::history::{self, OldShop};
use crate::homes::reopen;
use crate::orders::{each, with};

const PLANS: [(u64, u64); 2] = [(8, 3), (2, 0)];

fn adding(lines: &str) -> Value {
    json!({"lines": lines_in(lines), "final": true})
}

async fn entries(fleet: &Fleet) -> u64 {
    fleet.settle().await;
    fleet.view(1).await.expect("a view").shards.iter().map(|it| it.last_log).sum()
}

#[tokio::test]
#[cfg(feature = "drills")]
#[ignore = "needs the last released binary: run `make test-released`"]
async fn orders_that_were_placed_in_steps_are_edited_and_changed_after_a_migration() {
    let mut fleet = crate::released::migration::start_at(9, Plan::new(1, 1).by_item()).await;
    let shop = Clerk::of(&fleet, "default");
    shop.define("cam", super::plain_markets([(90, 3), (10, 0)])).await;
    let paid = shop.sell_in("paid", "cam@us").await;
    let held = says(shop.order("held", ann_orders("cam@us")).await, "201");
    shop.fails(&paid, "change", json!({"lines": lines_in("cam@us")}), "422").await;

    crate::released::migration::migrate(&mut fleet).await;
    let shop = Clerk::of(&fleet, "default");
    let swap = with(adding("cam@us=12"), json!({"returns": units("cam")}));
    assert_eq!(lines_of(&shop.does(&paid, "change", swap).await), "cam 0/0, cam 12/12");
    let edit = with(ann_orders("cam@us=5"), json!({"replaces": held["id"]}));
    says(shop.order("edit", edit).await, "201");
    shop.audit_shows("cam", "/buckets/1/held", 5).await;

    // A transfer or a leader's own entry can fall between the readings.
    shop.define("pen", markets([(900, 0), (900, 0)])).await;
    wait_for("a paid order is two entries", SOON, async || {
        let before = entries(&fleet).await;
        shop.sell_in(&format!("k{before}"), "pen@us").await;
        let written = entries(&fleet).await - before;
        if written == 2 { Ok(()) } else { Err(written.to_string()) }
    })
    .await;
}

#[tokio::test]
async fn regroup_keeps_the_regions_with_their_item() {
    let mut fleet = Fleet::start(Plan::new(1, 3).by_item()).await;
    let items = ["cam", "cap", "mug", "pen"];
    for item in items {
        Clerk::of(&fleet, "default").define_local(item, PLANS, json!({})).await;
    }
    let order = Clerk::of(&fleet, "default").sell_in("o1", "cam@us cap@us mug@us pen@us").await;
    fleet.stop_all().await;
    exits(&fleet, "regroup n1/data --to new --yes --accept-gap", 0);
    reopen(&mut fleet, "new").await;
    let shop = Clerk::of(&fleet, "default");
    for item in items {
        let layout = shop.read(&format!("/v1/items/{item}/layout")).await;
        assert_eq!(each(&layout["buckets"], "shard"), json!([0, 0]));
        shop.does(&order, "change", adding(&format!("{item}@us=6"))).await;
    }
}

#[tokio::test]
async fn lost_order_and_its_change_come_back_once_in_their_region() {
    let mut fleet = Fleet::start(Plan::new(1, 2)).await;
    let shop = Clerk::of(&fleet, "default");
    shop.define_local("cam", PLANS, json!({})).await;
    shop.sell_in("kept", "cam@us").await;
    exits(&fleet, "backup --to backup", 0);
    fleet.kill(1);
    let header = "item,buyer,key,quantity,as_order,order_reference";
    fs::write(fleet.dir().join("bare.csv"), format!("{header}\ncam,ann,lost,3,yes,\n"))
        .expect("ok");
    let warned = exits(&fleet, "restore backup --sales bare.csv --to bare --accept-loss --yes", 0);
    assert!(warned.output().contains("without a `region`"), "{}", warned.output());

    let greedy = format!("{header},region\ncam,bob,greedy,7,yes,,us\n");
    fs::write(fleet.dir().join("greedy.csv"), greedy).expect("written");
    let listed = finish(&mut command_in(&fleet, "restore backup --sales greedy.csv")).output();
    assert!(listed.contains("floors may keep them"), "{listed}");

    let rows = format!("{header},region\ncam,ann,kept,1,yes,,us\ncam,ann,lost,3,yes,,us\n");
    fs::write(fleet.dir().join("paid.csv"), rows).expect("written");
    for (dir, source) in [("offline", "--sales paid.csv"), ("online", "")] {
        let restored = exits(&fleet, &writing_to(dir, &format!("restore backup {source}")), 0);
        assert!(!restored.output().contains("without a `region`"), "{}", restored.output());
        serve(&mut fleet, 1, dir).await;
        exits(&fleet, "sales record --from paid.csv", 0);
        assert_eq!(report_of(&fleet, "sales record --from paid.csv", 0)["known"], 2, "{dir}");
        let refused = exits(&fleet, "sales record --from greedy.csv", 1).stderr;
        assert!(refused.contains("another region's floor"), "{refused}");
        let shop = Clerk::of(&fleet, "default");
        let repeat = says(shop.order("lost", ann_orders("cam@us=3")).await, "409 hold-confirmed");
        for _ in 0..2 {
            says(shop.act(&repeat["hold"], "change", "c", adding("cam@us=2")).await, "200");
        }
        exits(&fleet, &format!("reopen --from {dir}.resume.csv"), 0);
        shop.audit_shows("cam", "/buckets/1/sold", 6).await;
        shop.audit_shows("cam", "/buckets/0/available", 4).await;
        fleet.kill(1);
    }
}

#[tokio::test]
async fn filed_order_keeps_its_key_and_is_changed_on_day_100() {
    let Some(mut old) = Box::pin(OldShop::start(history::plan(1))).await else { return };
    old.clerk(1).define_local("cam", PLANS, json!({})).await;
    let order = old.clerk(1).sell_in("o1", "mug cam@us=2").await;
    old.clerk(1).does(&order, "ship", json!({})).await;
    old.file_after(100).await;
    let shop = old.clerk(1);
    says(shop.order("o1", ann_orders("mug cam@us=2")).await, "409 hold-confirmed");
    let parcel = json!({"returns": [{"item": "cam", "quantity": 1, "after_shipment": true}]});
    let changed = shop.does(&order, "change", with(adding("cam@us=3"), parcel)).await;
    assert_eq!(lines_of(&changed), "mug 1/0, cam 1/0, cam 3/3");
    shop.audit_shows("cam", "/buckets/1/sold", 4).await;
}

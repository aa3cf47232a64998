//! `holdfast regroup`: its refusals, its plan, and orders that are open during the stop.

use serde_json::json;

use super::founding::restore_and_recovery_keep_the_rule;
use super::{Till, exchange_of, reopen, tenant_on};
use crate::backup::{exits, is_refused, names_in, report_of};
use crate::harness::{Fleet, Plan, SOON, copy_dir, place_line, wait_for};
use crate::orders::{basket, cursor_now, with};
use crate::sales::sell;
use crate::webhooks::Receiver;

const ITEMS: [&str; 6] = ["cap", "mug", "jar", "pen", "hat", "box"];
const ALL: &str = "regroup n1/data n2/data n3/data";

#[tokio::test]
async fn refusals_leave_the_old_cluster_and_a_regroup_keeps_its_open_orders() {
    let mut fleet = Fleet::start(Plan::new(3, 3).by_item().brisk()).await;
    let (tenant, mut moved) = (&tenant_on(2), 0);
    let till = Till::of(&fleet, tenant);
    for item in ITEMS {
        let made = till.define(item, json!({"total": 9})).await;
        moved += u64::from(made["layout"]["home_shard"] != 2);
    }
    assert!(moved > 1);
    let placement = till.call("POST /v1/orders").key("open").json(basket("o8", &ITEMS));
    let held = placement.gets(201, &fleet, 1).await.body;
    let (sold, draft) = (till.sell(&ITEMS).await, till.order(basket("o9", &ITEMS)).await);
    Box::pin(refusals_change_nothing(&mut fleet)).await;
    let cursor = cursor_now(&fleet).await;
    fleet.stop_all().await;

    let plan = report_of(&fleet, "regroup n1/data n3/data", 0)["plan"].take();
    assert_eq!(plan["tenants"], json!({tenant: {"home": 2, "items": 6, "moved": moved}}));
    assert_eq!(json!([plan["shards"], plan["absent_nodes"]]), json!([4, [2]]));
    is_refused(&fleet, ALL, 0, &["410", "movements", "Nothing was written"]);
    // The directories may be copies, whose originals would still start.
    is_refused(&fleet, &format!("{ALL} --to new"), 2, &["add --yes"]);
    let advice = exits(&fleet, &format!("{ALL} --to new --yes"), 0).output();
    assert!(!advice.contains("sales record"), "a regroup loses no sale: {advice}");
    let emptying = advice.find("empty the old data directory on every other machine");
    assert!(emptying.is_some() && emptying < advice.rfind("holdfast reopen"), "{advice}");
    is_refused(&fleet, &format!("{ALL} --to second --yes"), 2, &["was given up before"]);
    for node in fleet.ids() {
        let (status, output) = fleet.start_refused(node).await;
        assert!(!status.success() && output.contains("given up"), "{output}");
    }

    reopen(&mut fleet, "new").await;
    assert_eq!(fleet.read(1, &format!("/v1/events?after={cursor}")).await.status, 410);
    assert_eq!(placement.gets(200, &fleet, 1).await.body["id"], held["id"]);
    let till = Till::of(&fleet, tenant);
    let paid = till.act(&held, "confirm").await;
    assert!(paid["revision"].as_u64() > held["revision"].as_u64(), "{paid}");
    till.order(with(basket("o9", &["cap"]), json!({"replaces": draft["id"]}))).await;
    for (at, item) in ITEMS.into_iter().enumerate() {
        till.order(exchange_of(&sold["lines"][at], item)).await;
        till.has_taken(item, [u64::from(item == "cap"), 2]).await;
    }
    Box::pin(restore_and_recovery_keep_the_rule(&mut fleet)).await;
}

/// A moved item keeps the number that its old shard gave it, and must be found by that.
#[tokio::test]
async fn moved_items_list_their_adjustments() {
    let mut fleet = Fleet::start(Plan::new(1, 4).by_item()).await;
    let tenant = &tenant_on(2);
    let (mut lists, mut moved) = (Vec::new(), 0);
    let till = Till::of(&fleet, tenant);
    for item in ITEMS {
        let made = till.define(item, json!({"total": 9})).await;
        moved += u64::from(made["layout"]["home_shard"] != 2);
        let path = format!("/v1/items/{item}/adjustments");
        till.grant(&format!("POST {path}"), json!({"delta": 3, "reason": "delivery"})).await;
        for path in [format!("{path}?reason=delivery"), path] {
            let list = till.read(&path).await;
            assert_eq!(list["adjustments"][0]["reason"], "delivery", "{list}");
            lists.push((path, list));
        }
    }
    assert!(moved > 1);
    fleet.stop_all().await;
    exits(&fleet, "regroup n1/data --to new --yes", 0);
    reopen(&mut fleet, "new").await;
    for (path, list) in lists {
        assert_eq!(Till::of(&fleet, tenant).read(&path).await, list, "{path}");
    }
}

async fn refusals_change_nothing(fleet: &mut Fleet) {
    is_refused(fleet, &format!("{ALL} --to new --yes"), 3, &["Stop that node first"]);
    fleet.kill_all(&[1, 2]);
    is_refused(fleet, "regroup n1/data n2/data --to new --yes", 3, &["still run: 3"]);
    fleet.kill(3);
    copy_dir(&fleet.data_dir(1), &fleet.dir().join("copy"));
    for (arguments, cause) in [
        ("n1/data n2/data n9/data", "n9/data"),
        ("n1/data", "no majority"),
        ("n1/data copy", "the same node"),
        ("n1/data n2/data --shards 2", "cannot get fewer"),
    ] {
        is_refused(fleet, &format!("regroup {arguments} --to new --yes"), 2, &[cause]);
    }
    is_refused(fleet, &format!("{ALL} --to copy --yes"), 2, &["not empty"]);
    assert!(names_in(fleet, ".", "").iter().all(|name| !name.starts_with("new")));
    fleet.ids().for_each(|node| fleet.start_node(node));
    fleet.wait_ready().await;
}

#[tokio::test]
async fn webhook_with_an_unsent_sale_stops_a_regroup_until_it_has_delivered() {
    let receiver = Receiver::start().await;
    let mut fleet =
        Fleet::start(Plan::new(1, 4).by_item().set("events.webhook_origins", &receiver.url)).await;
    fleet.put_units("cap", 9).await;
    exits(&fleet, &format!("webhook set mailer {} --type hold.confirmed", receiver.url), 0);
    sell(&fleet, "cap", json!({"quantity": 1})).await;
    let _unanswered = receiver.next().await;
    fleet.kill(1);
    is_refused(&fleet, "regroup n1/data --to new --yes", 2, &["\"mailer\"", "--accept-gap"]);
    copy_dir(&fleet.data_dir(1), &fleet.dir().join("copy"));
    exits(&fleet, "regroup copy --to gap --yes --accept-gap", 0);

    fleet.start_node(1);
    let posted = receiver.next().await;
    let hook = async || fleet.read(1, "/v1/webhooks/mailer").await;
    let before = hook().await.body["cursor"].take();
    assert_eq!(posted.respond("200 OK").await.len(), 1);
    wait_for("the webhook shows no lag", SOON, async || {
        let now = hook().await;
        if now.body["cursor"] != before && now.body["lag_ms"] == 0 { Ok(()) } else { Err(now.text) }
    })
    .await;
    // A single event of another type must not count as unsent.
    Till::of(&fleet, "default").grant(&place_line("cap"), json!({"quantity": 1})).await;
    let hold_shard = 2 + usize::from(fleet.shard_of("cap").await);
    let position = |cursor: &str| cursor.split('.').nth(hold_shard)?.parse::<u64>().ok();
    let after_hold = position(&cursor_now(&fleet).await).expect("the end of an entry");
    wait_for("the webhook passes the hold", SOON, async || {
        let now = hook().await;
        if position(now.text_of("cursor")) < Some(after_hold) { Err(now.text) } else { Ok(()) }
    })
    .await;
    fleet.stop_all().await;
    exits(&fleet, "regroup n1/data --to new --yes", 0);
    reopen(&mut fleet, "new").await;
    exits(&fleet, "reopen --webhooks", 0);
    let sold = sell(&fleet, "cap", json!({"quantity": 1})).await;
    assert_eq!(receiver.next().await.respond("200 OK").await[0]["data"]["id"], sold["id"]);
}

//! The rule is chosen once, by all nodes or none, and every copy of the data keeps it.

use std::fs;

use holdfast_ledger::HomeRule;
use holdfast_server::storage::{Identity, RealDisk};
use serde_json::{Value, json};

use super::{Till, exchange_of, reopen, tenant_on};
use crate::access::call;
use crate::backup::{checkpoint, exits, is_refused, report_of, writing_to};
use crate::harness::{Fleet, Plan, SOON, place_line, wait_for};
use crate::orders::{basket, order};

fn settings() -> Value {
    json!({"shards": 4, "tag_key": "0f".repeat(16), "slots": 16, "sweep_max": 512,
        "receipt_retention_ms": 86_400_000, "sold_retention_ms": 7_776_000_000_u64})
}

fn offer(homes: Option<&str>) -> Value {
    json!({"cluster_id": "ab".repeat(16), "node": 1, "settings": settings(), "homes": homes})
}

/// Checks that node 2, which reads up to version 7, enters no shop that node 1 founds.
#[tokio::test]
async fn founding_that_ends_before_its_upgrade_sells_nothing_and_outlasts_a_restart() {
    let mut fleet = Fleet::start_empty(Plan::new(1, 4).by_item()).await;
    let adopt = |homes| call("", "POST /admin/v1/adopt").json(offer(homes));
    adopt(Some("buyer")).gets(422, &fleet, 1).await;
    let adopted = adopt(Some("tenant")).gets(200, &fleet, 1).await.body;
    for (homes, status) in [(None, 409), (Some("item"), 409), (Some("tenant"), 200)] {
        adopt(homes).gets(status, &fleet, 1).await;
    }
    // This founding ends before its first upgrade.
    let own = json!({"node": 1, "log_uuid": adopted["log_uuid"], "region": "default",
        "peer_addr": fleet.peer(1).to_string(), "http_addr": fleet.http(1).to_string()});
    call("", "POST /admin/v1/begin").json(json!({"members": [own]})).gets(200, &fleet, 1).await;
    wait_for("only the upgrade is missing", SOON, async || {
        let ready = fleet.caller(1).get("/readyz").await.expect("an answer").text;
        if ready.contains("holdfast cluster upgrade") { Ok(()) } else { Err(ready) }
    })
    .await;
    assert_eq!(call("", "GET /readyz?shards=any").on(&mut fleet.caller(1)).await.status, 503);
    let early = order("k", basket("r", &["mug"])).on(&mut fleet.caller(1)).await;
    assert!(early.is_not_taken() && early.text.contains("holdfast cluster upgrade"), "{early:?}");
    assert_eq!(fleet.read(1, "/admin/v1/cluster").await.body["schema"]["active"], 1);
    assert!(exits(&fleet, "status", 3).stdout.contains("holdfast cluster upgrade"));

    fleet.kill(1);
    fleet.start_node(1);
    fleet.upgrade().await;
    fleet.put_units("mug", 1).await;
}

#[tokio::test]
async fn copy_of_an_old_configuration_founds_homes_by_item_only_on_request() {
    let fleet = Fleet::start_empty(Plan::new(1, 4).by_item()).await;
    fs::write(fleet.dir().join("old.toml"), "[cluster]\nhomes = \"item\"\n").expect("written");
    let init =
        format!("cluster init --config old.toml --timeout-ms 30000 --nodes {}", fleet.url(1));
    is_refused(&fleet, &init, 2, &["Remove that line", "--homes item", "nothing was changed"]);
    assert!(!fleet.data_dir(1).join("identity").exists());
    let losses =
        ["orders to ship", "edits, changes", "late confirm", "item receive", "history", "regroup"];
    is_refused(&fleet, &format!("{init} --homes item"), 0, &losses);
    is_refused(&fleet, &format!("{init} --shop"), 2, &["homes by item", "holdfast regroup"]);
    assert_eq!(report_of(&fleet, &init, 0)["homes"], "item");
    let status = exits(&fleet, "status", 0).stdout;
    let status = Vec::from_iter(status.split_whitespace()).join(" ");
    for words in losses.into_iter().chain(["has homes by item", "nothing to act on"]) {
        assert!(status.contains(words), "{words}: {status}");
    }
}

#[tokio::test]
async fn shop_shows_its_rule_and_keeps_it_in_every_copy() {
    let mut fleet = Fleet::start_empty(Plan::new(1, 4).by_item()).await;
    let init = format!("cluster init --timeout-ms 30000 --nodes {}", fleet.url(1));
    assert!(!exits(&fleet, &init, 0).stderr.contains("homes by item"));
    assert!(!exits(&fleet, "status", 0).stdout.contains("homes by item"));
    let again = report_of(&fleet, &format!("{init} --shop"), 0);
    assert_eq!(json!([again["homes"], again["shards"]]), json!(["tenant", 4]));
    Box::pin(limits_count_for_all_shards(Till::of(&fleet, &tenant_on(1)))).await;
    checkpoint(&fleet, 4).await;
    fleet.stop_all().await;

    let data = fleet.data_dir(1);
    let identity = Identity::read(&RealDisk, &data).expect("an identity");
    let other = Identity { rule: HomeRule::Item, ..identity.clone() };
    other.replace(&RealDisk, &data).expect("written");
    let (status, output) = fleet.start_refused(1).await;
    assert!(!status.success() && output.contains("other settings"), "{output}");
    identity.replace(&RealDisk, &data).expect("written");

    fleet.start_node(1);
    fleet.wait_ready().await;
    Box::pin(restore_and_recovery_keep_the_rule(&mut fleet)).await;
}

async fn limits_count_for_all_shards(till: Till<'_>) {
    let limits = report_of(till.fleet, "cluster limits", 0);
    assert_eq!(limits["shards"][1]["items_max"], 262_144);
    let limits = report_of(till.fleet, "cluster limits --items-per-shard 1", 0);
    assert_eq!([&limits["items_per_shard"], &limits["shards"][1]["items_max"]], [1, 4]);
    let tenant = format!("/admin/v1/tenants/{}", till.tenant);
    till.achieve(&format!("PUT {tenant}"), json!({"holds": 1})).await;
    let shown = till.read(&tenant).await;
    assert_eq!([&shown["limits"]["holds"], &shown["holds_max"]], [1, 4]);
    for number in 0..5 {
        let made = till.send(&format!("PUT /v1/items/pen-{number}"), json!({"total": 9})).await;
        let held = till.send(&place_line("pen-0"), json!({"quantity": 1})).await;
        assert_eq!(made.text.contains("its limit of 4 items"), number == 4, "{}", made.text);
        assert_eq!(held.status, if number == 4 { 429 } else { 201 }, "{}", held.text);
    }
    exits(till.fleet, "cluster limits --items-per-shard 99", 0);
}

/// Restores a shop of one node with a lost exchange, and then recovers the result.
pub(super) async fn restore_and_recovery_keep_the_rule(fleet: &mut Fleet) {
    let tenant = &tenant_on(2);
    let till = Till::of(fleet, tenant);
    for item in ["small", "large"] {
        till.define(item, json!({"total": 9})).await;
    }
    let lines = till.sell(&["small"; 3]).await["lines"].take();
    exits(fleet, "backup --to backup", 0);
    let head = "tenant,item,buyer,key,quantity,as_order,replaces,returns";
    let paid = format!("{head}\n{tenant},large,ann,lost,1,true,{},1\n", lines[0]["id"]);
    fs::write(fleet.dir().join("paid.csv"), paid).expect("written");
    for (line, dir, command) in [
        (1, "restored", "restore backup --sales paid.csv"),
        (2, "recovered", "recover restored --despite-majority"),
    ] {
        fleet.kill(1);
        exits(fleet, &writing_to(dir, command), 0);
        let doctor = report_of(fleet, &format!("doctor {dir}"), 0);
        assert_eq!(json!([doctor["homes"], doctor["identity"]["format"]]), json!(["tenant", 2]));
        assert!(exits(fleet, &format!("doctor {dir}"), 0).stdout.contains("by tenant"));
        reopen(fleet, dir).await;
        assert_eq!(fleet.read(1, "/admin/v1/cluster").await.body["homes"], "tenant");
        let till = Till::of(fleet, tenant);
        till.order(exchange_of(&lines[line], "large")).await;
        till.has_taken("small", [0, 2 - line as u64]).await;
        till.has_taken("large", [0, 1 + line as u64]).await;
    }
}

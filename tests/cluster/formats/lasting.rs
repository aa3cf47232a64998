//! This build reads the records of schema version 12 that outlast the retention, and the calendar.
//!
//! `v12-history` and `backup-v12-history` have volumes with the times of sales, with sales that
//! count against a limit, and with the keys of adjustments, ended holds and refused changes. Their
//! checkpoint has the first round and a calendar that is behind ledger time. Their log has the
//! second round, a recall, and a calendar that is ahead. `HOLDFAST_MAKE_LASTING=1` creates both,
//! once.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::{Map, Value, json};

use super::backup::keep_files;
use super::shop::{check_reads, note};
use super::{formats, kept, pack};
use crate::backup::{Job, checkpoint, exits, names_in};
use crate::changes::clerk::{Clerk, has, says, swap};
use crate::harness::{Answer, Clock, Fleet, Plan, SOON, place_line, wait_for};
use crate::orders::{basket, expired, with};

const SAMPLE: &str = "v12-history";
const BACKUP: &str = "backup-v12-history";
const VOLUMES: &str = "n1/data/history/shard-0";
const HOUR_S: i64 = 3_600;
const DAY_S: i64 = 24 * HOUR_S;
/// The last step of the clock, by which the sample's calendar is ahead of its ledger time.
const STEP_S: i64 = 2 * HOUR_S;

async fn deliver(shop: Clerk<'_>, round: u32) -> Answer {
    let delivery = json!({"delta": 10, "reason": "van"});
    shop.send("POST /v1/items/mug/adjustments", &format!("van-{round}"), delivery).await
}

async fn hold(shop: Clerk<'_>, round: u32) -> Answer {
    let body = json!({"buyer": "ann", "quantity": 1});
    shop.send(&place_line("mug"), &format!("released-{round}"), body).await
}

async fn change_greedily(shop: Clerk<'_>, order: &Value) -> Answer {
    shop.act(order, "change", "greedy", swap("", "mug=999")).await
}

fn brief_order() -> Value {
    with(basket("brief", &["mug"]), json!({"ttl_ms": 1}))
}

/// Returns a paid order with three tickets.
async fn add_records(fleet: &Fleet, round: u32) -> Value {
    let shop = Clerk::of(fleet, "default");
    let order = shop.sell(&format!("o{round}"), "ticket=3 mug").await;
    says(change_greedily(shop, &order).await, "409");
    shop.ships(&order).await;
    says(deliver(shop, round).await, "200");
    shop.does(&says(hold(shop, round).await, "201"), "release", json!({})).await;
    expired(fleet, &format!("brief-{round}"), brief_order()).await;
    order
}

/// Waits until the calendar shows the clock's time, and is `offset_s` ahead of ledger time.
async fn wait_for_calendar(fleet: &Fleet, offset_s: i64) {
    wait_for("the calendar has its offset", SOON, async || {
        let metrics = fleet.metrics(1).await;
        let calendar = metrics.sum("holdfast_calendar_error_seconds", &[]);
        let ledger = metrics.sum("holdfast_ledger_time_error_seconds", &[]);
        let is_right = calendar.abs() < 60.0 && (ledger + offset_s as f64).abs() < 60.0;
        is_right.ok_or_else(|| format!("errors of {calendar} s and {ledger} s"))
    })
    .await;
}

async fn wait_until_filed(fleet: &Fleet) {
    wait_for("every record is filed", SOON, async || {
        let records = fleet.metrics(1).await.sum("holdfast_holds", &[]);
        (records == 0.0).ok_or_else(|| records.to_string())
    })
    .await;
}

async fn make() {
    let plan = Plan::new(1, 1).set("checkpoint.interval_ms", 600_000);
    let plan = plan.set("log.segment_bytes", 1 << 20).set("peer.append_bytes_max", 1 << 18);
    let mut fleet = Fleet::prepare(plan);
    let clock = Clock::new(fleet.dir().join("clock")).expect("a new sample needs libfaketime");
    clock.set(-200 * DAY_S);
    clock.drive(&mut fleet, 1);
    fleet.environment_on(1, "FAKETIME_NO_CACHE", 1);
    Box::pin(fleet.unite()).await;
    exits(&fleet, "cluster limits --history 36600d", 0);
    exits(&fleet, "item create ticket --total 99 --no-shipping --limit-per-buyer 6", 0);
    fleet.put_units("mug", 100).await;

    let first = Box::pin(add_records(&fleet, 0)).await;
    for offset_s in [-197 * DAY_S, -100 * DAY_S] {
        clock.restart_at(&mut fleet, offset_s).await;
    }
    wait_until_filed(&fleet).await;
    clock.set(-100 * DAY_S - HOUR_S);
    wait_for_calendar(&fleet, -HOUR_S).await;
    checkpoint(&fleet, 1).await;
    exits(&fleet, "backup --to backup", 0);

    Box::pin(add_records(&fleet, 1)).await;
    for offset_s in [-97 * DAY_S, -STEP_S] {
        clock.restart_at(&mut fleet, offset_s).await;
    }
    wait_until_filed(&fleet).await;
    Clerk::of(&fleet, "default").does(&first, "change", swap("ticket", "")).await;
    clock.set(0);
    wait_for_calendar(&fleet, STEP_S).await;

    let known = Value::from(note_reads(&fleet).await);
    Job::follow(&fleet, "").await.stop().await;
    keep_files(&fleet, BACKUP);
    fleet.kill(1);
    // The index is no promised format.
    for name in names_in(&fleet, VOLUMES, "").iter().filter(|name| name.starts_with("index")) {
        fs::remove_dir_all(fleet.dir().join(VOLUMES).join(name)).expect("removed");
    }
    fs::remove_file(fleet.data_dir(1).join("operator-token")).expect("removed");
    let file = formats().join(SAMPLE);
    fs::write(file.with_extension("bin"), pack(&fleet.data_dir(1))).expect("written");
    fs::write(file.with_extension("json"), format!("{known:#}\n")).expect("written");
}

async fn note_reads(fleet: &Fleet) -> Map<String, Value> {
    let mut reads = Map::new();
    for (path, members) in [
        ("/v1/items/ticket/sales", "id reference sold sold_at undated"),
        ("/v1/orders?item=mug", "id reference sold sold_at"),
        ("/v1/items/mug/adjustments", "delta reason"),
        ("/v1/sales-report?day=2000-01-01&last_day=2999-12-31&zone=UTC", "item sold returned"),
    ] {
        reads.insert(path.to_owned(), note(fleet, path, members).await);
    }
    reads
}

/// Checks that no filed key acts again.
async fn check_retries(fleet: &Fleet) {
    let shop = Clerk::of(fleet, "default");
    for round in 0..2 {
        says(deliver(shop, round).await, "200");
        says(hold(shop, round).await, "409 hold-released");
        let repeat = shop.send("POST /v1/orders", &format!("brief-{round}"), brief_order()).await;
        says(repeat, "410 hold-expired");
    }
    has(&shop.figures("mug").await, json!({"total": 120, "sold": 2, "held": 0}));
}

/// Checks that the filed sales count against the limit, and that the refused changes stay void.
async fn check_open_items(fleet: &Fleet) {
    let shop = Clerk::of(fleet, "default");
    has(&says(shop.place("more", "ticket=2").await, "409 buyer-limit"), json!({"sold": 5}));
    shop.deliver("mug", 999).await;
    for round in 0..2 {
        let order = shop.read(&format!("/v1/orders?reference=o{round}")).await["orders"][0].take();
        says(change_greedily(shop, &order).await, "409 key-voided");
    }
}

#[tokio::test]
async fn filed_keys_limits_and_the_calendar_are_read_from_a_directory_and_a_backup() {
    if std::env::var_os("HOLDFAST_MAKE_LASTING").is_some() {
        Box::pin(make()).await;
    }
    let ((sample, known), mut fleet) = (kept(SAMPLE), Fleet::prepare(Plan::new(1, 1)));
    symlink(sample.path().join("data"), fleet.dir().join("old")).expect("a link");
    symlink(formats(), fleet.dir().join("formats")).expect("a link");
    exits(&fleet, "doctor old", 0);
    exits(&fleet, &format!("backup verify formats/{BACKUP}"), 0);
    exits(&fleet, &format!("restore formats/{BACKUP} --to new --closed"), 0);
    for dir in ["old", "new"] {
        super::migrate(&mut fleet, dir).await;
        check_reads(&fleet, &known).await;
        Box::pin(check_retries(&fleet)).await;
        // The restored items are closed.
        if dir == "old" {
            wait_for_calendar(&fleet, STEP_S).await;
            Box::pin(check_open_items(&fleet)).await;
        }
        fleet.kill(1);
    }
}

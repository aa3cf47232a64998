//! The records of schema version 9 that need two shards: distant lines, and collapsed items.
//!
//! `HOLDFAST_MAKE_BACKUP=backup-v9-spread` creates their sample, the backup of a `--shop` cluster.

use std::fs;

use serde_json::{Map, Value, json};

use super::backup::keep_files;
use super::shop::{check_reads, note};
use super::{ask, formats};
use crate::access::call;
use crate::backup::{Job, checkpoint, exits, report_of, serve};
use crate::changes::clerk::{Clerk, swap};
use crate::harness::{Fleet, Plan, SOON, place_path, wait_for};
use crate::sales::{change, post};

pub(super) const SAMPLE: &str = "backup-v9-spread";
const SHARDS: u16 = 2;

/// Writes the records as pages, and again as entries of a log file.
pub(super) async fn make() {
    let plan = Plan::new(1, SHARDS).set("checkpoint.interval_ms", 600_000);
    let fleet = Fleet::start(plan.set("stock.transit_percent_max", 100)).await;
    let limits = json!({"sold_retention_ms": 3_660 * 86_400_000_u64});
    call("", "PUT /admin/v1/limits").json(limits).gets(200, &fleet, 1).await;
    Box::pin(add_records(&fleet, 0)).await;
    checkpoint(&fleet, SHARDS).await;
    exits(&fleet, "backup --to backup", 0);
    Box::pin(add_records(&fleet, 1)).await;
    fleet.settle().await;
    let text = serde_json::to_string_pretty(&note_reads(&fleet, 2).await).expect("JSON") + "\n";
    Job::follow(&fleet, "").await.stop().await;
    fs::write(keep_files(&fleet, SAMPLE).with_extension("json"), text).expect("written");
}

pub(super) async fn is_restored() {
    let (sample, mut fleet) =
        (formats().join(SAMPLE), Fleet::prepare(Plan::new(1, SHARDS).by_item()));
    let reads = fs::read_to_string(sample.with_extension("json")).expect("it is kept");
    std::os::unix::fs::symlink(sample, fleet.dir().join("backup")).expect("a link");
    exits(&fleet, "backup verify backup", 0);
    // Any other restore would query the sample's addresses, which are not this test's.
    let report = report_of(&fleet, "restore backup --to new --closed", 0);
    assert_eq!([&report["backup"]["logs"], &report["left"]["doubts"]], [&json!(1), &json!([])]);
    serve(&mut fleet, 1, "new").await;
    check_reads(&fleet, &serde_json::from_str(&reads).expect("JSON")).await;
    exits(&fleet, "audit", 0);
}

fn abroad() -> Value {
    json!({"buyer": "ann", "region": "us", "quantity": 1})
}

/// Writes the items `shoe` and `sock`, each with `-{round}` appended.
async fn add_records(fleet: &Fleet, round: u32) {
    let (shop, [shoe, sock]) =
        (Clerk::of(fleet, "default"), ["shoe", "sock"].map(|stem| format!("{stem}-{round}")));
    let regions = json!({"default": {"quota": 10}, "us": {"quota": 10, "floor": 2}});
    for item in [&shoe, &sock] {
        let rules = json!({
            "total": 20, "limit_per_buyer": 9, "limit_per_region": true,
            "regions": regions, "local_regions": false,
        });
        fleet.put_item(item, &rules).await;
        shop.audit_shows(item, "/buckets/1/available", 10).await;
    }
    let lines = |item: &str, units: u64| json!([{"item": item, "quantity": units, "region": "us"}]);
    let sell = async |item: &str, units| {
        let body = json!({"buyer": "ann", "reference": "spread", "lines": lines(item, units)});
        change(fleet, &post(fleet, "/v1/orders", body).await, "confirm", json!({})).await
    };
    let (order, damaged) = (sell(&shoe, 3).await, sell(&shoe, 1).await);
    change(fleet, &order, "change", swap(&shoe, "")).await;
    change(fleet, &order["lines"][0], "ship", json!({"shipped": 1})).await;
    change(fleet, &order, "ship", json!({})).await;
    change(fleet, &damaged, "ship", json!({})).await;
    change(fleet, &damaged, "return", json!({"after_shipment": true, "restock": false})).await;
    shop.audit_shows(&shoe, "/total", 19).await;
    change(fleet, &sell(&sock, 1).await["lines"][0], "return", json!({})).await;
    shop.to_ship(100).await;
    let waits = sell(&sock, 1).await;
    call("", &format!("DELETE /v1/items/{sock}?erase_sales=true")).gets(200, fleet, 1).await;
    wait_for("the order knows of the deletion", SOON, async || {
        let now = shop.reread(&waits).await;
        now.get("undeliverable").map(drop).ok_or(now.to_string())
    })
    .await;

    shop.collapse(&shoe).await;
    shop.audit_shows(&shoe, "/buckets/0/available", 17).await;
    let referred = ask(fleet, &place_path(&shoe), "referred", &abroad()).await;
    change(fleet, &referred, "confirm", json!({})).await;
    let void = json!({"item": shoe, "buyer": "ann", "region": "us", "final": true});
    post(fleet, "/v1/receipts/voided/void", void).await;
    change(fleet, &sell(&shoe, 1).await, "change", json!({"lines": lines(&shoe, 1)})).await;
    assert_eq!(shop.count(&shoe, 16).await.status, 200);
}

/// Returns each read of those records, with the members that neither time nor a restore changes.
async fn note_reads(fleet: &Fleet, rounds: u32) -> Map<String, Value> {
    let members = "item region sold shipped came_back billable undeliverable";
    let mut paths = vec![("/v1/orders?reference=spread".to_owned(), members)];
    for shoe in (0..rounds).map(|round| format!("shoe-{round}")) {
        paths.push((format!("/v1/items/{shoe}"), "total collapsed quota floor"));
        paths.push((format!("/v1/items/{shoe}/audit"), "sold shipped written_off conserved"));
        for key in ["referred", "voided"] {
            let path = format!("/v1/receipts/{key}?item={shoe}&buyer=ann&region=us");
            paths.push((path, "state id region"));
        }
    }
    let mut reads = Map::new();
    for (path, members) in paths {
        reads.insert(path.clone(), note(fleet, &path, members).await);
    }
    reads
}

//! This build restores the backups of every earlier one.
//!
//! `tests/formats/backup-v5` has a base and a log file of a cluster with two shards and every kind
//! of record. `backup-v5.json` has the answers of that cluster. [`make`] wrote both, with the first
//! build that had backups. `backup-v6` adds the records of `shop.rs`, `backup-v7` those of
//! `after_sale.rs` and `orders.rs`, `backup-v8` those of `verdicts.rs`, `backup-v10` those of
//! `regions.rs`, `backup-v11` those of `pools.rs`, and `backup-v12` those of `choices.rs`,
//! `cancellations.rs` and `tenants.rs`. Never regenerate them: users keep such files for years.
//! `HOLDFAST_MAKE_BACKUP=NAME` creates the sample of a new format or schema version, once. The name
//! `backup-v8-reopened` creates that of a restored cluster.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::{
    add_version_4_records, add_version_5_records, add_version_12_records, after_sale, ask,
    cancellations, choices, formats, orders, pools, regions, rights, sales, shop, spread,
    start_sample, tenants, verdicts,
};
use crate::access::{call, id_of};
use crate::backup::{Job, checkpoint, exits, names_in, report_of, serve};
use crate::harness::{Fleet, Plan, SOON, place_line, place_path, verb_path, wait_for};

const SHARDS: u16 = 2;
/// The records of the first round are pages, those of the second are entries of the base, and those
/// of the third are entries of the log file.
const ROUNDS: u32 = 3;
/// The sample of the bytes that only a restored cluster writes.
const REOPENED: &str = "backup-v8-reopened";
/// The private key of `backup-v7-age`, after its prefix.
pub(crate) const SAMPLE_KEY: &str = "1CCTC4QQTK9GUX79CZXFYWUX2SY495RDRXNU5NAWQSK5AP99TZ3XQ37925Q";
pub(crate) const SAMPLE_PUBLIC_KEY: &str =
    "age1hal65azc9qguq6x9uq2vd8st6cte02c3kkgw5kjltdd0ljlzdqzq7996vj";

/// Writes a spread item with regions, a transfer, a cart across shards and another tenant's sale.
pub(super) async fn add_spread_records(fleet: &Fleet, round: u32) {
    let item = format!("pass-{round}");
    let regions = json!({"eu": {"quota": 60, "floor": 4, "buckets": 2}, "us": {"quota": 40}});
    let rules =
        json!({"total": 100, "limit_per_buyer": 4, "limit_per_region": true, "regions": regions});
    fleet.put_item(&item, &rules).await;
    let moved = json!({"from": 0, "to": 1, "quantity": 2});
    wait_for("the quotas are no longer in transit", SOON, async || {
        let answer = fleet.insist(1, &format!("/v1/items/{item}/transfers"), "move", &moved).await;
        if answer.status < 300 { Ok(()) } else { Err(answer.text) }
    })
    .await;
    for (buyer, region) in [("ann", "eu"), ("bob", "eu"), ("cem", "eu"), ("zoë", "us")] {
        let lines = json!([{"item": format!("hall-{round}"), "quantity": 1}]);
        let order = json!({"quantity": 2, "buyer": buyer, "region": region, "lines": lines});
        let cart = ask(fleet, &place_path(&item), "cart", &order).await;
        let path = verb_path(cart["id"].as_str().expect("an id"), "confirm");
        ask(fleet, &path, "pay", &json!({"reference": "paid"})).await;
    }
    let own = |line: &str| call("", line).header("Holdfast-Tenant", &format!("shop{round}"));
    own("PUT /v1/items/mug").json(json!({"total": 9})).gets(201, fleet, 1).await;
    let order = json!({"quantity": 3, "buyer": "ann"});
    let hold = own(&place_line("mug")).key("k").json(order).gets(201, fleet, 1).await;
    let confirm = own(&format!("POST /v1/holds/{}/confirm", hold.text_of("id")));
    confirm.key("pay").json(json!({})).gets(200, fleet, 1).await;
}

/// Returns what callers can read of the records, without the parts that time or a restore changes.
async fn read_back(fleet: &Fleet) -> Value {
    let mut lines = Vec::new();
    for round in 0..ROUNDS {
        let items = ["hall", "lamp", "drop", "named", "pass"];
        let items = items.map(|stem| ("default".to_owned(), format!("{stem}-{round}")));
        for (tenant, item) in items.into_iter().chain([(format!("shop{round}"), "mug".to_owned())])
        {
            let read = async |path: String| {
                let read = call("", &format!("GET {path}")).header("Holdfast-Tenant", &tenant);
                read.gets(200, fleet, 1).await.body
            };
            let rules = read(format!("/v1/items/{item}")).await;
            let audit = read(format!("/v1/items/{item}/audit")).await;
            let [limit, waiting] = [&rules["limit_per_buyer"], &rules["waiting"]["max"]];
            let [total, sold] = [&audit["total"], &audit["sold"]];
            lines.push(json!([tenant, item, limit, waiting, total, sold]).to_string());
            let page = read(format!("/v1/holds?item={item}&state=sold")).await;
            for hold in page["holds"].as_array().expect("a list") {
                let members = ["id", "buyer", "region", "sold", "units", "cart", "placed_at"];
                lines.push(json!(members.map(|name| &hold[name])).to_string());
            }
        }
        let draw = fleet.read(1, &format!("/v1/items/drop-{round}/draw?buyer=ann")).await.body;
        let hook = fleet.read(1, &format!("/v1/webhooks/hook-{round}")).await.body;
        let plan = fleet.read(1, &format!("/v1/items/hall-{round}/sections/A")).await.body;
        lines.push(
            json!([draw["number"], hook["url"], plan["category"], plan["blocked"]]).to_string(),
        );
    }
    json!(lines)
}

async fn make(name: &str) {
    // A later checkpoint would purge the entries of the log file.
    let plan = Plan::new(1, SHARDS).by_item().set("checkpoint.interval_ms", 600_000);
    let fleet = start_sample(plan, SHARDS).await;
    let mut tokens = Vec::new();
    for round in 0..ROUNDS {
        add_version_4_records(&fleet, round).await;
        tokens.extend(add_version_5_records(&fleet, round).await);
        sales::add_records(&fleet, round).await;
        add_spread_records(&fleet, round).await;
        Box::pin(shop::add_records(&fleet, round)).await;
        Box::pin(after_sale::add_records(&fleet, round)).await;
        Box::pin(orders::add_records(&fleet, round)).await;
        Box::pin(verdicts::add_records(&fleet, round)).await;
        Box::pin(regions::add_records(&fleet, round)).await;
        Box::pin(pools::add_records(&fleet, round)).await;
        Box::pin(add_version_12_records(&fleet, round)).await;
        match round {
            0 => checkpoint(&fleet, SHARDS).await,
            1 => drop(exits(&fleet, "backup --to backup", 0)),
            _ => {}
        }
    }
    fleet.settle().await;
    let answers = read_back(&fleet).await;
    let mut reads = shop::note_reads(&fleet, ROUNDS, false).await;
    let mut later = after_sale::note_reads(&fleet, ROUNDS, false).await;
    later.extend(orders::note_reads(&fleet, ROUNDS, false).await);
    later.extend(verdicts::note_reads(&fleet).await);
    later.extend(regions::note_reads(&fleet, ROUNDS).await);
    later.extend(pools::note_reads(&fleet, ROUNDS).await);
    later.extend(choices::note_reads(&fleet, ROUNDS).await);
    later.extend(cancellations::note_reads(&fleet, ROUNDS).await);
    reads.as_object_mut().expect("an object").extend(later);
    Job::follow(&fleet, "").await.stop().await;
    let mut restores = report_of(&fleet, "backup verify backup", 0)["restores"].take();
    restores["age_ms"].take();
    let dir = keep_files(&fleet, name);
    let known = json!({"restores": restores, "answers": answers, "reads": reads, "tokens": tokens});
    let text = serde_json::to_string_pretty(&known).expect("JSON") + "\n";
    fs::write(dir.with_extension("json"), text).expect("written");
}

/// Writes the backup of a restored cluster. It has reopened items in its pages and in an entry.
async fn make_reopened() {
    let mut fleet = Fleet::start(Plan::new(1, 1)).await;
    for item in ["mug", "cap", "pen"] {
        fleet.put_units(item, 9).await;
    }
    // The mark follows the tagged settings of an item that has some.
    fleet.put_item("pass", &json!({"total": 9, "sold_retention_ms": 400 * 86_400_000_u64})).await;
    exits(&fleet, "backup --to first", 0);
    fleet.kill(1);
    report_of(&fleet, "restore first --to new --accept-loss --no-sales --yes", 0);
    serve(&mut fleet, 1, "new").await;
    for item in ["mug", "pass"] {
        exits(&fleet, &format!("item resume {item}"), 0);
    }
    checkpoint(&fleet, 1).await;
    exits(&fleet, "item resume cap", 0);
    exits(&fleet, "backup --to backup", 0);
    keep_files(&fleet, REOPENED);
}

/// Copies a cluster's backup into a new sample, and returns its folder.
pub(super) fn keep_files(fleet: &Fleet, name: &str) -> PathBuf {
    let dir = formats().join(name);
    fs::create_dir(&dir).expect("a sample is made only once");
    for file in [".base", ".log"].iter().flat_map(|kind| names_in(fleet, "backup", kind)) {
        fs::copy(fleet.dir().join("backup").join(&file), dir.join(file)).expect("copied");
    }
    dir
}

#[tokio::test]
async fn backup_of_each_version_is_restored_to_its_known_contents() {
    match std::env::var("HOLDFAST_MAKE_BACKUP").as_deref() {
        Ok(REOPENED) => Box::pin(make_reopened()).await,
        Ok(spread::SAMPLE) => Box::pin(spread::make()).await,
        Ok(name) => Box::pin(make(name)).await,
        Err(_) => {}
    }
    // The command compares the digests, which cover the mark of a reopened item.
    let fleet = Fleet::prepare(Plan::new(1, 1));
    std::os::unix::fs::symlink(formats().join(REOPENED), fleet.dir().join("backup"))
        .expect("a link");
    exits(&fleet, "backup verify backup", 0);
    for version in 5..=super::RELEASED {
        Box::pin(is_restored(&format!("backup-v{version}"))).await;
    }
    Box::pin(spread::is_restored()).await;
}

async fn is_restored(name: &str) {
    let sample = formats().join(name);
    let known = fs::read_to_string(sample.with_extension("json")).expect("it is kept");
    let known: Value = serde_json::from_str(&known).expect("JSON");
    let mut fleet = Fleet::prepare(Plan::new(1, SHARDS).by_item());
    std::os::unix::fs::symlink(sample, fleet.dir().join("backup")).expect("a link");
    let mut verified = report_of(&fleet, "backup verify backup", 0);
    verified["restores"]["age_ms"].take();
    assert_eq!(verified["restores"], known["restores"], "{name}");
    // Any other restore would query the sample's addresses, which are not this test's.
    let report = report_of(&fleet, "restore backup --to new --closed", 0);
    assert_eq!([&report["backup"]["logs"], &report["left"]["doubts"]], [&json!(1), &json!([])]);
    serve(&mut fleet, 1, "new").await;
    assert_eq!(read_back(&fleet).await, known["answers"], "{name}");
    shop::check_reads(&fleet, &known["reads"]).await;
    for kept in known["tokens"].as_array().expect("a list") {
        let token = format!("hft_{}", kept["after_prefix"].as_str().expect("text"));
        if kept["rights"][0].is_null() {
            assert_eq!(rights(&fleet, &token).await[0], "suspended", "{name}");
            exits(&fleet, &format!("token resume {}", id_of(&token)), 0);
        }
        assert_eq!(rights(&fleet, &token).await, kept["rights"], "{name}");
    }
    let version = super::version_of(name.trim_start_matches("backup-"));
    if version >= 8 {
        verdicts::check_retries(&fleet).await;
    }
    if version >= 12 {
        for round in 0..ROUNDS {
            Box::pin(cancellations::check_refusals(&fleet, round)).await;
            Box::pin(tenants::check_refusals(&fleet, round)).await;
        }
    }
    exits(&fleet, "audit", 0);
}

/// The sample is a base and a log of one item with two sold units. Their labels are stored data.
#[test]
fn encrypted_backup_is_checked_by_its_labels_and_restored_with_its_key() {
    let fleet = Fleet::prepare(Plan::new(1, 1));
    let sample = formats().join("backup-v7-age");
    std::os::unix::fs::symlink(sample, fleet.dir().join("backup")).expect("a link");
    fs::write(fleet.dir().join("key"), format!("AGE-SECRET-KEY-{SAMPLE_KEY}")).expect("written");
    let labels = report_of(&fleet, "backup verify backup --no-decrypt", 0);
    assert_eq!([&labels["bases"], &labels["logs"]], [1, 1], "{labels}");
    let contents = report_of(&fleet, "backup verify backup --identity key", 0);
    assert_eq!(contents["restores"]["sold"], 2, "{contents}");
    exits(&fleet, "restore backup --identity key --to new --closed", 0);
}

//! The data of every version is regrouped, and every build reads what a regroup has written.
//!
//! `v8-regrouped.bin` is the data directory, and `backup-v8-regrouped` the backup, of a cluster
//! that went from two shards to four. `HOLDFAST_MAKE_REGROUPED=1` creates both, once.

use std::fs;

use serde_json::{Value, json};

use super::backup::{add_spread_records, keep_files};
use super::{NEWEST, SAMPLES, formats, kept, orders, pack, sales, shop, verdicts, version_of};
use crate::backup::{exits, report_of, serve};
use crate::harness::{Fleet, Plan, SOON, wait_for};
use crate::homes::{Till, exchange_of, reopen};

const SAMPLE: &str = "v8-regrouped";

/// Starts a node on a sample. Returns the sample's known contents.
async fn start_on(name: &str) -> (Fleet, Value) {
    let mut fleet = Fleet::prepare(Plan::new(1, 4).by_item().set("stock.transit_percent_max", 100));
    let (dir, known) = kept(name);
    fs::rename(dir.path().join("data"), fleet.dir().join("old")).expect("moved");
    fleet.allow_migration();
    fleet.set_on(1, "node.data_dir", fleet.dir().join("old").display());
    fleet.start_node(1);
    fleet.wait_up(1).await;
    (fleet, known)
}

/// A regroup queries the recorded addresses, and those of a sample are not this test's.
async fn wait_for_own_address(fleet: &Fleet) {
    let own = fleet.http(1).to_string();
    wait_for("the node has recorded its address", SOON, async || {
        let file = fs::read(fleet.dir().join("old/members")).expect("a file");
        let records =
            [String::from_utf8_lossy(&file).into_owned(), fleet.nodes().await[0].to_string()];
        if records.iter().all(|it| it.contains(&own)) { Ok(()) } else { Err(records.concat()) }
    })
    .await;
}

pub(crate) async fn regroup_each_version(is_upgraded_first: bool) {
    for name in SAMPLES.into_iter().filter(|it| !is_upgraded_first || version_of(it) < NEWEST) {
        println!("{name}");
        let (mut fleet, mut known) = start_on(name).await;
        let schema = if is_upgraded_first { NEWEST } else { version_of(name) };
        if is_upgraded_first {
            fleet.upgrade().await;
        }
        wait_for_own_address(&fleet).await;
        fleet.stop_all().await;
        let plan = report_of(&fleet, "regroup old --to new --yes --accept-gap", 0)["plan"].take();
        assert_eq!(json!([plan["schema_before"], plan["shards"]]), json!([schema, 4]));
        reopen(&mut fleet, "new").await;
        if let Some(reads) = known["reads"].as_object_mut() {
            reads.retain(|path, _| !path.contains("/events") && !path.contains("/movements"));
        }
        shop::check_reads(&fleet, &known["reads"]).await;
        if version_of(name) >= 7 {
            orders::check_retries(&fleet).await;
        }
        if version_of(name) >= 8 {
            verdicts::check_retries(&fleet).await;
        }
        if version_of(name) >= 12 {
            super::check_version_12_refusals(&fleet).await;
        }
        Box::pin(trades_as_a_shop(&fleet, &known["sold"])).await;
    }
}

/// Exchanges stored sales by their ids, and sells from four buckets.
async fn trades_as_a_shop(fleet: &Fleet, sold: &Value) {
    let till = Till::of(fleet, "default");
    till.define("voucher", json!({"total": 9})).await;
    for id in sold.as_array().expect("a list") {
        let read = async || fleet.read_hold(1, id.as_str().expect("an id")).await;
        let before = read().await;
        assert_eq!(till.order(exchange_of(&before.body, "voucher")).await["state"], "sold");
        assert_eq!(read().await.number_of("sold"), before.number_of("sold") - 1);
    }
    till.sell_from_four_buckets("encore").await;
    exits(fleet, "audit", 0);
}

#[tokio::test]
async fn sample_of_every_release_is_regrouped_and_exchanges_its_sales() {
    Box::pin(regroup_each_version(false)).await;
}

/// The items of round 0 and 1 are moved. The log has those of round 2, and sales of moved items.
async fn make() {
    let plan = Plan::new(1, 2)
        .by_item()
        .set("log.segment_bytes", 1 << 20)
        .set("peer.append_bytes_max", 1 << 18);
    let mut fleet = super::start_sample(plan, 2).await;
    let (mut reads, mut sold) = (serde_json::Map::new(), Vec::new());
    for round in 0..3 {
        if round == 2 {
            fleet.stop_all().await;
            exits(&fleet, "regroup n1/data --to new --yes --accept-gap", 0);
            reopen(&mut fleet, "new").await;
        }
        sales::add_records(&fleet, round).await;
        add_spread_records(&fleet, round).await;
        Box::pin(orders::add_records(&fleet, round)).await;
        shop::add_growth(&fleet, round, &mut reads).await;
        sold.push(Till::of(&fleet, "default").sell(&["cap-0"]).await["lines"][0]["id"].take());
    }
    Box::pin(orders::add_records_of_one_shard(&fleet, 0)).await;
    reads.extend(orders::note_reads(&fleet, 3, false).await);
    for round in 0..3 {
        for (path, members) in [
            (format!("/v1/items/drop-{round}/draw?buyer=ann"), "number"),
            (format!("/v1/items/pass-{round}"), "home_shard shard"),
            (format!("/v1/holds?item=pass-{round}&state=sold"), "id buyer sold"),
        ] {
            reads.insert(path.clone(), shop::note(&fleet, &path, members).await);
        }
    }
    exits(&fleet, "backup --to backup", 0);
    keep_files(&fleet, &format!("backup-{SAMPLE}"));
    fleet.stop_all().await;
    let (data, file) = (fleet.dir().join("new"), formats().join(SAMPLE));
    fs::remove_file(data.join("operator-token")).expect("removed");
    fs::write(file.with_extension("bin"), pack(&data)).expect("written");
    let known = json!({"reads": reads, "sold": sold});
    fs::write(file.with_extension("json"), format!("{known:#}\n")).expect("written");
}

#[tokio::test]
async fn regrouped_directory_and_its_backup_are_read_to_their_known_contents() {
    if std::env::var_os("HOLDFAST_MAKE_REGROUPED").is_some() {
        Box::pin(make()).await;
    }
    let (mut fleet, known) = start_on(SAMPLE).await;
    fleet.upgrade().await;
    shop::check_reads(&fleet, &known["reads"]).await;
    Box::pin(trades_as_a_shop(&fleet, &known["sold"])).await;
    fleet.kill(1);
    let backup = formats().join(format!("backup-{SAMPLE}"));
    std::os::unix::fs::symlink(backup, fleet.dir().join("backup")).expect("a link");
    // The command compares the digests of the replayed log.
    exits(&fleet, "backup verify backup", 0);
    exits(&fleet, "restore backup --to new --closed", 0);
    serve(&mut fleet, 1, "new").await;
    shop::check_reads(&fleet, &known["reads"]).await;
}

//! The directories of three nodes with two shards, killed while a cart and a transfer were open.
//!
//! The cart is sold, and its line on the other shard is still held. The transfer has left its
//! donor, and has not arrived. `HOLDFAST_MAKE_KILLED=vN-killed` creates a version's sample.

use std::fs;

use holdfast_ledger::SchemaVersion;
use serde_json::{Value, json};

use super::{NEWEST, ask, contents, formats, kept, pack, version_of};
use crate::harness::buckets::{layout, settled_audit, shards_of, wait_spread};
use crate::harness::{
    Fleet, Plan, SOON, Sluices, copy_dir, holdfast, place_path, verb_path, wait_for,
};

/// The first version with carts, and a shop of each since version 10.
const SAMPLES: [&str; 4] = ["v5-killed", "v10-killed", "v11-killed", "v12-killed"];
const TRANSFERS: &str = "/v1/items/shoe/transfers";

#[tokio::test]
async fn killed_cluster_of_each_version_finishes_its_cart_and_its_transfer_in_this_build() {
    if let Ok(name) = std::env::var("HOLDFAST_MAKE_KILLED") {
        make(&name).await;
    }
    for name in SAMPLES {
        goes_on(name).await;
    }
}

/// A node that is alone hears of no member, so its next write keeps their evidence only if it has
/// read the files. No call shows that evidence.
#[tokio::test]
async fn witness_keeps_the_evidence_of_a_sample_unless_its_files_are_damaged() {
    for is_damaged in [false, true] {
        let (dir, _) = kept("v12-killed");
        let files = |id| ["a", "b"].map(|it| dir.path().join(format!("data/n{id}/evidence.{it}")));
        let bytes = |id| files(id).map(|file| fs::metadata(file).map_or(0, |it| it.len()));
        let shortest = |id| bytes(id).into_iter().min();
        let mut fleet = Fleet::prepare(plan());
        let id = fleet.ids().max_by_key(|id| shortest(*id)).expect("a node");
        let before = shortest(id);
        if is_damaged {
            for (file, length) in files(id).into_iter().zip(bytes(id)) {
                fs::write(file, vec![0; length as usize]).expect("written");
            }
        }
        fleet.set_on(id, "node.data_dir", dir.path().join(format!("data/n{id}")).display());
        fleet.start_node(id);
        fleet.wait_up(id).await;
        fleet.terminate(id);
        fleet.wait_exit(id, SOON).await;
        assert_eq!(shortest(id) < before, is_damaged, "{before:?}, and then {:?}", bytes(id));
    }
}

fn plan() -> Plan {
    Plan::new(3, 2).patient().set("stock.transit_percent_max", 100)
}

fn cart() -> Value {
    let line = json!({"item": "shoe", "quantity": 2, "region": "us"});
    json!({"buyer": "ann", "quantity": 1, "lines": [line]})
}

fn transfer() -> Value {
    json!({"from": 0, "to": 1, "quantity": 4})
}

async fn make(name: &str) {
    assert_eq!(version_of(name), NEWEST, "this build writes no other version");
    let plan = plan().set("log.segment_bytes", 1 << 20);
    let plan = plan.set("peer.append_bytes_max", 1 << 18).set("log.ballast_bytes", 0);
    let (mut fleet, sluices) = Sluices::start(plan).await;
    let regions = json!({"default": {"quota": 10}, "us": {"quota": 10}});
    fleet.put_item("shoe", &json!({"total": 20, "regions": regions, "local_regions": false})).await;
    wait_spread(&fleet, "shoe").await;
    let cart = ask(&fleet, &place_path("shoe"), "cart", &cart()).await;
    fleet.settle().await;

    sluices.shut(shards_of(&layout(&fleet, "shoe").await, "us")[0]);
    ask(&fleet, &verb_path(cart["id"].as_str().expect("an id"), "confirm"), "c", &json!({})).await;
    // The answer cannot come, because the receiver is cut off.
    fleet.caller(1).post(TRANSFERS, "move", &transfer()).await.ok();
    let audit = fleet.read(1, "/v1/items/shoe/audit?consistency=local").await;
    assert_eq!(["held", "sold", "in_transit"].map(|it| audit.number_of(it)), [2, 1, 4]);
    fleet.kill_all(&[1, 2, 3]);

    let all = tempfile::tempdir().expect("a directory");
    let mut nodes = Vec::new();
    for id in fleet.ids() {
        fs::remove_file(fleet.data_dir(id).join("operator-token")).expect("removed");
        nodes.push(contents(&fleet.data_dir(id)));
        copy_dir(&fleet.data_dir(id), &all.path().join(format!("n{id}")));
    }
    fs::write(formats().join(format!("{name}.bin")), pack(all.path())).expect("written");
    let report = serde_json::to_string_pretty(&json!({"nodes": nodes, "cart": cart["id"]}));
    fs::write(formats().join(format!("{name}.json")), report.expect("JSON") + "\n")
        .expect("written");
}

/// Starts the nodes of a sample, which must finish the cart and the transfer, upgrade and sell.
async fn goes_on(name: &str) {
    let (dir, report) = kept(name);
    let mut fleet = Fleet::prepare(plan());
    fleet.allow_migration();
    for id in fleet.ids() {
        let data = dir.path().join(format!("data/n{id}"));
        assert_eq!(contents(&data), report["nodes"][id - 1], "{name}");
        fleet.set_on(id, "node.data_dir", data.display());
        fleet.start_node(id);
    }
    confirm_new_addresses(&mut fleet).await;
    // A dead node must not keep the others from selling.
    let is_old = version_of(name) < SchemaVersion::OLDEST_SERVED.0;
    if is_old {
        fleet.kill(3);
    }
    fleet.upgrade().await;
    if is_old {
        fleet.start_node(3);
        fleet.wait_ready().await;
    }

    let is_finished = async || {
        let audit = settled_audit(&fleet, "shoe").await;
        let units = ["total", "available", "held", "sold"].map(|it| audit.number_of(it));
        if units == [20, 17, 0, 3] { Ok(()) } else { Err(audit.text) }
    };
    wait_for("the cart's line is sold, and the transfer has arrived", SOON, is_finished).await;
    let repeat = fleet.insist(2, &place_path("shoe"), "cart", &cart()).await;
    assert_eq!((repeat.slug(), &repeat.body["hold"]["id"]), ("hold-confirmed", &report["cart"]));
    let repeat = fleet.insist(2, TRANSFERS, "move", &transfer()).await;
    assert_eq!(repeat.header("idempotent-replayed"), Some("true"), "{repeat:?}");
    assert_eq!(ask(&fleet, &place_path("shoe"), "new", &cart()).await["state"], "held");
    fleet.digests_equal().await;
}

async fn confirm_new_addresses(fleet: &mut Fleet) {
    for id in fleet.ids() {
        fleet.wait_up(id).await;
    }
    let url = fleet.url(1);
    let moved = Vec::from_iter(fleet.ids().map(|id| format!("{id}={}", fleet.peer(id))));
    let mut line = vec!["node", "moved", "--old-process-is-gone", "--url", &url];
    line.extend(moved.iter().map(String::as_str));
    wait_for("the cluster records the addresses", SOON, async || {
        let finished = holdfast(&line);
        if finished.code == Some(0) { Ok(()) } else { Err(finished.output()) }
    })
    .await;
}

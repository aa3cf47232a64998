//! All features meet in one random workload, which ends in a recovery from shards that were cut at
//! different moments. `HOLDFAST_CLUSTER_SEED` selects another run.

use serde_json::Value;

use crate::harness::{Fleet, Sluices, holdfast, rounds};
use crate::workload::{self, Workload};

/// The node whose directory survives.
const SURVIVOR: usize = 3;
/// The orders in which the survivor can lose its shards. The seed selects one.
const CUTS: [[u16; 3]; 6] = [[0, 1, 2], [1, 0, 2], [2, 1, 0], [0, 2, 1], [1, 2, 0], [2, 0, 1]];
const VERBS_PER_ROUND: usize = 5;

/// The features that sell, and that must do so again after the recovery.
const SALES: &[&str] = &[
    "cart across shards",
    "cart with seats",
    "cart with a spread item",
    "cart with a draw",
    "hold with seats",
    "wait in the list",
    "offer",
    "confirm of a cart",
    "retry of a placement",
    "hold with a bundle",
    "successor",
    "ship",
    "order across shards",
];

const OTHER_FEATURES: &[&str] = &[
    "line above the limit",
    "cart: not-admitted",
    "cart: sale-not-open",
    "cart: item-paused",
    "wait with a draw",
    "wait: not-admitted",
    "partial confirm",
    "reacquire",
    "release",
    "return",
    "return of a line",
    "extend",
    "void",
    "expiry",
    "twins",
    "retry of an operation",
    "higher total",
    "lower total",
    "pause",
    "close",
    "shut window",
    "restock of a list after shut window",
    "change of the limit",
    "block",
    "move of stock",
    "raise of a mark",
    "delete and create",
    "handover",
    "cart with a bundle",
    "successor of a sale",
    "count",
    "order with seats",
    "order with a spread item",
];

#[tokio::test]
async fn features_meet_and_keep_their_laws_through_a_recovery() {
    let plan = workload::plan().set("checkpoint.interval_ms", 4_000);
    let (mut fleet, sluices) = Sluices::start(plan).await;
    let mut workload = Workload::start(fleet.all_http()).await;
    workload.keep_stock().await;
    workload.use_order_book();
    workload.allow_leaders(&[1, 2, 3]);
    for _ in 0..rounds(1) {
        workload.reach(VERBS_PER_ROUND, &[SALES, OTHER_FEATURES].concat()).await;
    }

    // A drained node leads nothing, so each of its logs is a prefix of the cluster's.
    let (drain, _) = fleet.begin("POST", &format!("/admin/v1/nodes/{SURVIVOR}/drain")).await;
    fleet.done(drain).await;
    workload.turn_to(vec![fleet.http(1), fleet.http(2)]);
    workload.allow_leaders(&[1, 2]);
    let safe = workload.prepare_for_loss().await;
    fleet.settle().await;
    let cuts = CUTS[workload::seed() as usize % CUTS.len()];
    for shard in cuts {
        workload.round_with(1, async { sluices.isolate(SURVIVOR, shard) }).await;
        workload.place_plain_carts().await;
    }
    let report = recover(&mut fleet, cuts).await;

    workload.turn_to(vec![fleet.http(SURVIVOR)]);
    workload.allow_leaders(&[]);
    Box::pin(workload.judge_recovery(&safe, &report)).await;
    assert!(report["broken_carts"][0].is_object(), "no cut has split a sold cart: {report}");
    Box::pin(workload.resume(&report)).await;
    workload.reach(VERBS_PER_ROUND, SALES).await;
    let audit = holdfast(&["audit", "--url", &fleet.url(SURVIVOR)]);
    assert_eq!(audit.code, Some(0), "{}", audit.output());
}

/// Ends the cluster, and starts a new one from the survivor's directory. Returns the report.
async fn recover(fleet: &mut Fleet, cuts: [u16; 3]) -> Value {
    let whole = fleet.view(1).await.expect("it answers").shards;
    fleet.kill_all(&[1, 2, 3]);
    let [old, new] =
        [fleet.data_dir(SURVIVOR), fleet.dir().join("new")].map(|dir| dir.display().to_string());
    let made =
        fleet.recover(&["--json", &old, "--to", &new, "--accept-loss", "--no-sales", "--yes"]);
    println!("{}", made.stderr);
    assert!(!made.stderr.contains(" orders of tenant"), "the book is listed as an item");
    let report: Value = serde_json::from_str(&made.stdout).expect("JSON");
    let has_doubts = report["left"]["doubts"][0].is_object();
    assert_eq!(made.code, Some(if has_doubts { 4 } else { 0 }), "{}", made.output());
    let left = &report["left"]["shards"];
    let figure = |shard: u16, name| left[usize::from(shard)][name].as_u64().expect("a number");
    let ends = cuts.map(|shard| figure(shard, "ledger_now_ms"));
    assert!(ends.is_sorted_by(|one, next| one < next), "the shards end together: {left}");
    for shard in whole {
        assert!(figure(shard.shard, "last") < shard.applied, "{shard:?} has lost nothing: {left}");
    }
    fleet.set_on(SURVIVOR, "node.data_dir", &new);
    fleet.start_node(SURVIVOR);
    fleet.wait_ready().await;
    report
}

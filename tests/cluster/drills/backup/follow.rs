//! A job follows the mixed workload while nodes and the job itself die, and a restore goes on.

use serde_json::json;

use crate::backup::{Job, exits, names_in, report_of, serve};
use crate::harness::{Fleet, SOON, wait_for};
use crate::workload::{self, Workload};

/// Waits until every node has purged the entries of shard 0 that exist now. Then restarts the nodes
/// so that they purge no more.
async fn purge_logs(fleet: &mut Fleet) {
    let (_, shard) = fleet.leader_of_shard(0).await;
    for id in fleet.ids() {
        wait_for("the log is purged", SOON, async || {
            // A new token is an entry of shard 0.
            let wish = json!({"name": "filler", "all_tenants": true, "scopes": ["read"]});
            fleet.order("POST", "/admin/v1/tokens", &wish).await;
            let metrics = fleet.metrics(id).await;
            let purged = metrics.sum("holdfast_shard_purged_index", &["shard=\"0\""]);
            if purged > shard.last_log as f64 { Ok(()) } else { Err(format!("up to {purged}")) }
        })
        .await;
    }
    fleet.kill_all(&[1, 2, 3]);
    for id in fleet.ids() {
        fleet.set_on(id, "checkpoint.interval_ms", 600_000);
        fleet.start_node(id);
    }
    fleet.wait_ready().await;
}

#[tokio::test]
async fn job_follows_through_kills_and_its_files_restore_every_feature() {
    let mut fleet = Fleet::start(workload::plan().set("checkpoint.interval_ms", 500)).await;
    let mut workload = Workload::start(fleet.all_http()).await;
    workload.keep_stock().await;
    workload.use_order_book();
    let bases = |fleet: &Fleet| names_in(fleet, "backup", ".base").len();
    let job = Job::follow(&fleet, "").await;
    workload.round_with(2, async { drop(job) }).await;
    purge_logs(&mut fleet).await;
    let mut job = Job::follow(&fleet, "").await;
    assert_eq!(bases(&fleet), 2, "the log no longer reaches the first base");

    // The job reads from node 1, and then from node 2.
    for victim in [1, 3] {
        wait_for("the victim leads", SOON, async || {
            let moved =
                fleet.order("POST", "/admin/v1/shards/0/leader", &json!({"node": victim})).await;
            if moved.status == 200 { Ok(()) } else { Err(moved.text) }
        })
        .await;
        workload.round_with(1, async { fleet.kill(victim) }).await;
        job.catch_up().await;
        fleet.start_node(victim);
        fleet.wait_ready().await;
    }
    workload.round_with(2, async { drop(job) }).await;
    // This round replaces the items that the operator has closed.
    workload.round(0).await;
    let safe = workload.prepare_for_loss().await;
    let job = Job::follow(&fleet, "").await;
    assert_eq!(bases(&fleet), 2, "no kill needs a new base");

    workload.round_with(1, async { drop(job) }).await;
    workload.place_plain_carts().await;
    fleet.kill_all(&[1, 2, 3]);
    exits(&fleet, "backup verify backup", 0);
    let has_doubts = report_of(&fleet, "restore backup", 4)["left"]["doubts"][0].is_object();
    let code = if has_doubts { 4 } else { 0 };
    let report = report_of(&fleet, "restore backup --to new --accept-loss --no-sales --yes", code);
    serve(&mut fleet, 1, "new").await;
    workload.turn_to(vec![fleet.http(1)]);
    Box::pin(workload.judge_recovery(&safe, &report)).await;
    Box::pin(workload.resume(&report)).await;
    workload.reach(2, &["cart across shards", "hold with seats", "confirm of a cart"]).await;
    exits(&fleet, &format!("audit --url {}", fleet.url(1)), 0);
}

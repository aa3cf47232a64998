//! A rolling upgrade while buyers never rest. Every kind of Raft message passes between the builds,
//! in both directions.

use super::{Build, INSTALLED, compare, lead_all, wait_purged};
use crate::harness::{Buying, Fleet, Plan, SOON, Sluices, seed, wait_for};

pub(super) async fn upgrade_under_load() {
    // No lease ends during the test, so a leader changes only if its voters accept the handover.
    let plan = Plan::new(3, 1)
        .set("raft.heartbeat_ms", 250)
        .set("raft.election_min_ms", 59_000)
        .set("raft.election_max_ms", 60_000)
        .set("raft.pause_after_ms", 10_000)
        .set("checkpoint.interval_ms", 1_000);
    let mut fleet = Fleet::prepare(plan);
    fleet.ids().for_each(|node| fleet.binary_on(node, Build::Released.binary()));
    let (mut fleet, sluices) = Sluices::unite(fleet).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 4, seed());

    // The released founder campaigns again if it hands over at once, so it leads first.
    sell_under(&fleet, &buying, 1).await;
    stop(&mut fleet, 3).await;
    outrun_absent_node(&fleet).await;
    start_upgraded(&mut fleet, 3).await;
    wait_installed(&fleet, 3, 1).await;
    // Only released nodes can elect node 3.
    sell_under(&fleet, &buying, 3).await;

    // A released node that restarted would wait for a whole lease, so it is only cut off.
    let installed = installed_on(&fleet, 2);
    sluices.isolate(2, 0);
    outrun_absent_node(&fleet).await;
    sluices.open_all();
    wait_installed(&fleet, 2, installed + 1).await;

    stop(&mut fleet, 2).await;
    start_upgraded(&mut fleet, 2).await;
    // Only today's nodes can elect node 1, which hands over again when it stops.
    sell_under(&fleet, &buying, 1).await;
    stop(&mut fleet, 1).await;
    buying.wait_grants(20).await;
    start_upgraded(&mut fleet, 1).await;

    let records = buying.finish().await;
    println!("{} holds; {:?}", records.kept.len(), records.problems);
    compare(&fleet).await;
    records.verify(&fleet, "ticket").await;
}

async fn sell_under(fleet: &Fleet, buying: &Buying, node: usize) {
    lead_all(fleet, node).await;
    buying.wait_grants(20).await;
}

pub(super) async fn stop(fleet: &mut Fleet, node: usize) {
    fleet.terminate(node);
    assert!(fleet.wait_exit(node, SOON).await.success(), "{}", fleet.stderr_of(node));
}

pub(super) async fn start_upgraded(fleet: &mut Fleet, node: usize) {
    fleet.binary_on(node, Build::Today.binary());
    fleet.start_node(node);
    fleet.wait_ready().await;
}

/// Waits until the leader has purged every entry that it has now.
async fn outrun_absent_node(fleet: &Fleet) {
    let (leader, shard) = fleet.leader_of_shard(0).await;
    wait_purged(fleet, leader, &[shard.last_log]).await;
}

fn installed_on(fleet: &Fleet, node: usize) -> usize {
    fleet.stderr_of(node).matches(INSTALLED).count()
}

async fn wait_installed(fleet: &Fleet, node: usize, count: usize) {
    wait_for(&format!("node {node} installs a checkpoint"), SOON, async || {
        if installed_on(fleet, node) >= count { Ok(()) } else { Err(fleet.stderr_of(node)) }
    })
    .await;
}

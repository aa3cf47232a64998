//! The long full disk: a majority's logs wait for room while the leader restarts.
//!
//! The nodes then wait in the middle of saving a vote. They must resume without a restart.

use std::time::{Duration, Instant};

use super::members::list;
use super::{Injection, Undo};
use crate::cluster::Cluster;

/// How long the disks stay full after the leader's restart.
pub(super) const FULL_FOR: Duration = Duration::from_secs(30);
/// How long it may take to use up the segments that the logs have prepared.
const FILL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the writers run between two polls of the nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Fills the disks of a majority that excludes `leader`, then restarts `leader`.
pub(super) async fn inject(cluster: &mut Cluster, leader: u64) -> Result<Injection, String> {
    let mut nodes = cluster.ids();
    let majority = nodes.len() / 2 + 1;
    nodes.retain(|node| *node != leader);
    nodes.truncate(majority);
    let injected = async {
        fill_logs(cluster, leader, &nodes).await?;
        cluster.node_mut(leader).stop().await?;
        cluster.start(leader)
    };
    if let Err(why) = injected.await {
        free(cluster, &nodes);
        return Err(why);
    }
    let full = list(&nodes);
    let proof = format!("the logs of nodes {full} wait for room; node {leader} was restarted");
    Ok(Injection::proven(nodes.clone(), proof, Undo::Free(nodes)))
}

/// Frees the disks and restarts nothing.
pub(super) fn free(cluster: &Cluster, nodes: &[u64]) {
    nodes.iter().for_each(|node| cluster.node(*node).disk.free());
}

/// Redefines items until every log waits. Definitions lengthen the log but not the ledger.
async fn fill_logs(cluster: &mut Cluster, leader: u64, nodes: &[u64]) -> Result<(), String> {
    let began = Instant::now();
    while began.elapsed() < FILL_TIMEOUT {
        let mut all_wait = true;
        for node in nodes {
            // A node frees its ballast and old segments: take that room too.
            cluster.node(*node).disk.fill()?;
            all_wait &= cluster.ready(*node).await.is_err_and(|why| why.contains("waits for room"));
        }
        if all_wait {
            return Ok(());
        }
        super::long::flood(cluster, &[leader], POLL_INTERVAL).join_all().await;
    }
    Err(format!("the logs of nodes {} did not fill within {FILL_TIMEOUT:?}", list(nodes)))
}

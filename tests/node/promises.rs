//! A restarted node has forgotten the leases that it granted, so it waits until they have expired.

#![cfg(not(feature = "sim"))]

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use crate::node_parts::{adopt, eventually, free_address, parts, spawner};
use holdfast::server::config::NodeConfig;
use holdfast::server::node::{NodeController, NodeHandle};
use holdfast::server::service::NodeApi;
use holdfast::server::shard::Role;
use holdfast::server::storage::RealDisk;
use tempfile::TempDir;

async fn open(config: &NodeConfig) -> NodeHandle {
    let parts = parts(Arc::new(RealDisk), &Arc::new(AtomicI64::new(0)));
    NodeHandle(NodeController::open_with(config.clone(), parts, spawner()).await.expect("it opens"))
}

async fn leads(node: &NodeHandle) {
    eventually("leadership", async || {
        (node.status().shards.first()?.role == Role::Leader).then_some(())
    })
    .await;
}

/// Delaying only the peer port is not enough. The node could win an election while the old leader's
/// lease still relies on this node's last acknowledgement.
#[tokio::test]
async fn a_restarted_node_stands_for_election_only_when_its_peer_port_opens() {
    let dir = TempDir::new().expect("a directory");
    let mut config = NodeConfig::for_test(PathBuf::from(dir.path()));
    config.cluster.shards = 1;
    config.peer.listen = free_address();
    let node = open(&config).await;
    let members = vec![adopt(&node, "c1", 1).await];
    node.begin(members).await.expect("it begins");
    leads(&node).await;
    node.0.stop().await;

    let node = open(&config).await;
    // No other task has run since the port opened. Without the delay, a single voter would already
    // be leader.
    assert_eq!(node.status().shards[0].role, Role::Follower);
    leads(&node).await;
    node.0.stop().await;
}

//! A node that was stopped has forgotten whom it promised what: it waits until that has run out
//! (design §5, "When memory may answer").

#![cfg(not(feature = "sim"))]

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use crate::node_parts::{adopt, eventually, free_address, parts, spawner};
use holdfast::config::Config;
use holdfast::node::{Counter, Office};
use holdfast::shard::{Desk, Role};
use holdfast::storage::RealDisk;
use tempfile::TempDir;

async fn open(config: &Config) -> Counter {
    let parts = parts(Arc::new(RealDisk), &Arc::new(AtomicI64::new(0)));
    Counter(Office::open(config.clone(), parts, spawner()).await.expect("it opens"))
}

async fn leads(node: &Counter) {
    eventually("leadership", async || {
        (node.status().shards.first()?.role == Role::Leader).then_some(())
    })
    .await;
}

/// Only the peer port waited: the node itself asked for votes at once, and won them from whoever
/// had not heard the leader that still counted on this node's last acknowledgement.
#[tokio::test]
async fn a_restarted_node_stands_for_election_only_when_its_peer_port_opens() {
    let dir = TempDir::new().expect("a directory");
    let mut config = Config::for_test(PathBuf::from(dir.path()));
    config.cluster.shards = 1;
    config.peer.listen = free_address();
    let node = open(&config).await;
    let members = vec![adopt(&node, "c1", 1).await];
    node.begin(members).await.expect("it begins");
    leads(&node).await;
    node.0.stop().await;

    let node = open(&config).await;
    // The port has just opened, and no other task of this thread has had a turn since. A node that
    // needs no vote but its own would have led long ago.
    assert_eq!(node.status().shards[0].role, Role::Follower);
    leads(&node).await;
    node.0.stop().await;
}

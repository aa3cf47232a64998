//! Reads the replicas' progress, and moves the leaderships that a fault needs in one place.

use std::collections::BTreeMap;
use std::time::Instant;

use super::{Cluster, NODE_TIMEOUT, POLL_INTERVAL};
use crate::operator;

impl Cluster {
    /// Returns a node's applied index for each shard, or nothing if the node does not answer.
    pub(crate) async fn applied(&mut self, node: u64) -> BTreeMap<u64, u64> {
        let view = self.view(node).await.unwrap_or_default();
        let replicas = view["shards"].as_array().into_iter().flatten();
        replicas.filter_map(|it| it["shard"].as_u64().zip(it["applied"].as_u64())).collect()
    }

    /// Hands every shard to one node.
    ///
    /// # Errors
    ///
    /// Fails if the node does not lead them in time.
    pub(crate) async fn gather_shards(&mut self, node: u64) -> Result<(), String> {
        let began = Instant::now();
        for shard in 0..self.plan.shards {
            while self.leader_of(shard).await != Some(node) {
                let message = operator::hand_over(&mut self.http, node, shard, node).await;
                if began.elapsed() > NODE_TIMEOUT {
                    return Err(format!("node {node} does not get shard {shard}: {message}"));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

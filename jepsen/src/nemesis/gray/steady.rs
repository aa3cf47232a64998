//! Gray faults that no change of leader would mend: a follower's packet loss, a CPU quota on all
//! nodes, and a silent name server.
//!
//! Each first gives all shards to one node, so that every needless handover shows on all of them.

use std::time::{Duration, Instant};

use super::Roles;
use crate::cluster::Cluster;
use crate::nemesis::{Injection, Nemesis, Undo, process};
use crate::net::address;

const LOSS_PERCENT: u64 = 20;
/// A process runs for about a third of each 100 ms, as under a quota of the kernel's scheduler.
const QUOTA: process::Rhythm = process::Rhythm { paused_ms: (50, 80), runs_ms: (25, 40) };
/// The time in which heartbeats lose some packets, and a dial sends its query.
const PROOF_AFTER: Duration = Duration::from_millis(500);

/// Drops a share of the packets between one follower and the other nodes.
pub(super) async fn lossy_follower(
    cluster: &mut Cluster,
    roles: &Roles,
) -> Result<Injection, String> {
    let net = cluster.net.clone().ok_or("there is no network to cut")?;
    cluster.gather_shards(roles.leader).await?;
    let (follower, before) = (roles.followers[0], net.dropped().await.unwrap_or(0));
    let lossy = address(follower);
    let others = roles.followers[1..].iter().chain([&roles.leader]).map(|node| address(*node));
    let pairs = others.map(|other| format!("{lossy} . {other}, {other} . {lossy}"));
    let pairs = Vec::from_iter(pairs).join(", ");
    let loss = format!("ip saddr . ip daddr {{ {pairs} }} numgen random mod 100 < {LOSS_PERCENT}");
    net.filter(Some(&loss)).await?;
    tokio::time::sleep(PROOF_AFTER).await;
    let dropped = net.dropped().await.unwrap_or(0).saturating_sub(before);
    let proof = format!("node {follower} loses {LOSS_PERCENT} % of its packets: {dropped} so far");
    Ok(Injection::new(vec![follower], proof, dropped > 0, Undo::Filter))
}

/// Silences the name server, and then moves every shard, which needs new connections.
pub(super) async fn silent_names(
    cluster: &mut Cluster,
    roles: &Roles,
) -> Result<Injection, String> {
    cluster.names.as_ref().ok_or("the nodes have no names")?.silence()?;
    let began = Instant::now();
    let moved = cluster.gather_shards(roles.followers[0]).await;
    let moved = moved.err().unwrap_or_else(|| format!("node {} leads", roles.followers[0]));
    let silenced = prove_silence(cluster).await;
    Ok(Injection { began, proof: format!("{moved}; {}", silenced.proof), ..silenced })
}

/// Silences the name server, and then kills the leader.
pub(super) async fn silent_names_and_kill(
    cluster: &mut Cluster,
    roles: &Roles,
) -> Result<Injection, String> {
    cluster.names.as_ref().ok_or("the nodes have no names")?.silence()?;
    let killed = process::kill(cluster, vec![roles.leader]).await;
    // The names must return before the node does, which has forgotten the addresses.
    Ok(prove_silence(cluster).await.and(killed))
}

async fn prove_silence(cluster: &Cluster) -> Injection {
    tokio::time::sleep(PROOF_AFTER).await;
    let queries = cluster.names.as_ref().map_or(0, |names| names.take_queries());
    let proof = format!("the name server left {queries} queries unanswered");
    Injection::new(vec![], proof, queries > 0, Undo::Names)
}

impl Nemesis {
    /// Pauses every node again and again, each in a rhythm of its own.
    pub(super) async fn equal_quota(
        &mut self,
        cluster: &mut Cluster,
        roles: &Roles,
    ) -> Result<Injection, String> {
        cluster.gather_shards(roles.leader).await?;
        // The observer must see these moves before the fault begins.
        tokio::time::sleep(PROOF_AFTER).await;
        let mut throttled = self.stutter(cluster, roles.leader, QUOTA).await?;
        for follower in &roles.followers {
            throttled = throttled.and(self.stutter(cluster, *follower, QUOTA).await);
        }
        Ok(throttled)
    }
}

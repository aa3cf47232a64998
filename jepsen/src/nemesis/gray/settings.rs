//! Gray faults of settings that differ between nodes, as they do while an operator changes them.
//!
//! A step that fails leaves its settings to be undone like those of a proven fault.

use tokio::task::JoinSet;

use super::Roles;
use super::absence::start_and_await;
use crate::client::HttpClient;
use crate::cluster::{Cluster, NODE_TIMEOUT};
use crate::nemesis::members::without;
use crate::nemesis::{Injection, Nemesis, Undo, long, partition, process};

const LONG_TIMERS: &[&str] = &[
    "raft.heartbeat_ms=300",
    "raft.election_min_ms=1200",
    "raft.election_max_ms=1500",
    "raft.pause_after_ms=1200",
];
const SHORT_TIMERS: &[&str] = &[
    "raft.heartbeat_ms=25",
    "raft.election_min_ms=100",
    "raft.election_max_ms=200",
    "raft.pause_after_ms=150",
];
/// Appends above the default frame. Without checkpoints, the node keeps the log to fill them.
const LARGE_LIMITS: &[&str] = &[
    "peer.append_bytes_max=5242880",
    "peer.chunk_bytes_max=5242880",
    "peer.frame_bytes_max=8388608",
    "log.segment_bytes=20971520",
    "checkpoint.interval_ms=600000",
];
const SMALL_LIMITS: &[&str] = &[
    "batch.entry_bytes_max=16384",
    "peer.append_bytes_max=16384",
    "peer.chunk_bytes_max=16384",
    "peer.in_flight_max=16",
];
/// The writers and the writes of each that the voter with small limits misses: 6.4 MB.
const WRITERS: u64 = 32;
const WRITES: u64 = 50;

impl Nemesis {
    /// Restarts the leader with longer timers, or a follower with shorter ones, and isolates the
    /// leader. By its own timers it would still answer after the others have elected a new one.
    pub(super) async fn other_timers(
        &mut self,
        cluster: &mut Cluster,
        roles: &Roles,
        id: u64,
    ) -> Result<Injection, String> {
        let net = cluster.net.clone().ok_or("there is no network to cut")?;
        let leader = roles.leader;
        let is_raised = self.rng.percent(50);
        let node = if is_raised { leader } else { roles.followers[0] };
        let timers = if is_raised { LONG_TIMERS } else { SHORT_TIMERS };
        let changed = change(cluster, node, timers);
        let cut = async {
            process::rolling_restart(cluster, vec![node]).await?;
            cluster.gather_shards(leader).await?;
            let links = partition::between(&[leader], &without(&cluster.ids(), leader));
            self.cut(&net, id, vec![leader], links).await
        };
        Ok(changed.undone_after(cut.await))
    }
}

/// Gives the leader large limits, and small ones to a voter that returns far behind. Then kills so
/// many others that the majority needs this voter.
pub(super) async fn other_limits(cluster: &mut Cluster, roles: &Roles) -> Injection {
    let (leader, voter) = (roles.leader, roles.followers[0]);
    let large = change(cluster, leader, LARGE_LIMITS);
    let small = change(cluster, voter, SMALL_LIMITS);
    let killed = async {
        process::rolling_restart(cluster, vec![leader]).await?;
        cluster.node_mut(voter).stop().await?;
        cluster.gather_shards(leader).await?;
        let until = tokio::time::Instant::now() + NODE_TIMEOUT;
        let writer = |_| {
            let tenant = cluster.roster.tenants.of_shard(0);
            long::write(HttpClient::new(&cluster.roster), leader, tenant, 0, WRITES, until)
        };
        let writers = JoinSet::from_iter((0..WRITERS).map(writer));
        let written: u64 = writers.join_all().await.iter().sum();
        start_and_await(cluster, &[voter]).await?;
        let killed = process::kill(cluster, roles.followers[1..=roles.spare].to_vec()).await?;
        let proof = format!("node {voter} missed {written} writes of 4 KB; {}", killed.proof);
        Ok(Injection { proof, ..killed })
    };
    large.and(Ok(small)).undone_after(killed.await)
}

/// Changes the settings of a node's next start.
fn change(cluster: &mut Cluster, node: u64, settings: &'static [&'static str]) -> Injection {
    cluster.node_mut(node).other_settings = settings;
    let proof = format!("node {node} has {}", settings.join(" "));
    Injection::proven(vec![node], proof, Undo::Settings(node))
}

impl Injection {
    /// As [`Injection::and`], but undoes the later step first.
    fn undone_after(self, next: Result<Injection, String>) -> Injection {
        let mut both = self.and(next);
        if let Undo::Several(steps) = &mut both.undo {
            steps.reverse();
        }
        both
    }
}

/// Restarts a node with the usual settings.
pub(in crate::nemesis) async fn restore(
    cluster: &mut Cluster,
    node: u64,
) -> Result<String, String> {
    cluster.node_mut(node).other_settings = &[];
    if cluster.node_mut(node).is_running() {
        cluster.node_mut(node).stop().await?;
    }
    process::start(cluster, &[node])
}

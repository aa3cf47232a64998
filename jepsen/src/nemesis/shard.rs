//! Takes the majority from one shard, and leaves every other shard its own.
//!
//! All shards share the nodes and the peer port, and TLS hides the shard of a connection. The fault
//! therefore relies on Raft: a leader or a candidate calls the other nodes, which only answer.
//!
//! | step | effect |
//! |---|---|
//! | 1 | One node, the *hub*, gets the leadership of every shard but the target. |
//! | 2 | Calls to the hub are dropped, and the target commits an entry that the hub lacks. |
//! | 3 | All calls but those of the hub are dropped. |
//!
//! Now only the hub can ask for votes, and its log of the target is too short to get a majority.

use std::time::{Duration, Instant};

use super::long::filler;
use super::{Fault, Injection, Nemesis, Undo};
use crate::client::Timeouts;
use crate::cluster::{Cluster, POLL_INTERVAL};
use crate::net::{Net, address, peer_ports};
use crate::operator;

/// How long each step may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(6);
/// The nodes' lease. A leader that still serves so long after a cut has a majority.
const LEASE: Duration = Duration::from_millis(400);

/// The roles in one such fault.
#[derive(Clone, Copy)]
struct ShardCut {
    target: u64,
    hub: u64,
    /// The target's last leader.
    leader: u64,
}

impl Nemesis {
    /// Cuts the shards in turn. Shard 0 comes first, because it also keeps members and tokens.
    pub(super) async fn part_shard(&mut self, cluster: &mut Cluster) -> Result<Injection, String> {
        let net = cluster.net.clone().ok_or("there is no network to cut")?;
        let target = self.tally(Fault::PartShard).effective % cluster.plan.shards;
        let mut nodes = cluster.ids();
        self.rng.shuffle(&mut nodes);
        let cut = ShardCut { target, hub: nodes[0], leader: nodes[1] };
        cut.place_leaders(cluster).await?;
        let proof = cut.drop_calls(cluster, &net, self.rng.next_u64()).await;
        let (effective, proof) = (proof.is_ok(), proof.unwrap_or_else(|why| why));
        let injection = Injection::new(vec![cut.hub], proof, effective, Undo::Filter);
        Ok(Injection { shard: Some(target), ..injection })
    }
}

impl ShardCut {
    async fn place_leaders(self, cluster: &mut Cluster) -> Result<(), String> {
        let began = Instant::now();
        while let Some(shard) = self.misplaced(cluster, Some(self.leader)).await {
            let to = if shard == self.target { self.leader } else { self.hub };
            let answer = operator::hand_over(&mut cluster.http, to, shard, to).await;
            pause(began, format!("node {to} did not get shard {shard} in time: {answer}")).await?;
        }
        Ok(())
    }

    /// Runs steps 2 and 3, and returns the proof.
    async fn drop_calls(self, cluster: &mut Cluster, net: &Net, id: u64) -> Result<String, String> {
        let ShardCut { target, hub, leader } = self;
        let ports = peer_ports();
        net.filter(Some(&format!("ip daddr {} tcp dport {ports}", address(hub)))).await?;
        let write = filler(cluster.roster.tenants.of_shard(target), target, id.into());
        let (began, timeouts) = (Instant::now(), Timeouts::of_ms(1_000));
        while !cluster.http.send(leader, &write, timeouts).await.is_ok_and(|it| it.status < 300) {
            pause(began, format!("shard {target} commits nothing without node {hub}")).await?;
        }
        net.filter(Some(&format!("ip saddr != {} tcp dport {ports}", address(hub)))).await?;
        let began = Instant::now();
        tokio::time::sleep(LEASE).await;
        while let Some(shard) = self.misplaced(cluster, None).await {
            pause(began, format!("shard {shard} is not led as the cut of shard {target} needs"))
                .await?;
        }
        Ok(format!("no node leads shard {target}, and node {hub} leads every other shard"))
    }

    /// Returns a shard whose leader is not the hub or, for the target, not `of_target`.
    async fn misplaced(self, cluster: &mut Cluster, of_target: Option<u64>) -> Option<u64> {
        for shard in 0..cluster.plan.shards {
            let wanted = if shard == self.target { of_target } else { Some(self.hub) };
            if cluster.leader_of(shard).await != wanted {
                return Some(shard);
            }
        }
        None
    }
}

/// Waits before a step's next attempt, or fails with `why` if its time is over.
async fn pause(began: Instant, why: String) -> Result<(), String> {
    if began.elapsed() > STEP_TIMEOUT {
        return Err(why);
    }
    tokio::time::sleep(POLL_INTERVAL).await;
    Ok(())
}

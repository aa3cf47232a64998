//! Gray faults of the leader's links: slow, too narrow, closed to callers, or cut to all but one.

use std::time::{Duration, Instant};

use super::Roles;
use crate::client::Timeouts;
use crate::cluster::{Cluster, POLL_INTERVAL};
use crate::delay::Shape;
use crate::nemesis::long::filler;
use crate::nemesis::{Injection, Nemesis, Undo, partition, process, slow};
use crate::net::{address, peer_ports};

/// The largest packet that passes a narrow link, in bytes.
const PACKET_BYTES_MAX: u64 = 1_400;
/// How many items are tried to find one on a shard of the leader.
const ITEMS_MAX: u64 = 64;
/// How long the large write may take to leave the leader.
const DROP_TIMEOUT: Duration = Duration::from_secs(2);

/// Lengthens every round trip between the leader and a follower.
pub(super) async fn round_trips(roles: &Roles, delay_ms: u64) -> Result<Injection, String> {
    let inbound = roles.followers.iter().map(|follower| (*follower, roles.leader)).collect();
    slow::delay(roles.leader, inbound, Shape { delay_ms, jitter_ms: 0, reorder: false }).await
}

/// Drops the large packets to and from the leader, and then sends it one large write.
pub(super) async fn large_packets(
    cluster: &mut Cluster,
    roles: &Roles,
) -> Result<Injection, String> {
    let net = cluster.net.clone().ok_or("there is no network to cut")?;
    let item = item_led_by(cluster, roles.leader).await?;
    let leader = address(roles.leader);
    let others = roles.followers.iter().map(|follower| address(*follower));
    let pairs =
        Vec::from_iter(others.map(|other| format!("{leader} . {other}, {other} . {leader}")));
    let pairs = pairs.join(", ");
    let large = format!("ip saddr . ip daddr {{ {pairs} }} ip length > {PACKET_BYTES_MAX}");
    net.filter(Some(&large)).await?;
    let (began, before) = (Instant::now(), net.dropped().await.unwrap_or(0));
    let write = filler(cluster.roster.tenants.of_shard(item % cluster.plan.shards), item, 1);
    let _ = cluster.http.send(roles.leader, &write, Timeouts::of_ms(100)).await;
    let mut dropped = 0;
    while dropped == 0 && began.elapsed() < DROP_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        dropped = net.dropped().await.unwrap_or(0).saturating_sub(before);
    }
    let proof = format!("a write of 4 KB lost {dropped} packets above {PACKET_BYTES_MAX} bytes");
    Ok(Injection { began, ..Injection::new(vec![roles.leader], proof, dropped > 0, Undo::Filter) })
}

/// Returns the number of a filler item whose shard the node leads.
async fn item_led_by(cluster: &mut Cluster, leader: u64) -> Result<u64, String> {
    for item in 0..ITEMS_MAX {
        let write = filler(cluster.roster.tenants.of_shard(item % cluster.plan.shards), item, 0);
        let answer = cluster.http.send(leader, &write, Timeouts::of_ms(1_000)).await;
        let answer = answer.map_err(|lost| lost.why().to_owned())?;
        if let Some(home) = answer.body["layout"]["home_shard"].as_u64()
            && cluster.leader_of(home).await == Some(leader)
        {
            return Ok(item);
        }
    }
    Err(format!("node {leader} leads none of {ITEMS_MAX} items"))
}

/// Drops every packet to the leader's peer port. The leader's own connections still work.
pub(super) async fn firewall(cluster: &mut Cluster, roles: &Roles) -> Result<Injection, String> {
    let net = cluster.net.as_ref().ok_or("there is no network to cut")?;
    let (leader, follower) = (roles.leader, roles.followers[0]);
    net.filter(Some(&format!("ip daddr {} tcp dport {}", address(leader), peer_ports()))).await?;
    let began = Instant::now();
    let (calls_in, calls_out) = tokio::join!(
        net.connects(follower, cluster.node(leader).peer),
        net.connects(leader, cluster.node(follower).peer),
    );
    let verb = |connects| if connects { "connects" } else { "cannot connect" };
    let proof = format!(
        "node {follower} {} to the peer port of node {leader}, which {} to that of node {follower}",
        verb(calls_in),
        verb(calls_out)
    );
    let effective = calls_out && !calls_in;
    Ok(Injection { began, ..Injection::new(vec![leader], proof, effective, Undo::Filter) })
}

impl Nemesis {
    /// Kills one follower, and cuts the leader from all others but one.
    pub(super) async fn leave_one_follower(
        &mut self,
        cluster: &mut Cluster,
        roles: &Roles,
        id: u64,
    ) -> Result<Injection, String> {
        let net = cluster.net.clone().ok_or("there is no network to cut")?;
        let killed = process::kill(cluster, vec![roles.followers[0]]).await?;
        let links = partition::between(&[roles.leader], &roles.followers[2..]);
        Ok(killed.and(self.cut(&net, id, vec![roles.leader], links).await))
    }
}

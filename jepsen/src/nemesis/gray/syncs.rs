//! Gray faults of disks: slow syncs on nodes that the majority needs, so that they must still sell.

use std::time::{Duration, Instant};

use super::{Roles, write_briefly};
use crate::cluster::{Cluster, POLL_INTERVAL};
use crate::nemesis::members::list;
use crate::nemesis::{Injection, Undo, disk, process};

/// How long the tracers may take to attach and to report a delayed sync.
const PROOF_TIMEOUT: Duration = Duration::from_secs(6);

/// Slows one follower's syncs, and then kills the leader.
pub(super) async fn slow_successor(
    cluster: &mut Cluster,
    roles: &Roles,
) -> Result<Injection, String> {
    let slowed = slow_down(cluster, &roles.followers[..1], 300).await?;
    let victims = [&[roles.leader], &roles.followers[1..roles.spare]].concat();
    Ok(slowed.and(process::kill(cluster, victims).await))
}

/// Delays every sync of these nodes. A quiet shop does not sync, so the proof needs writes.
pub(super) async fn slow_down(
    cluster: &mut Cluster,
    nodes: &[u64],
    delay_ms: u64,
) -> Result<Injection, String> {
    let delay = format!("delay_enter={}", delay_ms * 1_000);
    let mut tracers = Vec::new();
    for node in nodes {
        tracers.push(disk::attach(cluster, *node, "fdatasync,fsync", &delay)?);
    }
    let (attached, mut effective) = (Instant::now(), false);
    while !effective && attached.elapsed() < PROOF_TIMEOUT {
        write_briefly(cluster, nodes[0], attached.elapsed().as_nanos()).await;
        tokio::time::sleep(5 * POLL_INTERVAL).await;
        effective = tracers.iter().all(|tracer| tracer.hits() > 0);
    }
    let hits = list(&Vec::from_iter(tracers.iter().map(disk::Tracer::hits)));
    let proof = format!("strace delayed {hits} syncs of node {} by {delay_ms} ms", list(nodes));
    let undo =
        tracers.into_iter().zip(nodes).map(|(tracer, node)| Undo::Trace(tracer, *node, false));
    Ok(Injection::new(nodes.to_vec(), proof, effective, Undo::Several(undo.collect())))
}

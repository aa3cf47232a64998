//! Constraints between configuration keys.

use holdfast_ledger::SchemaVersion;

use super::{ConfigFault, NodeConfig};

/// Returns the constraints that `config` violates.
pub(super) fn contradictions(config: &NodeConfig) -> Vec<ConfigFault> {
    let NodeConfig { node, cluster, http, peer, raft, batch, log, .. } = config;
    let segment_min = 4 * batch.entry_bytes_max.max(peer.append_bytes_max);
    let less = |a: u64, b: u64, rule| (a < b, rule, format!("{a} ≥ {b}"));
    let at_most = |a: u64, b: u64, rule| (a <= b, rule, format!("{a} > {b}"));
    let at_least = |a: u64, b: u64, rule| (a >= b, rule, format!("{a} < {b}"));
    let rules = [
        at_least(
            node.schema_max.into(),
            SchemaVersion::OLDEST_SERVED.0.into(),
            "node.schema_max is below the first version from which this build sells: remove the \
             key, and see docs/operating/upgrade.md#older-data",
        ),
        at_least(
            cluster.sold_retention_ms,
            cluster.receipt_retention_ms,
            "cluster.sold_retention_ms must be at least cluster.receipt_retention_ms",
        ),
        (
            raft.heartbeat_ms * 2 < raft.pause_after_ms,
            "raft.pause_after_ms must be more than two heartbeats, or a late one pauses a shard",
            format!("2 × {} ≥ {}", raft.heartbeat_ms, raft.pause_after_ms),
        ),
        (
            raft.heartbeat_ms * 2 <= raft.election_min_ms,
            "raft.election_min_ms must be at least two heartbeats",
            format!("{} < 2 × {}", raft.election_min_ms, raft.heartbeat_ms),
        ),
        less(
            raft.election_min_ms,
            raft.election_max_ms,
            "raft.election_min_ms must be less than raft.election_max_ms",
        ),
        less(
            raft.pause_after_ms,
            raft.lease_ms(),
            "raft.pause_after_ms must be shorter than the lease, which is raft.election_max_ms: \
             a leader may answer from memory only while no other node can lead",
        ),
        at_most(
            batch.entry_bytes_max,
            peer.append_bytes_max,
            "batch.entry_bytes_max must fit in peer.append_bytes_max",
        ),
        less(
            peer.append_bytes_max,
            peer.frame_bytes_max,
            "peer.append_bytes_max must be less than peer.frame_bytes_max",
        ),
        less(
            peer.chunk_bytes_max,
            peer.frame_bytes_max,
            "peer.chunk_bytes_max must be less than peer.frame_bytes_max",
        ),
        less(
            http.body_bytes_max,
            peer.frame_bytes_max,
            "http.body_bytes_max must be less than peer.frame_bytes_max, as a body is forwarded \
             in one frame",
        ),
        at_most(
            peer.frame_bytes_max,
            peer.queue_bytes_max,
            "peer.frame_bytes_max must fit in peer.queue_bytes_max",
        ),
        at_least(
            log.segment_bytes,
            segment_min,
            "log.segment_bytes must be at least four of the largest appends",
        ),
        less(log.hung_ms, log.dead_ms, "log.hung_ms must be less than log.dead_ms"),
        (
            http.listen != peer.listen || http.listen.port() == 0,
            "http.listen and peer.listen must differ",
            http.listen.to_string(),
        ),
        (
            http.probe_listen().is_none_or(|probes| ![http.listen, peer.listen].contains(&probes)),
            "http.probe_port must differ from the ports of http.listen and peer.listen",
            http.probe_port.to_string(),
        ),
        (
            !peer.listen.ip().is_unspecified() || peer.advertise.is_some(),
            "peer.advertise must be set when peer.listen is every address, as peers cannot dial it",
            peer.listen.to_string(),
        ),
        (
            !http.listen.ip().is_unspecified() || http.advertise.is_some(),
            "http.advertise must be set when http.listen is every address, as clients must dial it",
            http.listen.to_string(),
        ),
    ];
    rules
        .into_iter()
        .filter(|(holds, _, _)| !holds)
        .map(|(_, rule, found)| ConfigFault::Contradiction { rule, found })
        .collect()
}

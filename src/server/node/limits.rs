//! Translates the configuration into the options of each component.

use std::time::Duration;

use holdfast_ledger::{NodeId, SchemaRange, SchemaVersion};

use crate::config::NodeConfig;
use crate::duties::MaintenanceConfig;
use crate::http;
use crate::peer::{LaneBytes, PeerLimits};
use crate::shard::ShardLimits;
use crate::storage::LogOptions;
use crate::transfer::TransferLimits;

/// Time between replica comparisons while the state changes.
const COMPARE_EVERY: Duration = Duration::from_secs(5);

pub(super) fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn bytes(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

/// Returns the schema versions that a node with this configuration supports.
pub(crate) fn supported_schemas(config: &NodeConfig) -> SchemaRange {
    SchemaRange::up_to(SchemaVersion(config.node.schema_max).min(SchemaVersion::NEWEST))
}

pub(crate) fn log_options(config: &NodeConfig) -> LogOptions {
    LogOptions {
        segment_bytes: config.log.segment_bytes,
        payload_bytes_max: bytes(config.log.segment_bytes / 2).min(16 << 20),
        tail_bytes_max: bytes(config.log.memory_tail_bytes),
        queue_requests_max: config.log.queue_max,
        ..LogOptions::default()
    }
}

pub(super) fn shard(config: &NodeConfig) -> ShardLimits {
    let batch = &config.batch;
    ShardLimits {
        pause_after: ms(config.raft.pause_after_ms),
        entry_bytes_max: bytes(batch.entry_bytes_max.min(STORED_BY_ALL)),
        entries_in_flight_max: batch.entries_in_flight,
        queue_max: batch.queue_max,
        finish_lane: batch.finish_lane(),
        queue_age_max: ms(batch.queue_age_ms_max),
        park_max: batch.park_max,
        lease: ms(config.raft.election_max_ms),
        heartbeat: ms(config.raft.heartbeat_ms),
    }
}

pub(super) fn transfer(config: &NodeConfig) -> TransferLimits {
    let stock = &config.stock;
    TransferLimits {
        wait_max: ms(stock.wait_ms_max),
        waiters_max: stock.waiters_max,
        sold_out_age_max: ms(stock.sold_out_age_ms_max),
        collect_every: ms(stock.collect_every_ms),
        transit_percent_max: u64::from(stock.transit_percent_max),
    }
}

pub(super) fn maintenance(config: &NodeConfig, own: NodeId) -> MaintenanceConfig {
    let checkpoint = &config.checkpoint;
    MaintenanceConfig {
        checkpoint_log_bytes: checkpoint.log_bytes,
        checkpoint_commands: checkpoint.commands,
        checkpoint_every: ms(checkpoint.interval_ms),
        compare_every: COMPARE_EVERY,
        prefer_every: ms(config.raft.prefer_every_ms),
        own,
    }
}

/// Bytes allowed for the framing around a message's entries or pages.
const FRAME_OVERHEAD: u64 = 64 << 10;
/// The most entry bytes that a node of any release takes in a message, whatever its settings. No
/// node's `batch.entry_bytes_max` lets a longer entry into the log.
const TAKEN_BY_ALL: u64 = 4 << 20;
/// The most entry or page bytes that the settings of an older node can put into a message.
const SENT_BY_ANY: u64 = 16 << 20;

/// The largest entry that fits into the log of every node: half of the smallest segment, less a
/// margin for its header. Larger entries would be no faster.
const STORED_BY_ALL: u64 = 500 << 10;
/// The largest `peer.frame_bytes_max` that another node can have.
#[cfg(not(feature = "sim"))]
const FORWARDED_BY_ANY: u64 = 64 << 20;

/// Returns the largest frames that a node with these limits reads.
#[cfg(not(feature = "sim"))]
pub(super) fn taken_frames(limits: &PeerLimits) -> LaneBytes {
    LaneBytes { forward: bytes(FORWARDED_BY_ANY), ..limits.frame_bytes_max }
}

/// Returns the most entry bytes that this node sends in one append.
pub(super) fn append_bytes_max(config: &NodeConfig) -> usize {
    bytes(config.peer.append_bytes_max.min(TAKEN_BY_ALL))
}

pub(super) fn peer(config: &NodeConfig) -> PeerLimits {
    let peer = &config.peer;
    PeerLimits {
        frame_bytes_max: LaneBytes {
            // A lower local limit must not reject the larger messages of other nodes.
            append: bytes(SENT_BY_ANY + FRAME_OVERHEAD),
            // This lane carries entries too, for a node that has lost its pages.
            snapshot: bytes(SENT_BY_ANY + FRAME_OVERHEAD),
            forward: bytes(peer.frame_bytes_max),
            ..PeerLimits::default().frame_bytes_max
        },
        chunk_bytes_max: bytes(peer.chunk_bytes_max),
        connect_timeout: ms(peer.connect_timeout_ms),
        handshake_timeout: ms(peer.handshake_timeout_ms),
        tcp_user_timeout: ms(peer.tcp_user_timeout_ms),
        in_flight_max: peer.in_flight_max,
        queue_max: peer.queue_max,
        queue_bytes_max: bytes(peer.queue_bytes_max),
        accepted_max: peer.connections_max,
        ..PeerLimits::default()
    }
}

pub(super) fn http(config: &NodeConfig) -> http::Limits {
    let http = &config.http;
    http::Limits {
        body_bytes_max: bytes(http.body_bytes_max),
        body_timeout: ms(http.body_timeout_ms),
        header_timeout: ms(http.header_timeout_ms),
        idle_timeout: ms(http.idle_timeout_ms),
        connections_max: http.connections_max,
        drain_max: ms(http.drain_ms),
        ..http::Limits::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_sends_small_pieces_of_a_checkpoint_takes_the_large_ones_of_others() {
        let mut config = NodeConfig::default();
        config.peer.chunk_bytes_max = 16 << 10;
        let (limits, usual) = (peer(&config), PeerLimits::default());
        assert_eq!(limits.chunk_bytes_max, 16 << 10);
        assert_eq!(limits.frame_bytes_max.snapshot, (16 << 20) + (64 << 10));
        assert!(limits.frame_bytes_max.snapshot > usual.frame_bytes_max.snapshot);
    }

    #[test]
    fn a_node_that_writes_small_entries_takes_the_large_ones_of_others() {
        let mut config = NodeConfig::default();
        config.batch.entry_bytes_max = 4 << 10;
        config.peer.append_bytes_max = 16 << 10;
        assert!(peer(&config).frame_bytes_max.append > 16 << 20);
    }

    /// A returning voter refused the appends of such a leader for ever.
    #[test]
    fn a_node_that_may_send_large_appends_sends_only_what_every_release_takes() {
        let mut config = NodeConfig::default();
        config.peer.append_bytes_max = 8 << 20;
        assert_eq!(append_bytes_max(&config), 4 << 20);
    }

    #[test]
    fn a_node_reads_what_its_build_reads_unless_it_is_held_back() {
        let mut config = NodeConfig::default();
        assert_eq!(supported_schemas(&config), SchemaRange::up_to(SchemaVersion::NEWEST));
        config.node.schema_max = 1;
        assert_eq!(supported_schemas(&config), SchemaRange::up_to(SchemaVersion::FIRST));
    }
}

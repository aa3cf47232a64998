//! The configured limits of a shard.

use std::time::Duration;

/// The limits of a shard's gate and batcher.
#[derive(Debug, Clone, Copy)]
pub struct ShardLimits {
    /// The shard pauses when its last quorum acknowledgement reaches this age.
    pub pause_after: Duration,
    /// The maximum size of an entry, in bytes.
    pub entry_bytes_max: usize,
    /// The maximum number of entries in flight.
    pub entries_in_flight_max: usize,
    /// The maximum number of waiting statements in both lanes together.
    pub queue_max: usize,
    /// The part of `queue_max` that placements cannot use.
    pub finish_lane: usize,
    /// The maximum time that a statement waits to be proposed.
    pub queue_age_max: Duration,
    /// The maximum number of parked statements per lane.
    pub park_max: usize,
    /// The time for which a follower trusts a silent leader.
    pub lease: Duration,
    /// The heartbeat interval, used to select a successor.
    pub heartbeat: Duration,
}

//! The configured limits of a shard.

use std::time::Duration;

/// The bounds of a shard's gate and batcher.
#[derive(Debug, Clone, Copy)]
pub struct ShardLimits {
    /// How old the last quorum acknowledgement may be before the shard pauses.
    pub pause_after: Duration,
    /// The most bytes of one entry.
    pub entry_bytes_max: usize,
    /// Entries in flight.
    pub entries_in_flight_max: usize,
    /// Questions that may wait, in both lanes together.
    pub queue_max: usize,
    /// Of those, places that placements can never take.
    pub finish_lane: usize,
    /// The longest that a question may wait for its entry.
    pub queue_age_max: Duration,
    /// Questions that may be parked.
    pub park_max: usize,
    /// How long a follower goes by a leader that it does not hear.
    pub lease: Duration,
    /// Time between heartbeats, for judging who could lead.
    pub heartbeat: Duration,
}

#[cfg(all(test, not(feature = "sim")))]
impl ShardLimits {
    /// The bounds of tests.
    pub(crate) fn trial() -> ShardLimits {
        ShardLimits {
            pause_after: Duration::from_millis(300),
            entry_bytes_max: 64 << 10,
            entries_in_flight_max: 2,
            queue_max: 1024,
            finish_lane: 256,
            queue_age_max: Duration::from_secs(10),
            park_max: 64,
            lease: Duration::from_millis(400),
            heartbeat: Duration::from_millis(50),
        }
    }
}

//! Limits for the tests that open a shard.

use std::time::Duration;

use super::ShardLimits;

impl ShardLimits {
    /// Returns limits that no busy machine reaches. A test ages a quorum by a pretended suspension.
    pub(crate) fn for_tests() -> ShardLimits {
        let long = Duration::from_secs(300);
        ShardLimits {
            pause_after: long,
            entry_bytes_max: 64 << 10,
            entries_in_flight_max: 2,
            queue_max: 1024,
            finish_lane: 256,
            queue_age_max: long,
            park_max: 64,
            lease: 2 * long,
            heartbeat: Duration::from_secs(5),
        }
    }
}

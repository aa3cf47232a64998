//! The log's statistics and health report.

use std::time::Duration;

use super::driver::LogShared;
use super::sync_times::SyncTimes;
use crate::runtime::{self, Instant};

/// A snapshot of the log's condition and statistics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogHealth {
    /// The age of the oldest request that awaits its sync, if any.
    pub oldest_unsynced: Option<Duration>,
    /// The number of queued requests, excluding those being synced.
    pub queued: usize,
    /// The error that stopped the log, if any.
    pub failed: Option<String>,
    /// How long the log has been waiting for space for its next segment, if the disk is full. It
    /// resumes automatically.
    pub waits_for_room: Option<Duration>,
    /// The error, if any, from preparing the next segment or removing a dead one. Appends are
    /// unaffected until the log needs a new segment.
    pub housekeeping: Option<String>,
    /// Segments in use.
    pub segments: usize,
    /// Segments that are ready for use.
    pub spares: usize,
    /// Segments that were not ready when they were needed.
    pub prepared_in_place: u64,
    /// The size of the segments in use, in bytes.
    pub bytes: u64,
    /// Syncs since the log was opened: one for each drain of the queue.
    pub syncs: u64,
    /// Frames written since the log was created.
    pub frames: u64,
    /// The median time of a sync, in µs.
    pub sync_p50_us: u64,
    /// The 99th percentile of the time of a sync, in µs.
    pub sync_p99_us: u64,
    /// The longest sync, in µs.
    pub sync_max_us: u64,
}

#[derive(Default)]
pub(super) struct LogStats {
    pub(super) bytes: u64,
    pub(super) frames: u64,
    pub(super) syncs: u64,
    pub(super) sync_us: SyncTimes,
    /// The start of the current wait for disk space.
    pub(super) full_since: Option<Instant>,
    /// The end of the last wait for space. Time before it does not count as a slow sync.
    pub(super) resumed_at: Option<Instant>,
    pub(super) removal_error: Option<String>,
}

impl LogShared {
    pub(super) fn health(&self) -> LogHealth {
        let (oldest, queued, failed) = self.queue.status();
        let stats = self.stats.lock();
        let segments = self.files.lock().len();
        LogHealth {
            oldest_unsynced: oldest
                .map(|since| runtime::now() - stats.resumed_at.map_or(since, |at| at.max(since))),
            queued,
            failed,
            waits_for_room: stats.full_since.map(|since| runtime::now() - since),
            housekeeping: self.spares.error().or_else(|| stats.removal_error.clone()),
            segments,
            spares: self.spares.count(),
            prepared_in_place: self.spares.in_place(),
            bytes: stats.bytes,
            syncs: stats.syncs,
            frames: stats.frames,
            sync_p50_us: stats.sync_us.quantiles.value_at_quantile(0.5),
            sync_p99_us: stats.sync_us.quantiles.value_at_quantile(0.99),
            sync_max_us: stats.sync_us.quantiles.max(),
        }
    }
}

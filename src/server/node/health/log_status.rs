//! Reports the log's health for the status and the metrics.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::node::running::RunningNode;
use crate::service::LogStatus;
use crate::shard::Histogram;
use crate::storage::log::SyncBuckets;

/// Returns the log's status, without the disk's capacity figures.
pub(crate) fn log_status(running: &RunningNode) -> LogStatus {
    let health = running.log.health();
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let age = health.oldest_unsynced.map(ms);
    LogStatus {
        segments: health.segments as u64,
        bytes: health.bytes,
        syncs: health.syncs,
        oldest_unsynced_ms: age,
        failed: health.failed,
        sync_p50_us: health.sync_p50_us,
        sync_p99_us: health.sync_p99_us,
        sync_max_us: health.sync_max_us,
        housekeeping: health.housekeeping,
        waits_for_room_ms: health.waits_for_room.map(ms),
        disk_full: running.disk_full.load(Ordering::Relaxed),
        ballast_released: running.ballast_released.load(Ordering::Relaxed),
        ..LogStatus::default()
    }
}

/// Returns the durations of the log's syncs, in seconds.
pub(crate) fn sync_seconds(running: &RunningNode) -> Histogram {
    let SyncBuckets { counts, sum_us } = running.log.sync_buckets();
    let seconds = |us| Duration::from_micros(us).as_secs_f64();
    let bounds = SyncBuckets::BOUNDS_US.map(seconds).to_vec();
    Histogram { bounds, counts: counts.to_vec(), sum: seconds(sum_us) }
}

//! Durations of the log's syncs since the start: quantiles, and exact counts in fixed buckets.

use hdrhistogram::Histogram;

/// The longest sync that the quantiles distinguish from longer ones, in µs: a minute.
const SYNC_US_MAX: u64 = 60_000_000;

/// Counts of syncs by duration.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SyncBuckets {
    /// One count for each bound, not cumulative, and one for longer syncs.
    pub(crate) counts: [u64; SyncBuckets::BOUNDS_US.len() + 1],
    /// The sum of all durations, in µs.
    pub(crate) sum_us: u64,
}

impl SyncBuckets {
    /// Inclusive upper bounds in µs, from a fast NVMe disk to the default of `log.dead_ms`.
    pub(crate) const BOUNDS_US: [u64; 14] = [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
        1_000_000, 10_000_000,
    ];
}

/// Records the duration of every sync.
pub(super) struct SyncTimes {
    pub(super) quantiles: Histogram<u64>,
    pub(super) buckets: SyncBuckets,
}

impl Default for SyncTimes {
    fn default() -> SyncTimes {
        let quantiles = Histogram::new_with_bounds(1, SYNC_US_MAX, 2).expect("valid bounds");
        SyncTimes { quantiles, buckets: SyncBuckets::default() }
    }
}

impl SyncTimes {
    pub(super) fn record(&mut self, took_us: u64) {
        self.quantiles.saturating_record(took_us.max(1));
        let bucket = SyncBuckets::BOUNDS_US.partition_point(|bound| *bound < took_us);
        self.buckets.counts[bucket] += 1;
        self.buckets.sum_us = self.buckets.sum_us.saturating_add(took_us);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_inclusive_and_the_last_bucket_has_none() {
        let mut times = SyncTimes::default();
        for took_us in [0, 100, 101, 99_000_000] {
            times.record(took_us);
        }
        let SyncBuckets { counts, sum_us } = times.buckets;
        assert_eq!((counts[0], counts[1], counts.last(), sum_us), (2, 1, Some(&1), 99_000_201));
    }
}

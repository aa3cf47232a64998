//! A rate limit in one atomic: the generic cell rate algorithm, with a burst of one second.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const BURST_NS: u64 = 1_000_000_000;

/// Stores the time, in ns, at which all admitted calls are paid for.
#[derive(Debug, Default)]
pub(super) struct RateLimiter(AtomicU64);

impl RateLimiter {
    /// Admits a call that uses up `cost`, or returns the time until it would be admitted. A cost
    /// above the burst is admitted when the limiter is idle, and delays later calls.
    pub(super) fn admit(&self, now: Duration, cost: Duration) -> Result<(), Duration> {
        let [now, cost] = [now, cost].map(|time| time.as_nanos().try_into().unwrap_or(u64::MAX));
        let wait = |paid: u64| paid.saturating_sub(now + BURST_NS.saturating_sub(cost));
        let pay = |paid: u64| (wait(paid) == 0).then(|| paid.max(now) + cost);
        let admitted = self.0.try_update(Relaxed, Relaxed, pay);
        admitted.map(drop).map_err(|paid| Duration::from_nanos(wait(paid)))
    }
}

//! Transfer metrics and the sales rate of each bucket.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_ledger::BucketRef;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::runtime::Instant;

/// The minimum period over which a rate is measured.
const RATE_WINDOW: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy)]
struct Rate {
    given: u64,
    at: Instant,
    per_second: u64,
}

#[derive(Debug, Default)]
pub(crate) struct StockMeter {
    traffic: Mutex<StockTraffic>,
    /// The rates of the buckets that are selling. An idle bucket has none.
    rates: Mutex<BTreeMap<BucketRef, Rate>>,
    visits: AtomicU64,
}

impl StockMeter {
    /// Counts a send that is applied.
    pub(crate) fn sent(&self, units: u64) {
        let mut traffic = self.traffic.lock();
        traffic.sends += 1;
        traffic.units_sent = traffic.units_sent.wrapping_add(units);
    }

    /// Counts an accept that is applied.
    pub(crate) fn accepted(&self, units: u64) {
        let mut traffic = self.traffic.lock();
        traffic.accepts += 1;
        traffic.units_accepted = traffic.units_accepted.wrapping_add(units);
    }

    pub(crate) fn pulled_nothing(&self) {
        self.traffic.lock().pulls_empty += 1;
    }

    pub(crate) fn collected(&self, sold_out: bool) {
        let mut traffic = self.traffic.lock();
        traffic.collects += 1;
        traffic.sold_out_verdicts += u64::from(sold_out);
    }

    pub(crate) fn waited(&self, in_vain: bool) {
        let mut traffic = self.traffic.lock();
        traffic.waited += 1;
        traffic.waited_in_vain += u64::from(in_vain);
    }

    pub(crate) fn visited(&self) {
        self.visits.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn visits(&self) -> u64 {
        self.visits.load(Ordering::Relaxed)
    }

    /// Begins to measure a bucket that had `given` held and sold units `at` that time, unless it is
    /// being measured.
    pub(crate) fn begin_rate(&self, bucket: BucketRef, given: u64, at: Instant) {
        self.rates.lock().entry(bucket).or_insert(Rate { given, at, per_second: 0 });
    }

    pub(crate) fn end_rate(&self, bucket: BucketRef) {
        self.rates.lock().remove(&bucket);
    }

    /// Updates a bucket's sales rate from its current sum of held and sold units. The measurement
    /// ends when the rate is 0. Returns whether it continues.
    pub(crate) fn record_sales(&self, bucket: BucketRef, given: u64, now: Instant) -> bool {
        let mut rates = self.rates.lock();
        let Some(rate) = rates.get_mut(&bucket) else { return false };
        if now <= rate.at || now - rate.at < RATE_WINDOW {
            return true;
        }
        let micros = u64::try_from((now - rate.at).as_micros()).unwrap_or(u64::MAX).max(1);
        let gave = u128::from(given.saturating_sub(rate.given)) * 1_000_000;
        let fresh = u64::try_from(gave / u128::from(micros)).unwrap_or(u64::MAX);
        // The rate rises at once and decays by halves.
        let per_second = fresh.max(fresh / 2 + rate.per_second / 2);
        *rate = Rate { given, at: now, per_second };
        if per_second == 0 {
            rates.remove(&bucket);
        }
        per_second > 0
    }

    /// Returns a bucket's recent sales rate, in units per second.
    pub(crate) fn per_second(&self, bucket: BucketRef) -> u64 {
        self.rates.lock().get(&bucket).map_or(0, |rate| rate.per_second)
    }

    pub(crate) fn traffic(&self) -> StockTraffic {
        *self.traffic.lock()
    }
}

/// One node's metrics of transfers and waiting placements since startup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StockTraffic {
    /// Transfers sent.
    pub sends: u64,
    /// Units sent.
    pub units_sent: u64,
    /// Transfers accepted with at least one unit.
    pub accepts: u64,
    /// Units accepted.
    pub units_accepted: u64,
    /// Pulls that obtained no units.
    pub pulls_empty: u64,
    /// Sold-out checks performed.
    pub collects: u64,
    /// Checks that found the item sold out.
    pub sold_out_verdicts: u64,
    /// Placements that waited at a dry bucket.
    pub waited: u64,
    /// Placements that were refused after waiting.
    pub waited_in_vain: u64,
    /// Placements that wait now.
    pub waiting: u64,
    /// The unacknowledged units sent by buckets that this node leads.
    pub in_transit: u64,
    /// The limit on one bucket's units in transit, in percent of the item's total.
    pub transit_percent_max: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    #[test]
    fn first_sale_of_an_idle_bucket_gives_a_rate_that_decays_and_is_dropped() {
        run(async {
            let (meter, bucket, at) = (StockMeter::default(), BucketRef::default(), runtime::now());
            assert!(!meter.record_sales(bucket, 7, at), "nothing has changed");
            meter.begin_rate(bucket, 7, at);
            assert!(meter.record_sales(bucket, 8, at + RATE_WINDOW / 2), "too early to tell");
            let rates = (1..=5).map(|windows| {
                (
                    meter.record_sales(bucket, 8, at + RATE_WINDOW * windows),
                    meter.per_second(bucket),
                )
            });
            let expected = [(true, 10), (true, 5), (true, 2), (true, 1), (false, 0)];
            assert_eq!(rates.collect::<Vec<_>>(), expected);
            assert!(meter.rates.lock().is_empty());
        });
    }
}

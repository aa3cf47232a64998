//! Counts the responses of one connection, or of all.
//!
//! Rates and latencies cover the measured interval. Acknowledgements cover the whole run, because
//! the audit also sees the warm-up.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::readout::Readout;
use crate::latency::Latencies;

/// The most hold ids kept for verification, over all connections.
pub(super) const IDS_MAX: usize = 200_000;

/// The counts and latencies of a load.
#[derive(Debug, Clone, Default)]
pub(super) struct LoadTally {
    /// Requests measured.
    pub(super) requests: u64,
    /// Decisions measured: each grants or refuses one operation.
    pub(super) decisions: u64,
    /// Latencies of the measured requests.
    pub(super) latency: Latencies,
    /// Refusals measured, by reason.
    pub(super) refused: BTreeMap<String, u64>,
    /// Grants measured.
    pub(super) granted: u64,
    /// The key numbers of placements with an unknown outcome, in the whole run.
    pub(super) unknown: Vec<Range<u64>>,
    /// Holds acknowledged in the whole run.
    pub(super) placed: u64,
    /// The units of those holds beyond the first of each.
    pub(super) lines: u64,
    /// In `shop`, the time from the moment when an order was due to its confirmation.
    pub(super) orders: Latencies,
    /// Confirmations acknowledged in the whole run.
    pub(super) confirmed: u64,
    /// Releases acknowledged in the whole run.
    pub(super) released: u64,
    /// Changes with an unknown outcome, in the whole run.
    pub(super) unknown_changes: u64,
    /// Ids of acknowledged holds that must still be held or sold; at most `ids_max`.
    pub(super) ids: Vec<String>,
    ids_max: usize,
    /// Responses that a correct server never gives.
    pub(super) faults: Vec<String>,
}

/// The most faults that are reported.
const FAULTS_MAX: usize = 20;

impl LoadTally {
    /// Creates an empty tally that keeps at most `ids_max` ids.
    pub(super) fn new(ids_max: usize) -> LoadTally {
        LoadTally { ids_max, ..LoadTally::default() }
    }

    /// Records a response that carried `decisions` decisions.
    pub(super) fn measured(&mut self, took: Duration, decisions: u64) {
        self.latency.record(took);
        self.requests += 1;
        self.decisions += decisions;
    }

    /// Counts refusals. Allocates only for a new reason.
    pub(super) fn refused(&mut self, reason: &str, times: u64) {
        match self.refused.get_mut(reason) {
            Some(count) => *count += times,
            None => {
                self.refused.insert(reason.to_owned(), times);
            }
        }
    }

    /// Returns the refusals by reason.
    pub(super) fn refusals(&self) -> Readout {
        let none = Readout { json: serde_json::json!({}), rows: Vec::new() };
        self.refused.iter().fold(none, |all, (reason, times)| all.with(reason, reason, *times, ""))
    }

    /// Returns whether another id can be kept.
    pub(super) fn has_room(&self) -> bool {
        self.ids.len() < self.ids_max
    }

    /// Keeps the id of an acknowledged hold, while there is room.
    pub(super) fn keep(&mut self, id: impl Into<String>) {
        if self.has_room() {
            self.ids.push(id.into());
        }
    }

    /// Records an acknowledged confirmation.
    pub(super) fn sold(&mut self, id: String) {
        self.confirmed += 1;
        self.keep(id);
    }

    /// Records an incorrect response.
    pub(super) fn fault(&mut self, message: String) {
        if self.faults.len() < FAULTS_MAX {
            self.faults.push(message);
        }
    }

    /// Returns the number of keys with an unknown outcome.
    pub(super) fn unknown_keys(&self) -> u64 {
        self.unknown.iter().map(|keys| keys.end - keys.start).sum()
    }

    /// Adds another connection's tally.
    pub(super) fn add(&mut self, other: LoadTally) {
        self.requests += other.requests;
        self.decisions += other.decisions;
        self.latency.0.add(&other.latency.0).expect("the histogram resizes itself");
        for (reason, times) in &other.refused {
            self.refused(reason, *times);
        }
        self.granted += other.granted;
        self.unknown.extend(other.unknown);
        self.placed += other.placed;
        self.lines += other.lines;
        self.orders.0.add(&other.orders.0).expect("the histogram resizes itself");
        self.confirmed += other.confirmed;
        self.released += other.released;
        self.unknown_changes += other.unknown_changes;
        let room = self.ids_max.saturating_sub(self.ids.len());
        self.ids.extend(other.ids.into_iter().take(room));
        for fault in other.faults {
            self.fault(fault);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::TIME_US_MAX;

    #[test]
    fn quantiles_are_accurate_to_a_thousandth() {
        let mut tally = LoadTally::new(0);
        for us in 1..=10_000 {
            tally.measured(Duration::from_micros(us), 1);
        }
        for (quantile, expected) in [(0.5, 5_000.0), (0.9, 9_000.0), (0.99, 9_900.0)] {
            let found = tally.latency.at(quantile).as_secs_f64() * 1e6;
            assert!((found / expected - 1.0).abs() < 0.001, "{quantile}: {found} µs");
        }
        assert_eq!((tally.requests, tally.decisions), (10_000, 10_000));
        tally.measured(Duration::MAX, 1);
        assert!(tally.latency.0.max() >= TIME_US_MAX);
    }

    #[test]
    fn adding_tallies_keeps_every_count_and_the_bound_of_ids() {
        let mut one = LoadTally::new(3);
        let mut two = LoadTally::new(3);
        for (tally, us) in [(&mut one, 10), (&mut two, 1_000)] {
            tally.measured(Duration::from_micros(us), 100);
            tally.refused("sold-out", 2);
            tally.unknown.push(5..105);
            tally.keep("hld_a");
            tally.keep("hld_b");
            tally.placed += 98;
        }
        one.add(two);
        assert_eq!((one.requests, one.decisions, one.placed), (2, 200, 196));
        assert_eq!(one.refused["sold-out"], 4);
        assert_eq!(one.unknown_keys(), 200);
        assert_eq!(one.ids.len(), 3);
        assert_eq!(one.latency.0.len(), 2);
    }
}

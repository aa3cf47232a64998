//! The latency histogram of `bench` and `demo`.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::output::format::{duration, millis};

/// Longer latencies are recorded as this value, in µs: one hour.
pub(super) const TIME_US_MAX: u64 = 3_600_000_000;

/// Latencies in µs, to three significant figures.
#[derive(Debug, Clone)]
pub(super) struct Latencies(pub(super) Histogram<u64>);

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies(Histogram::new(3).expect("3 significant figures are allowed"))
    }
}

impl Latencies {
    pub(super) fn record(&mut self, took: Duration) {
        // `saturating_record` would not let the histogram grow.
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX).clamp(1, TIME_US_MAX);
        self.0.record(us).expect("the histogram resizes itself");
    }

    /// Returns the latency at a quantile; 1.0 is the maximum.
    pub(super) fn at(&self, quantile: f64) -> Duration {
        Duration::from_micros(self.0.value_at_quantile(quantile))
    }

    /// Returns the usual quantiles, in ms.
    pub(super) fn to_json(&self) -> Value {
        let ms = |quantile| millis(self.at(quantile));
        json!({"p50": ms(0.5), "p90": ms(0.9), "p99": ms(0.99), "p99_9": ms(0.999), "max": ms(1.0)})
    }

    /// Formats the usual quantiles on one line.
    pub(super) fn summary(&self) -> String {
        let [p50, p90, p99, p999, max] = [0.5, 0.9, 0.99, 0.999, 1.0].map(|q| duration(self.at(q)));
        format!("p50 {p50}  p90 {p90}  p99 {p99}  p99.9 {p999}  max {max}")
    }
}

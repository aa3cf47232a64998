//! Reads the nodes' counters from `/metrics` before and after a run.

use std::collections::BTreeMap;

use crate::GlobalArgs;

/// Counters of the log entries and commands proposed.
pub(super) const ENTRIES: &str = "holdfast_entries_total";
pub(super) const COMMANDS: &str = "holdfast_commands_total";
/// Counters of transfers between buckets and of the units transferred.
pub(super) const TRANSFERS: &str = "holdfast_stock_sends_total";
pub(super) const MOVED: &str = "holdfast_stock_units_sent_total";

/// Counters summed over nodes and labels.
#[derive(Debug, Default)]
pub(super) struct MetricSums(BTreeMap<String, f64>);

impl MetricSums {
    /// Sums the counters of all nodes that respond.
    pub(super) async fn read(global: &GlobalArgs, nodes: &[String]) -> MetricSums {
        let mut counters = MetricSums::default();
        for node in nodes {
            let Ok(client) = global.client_for(std::slice::from_ref(node)) else { continue };
            counters.add(&client.get_text("/metrics").await.unwrap_or_default());
        }
        counters
    }

    fn add(&mut self, text: &str) {
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            // Label values may contain spaces, so the number follows the last space.
            let Some((series, value)) = line.rsplit_once(' ') else { continue };
            let name = series.split('{').next().unwrap_or(series);
            if let Ok(value) = value.parse::<f64>() {
                *self.0.entry(name.to_owned()).or_default() += value;
            }
        }
    }

    /// Returns the growth of two counters since `earlier`, unless one is missing or was reset.
    pub(super) fn since(&self, earlier: &MetricSums, names: [&str; 2]) -> Option<(f64, f64)> {
        let grown =
            |name: &str| Some(self.0.get(name)? - earlier.0.get(name)?).filter(|it| *it >= 0.0);
        grown(names[0]).zip(grown(names[1]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(text: &str) -> MetricSums {
        let mut counters = MetricSums::default();
        counters.add(text);
        counters
    }

    #[test]
    fn counters_are_summed_over_labels_and_nodes() {
        let before = reading("holdfast_entries_total{shard=\"0\"} 5\nholdfast_commands_total 1\n");
        let after = reading(
            "# HELP x\nholdfast_entries_total{shard=\"0\"} 7\n\
             holdfast_entries_total{shard=\"1\",words=\"a b\"} 3\nholdfast_commands_total 501\n",
        );
        assert_eq!(after.since(&before, [ENTRIES, COMMANDS]), Some((5.0, 500.0)));
    }

    #[test]
    fn reset_or_missing_counters_yield_nothing() {
        let before = reading(&format!("{TRANSFERS} 2\n{MOVED} 100\n"));
        for after in [format!("{TRANSFERS} 1\n{MOVED} 700\n"), format!("{TRANSFERS} 3\n")] {
            assert_eq!(reading(&after).since(&before, [TRANSFERS, MOVED]), None);
        }
    }
}

//! Reads the nodes' counters from `/metrics` before and after a run.

use std::collections::BTreeMap;

use crate::GlobalArgs;

/// Counter of log entries proposed.
const ENTRIES: &str = "holdfast_entries_total";
/// Counter of commands proposed.
const COMMANDS: &str = "holdfast_commands_total";
/// Counters of transfers between buckets and of the units transferred.
const TRANSFERS: &str = "holdfast_stock_sends_total";
const MOVED: &str = "holdfast_stock_units_sent_total";

/// Counters summed over nodes and labels.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct MetricSums(BTreeMap<String, f64>);

/// Log entries and commands proposed between two readings.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct ProposalCounts {
    pub(super) entries: f64,
    pub(super) commands: f64,
}

/// Transfers between buckets between two readings.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct TransferCounts {
    pub(super) transfers: f64,
    pub(super) units: f64,
}

impl MetricSums {
    /// Sums the counters of all nodes that respond.
    pub(super) async fn read(global: &GlobalArgs, nodes: &[String]) -> MetricSums {
        let mut counters = MetricSums::default();
        for node in nodes {
            let Ok(client) = global.client_for(std::slice::from_ref(node)) else { continue };
            if let Ok(text) = client.get_text("/metrics").await {
                counters.add(&text);
            }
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

    fn grown(&self, earlier: &MetricSums, name: &str) -> Option<f64> {
        Some(self.0.get(name)? - earlier.0.get(name)?)
    }

    /// Returns the transfers since `earlier`, or `None` if a counter is missing or was reset.
    pub(super) fn moved_since(&self, earlier: &MetricSums) -> Option<TransferCounts> {
        let grown = |name: &str| self.grown(earlier, name).filter(|grown| *grown >= 0.0);
        Some(TransferCounts { transfers: grown(TRANSFERS)?, units: grown(MOVED)? })
    }

    /// Returns the proposals since `earlier`, or `None` if a counter is missing or was reset.
    pub(super) fn since(&self, earlier: &MetricSums) -> Option<ProposalCounts> {
        let grown = |name: &str| self.grown(earlier, name);
        let proposed = ProposalCounts { entries: grown(ENTRIES)?, commands: grown(COMMANDS)? };
        (proposed.entries > 0.0 && proposed.commands >= 0.0).then_some(proposed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_summed_over_labels_and_nodes() {
        let mut before = MetricSums::default();
        before.add("holdfast_entries_total{shard=\"0\"} 5\nholdfast_commands_total 1\n");
        let mut after = MetricSums::default();
        after.add(
            "# HELP x\nholdfast_entries_total{shard=\"0\"} 7\n\
             holdfast_entries_total{shard=\"1\",words=\"a b\"} 3\nholdfast_commands_total 501\n",
        );
        let proposed = after.since(&before).expect("both are told");
        assert_eq!(proposed, ProposalCounts { entries: 5.0, commands: 500.0 });
    }

    #[test]
    fn transfers_are_reported_unless_a_node_restarted() {
        let reading = |sends, units| {
            let mut counters = MetricSums::default();
            counters.add(&format!("{TRANSFERS} {sends}\n{MOVED} {units}\n"));
            counters
        };
        let moved = reading(12, 700).moved_since(&reading(2, 100));
        assert_eq!(moved, Some(TransferCounts { transfers: 10.0, units: 600.0 }));
        assert_eq!(reading(1, 700).moved_since(&reading(2, 100)), None);
    }

    #[test]
    fn reset_or_missing_counters_yield_nothing() {
        let mut before = MetricSums::default();
        before.add("holdfast_entries_total 9\nholdfast_commands_total 9\n");
        let mut restarted = MetricSums::default();
        restarted.add("holdfast_entries_total 1\nholdfast_commands_total 1\n");
        assert_eq!(restarted.since(&before), None);
        assert_eq!(MetricSums::default().since(&before), None);
    }
}

//! The node's response to memory that runs short.
//!
//! From `memory.used_percent_max` on, the node refuses new orders on the shards that it leads. It
//! hands none over: every node holds the same data, so a successor would only fill this node's
//! replica instead.

use std::sync::Weak;
use std::time::Duration;

use crate::config::{MemorySection, NodeConfig};
use crate::http::MemoryUse;
use crate::node::running::RunningNode;
use crate::runtime;
use crate::service::MemoryShortage;

/// Time between checks. Batches can fill some tens of megabytes in it.
const MEMORY_EVERY: Duration = Duration::from_millis(200);
/// A shortage ends this far below its beginning, as a divisor, to prevent flapping.
const MARGIN_DIVISOR: u64 = 20;

/// The share of the memory limit from which new orders are refused.
#[derive(Debug, Clone, Copy)]
pub(super) struct MemoryThreshold {
    percent: u64,
}

impl MemoryThreshold {
    /// Returns `None` if the setting is off.
    pub(super) fn of(config: &NodeConfig) -> Option<MemoryThreshold> {
        let percent = match config.memory.used_percent_max {
            // Copies of the configuration of 0.1.1 have this value, which nobody has chosen.
            0 => MemorySection::default().used_percent_max,
            percent => percent,
        };
        // A simulated node has no memory of its own.
        (percent < 100 && !cfg!(feature = "sim")).then_some(MemoryThreshold { percent })
    }

    /// Returns the shortage that `memory` shows, given whether the last check found one.
    fn shortage(self, memory: MemoryUse, was_short: bool) -> Option<MemoryShortage> {
        let MemoryUse { used_bytes, limit_bytes, .. } = memory;
        let begins_at = limit_bytes.saturating_mul(self.percent) / 100;
        let ends_below_bytes = begins_at - begins_at / MARGIN_DIVISOR;
        let bound = if was_short { ends_below_bytes } else { begins_at };
        (used_bytes >= bound).then_some(MemoryShortage {
            used_bytes,
            limit_bytes,
            ends_below_bytes,
        })
    }
}

/// Returns the present figures if the node refuses new orders.
pub(crate) fn current_shortage(live: &RunningNode, config: &NodeConfig) -> Option<MemoryShortage> {
    if !live.shards.iter().any(|shard| shard.shortages.is_short_of_memory()) {
        return None;
    }
    MemoryThreshold::of(config)?.shortage(MemoryUse::read()?, true)
}

/// Checks the memory until the node stops. The limit is read each time, because it can be raised
/// while the process runs.
pub(super) async fn watch_memory(running: Weak<RunningNode>, threshold: MemoryThreshold) {
    let mut was_short = false;
    while let Some(live) = running.upgrade() {
        if let Some(memory) = MemoryUse::read() {
            let is_short = threshold.shortage(memory, was_short).is_some();
            if is_short != was_short {
                announce(&live, memory, is_short);
            }
            was_short = is_short;
        }
        drop(live);
        runtime::tick(MEMORY_EVERY).await;
    }
}

fn announce(live: &RunningNode, memory: MemoryUse, is_short: bool) {
    for shard in &live.shards {
        shard.shortages.set_memory(is_short);
    }
    let MemoryUse { used_bytes, limit_bytes, .. } = memory;
    if is_short {
        crate::error!(used_bytes, limit_bytes, "the memory is nearly full: new orders are refused");
    } else {
        crate::warn!(used_bytes, limit_bytes, "there is memory again: new orders are accepted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortage_begins_at_the_threshold_and_ends_a_twentieth_below_it() {
        let threshold = MemoryThreshold { percent: 80 };
        for (used_bytes, was_short, is_short) in
            [(799, false, false), (800, false, true), (760, true, true), (759, true, false)]
        {
            // The rest of the resident memory is page cache.
            let memory = MemoryUse { used_bytes, resident_bytes: 1_000, limit_bytes: 1_000 };
            let found = threshold.shortage(memory, was_short).map(|it| it.ends_below_bytes);
            assert_eq!(found, is_short.then_some(760), "{used_bytes}, was short: {was_short}");
        }
    }

    #[cfg(not(feature = "sim"))]
    #[test]
    fn orders_stop_at_85_percent_unless_the_operator_chooses_100() {
        let mut config = NodeConfig::default();
        let percent = |config: &NodeConfig| MemoryThreshold::of(config).map(|it| it.percent);
        assert_eq!(percent(&config), Some(85));
        for (set, expected) in [(0, Some(85)), (99, Some(99)), (100, None)] {
            config.memory.used_percent_max = set;
            assert_eq!(percent(&config), expected, "{set}");
        }
    }
}

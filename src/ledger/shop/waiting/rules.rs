//! An item's `waiting` setting and its limits.

use serde::{Deserialize, Serialize};

use crate::Definition;
use crate::holds::item::StoredItem;
use crate::validate::{Checked, LIFETIME_MS_LIMIT, require};

/// The limits of an item's waiting list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingRules {
    /// The most holds that may wait at once.
    pub max: u32,
    /// The longest wait that a placement may ask for, in ms.
    pub longest_ms: u64,
}

impl Default for WaitingRules {
    /// 100,000 holds, for a day.
    fn default() -> WaitingRules {
        WaitingRules { max: 100_000, longest_ms: 86_400_000 }
    }
}

impl WaitingRules {
    pub const HOLDS_MAX: u32 = 1_000_000;

    pub(crate) fn check(self, definition: &Definition, buckets: usize) -> Checked<()> {
        let WaitingRules { max, longest_ms } = self;
        require((1..=Self::HOLDS_MAX).contains(&max), "waiting.max", "must be from 1 to 1000000")?;
        let rule = "must be from 1 to 31622400000 (366 days)";
        require((1..=LIFETIME_MS_LIMIT).contains(&longest_ms), "waiting.longest_ms", rule)?;
        let rule = "needs `limit_per_buyer`, or one buyer could fill the list";
        require(definition.limit_per_buyer.is_some(), "waiting", rule)?;
        require(buckets <= 1, "waiting", "needs an item of one bucket and one region")
    }
}

impl Definition {
    /// Returns the longest time from a placement to its last deadline, in ms. Retention counts from
    /// the placement, so it must include the wait.
    pub(crate) fn longest_life_ms(&self) -> u64 {
        let waiting = self.settings.waiting;
        self.rules.lifetime_ms_max.saturating_add(waiting.map_or(0, |rules| rules.longest_ms))
    }
}

impl StoredItem {
    /// Returns the rules of the waiting list, if new holds may wait.
    pub(crate) fn waiting_rules(&self) -> Option<WaitingRules> {
        self.settings().waiting
    }
}

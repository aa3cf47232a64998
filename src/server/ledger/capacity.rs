//! The limits that an operator can change: a shard's items, its retention and its history.
//!
//! They are a page of their own. Raising [`ITEMS_MAX`] instead would make a replay accept a
//! creation that was once refused, and the origin of a checkpoint hashes the cluster's settings.

use serde::{Deserialize, Serialize};

use super::Ledger;
use super::history::SHOP_HISTORY_MS;
use super::validate::{Checked, invalid};

/// The maximum number of items of a shard until an operator changes it. Part of the log format.
const ITEMS_MAX: u64 = 65_536;

/// The greatest limit on a shard's items. So many take a node about 30 GB for each shard.
pub(crate) const ITEMS_PER_SHARD_MAX: u64 = 16_000_000;
/// The longest retention of sales, in ms: 3,660 days, as in the configuration.
pub(crate) const SOLD_RETENTION_MS_MAX: u64 = 3_660 * 86_400_000;

/// New limits. An absent one stays as it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitChange {
    /// Counts copies, and deleted items that are not yet erased.
    pub items_max: Option<u64>,
    pub sold_retention_ms: Option<u64>,
    /// The age up to which a sale is filed instead of forgotten. Zero ends the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_ms: Option<u64>,
}

/// The limits that an operator has set.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct StoredLimits {
    set: LimitChange,
    /// A sale of this age may have been forgotten, although the retention is longer again.
    shortest_retention_ms: Option<u64>,
}

/// A shard's limits and its use of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ShardCapacity {
    pub(crate) items: u64,
    pub(crate) items_max: u64,
    /// The sold holds that are remembered.
    pub(crate) sales: u64,
    pub(crate) sold_retention_ms: u64,
    /// The least retention of sales: that of receipts.
    pub(crate) sold_retention_ms_min: u64,
    pub(crate) history_ms: u64,
}

impl Ledger {
    pub(super) fn items_max(&self) -> u64 {
        self.limits.get().0.set.items_max.unwrap_or(ITEMS_MAX)
    }

    /// Returns the number that the limit applies to. Order books do not count.
    fn counted_items(&self) -> u64 {
        self.items.len().saturating_sub(self.names.order_books()) as u64
    }

    /// Refuses a new item on a full shard.
    pub(super) fn check_room_for_item(&self) -> Checked<()> {
        let most = self.homes().effective(self.items_max());
        if self.counted_items() < most {
            return Ok(());
        }
        let (limit, advice) = match self.has_v6_rules() {
            true => ("reached its limit of ", "Raise it with `holdfast cluster limits`, or close"),
            false => ("", "Close"),
        };
        let rule = format!(
            "cannot be created: its shard has {limit}{most} items. {advice} and delete finished \
             items; a deleted item frees its place once its records are erased"
        );
        invalid("item", &rule)
    }

    pub(super) fn sold_retention_ms(&self) -> u64 {
        let first = self.context.settings.sold_retention_ms;
        self.limits.get().0.set.sold_retention_ms.unwrap_or(first)
    }

    pub(super) fn history_ms(&self) -> u64 {
        let first = if self.homes().rule.is_implied() { 0 } else { SHOP_HISTORY_MS };
        self.limits.get().0.set.history_ms.unwrap_or(first)
    }

    /// Returns whether old sales are filed instead of forgotten.
    pub(super) fn has_history(&self) -> bool {
        self.history_ms() > 0 && self.has_v8_rules()
    }

    /// Returns the shortest retention of sales that this shard has ever had, in ms.
    pub(crate) fn shortest_retention_ms(&self) -> u64 {
        let first = self.context.settings.sold_retention_ms;
        self.limits.get().0.shortest_retention_ms.unwrap_or(first)
    }

    pub(crate) fn capacity(&self) -> ShardCapacity {
        ShardCapacity {
            items: self.counted_items(),
            items_max: self.items_max(),
            sales: self.figures().holds_sold,
            sold_retention_ms: self.sold_retention_ms(),
            sold_retention_ms_min: self.context.settings.receipt_retention_ms,
            history_ms: self.history_ms(),
        }
    }

    /// Sets limits under which this shard can keep everything that one of `others` does.
    pub(super) fn take_greatest_limits(&mut self, others: &[Ledger]) {
        let of = |limit: fn(&Ledger) -> u64| others.iter().map(limit);
        let (items_max, sold_retention_ms) =
            (of(Ledger::items_max).max(), of(Ledger::sold_retention_ms).max());
        let limits = StoredLimits {
            set: LimitChange {
                items_max,
                sold_retention_ms,
                history_ms: of(Ledger::history_ms).max(),
            },
            shortest_retention_ms: of(Ledger::shortest_retention_ms).min(),
        };
        self.limits.update(&mut self.context, |stored| stored.0 = limits);
    }

    /// Stores checked limits.
    pub(super) fn change_limits(&mut self, change: LimitChange) {
        let (before_ms, shortest_ms) = (self.sold_retention_ms(), self.shortest_retention_ms());
        self.limits.update(&mut self.context, |stored| {
            let StoredLimits { set, shortest_retention_ms } = &mut stored.0;
            set.items_max = change.items_max.or(set.items_max);
            set.history_ms = change.history_ms.or(set.history_ms);
            if let Some(ms) = change.sold_retention_ms {
                (set.sold_retention_ms, *shortest_retention_ms) =
                    (Some(ms), Some(ms.min(shortest_ms)));
            }
        });
        if self.sold_retention_ms() != before_ms {
            self.reschedule_all_forgetting();
        }
    }
}

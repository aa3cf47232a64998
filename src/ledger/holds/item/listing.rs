//! Lists a shard's items across all tenants, for routing, rebalancing and recovery.

use std::ops::Bound;

use crate::{Configure, ItemName, ItemNumber, ItemRef, ItemView, Ledger, Mode, ShardId};

/// The state of one item on this shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ItemSummary {
    /// The name.
    pub name: ItemName,
    /// The item.
    pub item: ItemRef,
    /// Whether this is the home shard. Otherwise the item is a copy.
    pub is_home: bool,
    /// The revision.
    pub revision: u64,
    /// Whether the item is open, paused or closed.
    pub mode: Mode,
    /// Whether a deletion is in progress. `mode` is `Paused` meanwhile.
    pub is_going: bool,
}

impl Ledger {
    /// Finds an item on its home shard by number, including a deleted one that is not yet erased.
    pub fn item_by_number(&self, home: ShardId, item: ItemNumber) -> Option<ItemView> {
        let key = ItemRef { home, item };
        self.items.get(&key)?.view(key)
    }

    /// Returns up to `steps` items at home here that have several buckets, with their revisions,
    /// and the next cursor. The cursor wraps around at the end. Visits no other item.
    pub fn spread_from(&self, from: ItemCursor, steps: usize) -> (Vec<(ItemRef, u64)>, ItemCursor) {
        let ItemCursor(from) = from;
        let after = from.map_or(Bound::Unbounded, Bound::Excluded);
        let mut keys = self.context.totals.spread.range((after, Bound::Unbounded)).copied();
        let mut found = Vec::new();
        let mut last = None;
        for key in keys.by_ref().take(steps) {
            last = Some(key);
            if let Some(item) = self.items.get(&key) {
                found.push((key, item.record.revision));
            }
        }
        let is_at_end = keys.next().is_none();
        let next = if is_at_end { None } else { last };
        (found, ItemCursor(next))
    }

    /// Returns every item that is not deleted, in the order of their numbers.
    pub fn roll(&self) -> Vec<ItemSummary> {
        let living = self.items.iter().filter(|(_, item)| !item.record.retired);
        let summaries = living.map(|(key, item)| ItemSummary {
            name: item.record.name.clone(),
            item: key,
            is_home: item.record.home.is_some(),
            revision: item.record.revision,
            mode: item.record.mode,
            is_going: item.record.home.as_ref().is_some_and(|home| home.deleting.is_some()),
        });
        summaries.collect()
    }

    /// Returns the command that pauses this shard's copy of an item, or `None` if there is no copy.
    /// Recovery uses it when the home shard has lost the item.
    pub fn copy_pause(&self, item: ItemRef) -> Option<Configure> {
        let record = &self.items.get(&item)?.record;
        if record.home.is_some() || record.retired {
            return None;
        }
        Some(Configure {
            mode: Mode::Paused,
            ..record.to_configure(item, record.revision.saturating_add(1))
        })
    }
}

/// A position in a scan of a shard's items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ItemCursor(Option<ItemRef>);

//! The roll of a shard's items: what each is called and what its buyers may do. For those who must
//! look at all of them, whoever's they are. Never changes anything.

use std::ops::Bound;

use super::ItemKey;
use crate::ledger::{Configure, ItemName, ItemNumber, ItemRef, ItemView, Ledger, Mode, ShardId};

/// One item, as this shard has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ItemSummary {
    /// What it is called.
    pub name: ItemName,
    /// The item.
    pub item: ItemRef,
    /// Whether its home is here; otherwise this is a copy.
    pub is_home: bool,
    /// The revision.
    pub revision: u64,
    /// What its buyers may do here.
    pub mode: Mode,
    /// Whether a deletion is under way, which pauses it.
    pub is_going: bool,
}

impl Ledger {
    /// Returns an item at its home, by its number; also one that was deleted, while it is known.
    pub fn item_numbered(&self, home: ShardId, item: ItemNumber) -> Option<ItemView> {
        self.items.get(&(home, item))?.view((home, item))
    }

    /// Looks at `steps` more items and returns those whose home is here and that lie on several
    /// buckets, each with its revision, and where to go on: at the beginning again when all were
    /// looked at.
    pub fn spread_from(&self, from: ItemCursor, steps: usize) -> (Vec<(ItemRef, u64)>, ItemCursor) {
        let after = from.0.map_or(Bound::Unbounded, Bound::Excluded);
        let mut last = None;
        let mut found = Vec::new();
        for (looked, (key, item)) in self.items.range((after, Bound::Unbounded)).enumerate() {
            if looked >= steps {
                return (found, ItemCursor(last));
            }
            last = Some(*key);
            let is_home = item.record.home.is_some();
            if is_home && item.record.layout.len() > 1 && !item.record.retired {
                found.push((ItemRef { home: key.0, item: key.1 }, item.record.revision));
            }
        }
        (found, ItemCursor(None))
    }

    /// Returns every item that is not deleted, in the order of their numbers.
    pub fn roll(&self) -> Vec<ItemSummary> {
        let living = self.items.iter().filter(|(_, item)| !item.record.retired);
        let entry = living.map(|(key, item)| ItemSummary {
            name: item.record.name.clone(),
            item: ItemRef { home: key.0, item: key.1 },
            is_home: item.record.home.is_some(),
            revision: item.record.revision,
            mode: item.record.mode,
            is_going: item.record.home.as_ref().is_some_and(|home| home.deleting.is_some()),
        });
        entry.collect()
    }

    /// Returns what pauses this shard's copy of an item and leaves it as it is otherwise: for a
    /// recovery whose home shard does not know the item. `None` unless a copy is here.
    pub fn pause_of_copy(&self, item: ItemRef) -> Option<Configure> {
        let record = &self.items.get(&(item.home, item.item))?.record;
        (record.home.is_none() && !record.retired).then(|| Configure {
            mode: Mode::Paused,
            ..record.to_configure(item, record.revision.saturating_add(1))
        })
    }
}

/// A place in the order of a shard's items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ItemCursor(Option<ItemKey>);

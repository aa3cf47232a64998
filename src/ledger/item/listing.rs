//! The roll of a shard's items: what each is called and what its buyers may do. For those who must
//! look at all of them, whoever's they are. Never changes anything.

use super::RegionRecord;
use crate::ledger::{Configure, ItemName, ItemRef, Ledger, Mode};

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
            item,
            name: record.name.clone(),
            revision: record.revision.saturating_add(1),
            mode: Mode::Paused,
            definition: record.definition.clone(),
            regions: record.regions.iter().map(RegionRecord::info).collect(),
            layout: record.layout.clone(),
        })
    }
}

//! Copies of an item on the other shards of its layout: how home makes them, how a shard takes
//! them, what home knows of their answers, and how they are erased.
//!
//! Promises: a copy takes only a greater revision than its own, so late and repeated images change
//! nothing; home counts only answers for the revision that it wants; a copy that was deleted is
//! remembered for a while, so that a late image does not bring it back.

use crate::ledger::{Configure, ItemRef, Ledger, ShardId};

impl Ledger {
    /// What another shard's copy must be now. `None` unless the item is at home here and has a
    /// bucket there.
    pub(in crate::ledger) fn desired_copy(
        &self,
        item: ItemRef,
        shard: ShardId,
    ) -> Option<Configure> {
        let key = (item.home, item.item);
        let found = self.items.get(&key).filter(|item| !item.record.retired)?;
        let home = found.record.home.as_ref()?;
        home.copies.iter().find(|copy| copy.shard == shard)?;
        Some(found.record.to_configure(item, home.config))
    }
}

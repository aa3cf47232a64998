//! Copies of an item on the other shards of its layout.
//!
//! A change of definition, mode or layout, or a deletion, raises the item's `config` revision. The
//! home shard's leader sends `Configure` to each copy and logs the reply with `CopyAnswered`, until
//! all have acknowledged that revision. The change is complete (200) then, and in progress (202)
//! before. A copy applies only greater revisions, so late and repeated commands change nothing.
//! These commands carry the item number, so they never affect a recreated item.
//!
//! A placement carries only the name. Never route one to a copy that has not reported yet
//! (`CopyView::revision` 0): a paused copy of a deleted item of that name could answer it.

use crate::{Configure, ItemRef, Ledger, ShardId};

impl Ledger {
    /// Returns the command that brings the copy on `shard` up to date. Returns `None` unless this
    /// is the home shard and the item has a bucket on `shard`.
    pub(crate) fn desired_copy(&self, item: ItemRef, shard: ShardId) -> Option<Configure> {
        let found = self.live_item(item)?;
        let home = found.record.home.as_ref()?;
        if !home.copies.iter().any(|copy| copy.shard == shard) {
            return None;
        }
        Some(found.record.to_configure(item, home.config))
    }
}

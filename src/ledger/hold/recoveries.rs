//! When a ledger went on from fewer logs than a majority (`holdfast recover`), as far as ids go.
//!
//! Holds that were placed after the last entry that was left are lost, but somebody may still have
//! their ids, and what is placed later has the same numbers. So the tag of an id also covers the
//! last recovery before its hold was placed: an id of a lost hold is nobody's for good.

use crate::ledger::bucket::Bucket;
use crate::ledger::{Batch, BucketRef, HoldId, Ledger, LogIndex, UnixMs};

impl Ledger {
    /// Returns the time of the last recovery before `placed_at`.
    pub(in crate::ledger) fn recovery_before(&self, placed_at: u64) -> Option<UnixMs> {
        self.recoveries.get().iter().rev().find(|moment| moment.0 < placed_at).copied()
    }

    /// Takes care that no hold that is placed from now on gets the id of one that was placed after
    /// the last entry here and is lost. For ledgers whose logs lack their ends; `moment` is the
    /// same for all shards, and not before ledger time on any. Ledger time goes on behind it.
    pub fn set_lost_ids_aside(&mut self, moment: UnixMs) {
        self.recoveries.update(&mut self.books, |moments| moments.push(moment));
        let stamp = UnixMs(moment.0.saturating_add(1));
        let next = LogIndex(self.applied().0.saturating_add(1));
        self.apply(next, &Batch { stamp, commands: Vec::new() });
    }

    /// The id of a hold in a bucket.
    pub(in crate::ledger) fn id_of(
        &self,
        bucket: &Bucket,
        slot: u16,
        sequence: u64,
        placed_at: u64,
    ) -> HoldId {
        let BucketRef { home, item, bucket: number } = bucket.key;
        let region = bucket.stock.region;
        let id = HoldId { home, item, region, bucket: number, slot, sequence, tag: 0 };
        HoldId { tag: self.tag_of(&id, placed_at), ..id }
    }

    /// The tag of an id whose hold was placed at this ledger time.
    pub(in crate::ledger) fn tag_of(&self, id: &HoldId, placed_at: u64) -> u64 {
        id.tag_of(&self.books.settings.tag_key, self.recovery_before(placed_at))
    }

    /// Whether an id may have been given by this cluster.
    pub(in crate::ledger) fn has_tag(&self, id: &HoldId) -> bool {
        let key = &self.books.settings.tag_key;
        let after = self.recoveries.get().iter().copied().map(Some);
        std::iter::once(None).chain(after).any(|moment| id.tag_of(key, moment) == id.tag)
    }
}

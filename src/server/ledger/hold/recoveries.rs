//! Keeps hold ids unique across `holdfast recover`.
//!
//! Recovery from a minority can lose the newest holds, and later holds reuse their sequences.
//! Callers may still have the lost ids. A tag therefore also covers the last recovery before the
//! placement, so a lost id never matches a new hold.

use crate::server::ledger::bucket::Bucket;
use crate::server::ledger::{
    Batch, BucketRef, HoldId, HoldView, ItemName, Ledger, LogIndex, UnixMs,
};

type KeyVisitor<'a> = dyn FnMut(&str, &dyn Fn() -> Option<HoldView>) + 'a;

impl Ledger {
    /// Returns the time of the last recovery before `placed_at`.
    pub(in crate::server::ledger) fn recovery_before(&self, placed_at: u64) -> Option<UnixMs> {
        self.recoveries.get().iter().rev().find(|moment| moment.0 < placed_at).copied()
    }

    /// Records a recovery from an incomplete log, so new holds never get the ids of lost ones.
    /// `moment` must be the same on all shards, not before any shard's ledger time, and different
    /// for each recovery of the same data. Advances ledger time past `moment`.
    pub fn set_lost_ids_aside(&mut self, moment: UnixMs) {
        self.recoveries.update(&mut self.context, |moments| moments.push(moment));
        let stamp = UnixMs(moment.0.saturating_add(1));
        let next = LogIndex(self.applied().0.saturating_add(1));
        self.apply_entry(next, &Batch { stamp, commands: Vec::new() });
    }

    /// Lets placements pass a pause, a closed region, the sale window, the buyer's limit and the
    /// waiting list, until the ledger is next loaded from its pages. Stock still limits them. Only
    /// for a recovery, which records sales that the lost log has already granted under those rules.
    pub(crate) fn waive_sale_rules(&mut self) {
        self.context.waives_sale_rules = true;
    }

    /// Calls `visit` with the key of each hold of the shard, and a way to get its view.
    pub(crate) fn visit_keys(&self, visit: &mut KeyVisitor<'_>) {
        for (at, record) in self.buckets.values().flat_map(|bucket| bucket.records()) {
            visit(record.key, &|| self.view_at(at).map(|view| *view));
        }
    }

    /// Returns the units that a hold of this shard was sold for, including those returned since.
    pub(crate) fn confirmed_units(&self, hold: &HoldView) -> Option<u64> {
        Some(self.hold(&hold.id, &hold.name.tenant).ok()?.record.confirmed)
    }

    /// Returns the name of a bucket's item, if this shard knows it.
    pub(crate) fn name_at(&self, bucket: BucketRef) -> Option<ItemName> {
        Some(self.live_item((bucket.home, bucket.item))?.record.name.clone())
    }

    /// Returns the id of a hold in a bucket.
    pub(in crate::server::ledger) fn id_of(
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

    /// Returns the tag of an id whose hold was placed at this ledger time.
    pub(in crate::server::ledger) fn tag_of(&self, id: &HoldId, placed_at: u64) -> u64 {
        id.tag_of(&self.context.settings.tag_key, self.recovery_before(placed_at))
    }

    /// Returns whether this cluster could have issued the id.
    pub(in crate::server::ledger) fn has_tag(&self, id: &HoldId) -> bool {
        let key = &self.context.settings.tag_key;
        let after = self.recoveries.get().iter().copied().map(Some);
        std::iter::once(None).chain(after).any(|moment| id.tag_of(key, moment) == id.tag)
    }
}

//! Keeps ids and revisions unique across `holdfast recover`, and has the reads that only it needs.
//!
//! Recovery from a minority can lose the newest holds, and later holds reuse their sequences.
//! Callers may still have the lost ids. A tag therefore also covers the last recovery before the
//! placement, so a lost id never matches a new hold.

use crate::format::page::PageId;
use crate::format::page::value::encode_value_page;
use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::first_bucket;
use crate::{
    Batch, BucketRef, HoldId, HoldView, ItemName, ItemRef, ItemSummary, Ledger, LogIndex,
    PlaceOptions, Rule, SchemaVersion, UnixMs,
};

/// The least that a recovery adds to item numbers and revisions.
const LOST_NUMBERS: u64 = 1_000_000;

/// The sequences below an absent id that may prove its loss. Part of the rule
/// `LostPredecessorIsIgnored`.
const NEAR_RECORDS: u64 = 64;

impl Ledger {
    /// Returns the time of the last recovery before `placed_at`.
    pub(crate) fn recovery_before(&self, placed_at: u64) -> Option<UnixMs> {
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

    /// Passes the item numbers and revisions that were given out in the `lost_ms` since the data's
    /// end, by the lost log or by an earlier recovery. An old count or `ETag` then matches nothing,
    /// and a recreated item has a new stock id and inherits no copy. Item numbers rise by seconds,
    /// which keeps hold ids short.
    pub fn skip_lost_numbers(&mut self, lost_ms: u64) {
        let meta = self.meta();
        self.context.pages.touch(PageId::META, || Some(encode_value_page(&meta)));
        self.next_item =
            self.next_item.saturating_add(LOST_NUMBERS).saturating_add(lost_ms / 1_000);
        let step = LOST_NUMBERS.saturating_add(lost_ms);
        self.skip_deleted_revisions(step);
        for entry in self.roll().into_iter().filter(|entry| entry.is_home) {
            if let Some(item) = self.touch_item(entry.item) {
                item.record.revision = item.record.revision.saturating_add(step);
            }
            if let Some(bucket) = self.buckets.get_mut(&first_bucket(entry.item)) {
                bucket.skip_section_revisions(step, &mut self.context);
            }
        }
        self.finish_entry();
    }

    /// Returns whether a recovery or a restore has made this cluster.
    pub fn is_recovered(&self) -> bool {
        !self.recoveries.get().is_empty()
    }

    /// Returns the time of that recovery.
    pub fn recovered_at(&self) -> Option<UnixMs> {
        self.recoveries.get().last().copied()
    }

    /// Returns the first recovery after an id was given out.
    pub fn recovery_after(&self, id: &HoldId) -> Option<UnixMs> {
        let key = &self.context.settings.tag_key;
        let mut previous = None;
        for &recovery in self.recoveries.get() {
            if id.tag_of(key, previous) == id.tag {
                return Some(recovery);
            }
            previous = Some(recovery);
        }
        None
    }

    /// Returns whether only a lost log has given out the `replaces` of a placement in `bucket`. The
    /// placement then ignores it, or its payment would be refunded.
    ///
    /// An id that the recovered data gave out may be absent too: its hold was forgotten, or renewed
    /// under another id that can still be sold. So a doubtful id does not count as lost.
    pub(crate) fn is_lost_predecessor(&self, options: &PlaceOptions, bucket: BucketRef) -> bool {
        if !self.follows(Rule::LostPredecessorIsIgnored) || options.returns.is_some() {
            return false;
        }
        let Some(id) = options.replaces else { return false };
        let Some(recovery) = self.recovery_after(&id) else { return false };
        let named_bucket = BucketRef { home: id.home, item: id.item, bucket: id.bucket };
        if named_bucket == bucket {
            self.is_lost_record(&id, bucket, recovery)
        } else {
            self.is_of_lost_item(&id, bucket.item_ref(), recovery)
        }
    }

    /// Returns whether the item of an id was lost too, and has been created again as `recreated`.
    fn is_of_lost_item(&self, id: &HoldId, recreated: ItemRef, recovery: UnixMs) -> bool {
        let Some(item) = self.live_item(recreated) else { return false };
        let is_new = item.record.created_at > recovery;
        let is_gone = self.items.get(&id.item_ref()).is_none();
        is_new && is_gone && self.may_have_numbered(item.record.name.borrowed(), id.home)
    }

    /// Returns whether the recovered data of a bucket ended before the sequence of an id.
    fn is_lost_record(&self, id: &HoldId, bucket: BucketRef, recovery: UnixMs) -> bool {
        let Some(bucket) = self.buckets.get(&bucket) else { return false };
        let slots = &bucket.holds.slots;
        if id.sequence >= slots.next_sequence(id.slot) {
            return true;
        }
        let Some(slot) = slots.get(id.slot) else { return false };
        // Sequences rise with time, so a later record at or below the id proves the loss.
        slot.records_from(id.sequence.saturating_sub(NEAR_RECORDS))
            .take_while(|(sequence, _)| *sequence <= id.sequence)
            .any(|(_, record)| record.placed_at > recovery.0)
    }

    /// Iterates over the shard's items without the order books.
    pub fn stock_items(&self) -> impl Iterator<Item = ItemSummary> + use<> {
        self.roll().into_iter().filter(|entry| entry.name.stock_item().is_some())
    }

    /// Returns the units that an item has promised beyond its stock on this shard.
    pub fn deficit_of(&self, item: ItemRef) -> u64 {
        let Some(bucket) = self.buckets.get(&first_bucket(item)) else { return 0 };
        bucket.stock.excess().saturating_sub(bucket.free(self.now().0))
    }

    /// Returns the items that have promised units beyond their stock, with those units.
    pub fn deficits(&self) -> impl Iterator<Item = (ItemName, u64)> {
        self.buckets.values().filter_map(|bucket| {
            let units = bucket.stock.excess().saturating_sub(bucket.free(self.now().0));
            if units == 0 {
                return None;
            }
            Some((self.name_at(bucket.key)?, units))
        })
    }

    /// Returns the greatest schema version that an entry of this shard has named.
    pub fn rules_version(&self) -> SchemaVersion {
        *self.rules_version.get()
    }

    /// Returns the number of items that have had a count or an allowance.
    pub fn tracked_items(&self) -> usize {
        self.buckets.values().filter(|it| it.is_tracked() && self.name_at(it.key).is_some()).count()
    }

    /// Returns each bucket with the units of its forgotten sales, and its remembered sales.
    pub fn sales_by_bucket(
        &self,
    ) -> impl Iterator<Item = (BucketRef, u64, impl Iterator<Item = Box<HoldView>>)> {
        self.buckets.values().filter(|bucket| bucket.has_stock()).map(|bucket| {
            let sold = bucket.records().filter(|(_, record)| record.sold > 0);
            (bucket.key, bucket.stock.sold_forgotten(), sold.filter_map(|(at, _)| self.view_at(at)))
        })
    }

    /// Returns the name of a bucket's item, if this shard knows it.
    pub fn name_at(&self, bucket: BucketRef) -> Option<ItemName> {
        Some(self.live_item(bucket.item_ref())?.record.name.clone())
    }

    pub(crate) fn id_of(
        &self,
        bucket: &Bucket,
        slot: u16,
        sequence: u64,
        placed_at: u64,
    ) -> HoldId {
        let BucketRef { home, item, bucket: number } = bucket.key;
        let region = bucket.region;
        let id = HoldId { home, item, region, bucket: number, slot, sequence, tag: 0 };
        HoldId { tag: self.tag_of(&id, placed_at), ..id }
    }

    /// Returns the tag of an id whose hold was placed at this ledger time.
    pub(crate) fn tag_of(&self, id: &HoldId, placed_at: u64) -> u64 {
        id.tag_of(&self.context.settings.tag_key, self.recovery_before(placed_at))
    }

    /// Returns whether this cluster could have issued the id.
    pub(crate) fn has_tag(&self, id: &HoldId) -> bool {
        let key = &self.context.settings.tag_key;
        let after = self.recoveries.get().iter().copied().map(Some);
        std::iter::once(None).chain(after).any(|moment| id.tag_of(key, moment) == id.tag)
    }
}

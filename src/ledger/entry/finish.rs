//! Finishes an entry: checks conservation in each changed bucket and updates the digest.
//!
//! The cost depends on the changes, not on the number of holds. A violation pauses the item in the
//! same entry on every replica; it never stops a node.

use crate::format::page::{PageId, PageKind, value};
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::holds::item::lookup::first_bucket;
use crate::{BucketId, BucketRef, ItemRef, Ledger};

/// Checks a bucket's equation, and that its item's total, its seats and its shipments agree with
/// its counters.
pub(crate) fn is_conserved(bucket: &Bucket, item: &StoredItem) -> bool {
    let stock = &bucket.stock;
    if !stock.is_conserved() {
        return false;
    }
    if bucket.key.bucket == BucketId(0)
        && let Some(home) = &item.record.home
        && !stock.agrees_with_total(home.total)
    {
        return false;
    }
    if let Some(hall) = &bucket.hall
        && hall.taken() != (stock.held(), stock.sold())
    {
        return false;
    }
    bucket.shipped() <= stock.sold() && !bucket.fault
}

impl Ledger {
    /// Marks an item's record dirty and returns the item. Call this before every change.
    pub(crate) fn touch_item(&mut self, key: ItemRef) -> Option<&mut StoredItem> {
        let item = self.items.get_mut(&key)?;
        self.context.waiting.notice(first_bucket(key));
        if !item.touched {
            item.touched = true;
            let page = PageId::of_item(PageKind::Item, key, 0);
            self.context.pages.touch(page, || Some(item.record.encode_page()));
            self.context.touched_items.push(key);
            if let Some(events) = &mut self.context.events {
                events.before_item(key, &item.record);
            }
        }
        Some(item)
    }

    /// Checks conservation and updates the digest for everything that the entry changed.
    pub(crate) fn finish_entry(&mut self) {
        self.balance_pools();
        self.expect_next_entry();
        self.rank_noted_claims();
        let mut touched = std::mem::take(&mut self.context.touched_buckets);
        for key in touched.drain(..) {
            self.finish_bucket(key);
        }
        self.context.touched_buckets = touched;
        for key in std::mem::take(&mut self.context.touched_items) {
            self.finish_item(key);
        }
        self.list_noted_orders();
        self.pass_window_events();
        let meta = self.meta();
        let old = self.meta_digest_share;
        let hash = self.context.hash(PageId::META, |out| value::encode(&meta, out));
        self.context.digest.replace_other(old, hash);
        self.meta_digest_share = hash;
        if crate::IS_DEV_PROFILE {
            assert!(self.totals_are_exact(), "a bucket changed without `touch`");
        }
    }

    /// Checks a touched bucket, and updates the digest and the indexes that are derived from it.
    #[inline]
    fn finish_bucket(&mut self, key: BucketRef) {
        self.end_deficit_of_lone_bucket(key);
        self.cover_claims(key);
        self.summarise_bucket(key);
        // A shipment, a return or the first count may have changed which sales must be kept.
        if self.buckets.get(&key).is_some_and(Bucket::is_on_tracked_shelf) {
            self.schedule_forgetting(key);
        }
        let Ledger { buckets, items, context, .. } = self;
        let Some(bucket) = buckets.get_mut(&key) else { return };
        bucket.touched = false;
        let name = PageId::of_bucket(PageKind::Bucket, key, 0, 0);
        let hash = context.hash(name, |out| bucket.encode(out));
        context.digest.replace(std::mem::replace(&mut bucket.digest_share, hash), hash);
        let item_key = key.item_ref();
        let Some(item) = items.get(&item_key) else { return };
        context.spread_changes.note_bucket(bucket, item);
        if bucket.has_duties(item) {
            context.unsettled.insert(key);
        } else {
            context.unsettled.remove(&key);
        }
        context.totals.count_change(bucket, &item.record.name.tenant, context.now);
        let is_intact = is_conserved(bucket, item);
        // Faults are not stored, so clear them to match a replica that loads from pages.
        bucket.fault = false;
        bucket.stock.end_entry();
        let must_pause = !is_intact && !item.record.invariant_broken && !item.record.retired;
        if must_pause && let Some(item) = self.touch_item(item_key) {
            item.record.invariant_broken = true;
        }
    }

    /// Updates the digest and the indexes that are derived from a touched item.
    #[inline]
    fn finish_item(&mut self, key: ItemRef) {
        self.summarise_item(key);
        let Ledger { items, context, .. } = self;
        let Some(item) = items.get_mut(&key) else { return };
        item.touched = false;
        context.totals.count_item(key, item);
        context.spread_changes.note_item(key, item);
        context.paused_items.note(key, item);
        let name = PageId::of_item(PageKind::Item, key, 0);
        let hash = context.hash(name, |out| item.record.encode(out));
        context.digest.replace(std::mem::replace(&mut item.digest_share, hash), hash);
        if item.has_duties() {
            context.items_with_duties.insert(key);
        } else {
            context.items_with_duties.remove(&key);
        }
        self.schedule_window_event(key);
        self.share_terms(key);
    }
}

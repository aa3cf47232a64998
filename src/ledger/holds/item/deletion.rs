//! Deletes items.
//!
//! For an item of several buckets, `DeleteBegin` pauses every copy through a new revision.
//! `DeleteCommit` is refused until each copy has acknowledged exactly that revision with no units
//! held. `DeleteAbort` restores the previous mode through another revision. After the commit, the
//! home shard's leader repeats `EraseCopy` to each shard until `CopyState::Erased` is logged.
//!
//! `DeleteUnsold` also sets `spares_sales`, which reaches each copy with its pause. The copy then
//! reports its unshipped sales with its held units, so a confirm that races the pause counts too.

use super::lookup::first_bucket;
use crate::validate::{Checked, refuse};
use crate::{BucketRef, Delete, ItemRef, Ledger, Mode, Refusal, UnixMs};

impl Ledger {
    /// Finds the deletion in progress and returns the item's previous mode.
    pub(crate) fn deletion(&self, delete: &Delete) -> Checked<(ItemRef, Mode)> {
        let (key, _, home) = self.item_of_number(&delete.name, delete.item)?;
        match home.deleting {
            Some(mode) => Ok((key, mode)),
            None => refuse(Refusal::NotUnderWay),
        }
    }

    /// Returns the sold units on this shard that have not left. Units that never ship, such as
    /// tickets, count for ever, because their use is never reported.
    pub(crate) fn unshipped_here(&self, key: ItemRef) -> u64 {
        let ships = self.items.get(&key).is_some_and(|item| item.ships());
        let unshipped = self.buckets_of(key).map(|bucket| {
            bucket.stock.sold().saturating_sub(if ships { bucket.shipped() } else { 0 })
        });
        unshipped.fold(0, u64::saturating_add)
    }

    /// Returns the units on this shard that prevent an item's deletion.
    pub(crate) fn kept_here(&self, key: ItemRef) -> u64 {
        let spares_sales = self.items.get(&key).is_some_and(|item| item.settings().spares_sales);
        self.held_here(key).saturating_add(if spares_sales { self.unshipped_here(key) } else { 0 })
    }

    /// Returns [`Ledger::kept_here`], plus the units that the copies have last reported.
    pub(crate) fn held_known(&self, key: ItemRef) -> u64 {
        let home = self.items.get(&key).and_then(|item| item.record.home.as_ref());
        let reported = home.into_iter().flat_map(|home| &home.copies).map(|copy| copy.held);
        reported.fold(self.kept_here(key), u64::saturating_add)
    }

    pub(crate) fn check_no_open_holds(&self, key: ItemRef) -> Checked<()> {
        let held = self.held_here(key);
        if held > 0 {
            return refuse(Refusal::OpenHolds { held });
        }
        let waiting = self.context.waiting.totals(first_bucket(key)).units;
        if waiting > 0 {
            return refuse(Refusal::OpenWaits { waiting });
        }
        Ok(())
    }

    /// Marks an item deleted and frees its name. Later entries erase its records, and after
    /// `erase_after` the item itself.
    pub(crate) fn retire_item(&mut self, key: ItemRef, erase_after: UnixMs) {
        self.record_last_revision(key);
        self.erase_draw(key);
        self.erase_links(key);
        self.touch_item(key);
        let Some(item) = self.items.get_mut(&key) else { return };
        item.record.retired = true;
        item.record.erase_after = erase_after;
        // A recreated item may have taken over the name.
        if self.names.get(&item.record.name) == Some(&key) {
            self.names.remove(&item.record.name);
        }
        // The tenant's name may go to another owner.
        if !self.names.has_tenant(&item.record.name.tenant) {
            self.context.totals.sales.forget_tenant(&item.record.name.tenant);
        }
        // As after a load, a deleted item has no pool.
        for bucket in self.buckets.of_item_mut(key) {
            bucket.is_pooled = false;
        }
        let buckets: Vec<BucketRef> = self.buckets_of(key).map(|bucket| bucket.key).collect();
        for bucket in buckets {
            self.context.unsettled.remove(&bucket);
            self.schedule_forgetting(bucket);
        }
    }

    /// Removes an item that has no buckets left.
    pub(crate) fn erase_item(&mut self, key: ItemRef) {
        self.touch_item(key);
        self.context.items_with_duties.remove(&key);
        self.context.totals.spread.remove(&key);
        self.context.totals.bundles.remove(&key);
        if let Some(item) = self.items.remove(&key) {
            self.context.paused_items.note(key, &item);
            self.context.digest.replace(item.digest_share, 0);
            self.context.window_events.remove(&(item.window_event_at.unwrap_or_default(), key));
        }
    }
}

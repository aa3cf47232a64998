//! Deficits: units that were paid for, and that an item does not have.
//!
//! A deficit raises the total and the bucket's excess together, so it puts no unit on sale. Units
//! that come back stay off sale up to that number. On a tracked item it is like any other excess.
//! On another item, new units pay it off before they raise the total, and it ends once free units
//! cover it. Until then that item stays on one shard, and refuses an absolute total, which would
//! make the missing units real.

use super::view::ShelfView;
use crate::holds::bucket::Bucket;
use crate::holds::item::lookup::first_bucket;
use crate::holds::item::total::TotalDelta;
use crate::validate::{Checked, invalid};
use crate::{BucketRef, ItemRef, Ledger, QUANTITY_MAX};

impl Bucket {
    /// Returns the excess of an item that is not tracked.
    pub(crate) fn deficit(&self) -> u64 {
        if self.is_tracked() { 0 } else { self.stock.excess() }
    }
}

impl ShelfView<'_> {
    /// Returns whether the counters can take a further deficit of `units`.
    pub(crate) fn has_room_for_deficit(self, units: u64) -> bool {
        let mut total = 0_u64;
        let mut excess = 0_u64;
        let mut received = 0_u64;
        for Bucket { stock, .. } in self.buckets() {
            total = total.saturating_add(stock.units());
            excess = excess.saturating_add(stock.excess());
            received = received.saturating_add(stock.received());
        }
        total.max(excess).saturating_add(units) <= QUANTITY_MAX
            && received.checked_add(units).is_some()
    }
}

impl Ledger {
    /// Adds `units` to the total, the available units and the excess of a counted item of one
    /// bucket or pool. The caller sells them in the same command, and keeps the total within its
    /// limit. An untracked item needs schema version 7.
    pub(crate) fn take_deficit(&mut self, item: ItemRef, units: u64) {
        if units == 0 {
            return;
        }
        let Some(bucket) = self.buckets.get_mut(&first_bucket(item)) else { return };
        bucket.touch(&mut self.context);
        bucket.stock.set_excess(bucket.stock.excess().saturating_add(units));
        self.shift_sole_total(item, units, 0, None);
    }

    /// Pays off an untracked item's deficit from a raise. Returns the rest of the change.
    pub(crate) fn pay_deficit(&mut self, item: ItemRef, delta: TotalDelta) -> TotalDelta {
        let Some(bucket) = self.buckets.get_mut(&first_bucket(item)) else { return delta };
        let paid = bucket.deficit().min(delta.raise);
        if paid > 0 {
            bucket.touch(&mut self.context);
            bucket.stock.set_excess(bucket.stock.excess().saturating_sub(paid));
        }
        TotalDelta { raise: delta.raise.saturating_sub(paid), ..delta }
    }

    /// As [`Ledger::end_covered_deficit`], at the end of an entry. That is too late to change other
    /// buckets, so a pool does it when it is balanced.
    #[inline]
    pub(crate) fn end_deficit_of_lone_bucket(&mut self, key: BucketRef) {
        if self.buckets.get(&key).is_some_and(|it| it.stock.excess() > 0 && !it.is_pooled) {
            self.end_covered_deficit(key);
        }
    }

    /// Takes an untracked item's deficit out of its total, if it has as many available units.
    pub(crate) fn end_covered_deficit(&mut self, key: BucketRef) {
        let Some(bucket) = self.buckets.get(&key) else { return };
        let deficit = bucket.deficit();
        if deficit == 0 || deficit > bucket.stock.available() {
            return;
        }
        let item = key.item_ref();
        if self.live_item(item).is_none() {
            return;
        }
        self.shift_sole_total(item, 0, deficit, None);
        if let Some(Bucket { stock, .. }) = self.buckets.get_mut(&key) {
            // These units never existed, so they were neither received nor written off.
            stock.annul_write_off(deficit);
            stock.set_excess(0);
        }
    }

    /// Refuses a change that an untracked item cannot have until its deficit is paid off.
    pub(crate) fn check_no_deficit(&self, item: ItemRef, field: &str) -> Checked<()> {
        let deficit = self.buckets.get(&first_bucket(item)).map_or(0, Bucket::deficit);
        if deficit == 0 {
            return Ok(());
        }
        let short = self.untracked_short(item).unwrap_or(0);
        let rule = format!(
            "cannot be used while the total includes a deficit of {deficit}, from paid sales that \
             found no stock: it is short of {short}, until units come back or a `delta` reports a \
             delivery"
        );
        invalid(field, &rule)
    }

    /// Returns [`ShelfView::untracked_short`] of an item.
    pub(crate) fn untracked_short(&self, item: ItemRef) -> Option<u64> {
        let shelf = self.shelf_view(self.buckets.get(&first_bucket(item))?);
        shelf.untracked_short(shelf.live(self.context.now.0))
    }
}

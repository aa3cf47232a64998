//! The shipped units of a hold, and their sums in its slot and bucket.
//!
//! A hold's `shipped` is a running total. The sums leave out the units that have come back since.
//!
//! A forgotten sale counts as shipped, so forgetting never lowers a bucket's `shipped`. A tracked
//! bucket therefore must not forget an unshipped sale: its unit would be counted on the shelf and
//! sold again. It retains such a sale. Before schema version 8, it stops forgetting at its hour.

use serde::{Deserialize, Serialize};

use crate::compact::SmallMap;
use crate::holds::bucket::retention::KeptUntil;
use crate::holds::bucket::{Bucket, HOUR_MS};
use crate::holds::record::HoldRecord;
pub(crate) use crate::holds::record::cart_parts::{CameBack, Unsent};
use crate::holds::record::parts::{PartTag, RecordPart};
use crate::shop::cart::ReturnTotals;
use crate::stock::shift;
use crate::{ItemRef, Ledger};

/// The record part with the running total of a hold's shipped units.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Shipped(pub(crate) u64);

impl RecordPart for Shipped {
    const TAG: PartTag = PartTag::Shipped;
}

/// The record part of a cart or a line whose item had `ships: false` at its placement.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct NeverShips;

impl RecordPart for NeverShips {
    const TAG: PartTag = PartTag::NeverShips;
}

impl HoldRecord<'_> {
    /// Returns whether the hold's units are goods that are sent to the buyer.
    pub(crate) fn ships(&self) -> bool {
        !self.parts.has::<NeverShips>()
    }

    /// Returns whether the hold has units that belong on a pick list.
    #[inline]
    pub(crate) fn awaits_shipment(&self) -> bool {
        self.sold > 0 && self.unshipped() > 0 && self.ships()
    }

    #[inline]
    pub(crate) fn shipped(&self) -> u64 {
        self.parts.get::<Shipped>().map_or(0, |Shipped(units)| units)
    }

    pub(crate) fn came_back_totals(&self) -> ReturnTotals {
        self.parts.get::<CameBack>().map(|CameBack(totals)| totals).unwrap_or_default()
    }

    /// Returns the totals of all returns after shipment, including the [`Unsent`] units.
    pub(crate) fn parcel_totals(&self) -> ReturnTotals {
        let Unsent(unsent) = self.parts.get().unwrap_or_default();
        self.came_back_totals().with(unsent, u64::saturating_add)
    }

    /// Returns the shipped units that were returned.
    pub(crate) fn came_back(&self) -> u64 {
        self.came_back_totals().units()
    }

    /// Returns the shipped units that have not come back.
    pub(crate) fn with_buyer(&self) -> u64 {
        self.shipped().saturating_sub(self.came_back())
    }

    /// Returns the hold's share of its bucket's `shipped`. A sale that was filed counts in full,
    /// even if it never ships, so that its recall changes no figure.
    pub(crate) fn off_shelf(&self) -> u64 {
        let was_filed = self.compacted && self.is_recalled();
        if was_filed { self.sold } else { self.with_buyer() }
    }

    /// Returns the sold units that its bucket does not count as shipped.
    pub(crate) fn on_shelf(&self) -> u64 {
        self.sold.saturating_sub(self.off_shelf())
    }

    /// Returns the running total of shipments once every sold unit has left.
    pub(crate) fn shippable(&self) -> u64 {
        self.sold.saturating_add(self.came_back())
    }

    /// Returns the sold units that have not left.
    pub(crate) fn unshipped(&self) -> u64 {
        self.sold.saturating_sub(self.with_buyer())
    }
}

/// One record's contribution to the sums.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ShipShare {
    /// The record's [`HoldRecord::off_shelf`].
    shipped: u64,
    /// The hour of placement, if the record is compacted to its sale and has unshipped units.
    unshipped_hour: Option<u64>,
    /// The hour of placement, and the value of the record's [`KeptUntil`].
    kept_until: Option<(u64, u64)>,
}

impl ShipShare {
    #[inline]
    pub(crate) fn of(record: &HoldRecord<'_>) -> ShipShare {
        if record.sold == 0 && record.confirmed == 0 {
            return ShipShare::default();
        }
        let shipped = record.off_shelf();
        // A retained record has outlived its hour, so it is not counted by hour.
        if record.is_retained() {
            return ShipShare { shipped, ..ShipShare::default() };
        }
        let hour = record.placed_at / HOUR_MS;
        let is_waiting = record.compacted && shipped < record.sold;
        let kept_until = record.parts.get().map(|KeptUntil(until)| (hour, until));
        ShipShare { shipped, unshipped_hour: is_waiting.then_some(hour), kept_until }
    }
}

impl Bucket {
    /// Returns the units that have left, including those of forgotten sales.
    pub(crate) fn shipped(&self) -> u64 {
        self.holds.shipped.saturating_add(self.stock.sold_forgotten())
    }

    /// Returns whether a count would find sold units of this record.
    pub(crate) fn has_on_shelf(&self, record: &HoldRecord<'_>) -> bool {
        self.keeps_unshipped() && record.on_shelf() > 0
    }

    fn keeps_unshipped(&self) -> bool {
        self.is_on_tracked_shelf()
    }

    /// Returns whether a sale may have to be kept beyond its retention.
    pub(crate) fn has_kept_sales(&self) -> bool {
        (self.is_on_tracked_shelf() && !self.holds.unshipped.is_empty())
            || !self.holds.kept_until.is_empty()
    }

    /// Returns whether the sales of an hour must be kept beyond their retention.
    pub(crate) fn keeps_sales_of(&self, hour: u64) -> bool {
        self.keeps_unshipped() && self.holds.unshipped.contains_key(&hour)
    }

    /// Updates the sums of the bucket and of a slot after one of the slot's records has changed.
    #[inline]
    pub(crate) fn count_shipments(&mut self, slot: u16, old: ShipShare, new: ShipShare) {
        if old == new {
            return;
        }
        shift(&mut self.holds.shipped, new.shipped, old.shipped, &mut self.fault);
        if let Some(records) = self.holds.slots.get_mut(slot) {
            shift(&mut records.shipped, new.shipped, old.shipped, &mut self.fault);
        }
        move_count(&mut self.holds.unshipped, old.unshipped_hour, new.unshipped_hour);
        move_count(&mut self.holds.kept_until, old.kept_until, new.kept_until);
    }
}

/// Counts one record under the key `new` instead of `old`.
fn move_count<K: Ord + Copy>(counts: &mut SmallMap<K, u64>, old: Option<K>, new: Option<K>) {
    if let Some(key) = new {
        let count = counts.or_default(key);
        *count = count.saturating_add(1);
    }
    // A key without records stays removed.
    if let Some(key) = old
        && let Some(count) = counts.remove(&key)
        && count > 1
    {
        counts.insert(key, count.saturating_sub(1));
    }
}

impl Ledger {
    /// Fails the counts that began before a parcel came back. Such a count may find the parcel's
    /// units on the shelf, and would add them once more with the `shipped` that it has read.
    pub(crate) fn outdate_counts(&mut self, key: ItemRef) {
        let Some(item) = self.items.get(&key) else { return };
        let has_one_bucket = item.record.layout.len() == 1;
        let is_collapsed_here = item.is_collapsed() && item.record.home.is_some();
        let has_one_shelf = has_one_bucket || is_collapsed_here || self.has_pool(key);
        let can_be_counted = has_one_shelf && self.hall(key).is_none();
        if can_be_counted && let Some(item) = self.touch_item(key) {
            item.revise();
        }
    }
}

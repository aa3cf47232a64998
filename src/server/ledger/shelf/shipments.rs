//! The shipped units of a hold, and their sums in its slot and bucket.
//!
//! A forgotten sale counts as shipped, so a bucket's `shipped` never falls. A tracked bucket
//! therefore must not forget an unshipped sale: its unit would be counted on the shelf and sold
//! again. It stops forgetting sales at the first hour of placement that has one.

use serde::{Deserialize, Serialize};

use crate::server::ledger::bucket::{Bucket, HOUR_MS, shift};
use crate::server::ledger::record::HoldRecord;
use crate::server::ledger::record::parts::{PartTag, RecordPart};
use crate::server::planted::{Fault, planted};

/// The record part with the running total of a hold's shipped units.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(in crate::server::ledger) struct Shipped(pub(in crate::server::ledger) u64);

impl RecordPart for Shipped {
    const TAG: PartTag = PartTag::Shipped;
}

impl HoldRecord<'_> {
    #[inline]
    pub(in crate::server::ledger) fn shipped(&self) -> u64 {
        self.parts.get::<Shipped>().map_or(0, |shipped| shipped.0)
    }

    /// Returns the sold units that a return can still bring back.
    pub(in crate::server::ledger) fn unshipped(&self) -> u64 {
        self.sold.saturating_sub(self.shipped())
    }
}

/// One record's contribution to the sums.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::server::ledger) struct ShipShare {
    shipped: u64,
    /// The hour of placement, if only the sale is kept and it has unshipped units.
    unshipped_hour: Option<u64>,
}

impl ShipShare {
    #[inline]
    pub(in crate::server::ledger) fn of(record: &HoldRecord<'_>) -> ShipShare {
        if record.sold == 0 {
            return ShipShare::default();
        }
        let shipped = record.shipped();
        let is_waiting = record.compacted && shipped < record.sold;
        ShipShare { shipped, unshipped_hour: is_waiting.then_some(record.placed_at / HOUR_MS) }
    }
}

impl Bucket {
    /// Returns the units that have left, including those of forgotten sales.
    pub(in crate::server::ledger) fn shipped(&self) -> u64 {
        self.holds.shipped.saturating_add(self.stock.sold_forgotten)
    }

    /// Returns whether the sales of an hour must be kept beyond their retention.
    pub(in crate::server::ledger) fn keeps_sales_of(&self, hour: u64) -> bool {
        self.stock.shelf.is_some()
            && self.holds.unshipped.contains_key(&hour)
            && !planted(Fault::PreOrderForgotten)
    }

    /// Follows a change of one record of a slot.
    #[inline]
    pub(in crate::server::ledger) fn count_shipments(
        &mut self,
        slot: u16,
        old: ShipShare,
        new: ShipShare,
    ) {
        if old == new {
            return;
        }
        shift(&mut self.holds.shipped, new.shipped, old.shipped, &mut self.fault);
        if let Some(records) = self.holds.slots.get_mut(slot) {
            shift(&mut records.shipped, new.shipped, old.shipped, &mut self.fault);
        }
        let hours = &mut self.holds.unshipped;
        if let Some(hour) = new.unshipped_hour {
            let count = hours.or_default(hour);
            *count = count.saturating_add(1);
        }
        if let Some(hour) = old.unshipped_hour
            && let Some(count @ 2..) = hours.remove(&hour)
        {
            hours.insert(hour, count.saturating_sub(1));
        }
    }
}

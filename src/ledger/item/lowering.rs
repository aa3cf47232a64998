//! Lowering the total of an item in steps, and deleting an item, at its home shard.
//!
//! Promises: while a lowering is under way, bucket 0 keeps what it has and gets, up to the units
//! needed, from placements and from transfers out; one entry writes them off and lowers the total,
//! or none does. A lowering never takes what a floor keeps. An item is deleted only when every copy
//! has answered the very revision that paused it for the deletion, with nothing held.

use super::lookup::first_bucket;
use super::{AdjustmentRecord, ItemKey, Lowering};
use crate::ledger::validate::{Checked, refuse};
use crate::ledger::{Adjust, Ledger, LowerBegin, LowerEnd, Refusal, UnixMs};

impl Ledger {
    /// Notes or forgets the lowering under way, and what bucket 0 keeps for it.
    pub(in crate::ledger) fn set_lowering(&mut self, key: ItemKey, lowering: Option<Lowering>) {
        let units = lowering.as_ref().map_or(0, |lowering| lowering.units);
        self.touch_item(key);
        if let Some(item) = self.items.get_mut(&key) {
            item.revise();
            if let Some(home) = &mut item.record.home {
                home.lowering = lowering;
            }
        }
        if let Some(bucket) = self.buckets.get_mut(&first_bucket(key)) {
            bucket.earmark = units;
        }
    }

    /// Finds the lowering that is to end; `None` when its key has committed before.
    pub(in crate::ledger) fn lowering(&self, end: &LowerEnd) -> Checked<(ItemKey, &Lowering)> {
        let (key, item, home) = self.item_of_number(&end.name, end.item)?;
        if item.keys.contains_key(&end.key) {
            return self.item_unchanged(key);
        }
        match &home.lowering {
            Some(lowering) if lowering.begin.key == end.key => Ok((key, lowering)),
            Some(_) | None => refuse(Refusal::NotUnderWay),
        }
    }
}

/// A lowering as the adjustment that it is.
pub(crate) fn adjust_of(begin: &LowerBegin) -> Adjust {
    let LowerBegin { name, key, change, reason, .. } = begin.clone();
    Adjust { name, key, change, reason }
}

/// A lowering as the receipt that it will leave.
pub(crate) fn receipt_of(begin: &LowerBegin) -> AdjustmentRecord {
    let LowerBegin { key, change, reason, .. } = begin.clone();
    AdjustmentRecord { key, change, reason, at: UnixMs(0), total_before: None }
}

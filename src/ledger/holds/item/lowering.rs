//! Lowers the total of an item of several buckets, in steps.
//!
//! After `LowerBegin`, bucket 0 earmarks free and arriving units, up to the number needed. Neither
//! placements nor transfers can take them. The leader pulls stock into bucket 0 and proposes
//! `LowerCommit`, which writes the units off and lowers the total in one entry, or `LowerAbort`.
//! All three are idempotent by key. A lowering never takes units that a floor protects.

use super::adjustments::RecordedChange;
use super::lookup::first_bucket;
use super::{AdjustmentRecord, Lowering};
use crate::validate::{Checked, refuse};
use crate::{Adjust, ItemRef, Ledger, LowerBegin, LowerEnd, Refusal, UnixMs};

impl Ledger {
    /// Sets or clears the lowering in progress and bucket 0's earmark.
    pub(crate) fn set_lowering(&mut self, key: ItemRef, lowering: Option<Lowering>) {
        let units = lowering.as_ref().map_or(0, |lowering| lowering.units);
        if let Some(item) = self.touch_item(key) {
            item.revise();
            if let Some(home) = &mut item.record.home {
                home.lowering = lowering.map(Box::new);
            }
        }
        if let Some(bucket) = self.buckets.get_mut(&first_bucket(key)) {
            bucket.stock.set_earmark(units);
        }
    }

    /// Finds the lowering in progress. Answers as a replay if its key has already committed.
    pub(crate) fn lowering(&self, end: &LowerEnd) -> Checked<(ItemRef, &Lowering)> {
        let (key, item, home) = self.item_of_number(&end.name, end.item)?;
        if item.keys.contains_key(&end.key) {
            return self.item_unchanged(key);
        }
        match home.lowering.as_deref() {
            Some(lowering) if lowering.begin.key == end.key => Ok((key, lowering)),
            Some(_) | None => refuse(Refusal::NotUnderWay),
        }
    }
}

/// Returns the adjustment that is equivalent to a lowering.
pub(crate) fn adjust_of(begin: &LowerBegin) -> Adjust {
    let LowerBegin { name, key, change, reason, .. } = begin.clone();
    Adjust { name, key, change, reason, only_free: false, protect: None }
}

/// Returns the receipt that a lowering will leave.
pub(crate) fn receipt_of(begin: &LowerBegin) -> AdjustmentRecord {
    let LowerBegin { key, change, reason, .. } = begin.clone();
    let change = RecordedChange::Total(change);
    AdjustmentRecord { key, change, reason, at: UnixMs(0), total_before: None }
}

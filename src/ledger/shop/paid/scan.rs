//! Visits the keys of one tenant's records on a shard, in steps. No index knows other spellings.

use std::ops::Bound;

use crate::holds::record::{HoldRecord, RecordStatus};
use crate::{BucketId, HoldView, Ledger, RecordAddress, SearchPoint};

/// The work of one step, in records read. The shard waits for the step.
const STEP_COST_MAX: usize = 2_048;
/// Building the view of a match costs as much as reading this many records.
const HOLD_COST: usize = 32;

impl Ledger {
    /// Returns the wanted holds of one page with their keys, and the start of the next page.
    /// `is_wanted` gets each record with the name of its item.
    pub(crate) fn search_keys(
        &self,
        tenant: &str,
        from: &SearchPoint,
        is_wanted: impl Fn(&str, &HoldRecord<'_>) -> bool,
    ) -> (Vec<(String, HoldView)>, Option<SearchPoint>) {
        let mut found = Vec::new();
        let mut budget = STEP_COST_MAX;
        for (name, item) in self.names.with_book(tenant, Bound::Included(&from.item)) {
            let point_at =
                |bucket, slot, sequence| SearchPoint { item: name.into(), bucket, slot, sequence };
            if budget == 0 {
                return (found, Some(point_at(BucketId(0), 0, 0)));
            }
            budget = budget.saturating_sub(1);
            // The page may begin in the middle of its first item.
            let is_resumed = name == from.item;
            let first_slot = (from.bucket, from.slot);
            for bucket in self.buckets_of(item) {
                for (slot, records) in bucket.holds.slots.iter() {
                    let this_slot = (bucket.key.bucket, slot);
                    if is_resumed && this_slot < first_slot {
                        continue;
                    }
                    let first_sequence =
                        if is_resumed && this_slot == first_slot { from.sequence } else { 0 };
                    for (sequence, record) in records.records_from(first_sequence) {
                        if budget == 0 {
                            return (found, Some(point_at(bucket.key.bucket, slot, sequence)));
                        }
                        budget = budget.saturating_sub(1);
                        if record.status != RecordStatus::Voided
                            && is_wanted(name, &record)
                            && let Some(hold) =
                                self.view_at(RecordAddress { bucket: bucket.key, slot, sequence })
                        {
                            budget = budget.saturating_sub(HOLD_COST);
                            found.push((record.key.to_owned(), *hold));
                        }
                    }
                }
            }
        }
        (found, None)
    }
}

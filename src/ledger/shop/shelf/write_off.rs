//! Returns that do not restock: the units leave the sale and never go on sale again.
//!
//! Only the home shard changes a total. Any bucket but 0 therefore counts such units as its own
//! `written_off`, and its leader reports that running total with `NoteWriteOffs`.

use super::{ShelfChange, TrackedShelf};
use crate::holds::bucket::{Bucket, shift};
use crate::holds::item::{ItemKey, RegionRecord, StoredItem};
use crate::planted::{Fault, planted};
use crate::shop::cart::RecordAddress;
use crate::shop::seats::UnitShare;
use crate::validate::{Checked, require};
use crate::{Answer, BucketId, Ledger};

impl Bucket {
    pub(crate) fn reported_by(&self, bucket: BucketId) -> u64 {
        self.reported.get(&bucket.0).copied().unwrap_or(0)
    }

    pub(crate) fn all_reported(&self) -> u64 {
        self.reported.values().copied().fold(0, u64::saturating_add)
    }

    pub(crate) fn owes_write_offs(&self) -> bool {
        self.key.bucket != BucketId(0) && self.stock.written_off > self.reported_by(self.key.bucket)
    }
}

impl Ledger {
    /// Refuses a write-off on an item of several buckets before schema version 9.
    pub(crate) fn check_write_off(&self, item: &StoredItem) -> Checked<()> {
        let is_whole = item.record.home.is_some() && item.record.layout.len() == 1;
        let rule = "must be true on an item of several buckets: return, then adjust by `delta`";
        require(is_whole || self.has_v9_rules(), "restock", rule)
    }

    /// Lowers the quotas of a spread item to its total, and each floor to its quota. A region may
    /// have written off units that it had borrowed. The item must be touched.
    pub(crate) fn fit_quotas(&mut self, key: ItemKey) {
        let item = self.items.get_mut(&key).filter(|item| item.record.layout.len() > 1);
        let Some(item) = item else { return };
        let Some(home) = &mut item.record.home else { return };
        let mut regions = Vec::from_iter(item.record.regions.iter().map(RegionRecord::info));
        let (mut left, mut has_lower_floor) = (home.total, false);
        for region in &mut regions {
            let Some(plan) = home.plans.get_mut(&region.name) else { continue };
            plan.quota = plan.quota.min(left);
            left = left.saturating_sub(plan.quota);
            if plan.floor > plan.quota {
                (plan.floor, region.floor, has_lower_floor) = (plan.quota, plan.quota, true);
            }
        }
        if has_lower_floor {
            item.revise_copies();
            let layout = item.record.layout.clone();
            self.apply_layout(key, &regions, layout);
        }
    }

    /// Runs `give_back`, which returns sold units of the record at `at`, and takes those units off
    /// sale before a waiting list is served. The item must pass [`Ledger::check_write_off`].
    pub(crate) fn without_restock(
        &mut self,
        at: RecordAddress,
        give_back: impl FnOnce(&mut Ledger) -> Answer,
    ) -> Answer {
        let (key, slot, sequence) = at;
        let record = self.buckets.get(&key).and_then(|bucket| bucket.record(slot, sequence));
        let (sold, seats) = record.map_or((0, None), |it| (it.sold, UnitShare::of(&it)));
        let answer = give_back(self);
        let Some(bucket) = self.buckets.get_mut(&key) else { return answer };
        let units = sold.saturating_sub(bucket.record(slot, sequence).map_or(0, |it| it.sold));
        if units == 0 || planted(Fault::WriteOffRestocks) {
            return answer;
        }
        let item = (key.home, key.item);
        if let Some(seats) = seats {
            bucket.block_returned(&seats, true, &mut self.context);
        } else if let Some(TrackedShelf { allowance, .. }) = bucket.stock.shelf {
            // The new revision fails an older count, which would put the units back.
            let wanted = bucket.wanted().saturating_sub_unsigned(units);
            self.set_shelf(ShelfChange { item, wanted, allowance });
        } else if key.bucket == BucketId(0) {
            self.shift_sole_total(item, 0, units);
        } else {
            shift(&mut bucket.stock.available, 0, units, &mut bucket.fault);
            bucket.stock.written_off = bucket.stock.written_off.saturating_add(units);
        }
        self.note_write_off(key, units);
        answer
    }
}

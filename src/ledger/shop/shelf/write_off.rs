//! Returns that do not restock: the units leave the sale and never go on sale again.
//!
//! Only the home shard changes a total. Any bucket but 0 therefore counts such units as its own
//! `written_off`, and its leader reports that running total with `NoteWriteOffs`. A pool does so
//! in the same entry.

use super::{ShelfChange, TrackedShelf};
use crate::holds::bucket::Bucket;
use crate::holds::item::StoredItem;
use crate::shop::seats::UnitShare;
use crate::validate::{Checked, require};
use crate::{Answer, BucketId, BucketRef, Ledger, RecordAddress, Rule};

impl Bucket {
    /// Returns whether this bucket has write-offs that it must still report to the home shard.
    pub(crate) fn owes_write_offs(&self) -> bool {
        self.key.bucket != BucketId(0)
            && self.stock.written_off() > self.stock.reported_by(self.key.bucket)
    }
}

impl Ledger {
    /// Allows every write-off. Before [`Rule::SpreadItemMayWriteOff`], the item needed one bucket.
    pub(crate) fn check_write_off(&self, item: &StoredItem) -> Checked<()> {
        if !self.follows(Rule::SpreadItemMayWriteOff) {
            let has_all_stock_here = item.record.home.is_some() && item.record.layout.len() == 1;
            let rule = "must be true on an item of several buckets: return, then adjust by `delta`";
            return require(has_all_stock_here, "restock", rule);
        }
        Ok(())
    }

    /// Runs `give_back`, which returns sold units of the record at `at`, and takes those units off
    /// sale before a waiting list is served. The item must pass [`Ledger::check_write_off`].
    pub(crate) fn without_restock(
        &mut self,
        at: RecordAddress,
        give_back: impl FnOnce(&mut Ledger) -> Answer,
    ) -> Answer {
        let RecordAddress { bucket: key, slot, sequence } = at;
        let record = self.buckets.get(&key).and_then(|bucket| bucket.record(slot, sequence));
        let (sold_before, seats) = match record {
            Some(record) => (record.sold, UnitShare::of(&record)),
            None => (0, None),
        };
        let answer = give_back(self);
        let Some(bucket) = self.buckets.get_mut(&key) else { return answer };
        let sold_after = bucket.record(slot, sequence).map_or(0, |record| record.sold);
        let units = sold_before.saturating_sub(sold_after);
        if units == 0 {
            return answer;
        }
        let item = key.item_ref();
        let region = Some(bucket.region);
        if let Some(seats) = seats {
            bucket.block_returned(&seats, true, &mut self.context);
        } else if let Some(TrackedShelf { allowance, .. }) = bucket.shelf {
            // The new revision fails an older count, which would put the units back.
            let wanted = bucket.wanted().saturating_sub_unsigned(units);
            self.set_shelf(ShelfChange { item, wanted, allowance, region });
        } else if key.bucket == BucketId(0) {
            self.shift_sole_total(item, 0, units, region);
        } else {
            self.write_off_in_other_bucket(key, units);
        }
        self.note_write_off(key, units);
        answer
    }

    fn write_off_in_other_bucket(&mut self, key: BucketRef, units: u64) {
        // The successor in an exchange may have taken the very units that came back.
        if self.has_pool(key.item_ref()) {
            self.borrow(key, units);
        }
        if let Some(bucket) = self.buckets.get_mut(&key) {
            bucket.stock.write_off(units);
        }
    }
}

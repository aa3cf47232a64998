//! Returns that do not restock: the units leave the sale and never go on sale again.

use super::{ShelfChange, TrackedShelf};
use crate::cart::RecordAddress;
use crate::item::StoredItem;
use crate::planted::{Fault, planted};
use crate::seats::UnitShare;
use crate::validate::{Checked, require};
use crate::{Answer, Ledger};

impl StoredItem {
    /// Refuses a write-off on an item of several buckets, whose total only its home shard changes.
    pub(crate) fn check_write_off(&self) -> Checked<()> {
        let is_whole = self.record.home.is_some() && self.record.layout.len() == 1;
        let rule = "must be true on an item of several buckets: return, then adjust by `delta`";
        require(is_whole, "restock", rule)
    }
}

impl Ledger {
    /// Runs `give_back`, which returns sold units of the record at `at`, and takes those units off
    /// sale before a waiting list is served. The item must pass [`StoredItem::check_write_off`].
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
        } else {
            self.shift_sole_total(item, 0, units);
        }
        self.note_write_off(key, units);
        answer
    }
}

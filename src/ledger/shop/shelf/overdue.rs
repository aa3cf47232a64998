//! Finds the unshipped sales that will soon leave memory, and then count as shipped.
//!
//! The search only warns an operator, and decides no entry. It sees one shard, so it may name a
//! line that an order on another shard keeps for longer.

use crate::holds::bucket::{Bucket, HOUR_MS};
use crate::holds::hold::transitions::HoldRef;
use crate::shop::cart::{LinePart, RecordAddress};
use crate::{BucketId, BucketRef, ItemName, Ledger, UnixMs};

/// The longest notice, in ms: two weeks outlast a holiday.
const NOTICE_MS_MAX: u64 = 14 * 24 * HOUR_MS;
/// The buckets and records that one step reads, to keep the read lock short.
const READS_PER_STEP: usize = 500;

#[doc(hidden)]
impl Ledger {
    /// Takes one step of the search, which begins at the default address. Returns the items with
    /// such a sale, and the address of the next step.
    pub fn unshipped_due_soon(
        &self,
        mut from: RecordAddress,
        now: UnixMs,
    ) -> (Vec<ItemName>, Option<RecordAddress>) {
        let (mut items, mut reads) = (Vec::new(), 0..READS_PER_STEP);
        while let Some(bucket) = self.buckets.key_from(from.0).and_then(|it| self.buckets.get(&it))
        {
            let key = bucket.key;
            from = from.max((key, 0, 0));
            if reads.next().is_none() {
                return (items, Some(from));
            }
            // Under a short retention, the full notice would name yesterday's sales.
            let notice_ms = NOTICE_MS_MAX.min(self.end_of_key((key.home, key.item), 0) / 4);
            let soon = UnixMs(now.0.saturating_add(notice_ms));
            for at in self.sales_that_may_end(bucket, from, soon) {
                if reads.next().is_none() {
                    return (items, Some(at));
                } else if let Some(sale) =
                    self.hold_at(at).filter(|it| self.ends_unshipped(it, soon))
                {
                    items.push(sale.item.record.name.clone());
                    break;
                }
            }
            from = (BucketRef { bucket: BucketId(key.bucket.0.saturating_add(1)), ..key }, 0, 0);
        }
        (items, None)
    }

    /// Iterates over the records that their item keeps no longer than `until`. Skips a bucket
    /// whose counters show that none of them can end unshipped.
    fn sales_that_may_end(
        &self,
        bucket: &Bucket,
        (key, first_slot, first_sequence): RecordAddress,
        until: UnixMs,
    ) -> impl Iterator<Item = RecordAddress> {
        let (item, holds) = ((key.home, key.item), &bucket.holds);
        let ends = move |placed_at| self.end_of_key(item, placed_at) <= until.0;
        let oldest = holds.unshipped.first_key().map(|hour| hour.saturating_mul(HOUR_MS));
        let is_searched = (oldest.is_some_and(ends) || holds.counts.retained > 0)
            && bucket.has_stock()
            && !bucket.is_tracked()
            && bucket.hall.is_none()
            && bucket.shipped() < bucket.stock.sold()
            && self.live_item(item).is_some_and(|it| it.ships());
        let slots = holds.slots.iter().take_while(move |_| is_searched);
        slots.filter(move |(number, _)| *number >= first_slot).flat_map(move |(number, slot)| {
            slot.summaries_from(if number == first_slot { first_sequence } else { 0 })
                .take_while(move |(_, summary)| ends(summary.placed_at))
                .map(move |(sequence, _)| (key, number, sequence))
        })
    }

    /// Returns whether a sale has units to ship, and neither its item nor its order keeps it.
    fn ends_unshipped(&self, sale: &HoldRef<'_>, at: UnixMs) -> bool {
        let tenant = &sale.item.record.name.tenant;
        let has_rows = self.has_v8_rules() && self.keeps_tenants_whole();
        let takes_lines = |head: HoldRef<'_>| self.has_history() || head.order().is_some();
        let is_kept = |LinePart { cart, .. }| {
            self.hold(&cart, tenant).is_ok_and(takes_lines)
                && self
                    .lines_that_may_keep(&cart, tenant, at)
                    .is_none_or(|lines| lines.iter().any(|line| self.keeps_line(line, at)))
        };
        sale.record.awaits_shipment()
            && self.is_past_retention(sale, at)
            && !(has_rows && sale.record.parts.get().is_some_and(is_kept))
    }
}

//! Finds the unshipped sales that will soon leave memory, and then count as shipped.
//!
//! The search only warns an operator, and decides no entry. It sees one shard, so it may name a
//! line that an order on another shard keeps for longer.

use crate::holds::bucket::{Bucket, HOUR_MS};
use crate::holds::hold::transitions::HoldRef;
use crate::shop::cart::LinePart;
use crate::{BucketId, BucketRef, HoldId, ItemName, Ledger, RecordAddress, Rule, UnixMs};

/// The longest notice, in ms: two weeks outlast a holiday.
const NOTICE_MS_MAX: u64 = 14 * 24 * HOUR_MS;
/// The most buckets and records that one step may read, to keep the read lock short.
const READS_PER_STEP: usize = 500;

impl Ledger {
    /// Takes one step of the search, which begins at the default address. Returns the items with
    /// such a sale, and the address of the next step.
    pub fn unshipped_due_soon(
        &self,
        mut from: RecordAddress,
        now: UnixMs,
    ) -> (Vec<ItemName>, Option<RecordAddress>) {
        let mut items = Vec::new();
        let mut reads_left = READS_PER_STEP;
        while let Some(bucket) = self.first_bucket_from(from) {
            let key = bucket.key;
            // Only the step's first bucket can be entered in the middle.
            from = from.max(RecordAddress { bucket: key, slot: 0, sequence: 0 });
            if reads_left == 0 {
                return (items, Some(from));
            }
            reads_left = reads_left.saturating_sub(1);
            // Under a short retention, the full notice would name yesterday's sales.
            let retention_ms = self.end_of_key(key.item_ref(), 0);
            let notice_ms = NOTICE_MS_MAX.min(retention_ms / 4);
            let soon = UnixMs(now.0.saturating_add(notice_ms));
            for at in self.sales_that_may_end(bucket, from, soon) {
                if reads_left == 0 {
                    return (items, Some(at));
                }
                reads_left = reads_left.saturating_sub(1);
                if let Some(sale) = self.hold_at(at)
                    && self.ends_unshipped(&sale, soon)
                {
                    items.push(sale.item.record.name.clone());
                    break;
                }
            }
            let next_bucket = BucketRef { bucket: BucketId(key.bucket.0.saturating_add(1)), ..key };
            from = RecordAddress { bucket: next_bucket, slot: 0, sequence: 0 };
        }
        (items, None)
    }

    /// Returns the bucket of an address, or else the next bucket of this shard.
    fn first_bucket_from(&self, from: RecordAddress) -> Option<&Bucket> {
        let key = from.bucket;
        self.buckets.get(&self.buckets.key_from(key)?)
    }

    /// Iterates over a bucket's records, beginning at `from`, that their item keeps no longer than
    /// `until`. Yields none if the bucket's counters show that no sale can end unshipped.
    fn sales_that_may_end(
        &self,
        bucket: &Bucket,
        from: RecordAddress,
        until: UnixMs,
    ) -> impl Iterator<Item = RecordAddress> {
        let RecordAddress { bucket: key, slot: first_slot, sequence: first_sequence } = from;
        let is_due = move |placed_at| self.end_of_key(key.item_ref(), placed_at) <= until.0;
        let oldest_unshipped =
            bucket.holds.unshipped.first_key().map(|hour| hour.saturating_mul(HOUR_MS));
        // Retained records are not counted by hour, so any of them may be due.
        let may_have_due = oldest_unshipped.is_some_and(is_due) || bucket.holds.counts.retained > 0;
        let is_searched = may_have_due && self.may_forget_unshipped(bucket);

        let slots = bucket.holds.slots.iter().take_while(move |_| is_searched);
        slots.filter(move |(number, _)| *number >= first_slot).flat_map(move |(number, slot)| {
            let start = if number == first_slot { first_sequence } else { 0 };
            slot.summaries_from(start)
                .take_while(move |(_, summary)| is_due(summary.placed_at))
                .map(move |(sequence, _)| RecordAddress { bucket: key, slot: number, sequence })
        })
    }

    /// Returns whether a bucket has units to ship, and does not keep their sales until they ship.
    fn may_forget_unshipped(&self, bucket: &Bucket) -> bool {
        let keeps_sales =
            bucket.is_on_tracked_shelf() || bucket.hall.is_some() || self.keeps_every_sale();
        if !bucket.has_stock() || keeps_sales || self.reports_parcels(bucket) {
            return false;
        }
        let has_unshipped = bucket.shipped() < bucket.stock.sold();
        let item = bucket.key.item_ref();
        has_unshipped && self.live_item(item).is_some_and(|item| item.ships())
    }

    /// Returns whether a sale has units to ship, and neither its item nor its order keeps it.
    fn ends_unshipped(&self, sale: &HoldRef<'_>, at: UnixMs) -> bool {
        if !sale.record.awaits_shipment() || !self.is_past_retention(sale, at) {
            return false;
        }
        let Some(LinePart { cart, .. }) = sale.record.parts.get() else { return true };
        !self.cart_keeps_its_lines(&cart, &sale.item.record.name.tenant, at)
    }

    /// Returns whether a cart or order leaves memory only together with its lines, and is still
    /// kept at the time `at`.
    fn cart_keeps_its_lines(&self, cart: &HoldId, tenant: &str, at: UnixMs) -> bool {
        if !self.follows(Rule::OrdersLeaveWithTheirLines) || !self.keeps_tenants_whole() {
            return false;
        }
        let Ok(own_hold) = self.hold(cart, tenant) else { return false };
        if !self.leaves_with_its_lines(&own_hold) {
            return false;
        }
        match self.lines_that_may_keep(cart, tenant, at) {
            // The cart's own record is not past its retention.
            None => true,
            Some(lines) => lines.iter().any(|line| self.keeps_line(line, at)),
        }
    }
}

//! Decides which records leave memory together, and when. `Archive` files or forgets them.
//!
//! A *row* is a group of records that leave together, and the address of its first record names it.
//! A row is *filed* if it moves to the history on disk, from where a later call can *recall* it.
//! A *retained* record is one that its item no longer forgets with the others of its hour
//! (`holds/bucket/retained.rs`).
//!
//! A row is *due* when each of its records is past the retention of its own item, and none awaits
//! its parcel (`shop/shelf/parcels.rs`). Some rows wait for more:
//!
//! | row | also waits for |
//! |---|---|
//! | a paid order on its tenant's home, with the lines there | its lines elsewhere |
//! | any other paid order | its lines, which their items forget |
//! | an unshipped line whose order is elsewhere | the retention of all that order's records |
//! | an unsold order, or a void | its successor |
//! | the void of a refused change | its order |
//! | an exchange | the sale that it has returned |
//! | any other retained record, such as a line whose order is gone | |
//!
//! With history, a sold cart goes with its lines like an order, and each record must be retained.
//! A row that is filed waits for no successor or predecessor, because a call recalls those too.

use super::typed::OrderRef;
use crate::holds::bucket::Bucket;
use crate::holds::hold::replace::{Predecessor, Successor};
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::order_parts::RefusedChange;
use crate::shop::cart::{LinePart, LineRef};
use crate::{
    ARCHIVED_RECORDS_MAX, Archive, BucketId, BucketRef, HoldId, ItemRef, Ledger, RecordAddress,
    Rule, ShardId, UnixMs,
};

/// The buckets, slots and records that one step of a search reads, to keep the read lock short.
const READS_PER_STEP: usize = 500;

/// The position of a search for due rows. The default is the beginning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ArchiveCursor(RecordAddress);

/// The order of a line, on another shard.
#[derive(Debug, PartialEq, Eq)]
pub struct DistantOrder {
    pub shard: ShardId,
    pub id: HoldId,
    pub tenant: String,
}

/// The results and the cost of one step of the search for due rows.
#[derive(Default)]
struct RowSearch {
    /// The first record of each due row.
    sales: Vec<RecordAddress>,
    /// The items whose oldest adjustments are due to be filed.
    adjusted: Vec<ItemRef>,
    reads: usize,
}

impl RowSearch {
    /// Counts reads, and returns whether the step may go on.
    fn spend(&mut self, reads: usize) -> bool {
        self.reads = self.reads.saturating_add(reads);
        self.reads <= READS_PER_STEP
    }
}

// A step may overrun its reads by the lines of its last row, and must still fit into one `Archive`.
const _: () = assert!(READS_PER_STEP + super::ORDER_LINES_MAX < ARCHIVED_RECORDS_MAX);

impl Ledger {
    /// Returns the records of the row that begins at `at`, if it is due at `now`.
    pub(crate) fn due_row(&self, at: RecordAddress, now: UnixMs) -> Option<Vec<HoldRef<'_>>> {
        let first = self.hold_at(at)?;
        // Without history, the records of an order need not be retained to leave as a row.
        let must_be_retained = self.has_history() || first.order().is_none();
        let is_due = |hold: &HoldRef<'_>| {
            (!must_be_retained || hold.record.is_retained()) && self.is_past_retention(hold, now)
        };
        if self.awaits_choice() || !is_due(&first) {
            return None;
        }
        if self.leaves_with_its_cart(&first) {
            return None;
        }

        let mut row = vec![first];
        if self.leaves_with_its_lines(&first) {
            for line in self.sold_lines(OrderRef { head: &first }) {
                let Some(line) = self.line_hold(&line) else { continue };
                if !is_due(&line) {
                    return None;
                }
                if self.keeps_tenants_whole() {
                    row.push(line);
                }
            }
        }

        let is_to_be_filed = self.keeps_row(&row, now);
        if is_to_be_filed {
            return Ledger::fits_row(&row).then_some(row);
        }
        if first.order().is_some() && self.waits_for_related_hold(&first) {
            return None;
        }
        Some(row)
    }

    /// Returns whether a hold's row also covers its lines. A cart's row does so only with history.
    pub(crate) fn leaves_with_its_lines(&self, hold: &HoldRef<'_>) -> bool {
        self.has_history() || hold.order().is_some()
    }

    /// Returns whether a hold is a line that the row of its cart or order on this shard covers.
    fn leaves_with_its_cart(&self, hold: &HoldRef<'_>) -> bool {
        let Some(LinePart { cart, .. }) = hold.record.parts.get() else { return false };
        let tenant = &hold.item.record.name.tenant;
        self.hold(&cart, tenant).is_ok_and(|cart| self.leaves_with_its_lines(&cart))
    }

    /// Returns whether this shard still has an order's successor, the sale that the order has
    /// returned in an exchange, or the order of a refused change.
    fn waits_for_related_hold(&self, head: &HoldRef<'_>) -> bool {
        let record = &head.record;
        let exists = |id: HoldId| self.hold(&id, &head.item.record.name.tenant).is_ok();
        if record.has_returned_units()
            && let Some(Predecessor { hold: returned_sale, .. }) = record.parts.get()
            && exists(returned_sale)
        {
            return true;
        }
        record.parts.get().is_some_and(|Successor(successor)| exists(successor))
            || record.parts.get().is_some_and(|RefusedChange(order)| exists(order))
    }

    /// Returns the lines of an order that was paid, and none for any other order.
    fn sold_lines(&self, order: OrderRef<'_>) -> Vec<LineRef> {
        if order.head.record.confirmed == 0 {
            return Vec::new();
        }
        order.line_refs(self).collect()
    }

    /// Returns the lines that a row has on other shards. No entry can see them, so the leader
    /// proposes the row only when [`Ledger::keeps_line`] is false for each on its shard.
    pub fn lines_elsewhere(&self, row: RecordAddress) -> Vec<LineRef> {
        let Some(first) = self.hold_at(row) else { return Vec::new() };
        let Some(order) = first.order() else { return Vec::new() };
        let mut lines = self.sold_lines(order);
        lines.retain(|line| line.site.shard != self.context.shard);
        lines
    }

    /// Returns whether this shard still remembers a line at `now`.
    pub fn keeps_line(&self, line: &LineRef, now: UnixMs) -> bool {
        self.line_hold(line).is_some_and(|line| !self.is_past_retention(&line, now))
    }

    /// Returns the order of an unshipped line, if it is on another shard. Filing would count the
    /// line as shipped, so the leader waits for the order's retention, and for that of its lines.
    pub fn order_elsewhere(&self, row: RecordAddress) -> Option<DistantOrder> {
        let line = self.hold_at(row)?;
        if !self.has_history() || !line.record.awaits_shipment() {
            return None;
        }
        let LinePart { cart: id, .. } = line.record.parts.get()?;
        let tenant = line.item.record.name.tenant.clone();
        let shard = self.homes().of_item(&tenant, id.home);
        (shard != self.context.shard).then_some(DistantOrder { shard, id, tenant })
    }

    /// Returns the lines that may keep an order at `now`, or `None` if its own record keeps it.
    /// This ignores whether a line is filed, so the order and its line never wait for each other.
    pub fn lines_that_may_keep(
        &self,
        order: &HoldId,
        tenant: &str,
        now: UnixMs,
    ) -> Option<Vec<LineRef>> {
        let Ok(head) = self.hold(order, tenant) else { return Some(Vec::new()) };
        self.is_past_retention(&head, now).then(|| self.sold_lines(OrderRef { head: &head }))
    }

    /// Takes one step of the search for due rows. Returns the command that takes those found, and
    /// the position of the next step.
    pub fn due_sales(&self, cursor: ArchiveCursor) -> (Option<Archive>, Option<ArchiveCursor>) {
        if !self.follows(Rule::OrdersLeaveWithTheirLines) || self.keeps_every_sale() {
            return (None, None);
        }
        let ArchiveCursor(from) = cursor;
        let mut search = RowSearch::default();
        let next = self.search_buckets(from, &mut search).map(ArchiveCursor);

        let RowSearch { sales, adjusted, .. } = search;
        let archive = Archive { shard: self.context.shard, sales, adjusted };
        let has_found_any = archive.named() > 0;
        (has_found_any.then_some(archive), next)
    }

    /// Searches the buckets in the order of their keys. Returns the position at which the step has
    /// used up its reads, or `None` after the last bucket.
    fn search_buckets(
        &self,
        mut from: RecordAddress,
        search: &mut RowSearch,
    ) -> Option<RecordAddress> {
        loop {
            let from_bucket = from.bucket;
            let key = self.buckets.key_from(from_bucket)?;
            let bucket = self.buckets.get(&key)?;
            from = from.max(RecordAddress { bucket: key, slot: 0, sequence: 0 });
            if !search.spend(1) {
                return Some(from);
            }
            if let Some(stop) = self.search_bucket(bucket, from, search) {
                return Some(stop);
            }
            // Adjustments belong to the item, so only its first bucket looks for them.
            if key.bucket == BucketId(0) {
                self.search_adjustments(ItemRef { home: key.home, item: key.item }, search);
            }
            let BucketId(number) = key.bucket;
            let next_bucket = BucketRef { bucket: BucketId(number.saturating_add(1)), ..key };
            from = RecordAddress { bucket: next_bucket, slot: 0, sequence: 0 };
        }
    }

    /// Adds an item to the results if some of its adjustments are due to be filed.
    fn search_adjustments(&self, item: ItemRef, search: &mut RowSearch) {
        let due = self.due_adjustments(item, self.settled_time());
        let count = due.take(READS_PER_STEP).count();
        if count > 0 {
            search.adjusted.push(item);
            search.spend(count);
        }
    }

    /// Searches one bucket. Returns the position at which the step has used up its reads, or `None`
    /// after the bucket's last record.
    fn search_bucket(
        &self,
        bucket: &Bucket,
        from: RecordAddress,
        search: &mut RowSearch,
    ) -> Option<RecordAddress> {
        if !bucket.keeps_every_key() && bucket.holds.counts.retained == 0 {
            return None;
        }
        let item = bucket.key.item_ref();
        let RecordAddress { slot: from_slot, sequence: from_sequence, .. } = from;
        for (slot, records) in bucket.holds.slots.iter().filter(|(slot, _)| *slot >= from_slot) {
            let first_sequence = if slot == from_slot { from_sequence } else { 0 };
            for (sequence, summary) in records.summaries_from(first_sequence) {
                let at = RecordAddress { bucket: bucket.key, slot, sequence };
                if !search.spend(1) {
                    return Some(at);
                }
                // This record is too young, and the rest of its slot was placed after it.
                if self.end_of_key(item, summary.placed_at) > self.settled_time().0 {
                    break;
                }
                let Some(row) = self.due_row(at, self.settled_time()) else { continue };
                search.sales.push(at);
                search.spend(row.len().saturating_sub(1));
                if !self.has_history() {
                    self.add_versions(at, search);
                }
            }
        }
        None
    }

    /// Adds the earlier versions of a due order, which become due as their successors go.
    fn add_versions(&self, mut at: RecordAddress, search: &mut RowSearch) {
        while let Some(earlier) = self.earlier_version(at) {
            if !search.spend(1) {
                return;
            }
            search.sales.push(earlier);
            at = earlier;
        }
    }

    /// Returns the predecessor of the record at `at`, if that is an order which still exists.
    fn earlier_version(&self, at: RecordAddress) -> Option<RecordAddress> {
        let HoldRef { item, record, .. } = self.hold_at(at)?;
        let Predecessor { hold: id, .. } = record.parts.get()?;
        let earlier = self.hold(&id, &item.record.name.tenant).ok()?;
        earlier.order().is_some().then(|| earlier.address())
    }
}

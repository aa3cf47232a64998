//! Decides which records leave memory together, and when. `Archive` files or forgets them.
//!
//! A *row* is named by its first record. Each of its records must be past its own item's retention.
//!
//! | row | also waits for |
//! |---|---|
//! | a paid order on its tenant's home, with the lines there | its lines elsewhere |
//! | any other paid order | its lines, which their items forget |
//! | an unshipped line whose order is elsewhere | the retention of all that order's records |
//! | an unsold order, or a void | its successor |
//! | an exchange | the sale that it has returned |
//! | any other retained record, such as a line whose order is gone | |
//!
//! With history, a sold cart goes with its lines like an order, and each record must be retained.
//! A row that is filed waits for no successor or predecessor, because a call recalls those too.

use super::typed::OrderRef;
use crate::holds::bucket::Bucket;
use crate::holds::hold::replace::{Predecessor, Successor};
use crate::holds::hold::transitions::HoldRef;
use crate::shop::cart::{LinePart, LineRef, RecordAddress};
use crate::{
    ARCHIVED_RECORDS_MAX, Archive, BucketId, BucketRef, HoldId, ItemRef, Ledger, ShardId, UnixMs,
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

/// One step of such a search.
#[derive(Default)]
struct RowSearch {
    sales: Vec<RecordAddress>,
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

const _: () = assert!(READS_PER_STEP + super::ORDER_LINES_MAX < ARCHIVED_RECORDS_MAX);

#[doc(hidden)]
impl Ledger {
    /// Returns the records of the row that begins at `at`, if it is due at `now`.
    pub(crate) fn due_row(&self, at: RecordAddress, now: UnixMs) -> Option<Vec<HoldRef<'_>>> {
        let (first, has_history) = (self.hold_at(at)?, self.has_history());
        let (record, tenant) = (&first.record, &first.item.record.name.tenant);
        let takes_lines = |head: HoldRef<'_>| has_history || head.order().is_some();
        let has_head = |LinePart { cart, .. }| self.hold(&cart, tenant).is_ok_and(takes_lines);
        let is_due = |it: &HoldRef<'_>| {
            (it.record.is_retained() || (!has_history && first.order().is_some()))
                && self.is_past_retention(it, now)
        };
        if self.is_in_grace() || !is_due(&first) || record.parts.get().is_some_and(has_head) {
            return None;
        }
        let mut row = vec![first];
        let lines = takes_lines(first).then(|| self.sold_lines(OrderRef { head: &first }));
        for line in lines.iter().flatten().filter_map(|line| self.line_hold(line)) {
            if !is_due(&line) {
                return None;
            }
            row.extend(self.keeps_tenants_whole().then_some(line));
        }
        if self.keeps_row(&row, now) {
            return Ledger::fits_row(&row).then_some(row);
        }
        let returned = record.parts.get::<Predecessor>().filter(|_| record.has_returned_units());
        let successor = record.parts.get().map(|Successor(id)| id);
        let mut related = returned.map(|it| it.hold).into_iter().chain(successor);
        (first.order().is_none() || !related.any(|id| self.hold(&id, tenant).is_ok()))
            .then_some(row)
    }

    fn sold_lines(&self, order: OrderRef<'_>) -> Vec<LineRef> {
        order.line_refs(self).take_while(|_| order.head.record.confirmed > 0).collect()
    }

    /// Returns the lines that a row has on other shards. No entry can see them, so the leader
    /// proposes the row only when no shard [`Ledger::keeps_line`].
    pub fn lines_elsewhere(&self, row: RecordAddress) -> Vec<LineRef> {
        let mut lines =
            self.hold_at(row).and_then(|it| Some(self.sold_lines(it.order()?))).unwrap_or_default();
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
        let line =
            self.hold_at(row).filter(|it| self.has_history() && it.record.awaits_shipment())?;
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
    pub fn due_sales(
        &self,
        ArchiveCursor(mut from): ArchiveCursor,
    ) -> (Option<Archive>, Option<ArchiveCursor>) {
        let mut search = RowSearch::default();
        let next = loop {
            let key = self.buckets.key_from(from.0).filter(|_| self.has_v8_rules());
            let Some(bucket) = key.and_then(|key| self.buckets.get(&key)) else { break None };
            from = from.max((bucket.key, 0, 0));
            if !search.spend(1) {
                break Some(from);
            } else if let Some(stop) = self.search_bucket(bucket, from, &mut search) {
                break Some(stop);
            }
            let BucketRef { home, item, bucket: number } = bucket.key;
            let due = self.due_adjustments((home, item), self.now()).take(READS_PER_STEP).count();
            if number == BucketId(0) && due > 0 {
                search.adjusted.push(ItemRef { home, item });
                search.spend(due);
            }
            let after = BucketId(bucket.key.bucket.0.saturating_add(1));
            from = (BucketRef { bucket: after, ..bucket.key }, 0, 0);
        };
        let RowSearch { sales, adjusted, .. } = search;
        let archive = Archive { shard: self.context.shard, sales, adjusted };
        ((archive.named() > 0).then_some(archive), next.map(ArchiveCursor))
    }

    /// Returns the position at which the step has ended, if it has.
    fn search_bucket(
        &self,
        bucket: &Bucket,
        from: RecordAddress,
        search: &mut RowSearch,
    ) -> Option<RecordAddress> {
        if !bucket.keeps_every_key() && bucket.holds.counts.retained == 0 {
            return None;
        }
        let item = (bucket.key.home, bucket.key.item);
        for (number, slot) in bucket.holds.slots.iter().filter(|(number, _)| *number >= from.1) {
            for (sequence, summary) in
                slot.summaries_from(if number == from.1 { from.2 } else { 0 })
            {
                let at = (bucket.key, number, sequence);
                if !search.spend(1) {
                    return Some(at);
                } else if self.end_of_key(item, summary.placed_at) > self.now().0 {
                    break;
                } else if let Some(row) = self.due_row(at, self.now()) {
                    search.sales.push(at);
                    search.spend(row.len().saturating_sub(1));
                    if !self.has_history() {
                        self.add_versions(at, search);
                    }
                }
            }
        }
        None
    }

    /// Adds the earlier versions of a due order, which become due as their successors go.
    fn add_versions(&self, mut at: RecordAddress, search: &mut RowSearch) {
        let earlier = |at| {
            let HoldRef { item, record, .. } = self.hold_at(at)?;
            let Predecessor { hold, .. } = record.parts.get()?;
            self.hold(&hold, &item.record.name.tenant).ok().filter(|it| it.order().is_some())
        };
        while let Some(version) = earlier(at).filter(|_| search.spend(1)) {
            at = version.address();
            search.sales.push(at);
        }
    }
}

//! Decides which records are forgotten together, and when. `Archive` forgets them.
//!
//! A *row* is named by its first record. Each of its records must be past its own item's retention.
//!
//! | row | also waits for |
//! |---|---|
//! | a paid order on its tenant's home, with the lines there | its lines elsewhere |
//! | any other paid order | its lines, which their items forget |
//! | an unsold order, or a void | its successor |
//! | an exchange | the sale that it has returned |
//! | any other retained record, such as a line whose order is gone | |

use super::typed::OrderRef;
use crate::server::ledger::bucket::Bucket;
use crate::server::ledger::cart::{LinePart, LineRef, RecordAddress};
use crate::server::ledger::hold::replace::{Predecessor, Successor};
use crate::server::ledger::hold::transitions::HoldRef;
use crate::server::ledger::{ARCHIVED_RECORDS_MAX, Archive, BucketId, BucketRef, Ledger, UnixMs};

/// The buckets, slots and records that one step of a search reads, to keep the read lock short.
const READS_PER_STEP: usize = 1_024;

/// The position of a search for due rows. The default is the beginning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ArchiveCursor(RecordAddress);

/// One step of such a search.
#[derive(Default)]
struct RowSearch {
    sales: Vec<RecordAddress>,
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

impl Ledger {
    /// Returns the records of the row that begins at `at`, if it is due.
    pub(in crate::server::ledger) fn due_row(
        &self,
        at: RecordAddress,
    ) -> Option<Vec<RecordAddress>> {
        let first = self.hold_at(at).filter(|it| self.is_past_retention(it, self.now()))?;
        let (record, tenant) = (&first.record, &first.item.record.name.tenant);
        let exists = |id| self.hold(&id, tenant).is_ok();
        let Some(order) = first.order() else {
            let has_order = record.parts.get().is_some_and(|LinePart { cart, .. }| exists(cart));
            return (record.is_retained() && !has_order).then(|| vec![at]);
        };
        let returned = record.parts.get::<Predecessor>().filter(|_| record.has_returned_units());
        let successor = record.parts.get().map(|Successor(id)| id);
        if returned.map(|it| it.hold).into_iter().chain(successor).any(exists) {
            return None;
        }
        let mut row = vec![at];
        for line in self.sold_lines(order).iter().filter_map(|line| self.line_hold(line)) {
            if !self.is_past_retention(&line, self.now()) {
                return None;
            }
            row.extend(self.keeps_tenants_whole().then(|| line.address()));
        }
        Some(row)
    }

    fn sold_lines(&self, order: OrderRef<'_>) -> Vec<LineRef> {
        order.line_refs(self).take_while(|_| order.head.record.confirmed > 0).collect()
    }

    /// Returns the lines that a row has on other shards. No entry can see them, so the leader
    /// proposes the row only when no shard [`Ledger::keeps_line`].
    pub(crate) fn lines_elsewhere(&self, row: RecordAddress) -> Vec<LineRef> {
        let mut lines =
            self.hold_at(row).and_then(|it| Some(self.sold_lines(it.order()?))).unwrap_or_default();
        lines.retain(|line| line.site.shard != self.context.shard);
        lines
    }

    /// Returns whether this shard still remembers a line at `now`.
    pub(crate) fn keeps_line(&self, line: &LineRef, now: UnixMs) -> bool {
        self.line_hold(line).is_some_and(|line| !self.is_past_retention(&line, now))
    }

    /// Takes one step of the search for due rows. Returns the command that forgets those found, and
    /// the position of the next step.
    pub(crate) fn due_sales(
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
            let after = BucketId(bucket.key.bucket.0.saturating_add(1));
            from = (BucketRef { bucket: after, ..bucket.key }, 0, 0);
        };
        let archive = Archive { shard: self.context.shard, sales: search.sales };
        ((!archive.sales.is_empty()).then_some(archive), next.map(ArchiveCursor))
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
                } else if let Some(row) = self.due_row(at) {
                    search.sales.push(at);
                    search.spend(row.len().saturating_sub(1));
                    self.add_versions(at, search);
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

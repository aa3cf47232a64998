//! Lists a tenant's orders, newest first, in short steps.
//!
//! The list has no index, so it costs a sale nothing. Within a slot, the placement time never
//! decreases with the sequence. A scan therefore merges the book's slots, each from its end.

use std::collections::BinaryHeap;

use super::{FoundOrders, OrderPosition};
use crate::holds::bucket::Bucket;
use crate::holds::record::summary::RecordSummary;
use crate::holds::slot::HoldSlot;
use crate::{HoldState, Ledger, RecordAddress};

/// The most orders that one page reads, whatever their state.
pub(crate) const SCANNED_ORDERS_MAX: usize = 50_000;
/// The records that one step reads. The shard waits for the step.
const STEP_RECORDS: usize = 512;
/// About the records that the bisection of a large slot reads.
const OPENING_RECORDS: usize = 16;

/// The search for one page of orders. It keeps only positions, so the ledger may change between
/// its steps.
#[derive(Debug)]
pub struct OrderScan {
    state: Option<HoldState>,
    before: Option<OrderPosition>,
    limit: usize,
    /// The first slot that is not in `unread` yet; `None` once all are.
    unopened: Option<u16>,
    unread: BinaryHeap<UnreadSlot>,
    reads_left: usize,
    last_read: Option<OrderPosition>,
    matches: Vec<OrderPosition>,
}

/// The part of a slot that a scan has not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct UnreadSlot {
    newest: OrderPosition,
    /// At least the number of its held orders.
    held: u64,
}

impl OrderScan {
    /// Begins a page of up to `limit` orders that are older than `before`.
    pub fn new(state: Option<HoldState>, before: Option<OrderPosition>, limit: usize) -> OrderScan {
        OrderScan {
            state,
            before,
            limit,
            unopened: Some(0),
            unread: BinaryHeap::new(),
            reads_left: SCANNED_ORDERS_MAX,
            last_read: None,
            matches: Vec::new(),
        }
    }

    /// Finds the newest order of some more slots.
    fn open_slots(&mut self, book: &Bucket, first: u16) {
        let mut slots = book.holds.slots.iter().skip_while(|(number, _)| *number < first);
        for (number, slot) in slots.by_ref().take(STEP_RECORDS / OPENING_RECORDS) {
            let end = self.before.map_or(slot.next, |before| end_of_older(slot, number, before));
            self.continue_slot(slot, number, end, slot.units.held);
        }
        self.unopened = slots.next().map(|(number, _)| number);
    }

    /// Queues the newest record of a slot below the sequence `end`, if the slot can still match.
    fn continue_slot(&mut self, slot: &HoldSlot, number: u16, end: u64, held: u64) {
        let Some((sequence, summary)) = slot.summary_before(end) else { return };
        // Compacted records precede all others, and none of them is held.
        let has_no_held_order = held == 0 || summary.compacted;
        if self.state == Some(HoldState::Held) && has_no_held_order {
            return;
        }
        let newest = OrderPosition { placed_at: summary.placed_at, slot: number, sequence };
        self.unread.push(UnreadSlot { newest, held });
    }

    /// Reads some more orders. Returns whether the page has ended.
    fn read_orders(&mut self, book: &Bucket, now: u64) -> bool {
        for _ in 0..STEP_RECORDS {
            // One match beyond the limit shows that a further page is not empty.
            if self.matches.len() > self.limit || self.reads_left == 0 {
                return true;
            }
            let Some(UnreadSlot { newest, held }) = self.unread.pop() else { return true };
            self.reads_left = self.reads_left.saturating_sub(1);
            self.last_read = Some(newest);
            // The record, or its whole slot, may have been forgotten since the last step.
            let Some(slot) = book.slot(newest.slot) else { continue };
            let summary = slot.summary(newest.sequence);
            if summary.is_some_and(|head| self.wants(&head, now)) {
                self.matches.push(newest);
            }
            let held = held.saturating_sub(summary.map_or(0, |head| head.open()));
            self.continue_slot(slot, newest.slot, newest.sequence, held);
        }
        false
    }

    /// Returns whether a record is an order in the wanted state. A voided key is no order.
    fn wants(&self, head: &RecordSummary, now: u64) -> bool {
        let Some(state) = head.status_at(now).hold_state() else { return false };
        self.state.is_none_or(|wanted| wanted == state)
    }
}

impl Ledger {
    /// Takes one step of a scan. Returns the page once it has ended; it may be empty although more
    /// orders follow. Filed orders are not listed.
    pub fn scan_orders(&self, tenant: &str, scan: &mut OrderScan) -> Option<FoundOrders> {
        let Some(book) = self.book_of(tenant).and_then(|key| self.buckets.get(&key)) else {
            return Some(FoundOrders::default());
        };
        if let Some(first) = scan.unopened {
            scan.open_slots(book, first);
            return None;
        }
        let now = self.now().0;
        if !scan.read_orders(book, now) {
            return None;
        }

        // An order may have left the state since its step.
        let heads = scan.matches.iter().filter_map(|&OrderPosition { slot, sequence, .. }| {
            let at = RecordAddress { bucket: book.key, slot, sequence };
            self.head_summary_at(at).filter(|head| scan.wants(head, now))?;
            self.head_at(at)
        });
        let mut page = self.page_of(heads, scan.limit, |_| true);
        if page.next.is_none() && !scan.unread.is_empty() {
            page.next = scan.last_read;
        }
        Some(page)
    }
}

/// Returns the sequence below which a slot's records are older than `before`, by bisection.
fn end_of_older(slot: &HoldSlot, number: u16, before: OrderPosition) -> u64 {
    let mut low = 0;
    let mut high = slot.next;
    while low < high {
        let middle = low.midpoint(high);
        let first = slot.summaries_from(middle).next().map(|(sequence, summary)| OrderPosition {
            placed_at: summary.placed_at,
            slot: number,
            sequence,
        });
        match first.filter(|first| *first < before) {
            Some(older) => low = older.sequence.saturating_add(1),
            None => high = middle,
        }
    }
    low
}

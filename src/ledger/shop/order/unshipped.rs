//! Lists the orders that have units to ship, oldest first, and counts the other such sales.
//!
//! The index is derived from the records, is never stored, and decides no entry.
//!
//! While an entry is applied, it *notes* each order with a record that has begun or ceased to await
//! its shipment. At its end, the entry *judges* the noted orders: it adds each to the index, or
//! removes it. The deletion of an item notes nothing until its records are erased, so a reader of
//! the list checks each order again.

use std::collections::BTreeMap;

use super::distant::DistantLines;
use super::erased::ErasedLines;
use super::typed::OrderRef;
use super::{FoundOrders, OrderPosition};
use crate::compact::BlockSet;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::summary::RecordSummary;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::cart::{CartPart, LinePart, LineSet, LineSite};
use crate::{
    BucketRef, Command, HoldState, HoldView, Ledger, LineNote, NoteLines, RecordAddress, Rule,
};

#[derive(Debug, Default)]
pub(crate) struct ShippingIndex {
    /// The orders to ship of each book.
    orders: BTreeMap<BucketRef, BlockSet<OrderPosition>>,
    /// The orders to judge. Other holds get here too, and are skipped then.
    noted: Vec<NotedOrder>,
    /// The number of records with units to ship that are no lines, for each bucket that has some.
    unlisted: BTreeMap<BucketRef, u64>,
}

/// An order to judge. Notes sort by their order, and then by their change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct NotedOrder {
    head: RecordAddress,
    change: ShippingChange,
}

/// A change of [`HoldRecord::awaits_shipment`]. If an order has several, the one that is declared
/// first here counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ShippingChange {
    Ceased,
    /// No record of the order has ceased to wait, so this line still waits. The order can be listed
    /// without reading any line.
    LineBegan,
    HeadBegan,
}

impl ShippingIndex {
    /// Notes a record whose [`HoldRecord::awaits_shipment`] has changed.
    #[inline]
    pub(crate) fn note(
        &mut self,
        at: RecordAddress,
        record: &HoldRecord<'_>,
        is_book: bool,
        has_begun: bool,
    ) {
        let line = record.parts.get::<LinePart>();
        if line.is_none() && !is_book {
            self.count_unlisted(at.bucket, has_begun);
        }
        let (head, began) = match line {
            Some(LinePart { cart, .. }) => (cart.address(), ShippingChange::LineBegan),
            // A record without parts is a single hold.
            None if record.parts.is_empty() => return,
            None => (at, ShippingChange::HeadBegan),
        };
        let change = if has_begun { began } else { ShippingChange::Ceased };
        // The records of one order usually change one after the other.
        match self.noted.last_mut() {
            Some(last) if last.head == head => last.change = last.change.min(change),
            Some(_) | None => self.noted.push(NotedOrder { head, change }),
        }
    }

    fn count_unlisted(&mut self, bucket: BucketRef, has_begun: bool) {
        let count = self.unlisted.entry(bucket).or_default();
        *count = if has_begun { count.saturating_add(1) } else { count.saturating_sub(1) };
        if *count == 0 {
            self.unlisted.remove(&bucket);
        }
    }

    /// Ends the count of a loaded bucket that has turned out to be a book.
    pub(super) fn uncount(&mut self, book: BucketRef) {
        self.unlisted.remove(&book);
    }

    /// Notes an order whose distant lines have changed, so that all its lines are read again.
    pub(crate) fn judge(&mut self, order: RecordAddress) {
        self.noted.push(NotedOrder { head: order, change: ShippingChange::Ceased });
    }

    pub(crate) fn remove(&mut self, book: BucketRef, order: OrderPosition) {
        let Some(orders) = self.orders.get_mut(&book) else { return };
        orders.remove(order);
        if orders.is_empty() {
            self.orders.remove(&book);
        }
    }
}

impl OrderRef<'_> {
    /// Returns whether the order belongs on the list.
    pub(crate) fn awaits_shipment(self, ledger: &Ledger) -> bool {
        let record = &self.head.record;
        if record.status != RecordStatus::Sold {
            return false;
        }
        if self.holds(ledger).any(|line| line.record.awaits_shipment()) {
            return true;
        }
        // Erased and distant lines cannot be read here. They count as unshipped until the order's
        // own shipment.
        if record.shipped() > 0 {
            return false;
        }
        record.parts.has::<ErasedLines>() || self.may_ship_elsewhere(ledger)
    }

    /// Returns whether a line on another shard is not known to have nothing left to ship.
    pub(crate) fn may_ship_elsewhere(self, ledger: &Ledger) -> bool {
        let done = self.distant().done;
        self.distant_sites(ledger).any(|(number, _)| !done.contains(number))
    }

    /// Iterates over the number and the site of each distant line.
    fn distant_sites(self, ledger: &Ledger) -> impl Iterator<Item = (usize, LineSite)> {
        let cart = self.head.record.parts.get::<CartPart>();
        let sites = cart.into_iter().flat_map(|cart| cart.terms.sites);
        sites.enumerate().filter(|(_, site)| site.shard != ledger.context.shard)
    }

    /// Marks a new order's distant lines as done if their items never ship. Otherwise they would
    /// keep the order on the list.
    pub(crate) fn mark_unshippable(self, ledger: &Ledger, parts: &mut OwnedParts) {
        if !ledger.follows(Rule::UnshippableDistantLineIsDone) {
            return;
        }
        let mut lines = DistantLines::default();
        for (number, LineSite { bucket, .. }) in self.distant_sites(ledger) {
            if ledger.live_item(bucket.item_ref()).is_some_and(|item| !item.ships()) {
                lines.done.insert(number);
            }
        }
        if !lines.done.is_empty() && ledger.keeps_tenants_whole() {
            parts.set(&lines);
        }
    }
}

impl HoldView {
    /// Returns the command that takes an order off the list, if all its `lines` have shipped or
    /// come back by calls with their own ids.
    ///
    /// A line that no longer exists counts as done. If a deletion has erased it unshipped, the note
    /// of that erasure lists the order again (`erased.rs`).
    pub fn note_if_shipped(&self, lines: &[HoldView]) -> Option<Command> {
        let is_open = |line: &HoldView| line.state == HoldState::Held || line.units_to_ship() > 0;
        if lines.iter().any(is_open) || self.erased_lines().is_some() {
            return None;
        }
        let mut done = LineSet::default();
        for number in 0..self.placed_lines() {
            done.insert(number);
        }
        let tenant = self.name.tenant.clone();
        Some(Command::NoteLines(NoteLines { order: self.id, tenant, note: LineNote::Done(done) }))
    }
}

impl Ledger {
    /// Judges the orders that an entry or a load has noted.
    #[inline]
    pub(crate) fn list_noted_orders(&mut self) {
        let mut noted = std::mem::take(&mut self.context.shipping.noted);
        if noted.is_empty() || !self.keeps_tenants_whole() {
            return;
        }
        noted.sort_unstable();
        noted.dedup_by_key(|order| order.head);
        for NotedOrder { head: at, change } in noted {
            let Some(RecordSummary { status, placed_at, .. }) = self.head_summary_at(at) else {
                continue;
            };
            let RecordAddress { bucket: book, slot, sequence } = at;
            let position = OrderPosition { placed_at, slot, sequence };
            let has_waiting_line =
                status == RecordStatus::Sold && change == ShippingChange::LineBegan;
            if has_waiting_line || self.order_awaits_shipment(at) {
                self.context.shipping.orders.entry(book).or_default().insert(position);
            } else {
                self.context.shipping.remove(book, position);
            }
        }
    }

    fn order_awaits_shipment(&self, at: RecordAddress) -> bool {
        let Some(head) = &self.head_at(at) else { return false };
        OrderRef { head }.awaits_shipment(self)
    }

    /// Returns the number of a tenant's single holds on this shard that have units to ship. A cart
    /// counts by its own units.
    pub fn unshipped_holds(&self, tenant: &str) -> u64 {
        let ships_for_tenant = |bucket: &BucketRef| {
            let item = self.live_item(bucket.item_ref());
            item.is_some_and(|item| item.ships() && item.record.name.tenant == tenant)
        };
        let counts = self.context.shipping.unlisted.iter();
        counts.filter(|(bucket, _)| ships_for_tenant(bucket)).map(|(_, count)| count).sum()
    }

    /// Returns up to `limit` of a tenant's orders to ship that are newer than `after`.
    pub fn unshipped_orders(
        &self,
        tenant: &str,
        after: Option<OrderPosition>,
        limit: usize,
    ) -> FoundOrders {
        let Some(book) = self.book_of(tenant) else { return FoundOrders::default() };
        let Some(orders) = self.context.shipping.orders.get(&book) else {
            return FoundOrders::default();
        };
        let heads = orders.ascending_after(after.unwrap_or_default()).filter_map(|position| {
            self.head_at(RecordAddress {
                bucket: book,
                slot: position.slot,
                sequence: position.sequence,
            })
        });
        self.page_of(heads, limit, |order| order.awaits_shipment(self))
    }
}

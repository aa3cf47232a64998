//! Lists the orders that have units to ship, oldest first.
//!
//! The index is derived from the records, is never stored, and decides no entry. An entry notes
//! each order of which a record has begun or ceased to await its shipment, and judges those at its
//! end. The deletion of an item notes nothing until its records go, so a page judges them again.

use std::collections::BTreeMap;

use super::distant::DistantLines;
use super::erased::ErasedLines;
use super::typed::OrderRef;
use super::{FoundOrders, OrderBook, OrderPosition};
use crate::compact::BlockSet;
use crate::holds::item::lookup::first_bucket;
use crate::holds::record::parts::OwnedParts;
use crate::holds::record::summary::RecordSummary;
use crate::holds::record::{HoldRecord, RecordStatus};
use crate::shop::cart::{CartPart, LinePart, LineSet, LineSite, RecordAddress};
use crate::{BucketRef, Command, HoldState, HoldView, Ledger, LineNote, NoteLines};

#[derive(Debug, Default)]
pub(crate) struct ShippingIndex {
    orders: BTreeMap<BucketRef, BlockSet<OrderPosition>>,
    /// The orders and carts to judge.
    noted: Vec<(RecordAddress, ShippingChange)>,
}

/// A change of [`HoldRecord::awaits_shipment`]. The least of an order's changes decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ShippingChange {
    Ceased,
    /// Unless a record has ceased, this line still waits, and no line need be read.
    LineBegan,
    HeadBegan,
}

impl ShippingIndex {
    /// Notes a record whose [`HoldRecord::awaits_shipment`] has changed.
    #[inline]
    pub(crate) fn note(&mut self, at: RecordAddress, record: &HoldRecord<'_>, has_begun: bool) {
        let (order, began) = match record.parts.get() {
            Some(LinePart { cart, .. }) => (cart.address(), ShippingChange::LineBegan),
            None if record.parts.is_empty() => return,
            None => (at, ShippingChange::HeadBegan),
        };
        self.noted.push((order, if has_begun { began } else { ShippingChange::Ceased }));
    }

    /// Notes an order whose distant lines have changed.
    pub(crate) fn judge(&mut self, order: RecordAddress) {
        self.noted.push((order, ShippingChange::Ceased));
    }

    pub(crate) fn remove(&mut self, book: BucketRef, order: OrderPosition) {
        if let Some(orders) = self.orders.get_mut(&book) {
            orders.remove(order);
        }
    }
}

impl OrderRef<'_> {
    /// An erased line counts as unshipped until the order's own shipment.
    fn awaits_shipment(self, ledger: &Ledger) -> bool {
        let record = &self.head.record;
        let may_wait = || record.parts.has::<ErasedLines>() || self.may_ship_elsewhere(ledger);
        record.status == RecordStatus::Sold
            && (self.holds(ledger).any(|it| it.record.awaits_shipment())
                || (record.shipped() == 0 && may_wait()))
    }

    /// Returns whether a line on another shard is not known to have nothing left to ship.
    pub(crate) fn may_ship_elsewhere(self, ledger: &Ledger) -> bool {
        let done = self.distant().done;
        self.distant_sites(ledger).any(|(number, _)| !done.contains(number))
    }

    fn distant_sites(self, ledger: &Ledger) -> impl Iterator<Item = (usize, LineSite)> {
        let sites =
            self.head.record.parts.get::<CartPart>().into_iter().flat_map(|it| it.terms.sites);
        sites.enumerate().filter(|(_, site)| site.shard != ledger.context.shard)
    }

    /// Marks the distant lines of a shop's new order whose items never ship.
    pub(crate) fn mark_unshippable(self, ledger: &Ledger, parts: &mut OwnedParts) {
        let mut lines = DistantLines::default();
        for (number, LineSite { bucket, .. }) in self.distant_sites(ledger) {
            if ledger.live_item((bucket.home, bucket.item)).is_some_and(|item| !item.ships()) {
                lines.done.insert(number);
            }
        }
        if !lines.done.is_empty() && ledger.has_v9_rules() && ledger.keeps_tenants_whole() {
            parts.set(&lines);
        }
    }
}

impl HoldView {
    /// Returns the note that takes a listed order off the list, if its `lines` have shipped or come
    /// back by their own ids. An absent line has no other end, unless a deletion notes one later.
    pub fn note_if_shipped(&self, lines: &[HoldView]) -> Option<Command> {
        let is_open = |it: &HoldView| it.state == HoldState::Held || it.units_to_ship() > 0;
        if lines.iter().any(is_open) || self.erased_lines().is_some() {
            return None;
        }
        let mut done = LineSet::default();
        (0..self.placed_lines()).for_each(|line| done.insert(line));
        let (tenant, note) = (self.name.tenant.clone(), LineNote::Done(done));
        Some(Command::NoteLines(NoteLines { order: self.id, tenant, note }))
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
        noted.dedup_by_key(|(at, _)| *at);
        for (at, change) in noted {
            let ((_, slot, sequence), head) = (at, self.head_summary_at(at));
            let Some(RecordSummary { status, placed_at, .. }) = head else { continue };
            let position = OrderPosition { placed_at, slot, sequence };
            if (status == RecordStatus::Sold && change == ShippingChange::LineBegan)
                || self
                    .head_at(at)
                    .is_some_and(|head| OrderRef { head: &head }.awaits_shipment(self))
            {
                self.context.shipping.orders.entry(at.0).or_default().insert(position);
            } else {
                self.context.shipping.remove(at.0, position);
            }
        }
    }

    /// Returns up to `limit` of a tenant's orders to ship that are newer than `after`.
    #[doc(hidden)]
    pub fn unshipped_orders(
        &self,
        tenant: &str,
        after: Option<OrderPosition>,
        limit: usize,
    ) -> FoundOrders {
        let book = self.named(OrderBook::of(tenant)).map(|(key, _)| first_bucket(key));
        let listed = book.and_then(|book| self.context.shipping.orders.get_key_value(&book));
        let Some((book, orders)) = listed else { return FoundOrders::default() };
        let heads = orders
            .ascending_after(after.unwrap_or_default())
            .filter_map(|it| self.head_at((*book, it.slot, it.sequence)));
        self.page_of(heads, limit, |order| order.awaits_shipment(self))
    }
}

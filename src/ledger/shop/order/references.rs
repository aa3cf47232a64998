//! Finds orders by the `reference` of their placement or of their confirm.
//!
//! The index is derived from the book's records, is never stored, and decides no entry.

use std::collections::BTreeMap;

use super::OrderBook;
use super::typed::OrderRef;
use crate::compact::BlockSet;
use crate::holds::hold::transitions::HoldRef;
use crate::holds::item::lookup::first_bucket;
use crate::holds::key::hashes::{SlotHasher, full_sequence};
use crate::holds::record::HoldRecord;
use crate::{BucketRef, HoldView, Ledger, RecordAddress};

/// A page ends once its orders have this many lines. The shard waits for the page.
pub(crate) const PAGE_LINES_MAX: usize = 1_000;

/// The position of an order in a search. It means the same on every replica; newer is greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OrderPosition {
    pub placed_at: u64,
    pub slot: u16,
    pub sequence: u64,
}

/// The keyed hash of a reference and an [`OrderPosition`], in 16 bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ReferenceKey {
    hash: u32,
    /// The high and the low bits of the time. They last beyond the year 10,000.
    placed_high: u16,
    placed_low: u32,
    slot: u16,
    /// The low bits of the sequence, as in the index of keys.
    sequence_low: u32,
}

impl OrderPosition {
    pub(crate) fn of(at: RecordAddress, head: &HoldRecord<'_>) -> OrderPosition {
        let RecordAddress { slot, sequence, .. } = at;
        OrderPosition { placed_at: head.placed_at, slot, sequence }
    }

    /// Returns the order's entry in the index, for the reference with this hash.
    fn index_key(self, hash: u32) -> ReferenceKey {
        ReferenceKey {
            hash,
            placed_high: (self.placed_at >> 32) as u16,
            placed_low: self.placed_at as u32,
            slot: self.slot,
            sequence_low: self.sequence as u32,
        }
    }
}

/// One page of a search. The lines on the book's shard are attached.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FoundOrders {
    pub orders: Vec<HoldView>,
    /// The position of the last order, if more follow.
    pub next: Option<OrderPosition>,
}

/// One record's entries in the index: one for each of its [`references`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ReferenceShare {
    keys: [Option<ReferenceKey>; 2],
}

impl ReferenceShare {
    pub(crate) fn of(
        at: RecordAddress,
        record: &HoldRecord<'_>,
        hasher: &SlotHasher,
    ) -> ReferenceShare {
        let position = OrderPosition::of(at, record);
        let key_of = |reference: &str| position.index_key(hash_of(reference, hasher));
        ReferenceShare { keys: references(record).map(|reference| reference.map(key_of)) }
    }

    fn keys(self) -> impl Iterator<Item = ReferenceKey> {
        self.keys.into_iter().flatten()
    }
}

/// The orders of each book on this shard, by reference and age.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ReferenceIndex {
    /// A book without any reference has no entry.
    books: BTreeMap<BucketRef, BlockSet<ReferenceKey>>,
}

impl ReferenceIndex {
    /// Replaces the entries of a record that has changed.
    pub(crate) fn replace(&mut self, book: BucketRef, old: ReferenceShare, new: ReferenceShare) {
        if old == new {
            return;
        }
        let keys = self.books.entry(book).or_default();
        old.keys().for_each(|key| keys.remove(key));
        new.keys().for_each(|key| keys.insert(key));
        if keys.is_empty() {
            self.books.remove(&book);
        }
    }
}

impl Ledger {
    /// Marks the order books of a freshly loaded ledger, and indexes their orders.
    pub(crate) fn load_order_books(&mut self) {
        let Ledger { items, buckets, context, .. } = self;
        for (key, item) in items.iter() {
            if item.record.name.stock_item().is_some() {
                continue;
            }
            let Some(book) = buckets.get_mut(&first_bucket(key)) else { continue };
            book.belongs_to(&item.record.name);
            context.shipping.uncount(book.key);
            let shares =
                book.records().map(|(at, head)| ReferenceShare::of(at, &head, &context.hasher));
            let keys = BlockSet::from_iter(shares.flat_map(ReferenceShare::keys));
            if !keys.is_empty() {
                context.references.books.insert(book.key, keys);
            }
        }
        self.list_noted_orders();
    }

    /// Returns up to `limit` of a tenant's orders that have `reference` and are older than
    /// `before`, newest first.
    pub fn find_orders(
        &self,
        (tenant, reference): (&str, &str),
        before: Option<OrderPosition>,
        limit: usize,
    ) -> FoundOrders {
        let Some(book_key) = self.book_of(tenant) else { return FoundOrders::default() };
        let Some(book) = self.buckets.get(&book_key) else { return FoundOrders::default() };
        let Some(index) = self.context.references.books.get(&book_key) else {
            return FoundOrders::default();
        };

        let hash = hash_of(reference, &self.context.hasher);
        let after_all = OrderPosition { placed_at: u64::MAX, slot: 0, sequence: 0 };
        let start = before.unwrap_or(after_all).index_key(hash);
        let candidates = index.descending_from(start).take_while(|key| key.hash == hash);
        let heads = candidates.filter_map(|ReferenceKey { slot, sequence_low, .. }| {
            let sequence = full_sequence(sequence_low, book.holds.slots.next_sequence(slot));
            let head = self.hold_at(RecordAddress { bucket: book_key, slot, sequence })?;
            // Another reference may have the same hash.
            references(&head.record).contains(&Some(reference)).then_some(head)
        });
        self.page_of(heads, limit, |_| true)
    }

    /// Returns the key of the only bucket of a tenant's book.
    pub(crate) fn book_of(&self, tenant: &str) -> Option<BucketRef> {
        let (item, _) = self.named(OrderBook::of(tenant))?;
        Some(first_bucket(item))
    }

    /// Fills a page with the first `limit` wanted orders. The page ends early after
    /// [`PAGE_LINES_MAX`] lines. The lines of unwanted orders count too, because they cost time.
    pub(super) fn page_of<'a>(
        &self,
        heads: impl Iterator<Item = HoldRef<'a>>,
        limit: usize,
        is_wanted: impl Fn(OrderRef<'_>) -> bool,
    ) -> FoundOrders {
        let mut orders = Vec::new();
        let mut lines_read = 0_usize;
        let mut last_read = None;
        for head in heads {
            if orders.len() == limit || lines_read >= PAGE_LINES_MAX {
                return FoundOrders { orders, next: last_read };
            }
            let order = OrderRef { head: &head };
            lines_read = lines_read.saturating_add(order.line_count());
            last_read = Some(OrderPosition::of(head.address(), &head.record));
            if is_wanted(order) {
                orders.push(*self.view_with_lines(&head));
            }
        }
        FoundOrders { orders, next: None }
    }
}

/// Returns the references of an order's placement and of its confirm. Many shops number an order
/// only when it is paid, so a search must find both.
pub(crate) fn references<'a>(record: &HoldRecord<'a>) -> [Option<&'a str>; 2] {
    // The note of an order that was never confirmed is not a reference.
    let of_confirm = if record.confirmed > 0 { record.note } else { None };
    [record.reference, of_confirm]
}

fn hash_of(reference: &str, hasher: &SlotHasher) -> u32 {
    hasher.buyer(reference) as u32
}

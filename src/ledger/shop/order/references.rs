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
use crate::shop::cart::RecordAddress;
use crate::{BucketRef, HoldView, Ledger};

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
    pub(crate) fn of((_, slot, sequence): RecordAddress, head: &HoldRecord<'_>) -> OrderPosition {
        OrderPosition { placed_at: head.placed_at, slot, sequence }
    }

    fn under(self, hash: u32) -> ReferenceKey {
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

/// One record's entries in the index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ReferenceShare([Option<ReferenceKey>; 2]);

impl ReferenceShare {
    pub(crate) fn of(
        at: RecordAddress,
        record: &HoldRecord<'_>,
        hasher: &SlotHasher,
    ) -> ReferenceShare {
        let position = OrderPosition::of(at, record);
        ReferenceShare(references(record).map(|text| Some(position.under(hash_of(text?, hasher)))))
    }
}

/// The orders of each book on this shard, by reference and age.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ReferenceIndex(BTreeMap<BucketRef, BlockSet<ReferenceKey>>);

impl ReferenceIndex {
    /// Follows a change of one record.
    pub(crate) fn replace(&mut self, book: BucketRef, old: ReferenceShare, new: ReferenceShare) {
        if old == new {
            return;
        }
        let keys = self.0.entry(book).or_default();
        old.0.into_iter().flatten().for_each(|key| keys.remove(key));
        new.0.into_iter().flatten().for_each(|key| keys.insert(key));
        if keys.is_empty() {
            self.0.remove(&book);
        }
    }
}

impl Ledger {
    /// Marks the order books of a freshly loaded ledger, and indexes their orders.
    pub(crate) fn load_order_books(&mut self) {
        let Ledger { items, buckets, context, .. } = self;
        for (key, item) in items.iter().filter(|(_, it)| it.record.name.stock_item().is_none()) {
            let Some(book) = buckets.get_mut(&first_bucket(key)) else { continue };
            book.belongs_to(&item.record.name);
            let shares =
                book.records().map(|(at, it)| ReferenceShare::of(at, &it, &context.hasher));
            let keys = BlockSet::from_iter(shares.flat_map(|share| share.0).flatten());
            context.references.0.extend((!keys.is_empty()).then_some((book.key, keys)));
        }
        self.list_noted_orders();
    }

    /// Returns up to `limit` of a tenant's orders that are older than `before`.
    #[doc(hidden)]
    pub fn find_orders(
        &self,
        (tenant, reference): (&str, &str),
        before: Option<OrderPosition>,
        limit: usize,
    ) -> FoundOrders {
        let book = self.named(OrderBook::of(tenant)).map(|(key, _)| first_bucket(key));
        let book =
            book.and_then(|key| self.buckets.get(&key).zip(self.context.references.0.get(&key)));
        let Some((book, keys)) = book else { return FoundOrders::default() };
        let (hash, oldest) = (hash_of(reference, &self.context.hasher), OrderPosition::default());
        let before = before.unwrap_or(OrderPosition { placed_at: u64::MAX, ..oldest });
        let keys = keys.descending_from(before.under(hash)).take_while(|key| key.hash == hash);
        let heads = keys.filter_map(|ReferenceKey { slot, sequence_low, .. }| {
            let sequence = full_sequence(sequence_low, book.holds.slots.next_sequence(slot));
            let head = self.hold_at((book.key, slot, sequence))?;
            references(&head.record).contains(&Some(reference)).then_some(head)
        });
        self.page_of(heads, limit, |_| true)
    }

    /// Returns the wanted ones among the first orders. The lines of the others count as work too.
    pub(super) fn page_of<'a>(
        &self,
        heads: impl Iterator<Item = HoldRef<'a>>,
        limit: usize,
        is_wanted: impl Fn(OrderRef<'_>) -> bool,
    ) -> FoundOrders {
        let (mut found, mut lines, mut last) = (FoundOrders::default(), 0_usize, None);
        for head in heads {
            if found.orders.len() == limit || lines >= PAGE_LINES_MAX {
                return FoundOrders { next: last, ..found };
            }
            let order = OrderRef { head: &head };
            lines = lines.saturating_add(order.line_count());
            last = Some(OrderPosition::of(head.address(), &head.record));
            found.orders.extend(is_wanted(order).then(|| *self.view_with_lines(&head)));
        }
        found
    }
}

/// Many shops number an order only when it is paid, so the confirm's reference counts too.
pub(crate) fn references<'a>(record: &HoldRecord<'a>) -> [Option<&'a str>; 2] {
    [record.reference, record.note.filter(|_| record.confirmed > 0)]
}

fn hash_of(reference: &str, hasher: &SlotHasher) -> u32 {
    hasher.buyer(reference) as u32
}

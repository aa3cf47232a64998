//! Finds orders by the `reference` of their placement or of their confirm.
//!
//! The index is derived from the book's records, is never stored, and decides no entry.

use std::collections::BTreeMap;

use super::OrderBook;
use crate::server::ledger::cart::RecordAddress;
use crate::server::ledger::compact::BlockSet;
use crate::server::ledger::item::lookup::first_bucket;
use crate::server::ledger::key::hashes::{SlotHasher, full_sequence};
use crate::server::ledger::record::HoldRecord;
use crate::server::ledger::{BucketRef, HoldView, Ledger};

/// A page ends once its orders have this many lines. The shard waits for the page.
const PAGE_LINES_MAX: usize = 1_000;

/// The position of an order in a search. It means the same on every replica; newer is greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct OrderPosition {
    pub(crate) placed_at: u64,
    pub(crate) slot: u16,
    pub(crate) sequence: u64,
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

/// One page of a search, newest first. The lines on the book's shard are attached.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FoundOrders {
    pub(crate) orders: Vec<HoldView>,
    /// The position of the last order, if more follow.
    pub(crate) next: Option<OrderPosition>,
}

/// One record's entries in the index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::server::ledger) struct ReferenceShare([Option<ReferenceKey>; 2]);

impl ReferenceShare {
    pub(in crate::server::ledger) fn of(
        (_, slot, sequence): RecordAddress,
        record: &HoldRecord<'_>,
        hasher: &SlotHasher,
    ) -> ReferenceShare {
        let position = OrderPosition { placed_at: record.placed_at, slot, sequence };
        ReferenceShare(references(record).map(|text| Some(position.under(hash_of(text?, hasher)))))
    }
}

/// The orders of each book on this shard, by reference and age.
#[derive(Debug, Default, PartialEq)]
pub(in crate::server::ledger) struct ReferenceIndex(BTreeMap<BucketRef, BlockSet<ReferenceKey>>);

impl ReferenceIndex {
    /// Follows a change of one record.
    pub(in crate::server::ledger) fn replace(
        &mut self,
        book: BucketRef,
        old: ReferenceShare,
        new: ReferenceShare,
    ) {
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
    pub(in crate::server::ledger) fn load_order_books(&mut self) {
        let Ledger { items, buckets, context, .. } = self;
        for (key, item) in items.iter().filter(|(_, it)| it.record.name.stock_item().is_none()) {
            let Some(book) = buckets.get_mut(&first_bucket(key)) else { continue };
            book.belongs_to(&item.record.name);
            let shares =
                book.records().map(|(at, it)| ReferenceShare::of(at, &it, &context.hasher));
            let keys = BlockSet::from_iter(shares.flat_map(|share| share.0).flatten());
            context.references.0.extend((!keys.is_empty()).then_some((book.key, keys)));
        }
    }

    /// Returns up to `limit` of a tenant's orders that are older than `before`.
    pub(crate) fn find_orders(
        &self,
        (tenant, reference): (&str, &str),
        before: Option<OrderPosition>,
        limit: usize,
    ) -> FoundOrders {
        let mut found = FoundOrders::default();
        let book = self.named(OrderBook::of(tenant)).map(|(key, _)| first_bucket(key));
        let book =
            book.and_then(|key| self.buckets.get(&key).zip(self.context.references.0.get(&key)));
        let Some((book, keys)) = book else { return found };
        let (hash, oldest) = (hash_of(reference, &self.context.hasher), OrderPosition::default());
        let before = before.unwrap_or(OrderPosition { placed_at: u64::MAX, ..oldest });
        let (mut lines, mut last) = (0_usize, None);
        let keys = keys.descending_from(before.under(hash)).take_while(|key| key.hash == hash);
        for ReferenceKey { slot, sequence_low, .. } in keys {
            let sequence = full_sequence(sequence_low, book.holds.slots.next_sequence(slot));
            let Some(record) = book.record(slot, sequence) else { continue };
            if !references(&record).contains(&Some(reference)) {
                continue;
            } else if found.orders.len() == limit || lines >= PAGE_LINES_MAX {
                return FoundOrders { next: last, ..found };
            }
            let Some(mut order) = self.view_at((book.key, slot, sequence)) else { continue };
            self.attach_lines(&mut order);
            lines = lines.saturating_add(order.cart().map_or(0, |cart| cart.terms.sites.len()));
            last = Some(OrderPosition { placed_at: record.placed_at, slot, sequence });
            found.orders.push(*order);
        }
        found
    }
}

/// Many shops number an order only when it is paid, so the confirm's reference counts too.
fn references<'a>(record: &HoldRecord<'a>) -> [Option<&'a str>; 2] {
    [record.reference, record.note.filter(|_| record.confirmed > 0)]
}

fn hash_of(reference: &str, hasher: &SlotHasher) -> u32 {
    hasher.buyer(reference) as u32
}

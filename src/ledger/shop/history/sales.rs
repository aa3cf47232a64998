//! The keys by which the index finds an item's filed sales, in the order of `shop/sales.rs`.
//!
//! A key has the item, the sale's position and its figures, so a report reads no volume. A filed
//! record never changes: a return first recalls its row, which outdates the key.

use super::terms::TermKind;
use super::{FiledHit, HistoryView, IndexRange};
use crate::format::page::varint::{VarintReader, put_all};
use crate::shop::sales::{ListedSale, SaleFigures, SalePosition, SaleSearch};
use crate::{BucketId, ItemRef, UnixMs};

/// The bytes of a key's kind and item.
const ITEM_BYTES: usize = 11;

fn term_at(item: ItemRef, position: SalePosition) -> Vec<u8> {
    let mut term = vec![TermKind::Sale as u8];
    term.extend(item.home.0.to_be_bytes());
    term.extend(item.item.0.to_be_bytes());
    term.extend(position.time.0.to_be_bytes());
    term.extend(position.bucket.0.to_be_bytes());
    term.extend(position.slot.to_be_bytes());
    term.extend(position.sequence.to_be_bytes());
    term
}

impl SaleFigures {
    /// Returns the sale's key, without its place.
    pub(super) fn term(self, item: ItemRef) -> Vec<u8> {
        let mut term = term_at(item, self.position);
        put_all(&mut term, [self.is_dated.into(), self.confirmed, self.sold]);
        term
    }

    /// Reads a key within a [`HistoryView::range_of_sales`].
    pub fn of_key(key: &[u8]) -> Option<SaleFigures> {
        let (time, rest) = key.get(ITEM_BYTES..)?.split_first_chunk()?;
        let (bucket, rest) = rest.split_first_chunk()?;
        let (slot, rest) = rest.split_first_chunk()?;
        let (sequence, rest) = rest.split_first_chunk()?;
        let position = SalePosition {
            time: UnixMs(u64::from_be_bytes(*time)),
            bucket: BucketId(u16::from_be_bytes(*bucket)),
            slot: u16::from_be_bytes(*slot),
            sequence: u64::from_be_bytes(*sequence),
        };
        let mut figures = VarintReader::new(rest);
        let is_dated = figures.u64()? != 0;
        Some(SaleFigures { position, is_dated, confirmed: figures.u64()?, sold: figures.u64()? })
    }
}

impl<'a> HistoryView<'a> {
    /// Returns the keys of a search, unless history can have none of its sales.
    pub fn range_of_sales(self, search: SaleSearch) -> Option<IndexRange> {
        let SaleSearch { item, from, until, .. } = search;
        let record = &self.ledger.live_item(item)?.record;
        let may_be_filed = self.may_have_holds_of(record) && self.reaches(from.time);
        let until = term_at(item, SalePosition::first_at(until));
        may_be_filed.then(|| IndexRange { from: term_at(item, from), until })
    }

    /// Returns `None` if the sale's item is deleted.
    pub fn listed_sale(self, hit: &'a FiledHit) -> Option<ListedSale> {
        ListedSale::of(&self.record_of(hit)?, *self.view_of(hit)?)
    }
}

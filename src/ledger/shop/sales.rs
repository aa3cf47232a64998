//! An item's sales in the order of their time, for lists and reports.
//!
//! A *sale* is a record that was ever confirmed: a single hold, a cart, a line or a part. The sales
//! of the order book are the paid orders. A sale has no known time if it is from before schema
//! version 12, or was recorded after a restore. It then counts at its placement.
//!
//! A sale's position never changes, and is the same in memory and in history
//! (`shop/history/sales.rs`). A search therefore meets each sale once, whatever is filed or
//! recalled between its steps.

use crate::holds::bucket::sale_times::{SaleKey, TIME_MAX};
use crate::holds::hold::transitions::HoldRef;
use crate::holds::record::HoldRecord;
use crate::shop::cart::line_number;
use crate::{BucketId, HoldView, ItemRef, Ledger, RecordAddress, Rule, UnixMs};

/// The place of a sale among those of its item.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SalePosition {
    pub time: UnixMs,
    pub bucket: BucketId,
    pub slot: u16,
    pub sequence: u64,
}

impl SalePosition {
    /// Returns a position before all sales of this time.
    pub fn first_at(time: UnixMs) -> SalePosition {
        SalePosition { time, ..SalePosition::default() }
    }

    /// Returns the first key of a bucket that is not before this position.
    fn first_key_in(self, bucket: BucketId) -> SaleKey {
        let UnixMs(time) = self.time;
        match bucket.cmp(&self.bucket) {
            std::cmp::Ordering::Less => SaleKey::new(time.saturating_add(1), 0, 0),
            std::cmp::Ordering::Equal => SaleKey::new(time, self.slot, self.sequence),
            std::cmp::Ordering::Greater => SaleKey::new(time, 0, 0),
        }
    }
}

/// One step of a search: an item's first `limit` sales from a position on, and before a time.
#[derive(Debug, Clone, Copy)]
pub struct SaleSearch {
    pub item: ItemRef,
    pub from: SalePosition,
    pub until: UnixMs,
    pub limit: usize,
}

/// The figures of one sale.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SaleFigures {
    pub position: SalePosition,
    /// Whether the time is that of the sale, and not of the placement.
    pub is_dated: bool,
    pub confirmed: u64,
    /// The units that have not come back.
    pub sold: u64,
}

impl SaleFigures {
    /// Returns `None` for a record that was never sold.
    pub(crate) fn of(at: RecordAddress, record: &HoldRecord<'_>) -> Option<SaleFigures> {
        let RecordAddress { bucket, slot, sequence } = at;
        let time = UnixMs(record.time_of_sale()?);
        Some(SaleFigures {
            position: SalePosition { time, bucket: bucket.bucket, slot, sequence },
            is_dated: record.sold_at.is_some(),
            confirmed: record.confirmed,
            sold: record.sold,
        })
    }
}

/// A sale with its hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedSale {
    pub figures: SaleFigures,
    pub hold: HoldView,
    /// The number of a line or part in its cart.
    pub line: Option<usize>,
}

impl ListedSale {
    pub(crate) fn of(sale: &HoldRef<'_>, hold: HoldView) -> Option<ListedSale> {
        let figures = SaleFigures::of(sale.address(), &sale.record)?;
        Some(ListedSale { figures, hold, line: line_number(sale.record.key).map(usize::from) })
    }
}

/// Anything that has a sale's position.
pub trait AtSalePosition {
    fn position(&self) -> SalePosition;
}

impl AtSalePosition for SaleFigures {
    fn position(&self) -> SalePosition {
        self.position
    }
}

impl AtSalePosition for ListedSale {
    fn position(&self) -> SalePosition {
        self.figures.position
    }
}

/// The result of a step, in order. It has every sale before `next`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaleStep<T> {
    pub sales: Vec<T>,
    /// `None` if the search has ended.
    pub next: Option<SalePosition>,
}

impl<T> Default for SaleStep<T> {
    fn default() -> SaleStep<T> {
        SaleStep { sales: Vec::new(), next: None }
    }
}

impl<T: AtSalePosition> SaleStep<T> {
    /// Adds the first `limit + 1` sales of another source, and keeps `limit`.
    pub fn with_sales(self, sales: Vec<T>, limit: usize) -> SaleStep<T> {
        self.merge(SaleStep { sales, next: None }, limit)
    }

    /// Adds the step of another source, and keeps up to `limit` sales.
    pub fn merge(mut self, other: SaleStep<T>, limit: usize) -> SaleStep<T> {
        self.sales.extend(other.sales);
        self.sales.sort_by_key(T::position);
        let beyond = self.sales.get(limit).map(T::position);
        let next = [self.next, other.next, beyond].into_iter().flatten().min();
        self.sales.retain(|sale| next.is_none_or(|next| sale.position() < next));
        SaleStep { sales: self.sales, next }
    }
}

impl HoldRecord<'_> {
    /// Returns the time at which a sale counts, or `None` if the record was never sold.
    #[inline]
    pub(crate) fn time_of_sale(&self) -> Option<u64> {
        (self.confirmed > 0).then(|| self.sold_at.unwrap_or(self.placed_at).min(TIME_MAX))
    }
}

impl Ledger {
    /// Returns the time that a record gets if it is sold now.
    #[inline]
    pub(crate) fn time_of_new_sale(&self) -> Option<u64> {
        self.follows(Rule::SaleHasTime).then_some(self.now().0)
    }

    /// Takes one step through the sales in memory, and reads only their figures.
    pub fn sale_figures(&self, search: SaleSearch) -> SaleStep<SaleFigures> {
        self.sale_step(search, |sale| SaleFigures::of(sale.address(), &sale.record))
    }

    /// Takes one step through the sales in memory.
    pub fn listed_sales(&self, search: SaleSearch) -> SaleStep<ListedSale> {
        self.sale_step(search, |sale| ListedSale::of(sale, *self.view_with_lines(sale)))
    }

    fn sale_step<T>(
        &self,
        search: SaleSearch,
        read: impl Fn(&HoldRef<'_>) -> Option<T>,
    ) -> SaleStep<T> {
        let SaleSearch { item, from, until, limit } = search;
        let mut found = Vec::new();
        for bucket in self.buckets_of(item) {
            let first = from.first_key_in(bucket.key.bucket);
            for key in bucket.holds.sale_times.keys(first, until.0, limit.saturating_add(1)) {
                let slot = key.slot();
                let sequence = key.sequence;
                let time = UnixMs(key.time());
                let position = SalePosition { time, bucket: bucket.key.bucket, slot, sequence };
                found.push((position, RecordAddress { bucket: bucket.key, slot, sequence }));
            }
        }
        found.sort_unstable();
        let next = found.get(limit).map(|(position, _)| *position);
        let sales = found.iter().take(limit).filter_map(|(_, at)| read(&self.hold_at(*at)?));
        SaleStep { sales: sales.collect(), next }
    }
}

//! Reads the figures of a shelf from the buckets whose units lie on it.

use super::{ShelfFigures, at_least_zero, signed};
use crate::holds::bucket::Bucket;
use crate::stock::sum;
use crate::{BucketRef, Ledger};

/// One bucket, or all buckets of a pooled item. The first has the allowance and the excess.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShelfView<'a> {
    first: &'a Bucket,
    others: &'a [Bucket],
}

impl Ledger {
    /// Returns the shelf on which a bucket's units lie.
    pub(crate) fn shelf_view<'a>(&'a self, bucket: &'a Bucket) -> ShelfView<'a> {
        if bucket.is_pooled
            && let Some((first, others)) = self.buckets.of_item(bucket.key.item_ref()).split_first()
        {
            return ShelfView { first, others };
        }
        ShelfView::of_one(bucket)
    }
}

impl<'a> ShelfView<'a> {
    /// Returns the shelf of a bucket alone.
    pub(crate) fn of_one(bucket: &'a Bucket) -> ShelfView<'a> {
        ShelfView { first: bucket, others: &[] }
    }

    pub(super) fn has(self, key: BucketRef) -> bool {
        self.buckets().any(|bucket| bucket.key == key)
    }

    pub(crate) fn allowance(self) -> i64 {
        self.first.shelf_allowance()
    }

    /// Returns the units of holds that are not due.
    pub(crate) fn live(self, now: u64) -> u64 {
        self.sum_of(|bucket| bucket.live(now))
    }

    /// Returns the held units, due ones included.
    pub(crate) fn held(self) -> u64 {
        self.sum_of(|bucket| bucket.stock.held())
    }

    pub(crate) fn sold(self) -> u64 {
        self.sum_of(|bucket| bucket.stock.sold())
    }

    pub(crate) fn shipped(self) -> u64 {
        self.sum_of(Bucket::shipped)
    }

    /// Returns the available units outside the first bucket.
    pub(super) fn available_in_others(self) -> u64 {
        sum(self.others.iter().map(|bucket| bucket.stock.available()))
    }

    /// Returns the available units of all buckets, on sale or not.
    pub(crate) fn available(self) -> u64 {
        self.sum_of(|bucket| bucket.stock.available())
    }

    /// Returns the total less the excess.
    pub(crate) fn wanted(self) -> i64 {
        let in_others = sum(self.others.iter().map(|bucket| bucket.stock.units()));
        self.first.wanted().saturating_add_unsigned(in_others)
    }

    /// Returns the figures of a tracked item, of whose units `held` count as held.
    pub(crate) fn figures(self, held: u64) -> Option<ShelfFigures> {
        let allowance = self.first.shelf?.allowance;
        let shipped = self.shipped();
        let on_hand = self.wanted().saturating_sub(allowance).saturating_sub_unsigned(shipped);
        let promised = held.saturating_add(self.sold()).saturating_sub(shipped);
        let short = at_least_zero(signed(promised).saturating_sub(on_hand));
        Some(ShelfFigures { shipped, on_hand, allowance, short })
    }

    /// Returns the held and sold units that an untracked item lacks, if it has a deficit. Of its
    /// units, `held` count as held.
    pub(crate) fn untracked_short(self, held: u64) -> Option<u64> {
        if self.first.deficit() == 0 {
            return None;
        }
        let promised = held.saturating_add(self.sold());
        Some(promised.saturating_sub_signed(self.wanted()))
    }

    /// Returns the promised units that the item lacks, tracked or not.
    pub(crate) fn short(self, now: u64) -> u64 {
        let held = self.live(now);
        match self.figures(held) {
            Some(figures) => figures.short,
            None => self.untracked_short(held).unwrap_or(0),
        }
    }

    /// Returns whether more units are sold than have shipped or are on the shelf.
    pub(super) fn is_oversold(self) -> bool {
        self.real_units() < self.sold()
    }

    pub(super) fn units_on_shelf(self) -> u64 {
        self.real_units().saturating_sub(self.shipped())
    }

    /// Returns the units that have shipped or are on the shelf.
    fn real_units(self) -> u64 {
        at_least_zero(self.wanted().saturating_sub(self.allowance()))
    }

    pub(super) fn buckets(self) -> impl Iterator<Item = &'a Bucket> {
        std::iter::once(self.first).chain(self.others)
    }

    fn sum_of(self, units: impl Fn(&Bucket) -> u64) -> u64 {
        sum(self.buckets().map(units))
    }
}

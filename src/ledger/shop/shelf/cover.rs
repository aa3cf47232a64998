//! Finds the paid units that a shelf does not cover. The oldest sale has the first claim.
//!
//! This only reads. It visits no other sale: `claims.rs` keeps the end of the covered ones.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::claim_queue::FirstUncovered;
use super::claims::Claim;
use crate::holds::bucket::Bucket;
use crate::holds::slot::HoldSlot;
use crate::{BucketRef, HoldState, HoldView, Ledger};

/// Judges the sales of one page, and reads each shelf once.
#[derive(Debug, Default)]
pub struct ShelfCover {
    /// `None` for a bucket that covers all its sales.
    ends: BTreeMap<BucketRef, Option<FirstUncovered>>,
}

impl ShelfCover {
    /// Returns a sale's units to ship that are not on the shelf. `home` is its item's home shard.
    pub fn short(&mut self, home: &Ledger, sale: &HoldView) -> u64 {
        let (units, at) = (sale.units_to_ship(), sale.id.address());
        let (key, _, _) = at;
        let Some(bucket) = home.buckets.get(&key).filter(|_| units > 0) else { return 0 };
        let end = *self.ends.entry(key).or_insert_with(|| bucket.first_uncovered(home));
        let Some(first) = end else { return 0 };
        let line = sale.facts.as_ref().and_then(|facts| facts.line);
        let order = line.map(|line| line.cart.address());
        let claim = Claim { placed_at: sale.placed_at.0, order, units };
        match claim.rank(at, claim.ordered_at(home)).cmp(&first.rank) {
            Ordering::Less => 0,
            Ordering::Equal => units.saturating_sub(first.units_left),
            Ordering::Greater => units,
        }
    }
}

impl HoldView {
    /// Returns whether an order must wait, and the units of each of its `lines` that it waits for.
    /// `short` is [`ShelfCover::short`]. A bundle that has lost a line cannot be sent either.
    pub fn shortfall(
        &self,
        lines: &[HoldView],
        mut short: impl FnMut(&HoldView) -> u64,
    ) -> (bool, Vec<u64>) {
        if self.state != HoldState::Sold {
            return (false, Vec::new());
        }
        let erased = self.erased_lines().filter(|_| self.shipped() == 0);
        let of_line = |(line, number): (&HoldView, usize)| match erased
            .is_some_and(|it| it.broken.contains(number))
        {
            true if line.is_part() => line.units_to_ship(),
            true => line.unshipped(),
            false => short(line),
        };
        let units = Vec::from_iter(lines.iter().zip(self.numbers_of(lines)).map(of_line));
        (erased.is_some_and(|it| it.is_incomplete) || units.iter().any(|it| *it > 0), units)
    }
}

impl HoldSlot {
    /// Returns a sequence before which every sale has left the shelf. Sales ship roughly in turn,
    /// so the newest few records usually have all units that the slot's sums still count.
    pub(crate) fn unshipped_from(&self) -> u64 {
        let has_all = |from: &u64| {
            let units = self.records_from(*from).map(|(_, it)| it.on_shelf());
            units.fold(self.shipped, u64::saturating_add) >= self.units.1
        };
        [4, 32, 256].map(|few| self.next.saturating_sub(few)).into_iter().find(has_all).unwrap_or(0)
    }
}

impl Bucket {
    /// Returns whether more units are sold than have shipped or are on the shelf.
    pub(super) fn has_oversold_shelf(&self) -> bool {
        self.real_units() < self.stock.sold()
    }

    pub(super) fn units_on_shelf(&self) -> u64 {
        self.real_units().saturating_sub(self.shipped())
    }

    /// Returns the units that have shipped or are on the shelf.
    fn real_units(&self) -> u64 {
        self.wanted().saturating_sub(self.shelf_allowance()).max(0).unsigned_abs()
    }

    fn first_uncovered(&self, home: &Ledger) -> Option<FirstUncovered> {
        if !self.has_oversold_shelf() {
            return None;
        }
        if self.units_on_shelf() == 0 {
            return Some(FirstUncovered::default());
        }
        home.context.claims.first_uncovered(self.key)
    }
}

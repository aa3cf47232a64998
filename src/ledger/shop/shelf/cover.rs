//! Finds the paid units that a shelf does not cover. The oldest sale has the first claim.
//!
//! This only reads. It visits no other sale: `claims.rs` knows the first sale that is not covered.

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
    first_uncovered: BTreeMap<BucketRef, Option<FirstUncovered>>,
}

impl ShelfCover {
    /// Returns a sale's units to ship that are not on the shelf. `home` is its item's home shard.
    pub fn short(&mut self, home: &Ledger, sale: &HoldView) -> u64 {
        let units = sale.units_to_ship();
        if units == 0 {
            return 0;
        }
        let at = sale.id.address();
        let key = at.bucket;
        let Some(bucket) = home.buckets.get(&key) else { return 0 };
        let first =
            *self.first_uncovered.entry(key).or_insert_with(|| bucket.first_uncovered(home));
        let Some(first) = first else { return 0 };
        let line = sale.facts.as_ref().and_then(|facts| facts.line);
        let order = line.map(|line| line.cart.address());
        let claim = Claim { placed_at: sale.placed_at.0, order, units };
        let rank = claim.rank(at, claim.ordered_at(home));
        match rank.cmp(&first.rank) {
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
        // Lines that went with a deleted item hold an order back only until it begins to ship.
        let erased = if self.shipped() == 0 { self.erased_lines() } else { None };
        let mut awaited = Vec::new();
        for (line, number) in lines.iter().zip(self.numbers_of(lines)) {
            let is_of_broken_bundle = erased.is_some_and(|erased| erased.broken.contains(number));
            let units = if !is_of_broken_bundle {
                short(line)
            } else if line.is_part() {
                line.units_to_ship()
            } else {
                line.unshipped()
            };
            awaited.push(units);
        }
        let may_lack_goods = erased.is_some_and(|erased| erased.is_incomplete);
        let must_wait = may_lack_goods || awaited.iter().any(|units| *units > 0);
        (must_wait, awaited)
    }
}

impl HoldSlot {
    /// Returns a sequence before which every sale has left the shelf. Sales ship roughly in turn,
    /// so the newest few records usually have all units that the slot's sums still count.
    pub(crate) fn unshipped_from(&self) -> u64 {
        for newest in [4, 32, 256] {
            let from = self.next.saturating_sub(newest);
            let on_shelf = self.records_from(from).map(|(_, record)| record.on_shelf());
            let accounted_for = on_shelf.fold(self.shipped, u64::saturating_add);
            if accounted_for >= self.units.sold {
                return from;
            }
        }
        0
    }
}

impl Bucket {
    /// Returns `None` if the shelf covers every sale.
    fn first_uncovered(&self, home: &Ledger) -> Option<FirstUncovered> {
        let shelf = home.shelf_view(self);
        if !shelf.is_oversold() {
            return None;
        }
        if shelf.units_on_shelf() == 0 {
            // The default rank is the lowest, and has no units left: no sale is covered.
            return Some(FirstUncovered::default());
        }
        home.context.claims.first_uncovered(self.key.item_ref())
    }
}

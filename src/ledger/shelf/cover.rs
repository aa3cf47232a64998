//! Finds the paid units that a shelf does not cover. The oldest sale has the first claim.
//!
//! This only reads. It visits an item's sales only while the shelf has some of their units, but not
//! all of them.

use std::collections::BTreeMap;

use crate::bucket::Bucket;
use crate::cart::LinePart;
use crate::slot::HoldSlot;
use crate::{BucketRef, HoldState, HoldView, Ledger};

/// A sale's place in the queue of its item: its order's time and id, and its own slot and sequence.
/// The order comes before the line, so two orders have the same sequence at each of their items.
type ClaimRank = (u64, Option<(u16, u64)>, (u16, u64));

fn rank(home: &Ledger, placed_at: u64, line: Option<LinePart>, own: (u16, u64)) -> ClaimRank {
    let order = line.and_then(|it| home.head_summary_at(it.cart.address()));
    let placed_at = order.map_or(placed_at, |it| it.placed_at);
    (placed_at, line.map(|it| (it.cart.slot, it.cart.sequence)), own)
}

/// Judges the sales of one page, and reads each shelf once.
#[derive(Debug, Default)]
pub struct ShelfCover {
    /// For each bucket that is short: the first uncovered sale, and the units that are left for it.
    ends: BTreeMap<BucketRef, Option<(ClaimRank, u64)>>,
}

impl ShelfCover {
    /// Returns a sale's units to ship that are not on the shelf. `home` is its item's home shard.
    pub fn short(&mut self, home: &Ledger, sale: &HoldView) -> u64 {
        let (units, (key, slot, sequence)) = (sale.units_to_ship(), sale.id.address());
        let Some(bucket) = home.buckets.get(&key).filter(|_| units > 0) else { return 0 };
        let line = sale.facts.as_ref().and_then(|facts| facts.line);
        let own = rank(home, sale.placed_at.0, line, (slot, sequence));
        match *self.ends.entry(key).or_insert_with(|| bucket.first_uncovered(home)) {
            Some((first, left)) if first == own => units.saturating_sub(left),
            Some((first, _)) if first < own => units,
            Some(_) | None => 0,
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
    fn first_uncovered(&self, home: &Ledger) -> Option<(ClaimRank, u64)> {
        let real = self.wanted().saturating_sub(self.shelf_allowance()).max(0).unsigned_abs();
        if real >= self.stock.sold {
            return None;
        }
        let mut left = real.saturating_sub(self.shipped());
        if left == 0 {
            return Some(Default::default());
        }
        let mut queue = Vec::new();
        for (slot, records) in self.holds.slots.iter().filter(|(_, it)| it.shipped < it.units.1) {
            let sales = records
                .records_from(records.unshipped_from())
                .filter(|(_, it)| it.awaits_shipment());
            queue.extend(sales.map(|(sequence, it)| {
                (rank(home, it.placed_at, it.parts.get(), (slot, sequence)), it.on_shelf())
            }));
        }
        queue.sort_unstable();
        for (rank, units) in queue {
            let Some(rest) = left.checked_sub(units) else { return Some((rank, left)) };
            left = rest;
        }
        None
    }
}

//! Counts and sweeps a bucket's due holds.
//!
//! The commands of one entry share a budget of sweeps, and stock checks respect that budget. No
//! function here visits all holds of a bucket or slot.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use super::Bucket;
use crate::context::LedgerContext;
use crate::holds::record::RecordStatus;
use crate::holds::slot::HoldSlot;
use crate::{BucketId, BucketRef, Ledger};

/// The sweep budget of an entry that carries none, in holds. A command that needs more is refused;
/// its retry finds more units swept. Part of the log format.
pub(crate) const SWEPT_FOR_COMMANDS_MAX: u32 = 2_048;

impl Bucket {
    /// Returns the units of holds that are past their deadline but not yet swept.
    pub(crate) fn due(&self, now: u64) -> u64 {
        self.holds.deadlines.due_at(now)
    }

    /// Returns available plus due units.
    pub(crate) fn free(&self, now: u64) -> u64 {
        self.stock.free(self.due(now))
    }

    /// Returns the free units that are off sale.
    pub(crate) fn earmarked(&self, now: u64) -> u64 {
        self.stock.off_sale(self.due(now))
    }

    /// Returns the units that a lowering of the total has gathered.
    pub(crate) fn gathered(&self, now: u64) -> u64 {
        self.earmarked(now).saturating_sub(self.stock.pledged())
    }

    /// Returns the units that a placement or a transfer within the region may take.
    pub(crate) fn sellable(&self, now: u64) -> u64 {
        self.stock.sellable(self.due(now))
    }

    /// Returns the units held by holds that are not due.
    pub(crate) fn live(&self, now: u64) -> u64 {
        self.stock.held().saturating_sub(self.due(now))
    }

    /// Returns the earliest deadline of a live hold, due ones included.
    pub(crate) fn next_due(&self) -> Option<u64> {
        self.holds.due_order.first_key().map(|first| first.0)
    }

    /// Returns [`Bucket::sellable`]. If freeing `units` would take more than `sweeps` sweeps,
    /// returns only the units available after that many.
    pub(crate) fn reachable(&self, now: u64, units: u64, sweeps: u32) -> u64 {
        self.within(self.sellable(now), now, units, sweeps)
    }

    /// Like [`Bucket::reachable`], but includes the units that are pledged to the bucket `to`.
    pub(crate) fn reachable_for(&self, to: BucketId, now: u64, units: u64, sweeps: u32) -> u64 {
        let free = self.sellable(now).saturating_add(self.stock.pledged_to(to));
        self.within(free, now, units, sweeps)
    }

    /// Like [`Bucket::reachable`], but includes earmarked units.
    pub(crate) fn reachable_with_earmark(&self, now: u64, units: u64, sweeps: u32) -> u64 {
        self.within(self.free(now), now, units, sweeps)
    }

    fn within(&self, free: u64, now: u64, units: u64, sweeps: u32) -> u64 {
        let needed = units.saturating_sub(self.stock.available());
        // A due hold has at least one unit.
        if units > free || needed <= u64::from(sweeps) {
            return free;
        }
        let swept = self.first_due(now, needed, sweeps);
        if swept >= needed { free } else { self.stock.available().saturating_add(swept) }
    }

    /// Sums the earliest due holds, stopping after `holds` holds or on reaching `units`.
    fn first_due(&self, now: u64, units: u64, holds: u32) -> u64 {
        // Slots join the merge as their earliest deadline comes up.
        let mut slots =
            self.holds.due_order.range(..=(now, u16::MAX)).map(|(slot, ())| slot).peekable();
        let mut cursors = BTreeMap::new();
        let mut heads = BinaryHeap::new();
        let mut sum = 0_u64;
        for _ in 0..holds {
            let next = heads.peek().map(|Reverse((at, slot, _))| (*at, *slot));
            while let Some(first) = slots.next_if(|first| next.is_none_or(|next| **first <= next)) {
                if let Some(slot) = self.slot(first.1) {
                    let cursor = cursors.entry(first.1).or_insert_with(|| slot.cursor());
                    let due = slot.step(cursor);
                    heads.extend(due.map(|(at, sequence)| Reverse((at, first.1, sequence))));
                }
                if next.is_none() {
                    break;
                }
            }
            let Some(Reverse((_, number, sequence))) = heads.pop() else { break };
            let Some(slot) = self.slot(number) else { continue };
            sum = sum.saturating_add(slot.summary(sequence).map_or(0, |summary| summary.open()));
            if sum >= units {
                break;
            }
            let next = cursors.get_mut(&number).and_then(|cursor| slot.step(cursor));
            let next = next.filter(|next| next.0 <= now);
            heads.extend(next.map(|(at, sequence)| Reverse((at, number, sequence))));
        }
        sum
    }

    /// Sweeps the earliest due hold. Returns false if no hold is due.
    pub(crate) fn sweep_first(&mut self, context: &mut LedgerContext) -> bool {
        let now = context.now.0;
        let Some((_, slot)) = self.holds.due_order.first_key().filter(|first| first.0 <= now)
        else {
            return false;
        };
        let slot = *slot;
        let first = self.slot(slot).and_then(HoldSlot::first_due);
        let Some((_, sequence)) = first else { return false };
        self.sweep(slot, sequence, context);
        true
    }

    /// Sweeps one due hold.
    pub(crate) fn sweep(&mut self, slot: u16, sequence: u64, context: &mut LedgerContext) {
        self.update(slot, sequence, None, context, |record| record.status = RecordStatus::Expired);
        context.swept = context.swept.saturating_add(1);
        context.expired = context.expired.saturating_add(1);
    }

    /// Sweeps for a command until `units` are available; see [`Bucket::reachable`].
    pub(crate) fn reclaim(&mut self, units: u64, context: &mut LedgerContext) {
        while self.stock.available() < units && context.sweeps_left > 0 && self.sweep_first(context)
        {
            context.sweeps_left = context.sweeps_left.saturating_sub(1);
        }
    }
}

impl Ledger {
    /// Sweeps until each bucket has its units. Returns whether any needed that; the command must
    /// then be checked again, because each of its checks has counted on the entry's whole budget.
    /// By then every bucket has its units, or no budget is left to count on.
    pub(crate) fn sweep_for(&mut self, needs: impl IntoIterator<Item = (BucketRef, u64)>) -> bool {
        let mut needs_any = false;
        for (key, units) in needs {
            if let Some(bucket) = self.buckets.get_mut(&key) {
                needs_any |= bucket.stock.available() < units;
                bucket.reclaim(units, &mut self.context);
            }
        }
        needs_any
    }
}

//! Counts and sweeps a bucket's due holds.
//!
//! The commands of one entry share a budget of sweeps, and stock checks respect that budget. No
//! function here visits all holds of a bucket or slot.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use super::Bucket;
use crate::context::LedgerContext;
use crate::holds::pool::PoolNeeds;
use crate::holds::record::RecordStatus;
use crate::holds::slot::HoldSlot;
use crate::holds::slot::expiry_queue::Expiry;
use crate::{BucketId, BucketRef, Ledger};

/// The sweep budget of an entry that carries none, in holds. A command that needs more is refused;
/// its retry finds more units swept. Part of the log format.
pub(crate) const SWEPT_FOR_COMMANDS_MAX: u32 = 2_048;

/// A slot's next hold in a merge of several slots. The order of the fields is that of sweeping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct NextHold {
    deadline: u64,
    slot: u16,
    sequence: u64,
}

impl NextHold {
    fn of(slot: u16, expiry: Expiry) -> NextHold {
        NextHold { deadline: expiry.deadline, slot, sequence: expiry.sequence }
    }

    /// Returns whether the hold is swept before any of a slot whose earliest deadline is given.
    fn precedes(self, deadline: u64, slot: u16) -> bool {
        (self.deadline, self.slot) < (deadline, slot)
    }
}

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
        self.holds.due_order.first_key().map(|&(deadline, _)| deadline)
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

    /// Returns `free`, or fewer units if `sweeps` sweeps do not make `units` available.
    fn within(&self, free: u64, now: u64, units: u64, sweeps: u32) -> u64 {
        let needed = units.saturating_sub(self.stock.available());
        // A due hold has at least one unit.
        if units > free || needed <= u64::from(sweeps) {
            return free;
        }
        let swept = self.sum_first_due(now, needed, sweeps);
        if swept >= needed { free } else { self.stock.available().saturating_add(swept) }
    }

    /// Sums the earliest due holds, stopping after `holds` holds or on reaching `units`.
    fn sum_first_due(&self, now: u64, units: u64, holds: u32) -> u64 {
        // Slots join the merge as their earliest deadline comes up.
        let due_slots = self.holds.due_order.range(..=(now, u16::MAX));
        let mut due_slots = due_slots.map(|(entry, ())| *entry).peekable();
        let mut cursors = BTreeMap::new();
        let mut merge = BinaryHeap::<Reverse<NextHold>>::new();
        let mut sum = 0_u64;
        for _ in 0..holds {
            let earliest = merge.peek().map(|Reverse(hold)| *hold);
            while let Some(&(deadline, number)) = due_slots.peek() {
                if earliest.is_some_and(|hold| hold.precedes(deadline, number)) {
                    break;
                }
                due_slots.next();
                if let Some(slot) = self.slot(number) {
                    let cursor = cursors.entry(number).or_insert_with(|| slot.cursor());
                    if let Some(expiry) = slot.step(cursor) {
                        merge.push(Reverse(NextHold::of(number, expiry)));
                    }
                }
                if earliest.is_none() {
                    break;
                }
            }
            let Some(Reverse(hold)) = merge.pop() else { break };
            let Some(slot) = self.slot(hold.slot) else { continue };
            let held = slot.summary(hold.sequence).map_or(0, |summary| summary.open());
            sum = sum.saturating_add(held);
            if sum >= units {
                break;
            }
            if let Some(cursor) = cursors.get_mut(&hold.slot)
                && let Some(expiry) = slot.step(cursor)
                && expiry.deadline <= now
            {
                merge.push(Reverse(NextHold::of(hold.slot, expiry)));
            }
        }
        sum
    }

    /// Sweeps the earliest due hold. Returns false if no hold is due.
    pub(crate) fn sweep_first(&mut self, context: &mut LedgerContext) -> bool {
        let Some(&(deadline, slot)) = self.holds.due_order.first_key() else { return false };
        if context.now.0 < deadline {
            return false;
        }
        let Some(first) = self.slot(slot).and_then(HoldSlot::first_due) else { return false };
        self.sweep(slot, first.sequence, context);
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
        while self.stock.available() < units && context.sweeps_left > 0 {
            if !self.sweep_first(context) {
                return;
            }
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
        let now = self.context.now.0;
        let has_due_holds = self.context.due.first().is_some_and(|(deadline, _)| *deadline <= now);
        let mut of_pools = PoolNeeds::default();
        for (key, units) in needs {
            let Some(bucket) = self.buckets.get_mut(&key) else { continue };
            if !bucket.is_pooled {
                needs_any |= bucket.stock.available() < units;
                bucket.reclaim(units, &mut self.context);
            } else if has_due_holds {
                of_pools.note(key, units);
            }
        }
        for (item, units) in of_pools.by_item() {
            self.sweep_pool(item, units);
            needs_any = true;
        }
        needs_any
    }
}

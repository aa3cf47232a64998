//! Applies the rule: gives free units to waiting holds, and ends the waits that have run out.
//!
//! Lists are served at the start of an entry and after each command that changes their item. Each
//! changed record is one step of the entry's budget. Work that is left keeps the list's timer due,
//! so the leader soon proposes another entry; `join.rs` guards the units meanwhile.

use std::hint::black_box;

use smallvec::SmallVec;

use super::{HoldWait, WaitListEntry, WaitLists};
use crate::context::{LedgerContext, reschedule};
use crate::holds::bucket::Bucket;
use crate::holds::record::RecordStatus;
use crate::holds::slot::chunk::chunk_of;
use crate::{BucketRef, Ledger, Mode};

/// The greatest budget of an entry, in steps. Part of the log format.
const STEPS_MAX: u32 = 2_048;
/// The budget before the first command, unless `sweep_max` is lower. An offer takes about 5 µs, so
/// a backlog adds less than a millisecond to each entry. Part of the log format.
const STEPS_AT_START: u32 = 128;
/// The budget grows by this much with each command, so a large restock does not delay the offers of
/// other items. Part of the log format.
const STEPS_PER_COMMAND: u32 = 4;
const CACHE_LINE_BYTES: usize = 64;

enum ListStep {
    Offer(WaitListEntry),
    End(WaitListEntry),
}

impl Ledger {
    /// Starts an entry: serves the lists whose timers are due.
    pub(crate) fn serve_due_lists(&mut self) {
        let now = self.context.now.0;
        let WaitLists { timers, changed, steps, .. } = &mut self.context.waiting;
        *steps = 0;
        changed.extend(timers.iter().take_while(|timer| timer.0 <= now).map(|timer| timer.1));
        self.serve_changed_lists(0);
    }

    /// Serves the changed lists after `commands` commands of the entry. A pool's units reach its
    /// list by being balanced.
    #[inline]
    pub(crate) fn serve_changed_lists(&mut self, commands: usize) {
        self.balance_pools();
        if !self.context.waiting.changed.is_empty() {
            let earned = u32::try_from(commands).unwrap_or(u32::MAX);
            let earned = earned.saturating_mul(STEPS_PER_COMMAND);
            let initial = self.context.settings.sweep_max.min(STEPS_AT_START);
            let budget = earned.saturating_add(initial).min(STEPS_MAX);
            self.serve_lists(budget);
            // An offer can sweep a cart, whose lines then free units for other lists.
            while self.settle_carts() {
                self.balance_pools();
                self.serve_lists(budget);
            }
        }
    }

    /// Makes this entry serve every list, and set its timer anew.
    pub(crate) fn revisit_all_lists(&mut self) {
        let WaitLists { lists, changed, .. } = &mut self.context.waiting;
        changed.extend(lists.keys());
    }

    /// Sets the timers of a loaded ledger's lists.
    pub(crate) fn schedule_loaded_lists(&mut self) {
        self.serve_lists(0);
    }

    /// Leaves all lists as they are until the ledger is next loaded from its pages. Only for a
    /// recovery: a replica that called this would differ from the others.
    pub fn suspend_waiting_lists(&mut self) {
        self.context.waiting.is_suspended = true;
    }

    fn serve_lists(&mut self, budget: u32) {
        let budget = if self.context.waiting.is_suspended { 0 } else { budget };
        while let Some(key) = self.context.waiting.changed.first().copied() {
            self.prefetch_offers(key, budget.saturating_sub(self.context.waiting.steps));
            while self.context.waiting.steps < budget
                && let Some(step) = self.next_step(key)
                && let Some(bucket) = self.buckets.get_mut(&key)
            {
                match step {
                    ListStep::Offer(hold) => bucket.offer(hold, &mut self.context),
                    ListStep::End(hold) => bucket.end_wait(hold, &mut self.context),
                }
                self.context.waiting.steps = self.context.waiting.steps.saturating_add(1);
                // The leader repeats `Advance` while this count is above zero.
                self.context.swept = self.context.swept.saturating_add(1);
            }
            let timer = self.next_visit(key);
            let WaitLists { lists, timers, changed, .. } = &mut self.context.waiting;
            changed.remove(&key);
            if let Some(list) = lists.get_mut(&key) {
                reschedule(timers, key, std::mem::replace(&mut list.timer, timer), timer);
            }
        }
    }

    /// Reads the records that a restock is about to rewrite, so that their cache misses overlap.
    fn prefetch_offers(&self, key: BucketRef, steps: u32) {
        let found = self.context.waiting.lists.get(&key).zip(self.buckets.get(&key));
        let Some((list, bucket)) = found else { return };
        let count = bucket.stock.available().min(steps.into()) as usize;
        let holds = list.oldest_of_smallest_quantity().take(count);
        let chunks = holds.filter_map(|it| bucket.slot(it.slot)?.chunk(chunk_of(it.sequence)));
        let chunks: SmallVec<_, { STEPS_AT_START as usize }> = chunks.collect();
        let lines = chunks.iter().flat_map(|chunk| chunk.iter().step_by(CACHE_LINE_BYTES));
        black_box(lines.fold(0, |sum, byte| sum ^ byte));
    }

    /// Returns whether a list has more work than the last entry could do.
    pub fn has_list_backlog(&self) -> bool {
        self.context.waiting.next_due().is_some_and(|at| at <= self.context.now.0)
    }

    fn next_step(&self, key: BucketRef) -> Option<ListStep> {
        let list = self.context.waiting.lists.get(&key)?;
        let now = self.context.now.0;
        let item = self.items.get(&key.item_ref())?;
        let bucket = self.buckets.get(&key)?;
        if item.record.retired || item.record.mode == Mode::Closed {
            return list.first_to_end().map(ListStep::End);
        }
        if let Some(hold) = list.first_covered_by(bucket.sellable(now))
            && item.record.regions.iter().any(|it| self.check_on_sale(item, it.ordinal).is_ok())
            && self.check_sale_window(item).is_ok()
        {
            let is_live = hold.ends_at > now;
            return Some(if is_live { ListStep::Offer(hold) } else { ListStep::End(hold) });
        }
        list.first_to_end().filter(|hold| hold.ends_at <= now).map(ListStep::End)
    }

    /// Returns the earliest time at which the list can have work without a command.
    fn next_visit(&self, key: BucketRef) -> Option<u64> {
        let now = self.context.now.0;
        if self.next_step(key).is_some() {
            return Some(now);
        }
        let ends_at = self.context.waiting.lists.get(&key)?.first_to_end().map(|hold| hold.ends_at);
        let opens_at = self.items.get(&key.item_ref())?.opening(&self.context);
        let opens_at = opens_at.map(|at| at.0).filter(|at| *at > now);
        [ends_at, opens_at, self.buckets.get(&key)?.next_due()].into_iter().flatten().min()
    }
}

impl Bucket {
    /// Gives a waiting hold its units, which must be free.
    fn offer(&mut self, hold: WaitListEntry, context: &mut LedgerContext) {
        while self.stock.available() < hold.quantity.into() && self.sweep_first(context) {
            context.waiting.steps = context.waiting.steps.saturating_add(1);
        }
        let now = context.now.0;
        let revision = context.index.0;
        let parts = self.record(hold.slot, hold.sequence).and_then(|record| {
            let wait: HoldWait = record.parts.get()?;
            Some(record.parts.with(&HoldWait { offered_at: Some(now), ..wait }))
        });
        self.update_with(hold.slot, hold.sequence, None, parts.as_ref(), context, |record| {
            let requested = Some(record.ttl_requested).filter(|ttl_ms| *ttl_ms > 0);
            record.expires_at = now.saturating_add(requested.unwrap_or(record.rules.hold.ttl_ms));
            (record.status, record.revision) = (RecordStatus::Held, revision);
        });
        context.waiting.figures.offers = context.waiting.figures.offers.saturating_add(1);
    }

    /// Ends a wait that has run out, or whose item will never sell again.
    fn end_wait(&mut self, hold: WaitListEntry, context: &mut LedgerContext) {
        let now = context.now.0;
        let revision = context.index.0;
        self.update(hold.slot, hold.sequence, None, context, |record| {
            record.status = RecordStatus::Expired;
            if record.expires_at > now {
                (record.expires_at, record.revision) = (now, revision);
            }
        });
        context.waiting.figures.lapses = context.waiting.figures.lapses.saturating_add(1);
    }
}

//! Orders a slot's live holds by deadline.
//!
//! Most holds have one of a few lifetimes, so they form a few runs in which deadlines rise with the
//! sequence. A hold in a run costs one bit in its segment; its deadline is read from its record.
//! Other holds go to an overflow tree.
//!
//! Invariants: each live hold is in exactly one run or in the overflow; deadlines never decrease
//! within a run; `front` is a run's first hold, and `last` the greatest added since the run was
//! empty.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::large::LargeSlot;
use super::segment::{SlotSegment, segment_of};

/// Runs per slot. One long-lived hold blocks its run for later holds with shorter lifetimes.
pub(crate) const RUNS: usize = 3;

/// A live hold's place in the queue. The order of the fields is that of sweeping.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Expiry {
    pub(crate) deadline: u64,
    pub(crate) sequence: u64,
}

/// Holds whose deadlines rise with their sequences.
#[derive(Debug, Clone, Copy, Default)]
struct SortedRun {
    front: Option<Expiry>,
    last: Expiry,
}

#[derive(Debug, Default)]
pub(crate) struct ExpiryQueue {
    runs: [SortedRun; RUNS],
    overflow: BTreeSet<Expiry>,
}

impl ExpiryQueue {
    /// Chooses the run that the hold follows most closely, or else an empty one.
    fn run_for(&self, expiry: Expiry) -> Option<usize> {
        let joins = |run: &SortedRun| {
            run.front.is_some()
                && expiry.deadline >= run.last.deadline
                && expiry.sequence > run.last.sequence
        };
        let follows = self.runs.iter().enumerate().filter(|(_, run)| joins(run));
        let closest = follows.max_by_key(|(_, run)| run.last).map(|(number, _)| number);
        closest.or_else(|| self.runs.iter().position(|run| run.front.is_none()))
    }
}

/// A position in the queue. Invalid once the slot changes.
#[derive(Debug, Default)]
pub(crate) struct ExpiryCursor {
    pub(super) runs: [Option<Expiry>; RUNS],
    /// The next hold that is in no run.
    pub(super) overflow: Option<Expiry>,
}

impl LargeSlot {
    /// Returns the live hold whose deadline comes first.
    pub(crate) fn first_due(&self) -> Option<Expiry> {
        let ExpiryQueue { runs, overflow } = &self.expiry_queue;
        runs.iter().filter_map(|run| run.front).chain(overflow.first().copied()).min()
    }

    /// Returns whether some run has a deadline at or before `at`.
    #[inline]
    pub(crate) fn is_due_by(&self, at: u64) -> bool {
        self.expiry_queue.runs.iter().any(|run| run.front.is_some_and(|front| front.deadline <= at))
    }

    pub(crate) fn cursor(&self) -> ExpiryCursor {
        let ExpiryQueue { runs, overflow } = &self.expiry_queue;
        ExpiryCursor { runs: runs.map(|run| run.front), overflow: overflow.first().copied() }
    }

    pub(crate) fn step(&self, cursor: &mut ExpiryCursor) -> Option<Expiry> {
        let next = cursor.runs.iter().flatten().chain(&cursor.overflow).min().copied()?;
        match cursor.runs.iter().position(|run| *run == Some(next)) {
            Some(run) => cursor.runs[run] = self.next_in_run(run, next.sequence),
            None => {
                let after = (Bound::Excluded(next), Bound::Unbounded);
                cursor.overflow = self.expiry_queue.overflow.range(after).next().copied();
            }
        }
        Some(next)
    }

    /// Adds a live hold. Its record and segment must exist.
    pub(crate) fn schedule_expiry(&mut self, expiry: Expiry) {
        let Some(number) = self.expiry_queue.run_for(expiry) else {
            self.expiry_queue.overflow.insert(expiry);
            return;
        };
        let run = &mut self.expiry_queue.runs[number];
        run.front = run.front.or(Some(expiry));
        run.last = expiry;
        if let Some(segment) = self.segment_mut(segment_of(expiry.sequence)) {
            segment.enter_run(number, expiry.sequence);
        }
    }

    /// Removes a hold. Its segment must exist.
    pub(crate) fn cancel_expiry(&mut self, expiry: Expiry) {
        let sequence = expiry.sequence;
        let segment = self.segment_mut(segment_of(sequence));
        let run = segment.and_then(|segment| {
            let run = segment.run_of(sequence)?;
            segment.leave_run(run, sequence);
            Some(run)
        });
        let Some(run) = run else {
            self.expiry_queue.overflow.remove(&expiry);
            return;
        };
        if self.expiry_queue.runs[run].front.is_some_and(|front| front.sequence == sequence) {
            self.expiry_queue.runs[run].front = self.next_in_run(run, sequence);
        }
    }

    /// Returns the first hold of a run after a sequence.
    fn next_in_run(&self, run: usize, sequence: u64) -> Option<Expiry> {
        let mut segments = self.segments_from(sequence).iter();
        let next = segments.find_map(|segment| SlotSegment::next_in_run(segment, run, sequence))?;
        Some(Expiry { deadline: self.summary(next)?.expires_at, sequence: next })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HoldRules;
    use crate::format::page::dirty::DirtyPages;
    use crate::holds::record::{HoldRecord, RecordStatus, RuleSet};
    use crate::holds::slot::{HoldSlot, SlotForm};

    /// Compares the queue with a sorted set under random placements, extensions and removals.
    #[test]
    fn holds_fall_due_by_deadline_and_sequence_whether_they_are_in_rows_or_listed() {
        let mut source = crate::tests::Random(0x9e37_79b9_7f4a_7c15);
        let mut random = |bound| source.below(bound);
        let pages = DirtyPages::new();
        let (mut slot, mut plain) = (HoldSlot::starting_at(1), BTreeSet::new());
        let (mut overflow_most, mut most) = (0, 0);
        let write = |expires_at: u64| {
            let rules = RuleSet {
                hold: HoldRules { ttl_ms: 1, ttl_ms_max: 1, extends_max: 1, lifetime_ms_max: 1 },
                limit: None,
            };
            let mut record = HoldRecord::of("key", None, None, rules, RecordStatus::Held);
            record.expires_at = expires_at;
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            bytes
        };
        for step in 0..6_000_u64 {
            // Alternates between growing and shrinking.
            let comes = random(10) < if step / 1_000 % 2 == 0 { 8 } else { 3 };
            if comes || plain.is_empty() {
                let sequence = slot.next;
                let odd = random(8) == 0;
                let at = 1_000 + step / 3 * 10 + if odd { random(900) } else { 500 };
                slot.open_page(sequence, pages.plan());
                slot.append(sequence, &write(at));
                slot.insert_key((sequence as u32).reverse_bits(), sequence);
                slot.schedule_expiry(Expiry { deadline: at, sequence });
                plain.insert(Expiry { deadline: at, sequence });
            } else {
                let place = if random(2) == 0 { 0 } else { random(plain.len() as u64) as usize };
                let Expiry { deadline: at, sequence } = *plain.iter().nth(place).expect("in range");
                plain.remove(&Expiry { deadline: at, sequence });
                if random(4) == 0 {
                    let later = at + random(3) * 200;
                    slot.rewrite(sequence, &write(later));
                    slot.cancel_expiry(Expiry { deadline: at, sequence });
                    slot.schedule_expiry(Expiry { deadline: later, sequence });
                    plain.insert(Expiry { deadline: later, sequence });
                } else {
                    slot.cancel_expiry(Expiry { deadline: at, sequence });
                    slot.remove(sequence);
                }
            }
            if let SlotForm::Large(large) = &slot.form {
                overflow_most = overflow_most.max(large.expiry_queue.overflow.len());
            }
            most = most.max(plain.len());
            assert_eq!(slot.first_due(), plain.first().copied(), "step {step}");
            if step % 97 == 0 {
                let mut cursor = slot.cursor();
                let order: Vec<Expiry> = std::iter::from_fn(|| slot.step(&mut cursor)).collect();
                assert!(order.iter().eq(&plain), "step {step}");
            }
        }
        assert!(overflow_most > 10 && overflow_most < most / 2, "{overflow_most} of {most}");
    }
}

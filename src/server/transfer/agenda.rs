//! The buckets that the balancer must visit, in the order in which they are due.
//!
//! A bucket enters when it changes, and leaves when a visit finds nothing to do. Every operation
//! costs the logarithm of the number of buckets. The agenda affects only speed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_ledger::BucketRef;

use crate::runtime::Instant;

/// A bucket counts as recently changed for this long. A follower remembers it meanwhile, in case
/// it becomes the leader.
const RECENT: Duration = Duration::from_secs(60);
/// The delay between the visits to a bucket whose work has long been stuck.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The most visits at once. Each may wait for a commit on two shards.
const VISITS_MAX: usize = 512;

#[derive(Debug)]
struct AgendaEntry {
    /// The time of the next visit; `None` during a visit.
    due: Option<Instant>,
    /// Whether the bucket has changed since its last visit began.
    has_changed: bool,
    recent_until: Instant,
}

/// One shard's agenda. `queue` has exactly the entries that are not being visited.
#[derive(Debug, Default)]
pub(super) struct Agenda {
    entries: BTreeMap<BucketRef, AgendaEntry>,
    queue: BTreeSet<(Instant, BucketRef)>,
}

impl Agenda {
    /// Schedules a visit to a bucket that has changed.
    pub(super) fn note_change(&mut self, bucket: BucketRef, now: Instant) {
        self.add(bucket, now);
        let Some(entry) = self.entries.get_mut(&bucket) else { return };
        entry.has_changed = true;
        entry.recent_until = now + RECENT;
        if let Some(later) = entry.due.filter(|due| *due > now) {
            self.queue.remove(&(later, bucket));
            self.schedule(bucket, now);
        }
    }

    /// Schedules a visit to a bucket, unless it has one.
    pub(super) fn add(&mut self, bucket: BucketRef, now: Instant) {
        self.entries.entry(bucket).or_insert_with(|| {
            self.queue.insert((now, bucket));
            AgendaEntry { due: Some(now), has_changed: false, recent_until: now }
        });
    }

    /// Begins the visit that has been due for longest. [`Agenda::end_visit`] must follow.
    pub(super) fn begin_visit(&mut self, now: Instant) -> Option<BucketRef> {
        if self.entries.len() - self.queue.len() >= VISITS_MAX || self.queue.first()?.0 > now {
            return None;
        }
        let (_, bucket) = self.queue.pop_first()?;
        let entry = self.entries.get_mut(&bucket)?;
        entry.due = None;
        entry.has_changed = false;
        Some(bucket)
    }

    /// Schedules the bucket's next visit, or drops the bucket. A bucket `is_busy` if it is selling,
    /// or if its item has more to move.
    pub(super) fn end_visit(&mut self, bucket: BucketRef, is_busy: bool, now: Instant) {
        let Some(entry) = self.entries.get(&bucket) else { return };
        if entry.has_changed || (is_busy && now < entry.recent_until) {
            self.schedule(bucket, now);
        } else if is_busy {
            self.schedule(bucket, now + RETRY_DELAY);
        } else {
            self.entries.remove(&bucket);
        }
    }

    /// Drops buckets that have not changed recently. For a follower, which visits none.
    pub(super) fn expire(&mut self, now: Instant) {
        while let Some(&(_, bucket)) = self.queue.first().filter(|(due, _)| *due + RECENT <= now) {
            self.queue.pop_first();
            if self.entries.get(&bucket).is_some_and(|entry| now < entry.recent_until) {
                self.schedule(bucket, now);
            } else {
                self.entries.remove(&bucket);
            }
        }
    }

    pub(super) fn buckets(&self) -> impl Iterator<Item = BucketRef> {
        self.entries.keys().copied()
    }

    fn schedule(&mut self, bucket: BucketRef, due: Instant) {
        if let Some(entry) = self.entries.get_mut(&bucket) {
            entry.due = Some(due);
            self.queue.insert((due, bucket));
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::ItemNumber;

    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    fn bucket(item: u64) -> BucketRef {
        BucketRef { item: ItemNumber(item), ..BucketRef::default() }
    }

    /// Polls ten times a second for two minutes after one change. Returns the number of visits.
    fn visits_after_a_change(is_busy: bool) -> usize {
        run(async {
            let (mut agenda, began) = (Agenda::default(), runtime::now());
            agenda.note_change(bucket(1), began);
            let polls = (0..1_200).map(|poll| began + Duration::from_millis(100 * poll));
            let visits = polls.filter_map(|now| {
                agenda.begin_visit(now).inspect(|bucket| agenda.end_visit(*bucket, is_busy, now))
            });
            visits.count()
        })
    }

    #[test]
    fn bucket_is_visited_only_while_it_has_work() {
        assert_eq!(visits_after_a_change(false), 1);
        assert_eq!(visits_after_a_change(true), 600 + 60, "stuck work is never given up");
    }

    #[test]
    fn change_during_a_visit_causes_one_more() {
        run(async {
            let (mut agenda, now) = (Agenda::default(), runtime::now());
            agenda.add(bucket(1), now);
            let first = agenda.begin_visit(now).expect("it is due");
            agenda.note_change(bucket(1), now);
            assert_eq!(agenda.begin_visit(now), None, "one visit at a time");
            agenda.end_visit(first, false, now);
            let second = agenda.begin_visit(now).expect("the change is not lost");
            agenda.end_visit(second, false, now);
            assert_eq!(agenda.buckets().count(), 0);
        });
    }

    #[test]
    fn visits_are_limited_and_take_turns() {
        run(async {
            let (mut agenda, now) = (Agenda::default(), runtime::now());
            (0..=VISITS_MAX as u64).for_each(|item| agenda.note_change(bucket(item), now));
            let begun = Vec::from_iter(std::iter::from_fn(|| agenda.begin_visit(now)));
            assert_eq!(begun.len(), VISITS_MAX);
            let later = now + Duration::from_millis(1);
            agenda.end_visit(begun[0], true, later);
            assert_eq!(agenda.begin_visit(later), Some(bucket(VISITS_MAX as u64)));
        });
    }

    #[test]
    fn follower_keeps_only_recent_changes() {
        run(async {
            let (mut agenda, now) = (Agenda::default(), runtime::now());
            (1..=2).for_each(|item| agenda.note_change(bucket(item), now));
            agenda.note_change(bucket(2), now + RECENT / 2);
            agenda.expire(now + RECENT);
            assert_eq!(Vec::from_iter(agenda.buckets()), [bucket(2)]);
            agenda.expire(now + RECENT * 2);
            assert_eq!(agenda.buckets().count(), 0);
        });
    }
}

//! The time for which a node must stay well before it gets its shards back.

use std::time::Duration;

use crate::runtime::Instant;

/// The time for which a node that has not given way must be well: it covers a link's samples.
const SETTLING: Duration = Duration::from_secs(2);
/// The probation after a node has given way once. It doubles with each relapse.
const FIRST_PROBATION: Duration = Duration::from_secs(5);
const PROBATION_MAX: Duration = Duration::from_secs(600);
/// The time after a probation's end at which the relapses are forgotten.
const FORGIVEN_AFTER: Duration = Duration::from_secs(1_800);

/// One node's record of faults.
#[derive(Debug, Clone, Copy)]
pub(super) struct Probation {
    until: Instant,
    /// The probations in which the node has given way.
    episodes: u32,
    /// When the node last gave way, if that was in the present probation.
    gave_way_at: Option<Instant>,
}

impl Probation {
    /// Begins the record of a node that has just started, and has measured nothing yet.
    pub(super) fn new(now: Instant) -> Probation {
        Probation { until: now + SETTLING, episodes: 0, gave_way_at: None }
    }

    pub(super) fn lasts(&self, now: Instant) -> bool {
        now < self.until
    }

    /// Returns whether the node gave way so recently that it should not stand.
    pub(super) fn has_just_given_way(&self, now: Instant) -> bool {
        self.gave_way_at.is_some_and(|at| now < at + FIRST_PROBATION)
    }

    /// Starts the time anew, because the node is not well now.
    pub(super) fn note_fault(&mut self, now: Instant) {
        if now >= self.until + FORGIVEN_AFTER {
            self.episodes = 0;
        }
        if !self.lasts(now) {
            self.gave_way_at = None;
        }
        self.until = self.until.max(now + self.length());
    }

    /// Records that the node gives way for a fault. The shards of one fault count once.
    pub(super) fn note_giving_way(&mut self, now: Instant) {
        self.note_fault(now);
        if self.gave_way_at.replace(now).is_none() {
            self.episodes = self.episodes.saturating_add(1);
        }
        self.until = self.until.max(now + self.length());
    }

    /// Begins the longest probation, for a fault that may show only while the node leads.
    pub(super) fn prolong(&mut self, now: Instant) {
        self.until = now + PROBATION_MAX;
    }

    fn length(&self) -> Duration {
        let Some(relapses) = self.episodes.checked_sub(1) else { return SETTLING };
        FIRST_PROBATION.saturating_mul(2_u32.saturating_pow(relapses)).min(PROBATION_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    /// Gives way on four shards a second after the probation's end. Returns the next one's seconds.
    fn relapse(probation: &mut Probation, well_for: Duration) -> u64 {
        let now = probation.until + well_for;
        (0..4).for_each(|_| probation.note_giving_way(now));
        (probation.until - now).as_secs()
    }

    #[test]
    fn probation_doubles_with_each_relapse_until_it_is_forgiven() {
        run(async {
            let probation = &mut Probation::new(runtime::now());
            let lengths = [(); 9].map(|()| relapse(probation, Duration::from_secs(1)));
            assert_eq!(lengths, [5, 10, 20, 40, 80, 160, 320, 600, 600]);
            assert_eq!(relapse(probation, FORGIVEN_AFTER), 5);
        });
    }

    #[test]
    fn later_fault_does_not_shorten_a_prolonged_probation() {
        run(async {
            let begin = runtime::now();
            let mut probation = Probation::new(begin);
            probation.prolong(begin);
            probation.note_giving_way(begin + Duration::from_secs(1));
            assert_eq!(probation.until, begin + PROBATION_MAX);
        });
    }

    #[test]
    fn probation_counts_from_the_last_sign_of_the_fault() {
        run(async {
            let (begin, seconds) = (runtime::now(), Duration::from_secs);
            let mut probation = Probation::new(begin);
            probation.note_giving_way(begin);
            (1..=60).for_each(|second| probation.note_fault(begin + seconds(second)));
            assert!(probation.lasts(begin + seconds(64)) && !probation.lasts(begin + seconds(65)));
            assert!(!probation.has_just_given_way(begin + seconds(60)));
        });
    }
}

//! Decides when a queued statement has waited too long for the batcher.
//!
//! The age limit sheds a backlog. A statement that only waits for the commit of the entries before
//! it is no backlog, because the next entry takes it. On a slow disk that commit alone can outlast
//! the limit, and the last of a few simultaneous calls would always be shed. Statements therefore
//! do not age after the last proposal while the batcher waits, up to [`COMMIT_WAIT_MAX`].

use std::time::Duration;

use crate::runtime::{Instant, time_between};

/// The longest wait for a commit that does not count. It is short enough for a shed caller to retry
/// before its deadline.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// The clock by which queued statements age.
#[derive(Debug, Default)]
pub(super) struct QueueClock {
    /// The time of the last proposal, until the batcher is free to make another.
    stopped_at: Option<Instant>,
}

impl QueueClock {
    /// Records that an entry was proposed.
    pub(super) fn stop(&mut self, now: Instant) {
        self.stopped_at = Some(now);
    }

    /// Records that no entry keeps the batcher from proposing.
    pub(super) fn resume(&mut self) {
        self.stopped_at = None;
    }

    /// Returns the age of a statement that was sent at `sent_at`.
    pub(super) fn age(&self, sent_at: Instant, now: Instant) -> Duration {
        let stopped = self.stopped_at.map_or(Duration::ZERO, |at| time_between(at, now));
        time_between(sent_at, now).saturating_sub(stopped.min(COMMIT_WAIT_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    #[test]
    fn only_a_bounded_wait_for_the_last_proposal_does_not_count() {
        run(async {
            let (mut clock, began) = (QueueClock::default(), runtime::now());
            let at = |ms| began + Duration::from_millis(ms);
            assert_eq!(clock.age(at(0), at(600)).as_millis(), 600);
            clock.stop(at(700));
            assert_eq!(clock.age(at(0), at(1_300)).as_millis(), 700, "it missed that entry");
            assert_eq!(clock.age(at(701), at(1_300)).as_millis(), 0);
            assert_eq!(clock.age(at(701), at(2_301)).as_millis(), 600, "the commit has stalled");
            clock.resume();
            assert_eq!(clock.age(at(701), at(1_300)).as_millis(), 599);
        });
    }
}

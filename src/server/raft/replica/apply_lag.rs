//! Tells a follower that catches up from one with the usual lag of a rush.
//!
//! A number of entries cannot tell them apart, because an entry has one command or thousands. The
//! follower therefore takes the leader's commit index as a target, and times its way there.

use std::time::Duration;

use holdfast_ledger::LogIndex;

use crate::runtime::Instant;

/// A follower that reaches a target in this time is level with its leader.
const LEVEL_WITHIN: Duration = Duration::from_secs(1);
/// A level follower is behind once a target is this old.
const BEHIND_AFTER: Duration = Duration::from_secs(5);
/// After a longer silence, the follower must show anew that it is level.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// The first messages after a silence prove nothing: they may have waited for a frozen process.
const BACKLOG_LASTS: Duration = Duration::from_millis(500);
/// So few entries are in flight on any follower, for example just after an election.
const IN_FLIGHT_MAX: u64 = 8;

/// A leader's commit index, and when it arrived.
#[derive(Debug, Clone, Copy)]
struct HeardCommit {
    index: LogIndex,
    at: Instant,
}

/// A follower's progress towards its leader's commit index.
#[derive(Debug, Default)]
pub(crate) struct ApplyLag {
    latest: Option<HeardCommit>,
    /// The commit index that the follower is timed against.
    target: Option<HeardCommit>,
    is_level: bool,
    /// The end of the backlog after the last silence.
    current_from: Option<Instant>,
}

impl ApplyLag {
    /// Records a message from a leader that has `committed` so far.
    pub(crate) fn note(&mut self, committed: LogIndex, applied: LogIndex, now: Instant) {
        let heard = HeardCommit { index: committed, at: now };
        if self.latest.replace(heard).is_none_or(|last| now > last.at + SILENCE_MAX) {
            self.target = None;
            self.is_level = false;
            self.current_from = Some(now + BACKLOG_LASTS);
        }
        if self.current_from.is_some_and(|from| now < from) {
            return;
        }
        let target = *self.target.get_or_insert(heard);
        if applied >= target.index {
            self.is_level |= applied >= committed || now <= target.at + LEVEL_WITHIN;
            self.target = Some(heard);
        } else if now > target.at + BEHIND_AFTER {
            self.is_level = false;
        }
    }

    /// Returns the number of committed entries that the follower lacks, if it is behind.
    pub(crate) fn entries_behind(&self, applied: LogIndex) -> Option<u64> {
        let missing = self.latest?.index.0.saturating_sub(applied.0);
        (!self.is_level && missing > IN_FLIGHT_MAX).then_some(missing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    /// Plays a message every 100 ms. Each step has the entries that the leader commits and that the
    /// follower applies between two messages. Returns the lag after each step.
    fn lags(missed: u64, steps: &[Step]) -> Vec<Option<u64>> {
        let (mut lag, mut now) = (ApplyLag::default(), runtime::now());
        let (mut committed, mut applied) = (missed, 0);
        let mut play = |step: &Step| {
            now += Duration::from_millis(step.silent_ms);
            for _ in 0..step.messages {
                now += Duration::from_millis(100);
                committed += step.commits;
                applied = committed.min(applied + step.applies);
                lag.note(LogIndex(committed), LogIndex(applied), now);
            }
            lag.entries_behind(LogIndex(applied))
        };
        steps.iter().map(&mut play).collect()
    }

    #[derive(Clone, Copy)]
    struct Step {
        silent_ms: u64,
        messages: u32,
        commits: u64,
        applies: u64,
    }

    const RUSH: Step = Step { silent_ms: 0, messages: 10, commits: 100, applies: 100 };

    #[test]
    fn restarted_follower_is_behind_until_it_keeps_pace_with_a_busy_leader() {
        run(async {
            let gains = Step { applies: 200, ..RUSH };
            let steps = [gains, gains, Step { messages: 9, ..gains }, RUSH];
            assert_eq!(lags(3_000, &steps), [Some(2_000), Some(1_000), None, None]);
        });
    }

    #[test]
    fn lag_of_a_rush_counts_only_if_it_lasts_for_seconds() {
        run(async {
            let stalls = Step { applies: 0, ..RUSH };
            let steps = [RUSH, stalls, RUSH, RUSH, Step { messages: 60, ..stalls }];
            assert_eq!(lags(0, &steps), [None, None, None, None, Some(7_000)]);
        });
    }

    #[test]
    fn follower_that_returns_is_behind_at_once_unless_it_missed_little() {
        run(async {
            let returns = |commits| Step { silent_ms: 2_000, messages: 1, commits, applies: 0 };
            assert_eq!(lags(0, &[RUSH, returns(300)]), [None, Some(300)]);
            assert_eq!(lags(0, &[RUSH, returns(2)]), [None, None]);
        });
    }

    /// A thawed node first read a heartbeat from before its pause, and was then ready for 5 s.
    #[test]
    fn heartbeat_that_has_waited_for_a_frozen_follower_does_not_make_it_level() {
        run(async {
            let waited = Step { silent_ms: 14_000, messages: 1, commits: 0, applies: 0 };
            let current = Step { silent_ms: 0, commits: 300, ..waited };
            assert_eq!(lags(0, &[RUSH, waited, current]), [None, None, Some(300)]);
        });
    }
}

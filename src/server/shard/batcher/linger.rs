//! Delays small entries briefly so that they fill up.
//!
//! An entry costs every replica as much as many commands: thread wake-ups, messages and a sync.
//! Callers usually send again as soon as they have a reply, and would just miss an entry that
//! leaves at once. With few callers per shard, most time would then go into small entries.
//!
//! If nothing is in flight, a command waits at most [`WAIT_MAX`]. It does not wait if there are
//! very few callers or the entry is well filled.
//!
//! Most of a *crowd* is on its way at any moment, so its calls trickle in, and would fill entries
//! only just well. In a crowd, an entry therefore waits longer, for half of the crowd. The other
//! half keeps the node busy meanwhile.

use std::time::Duration;

use crate::runtime::Instant;

/// The number of commands that cost as much as the entry itself.
pub(super) const WELL_FILLED: usize = 24;
/// At this size an entry's own cost is negligible and its commands still fit the CPU cache, so it
/// never waits for an entry in flight.
const AMPLE: usize = 1_000;
/// With fewer callers than this, lingering costs more than it saves.
const FEW: usize = 8;
/// The longest delay. The runtime's timers have a resolution of one millisecond.
const WAIT_MAX: Duration = Duration::from_millis(2);
/// So many calls at once are a crowd. An ordinary pool of 64 connections is none.
const CROWD: usize = 96;
/// The longest delay in a crowd. Four times as much saves only 3 % more of a node's time.
const CROWD_WAIT_MAX: Duration = Duration::from_millis(8);
/// How long the size of a crowd counts. A shard sees all of it only now and then.
const CROWD_LASTS: Duration = Duration::from_secs(1);

/// The work that was answered, in flight or queued at a commit.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ActiveWork {
    pub(super) commands: usize,
    /// A batch is one call.
    pub(super) calls: usize,
}

/// The most calls that were recently active at once.
#[derive(Debug, Clone, Copy)]
struct CrowdSize {
    calls: usize,
    ends_at: Instant,
}

/// The number of active callers at the last commit, and the end of the wait for them.
#[derive(Debug, Default)]
pub(crate) struct Linger {
    callers: usize,
    crowd: Option<CrowdSize>,
    until: Option<Instant>,
}

impl Linger {
    /// Records a commit.
    pub(super) fn answered(&mut self, active: ActiveWork, now: Instant) {
        self.callers = active.commands;
        self.crowd = self.crowd.filter(|crowd| now < crowd.ends_at);
        if active.calls >= self.crowd.map_or(CROWD, |crowd| crowd.calls) {
            self.crowd = Some(CrowdSize { calls: active.calls, ends_at: now + CROWD_LASTS });
        }
        let wait = if self.wanted_of_crowd().is_some() { CROWD_WAIT_MAX } else { WAIT_MAX };
        self.until = (self.callers >= FEW).then(|| now + wait);
    }

    /// Returns the commands for which an entry waits, if a crowd is still calling.
    fn wanted_of_crowd(&self) -> Option<usize> {
        let crowd = self.crowd.filter(|_| self.callers >= WELL_FILLED)?;
        Some((crowd.calls / 2).min(AMPLE))
    }

    /// Returns whether `waiting` commands justify an entry while `proposed` others are in flight.
    pub(crate) fn is_enough(&self, waiting: usize, proposed: usize, now: Instant) -> bool {
        if let Some(wanted) = self.wanted_of_crowd() {
            let is_overdue = proposed == 0 && self.remaining(now).is_zero();
            return is_overdue || waiting >= proposed.clamp(wanted, AMPLE);
        }
        if waiting >= proposed.clamp(WELL_FILLED, AMPLE) {
            return true;
        }
        if self.callers < FEW {
            return waiting >= proposed;
        }
        // Allow for a quarter of the callers not returning.
        let most = self.callers - self.callers / 4;
        proposed == 0 && (waiting >= most || self.remaining(now).is_zero())
    }

    pub(crate) fn remaining(&self, now: Instant) -> Duration {
        self.until.filter(|until| *until > now).map_or(Duration::ZERO, |until| until - now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    fn singles(calls: usize) -> ActiveWork {
        ActiveWork { commands: calls, calls }
    }

    #[test]
    fn few_callers_wait_for_nobody() {
        run(async {
            let (mut linger, now) = (Linger::default(), runtime::now());
            assert!(linger.is_enough(1, 0, now));
            linger.answered(singles(FEW - 1), now);
            assert!(linger.is_enough(1, 0, now));
            assert!(linger.is_enough(3, 3, now));
            assert!(!linger.is_enough(3, 4, now), "another entry beside one carries as much");
        });
    }

    #[test]
    fn small_entry_waits_a_moment_for_those_who_come_back() {
        run(async {
            let (mut linger, now) = (Linger::default(), runtime::now());
            linger.answered(singles(16), now);
            assert!(!linger.is_enough(11, 0, now));
            assert!(linger.is_enough(12, 0, now), "most are back");
            assert!(linger.is_enough(1, 0, now + WAIT_MAX), "the others stay away");
            assert!(!linger.is_enough(12, 4, now + WAIT_MAX), "one small entry at a time");
            linger.answered(ActiveWork { commands: 1_000, calls: 1 }, now);
            assert!(linger.is_enough(WELL_FILLED, 0, now), "as much as it costs");
            assert!(linger.is_enough(40, 40, now));
            assert!(!linger.is_enough(WELL_FILLED, 40, now));
        });
    }

    #[test]
    fn entry_waits_longer_for_half_of_a_crowd() {
        run(async {
            let (mut linger, now) = (Linger::default(), runtime::now());
            linger.answered(singles(CROWD - 1), now);
            assert!(linger.is_enough(WELL_FILLED, 0, now), "no crowd");
            linger.answered(singles(200), now);
            linger.answered(singles(40), now);
            assert!(!linger.is_enough(99, 0, now + WAIT_MAX));
            assert!(linger.is_enough(100, 0, now));
            assert!(linger.is_enough(1, 0, now + CROWD_WAIT_MAX), "the others stay away");
            assert!(!linger.is_enough(99, 40, now + CROWD_WAIT_MAX), "one small entry at a time");
            linger.answered(singles(10 * AMPLE), now);
            assert!(linger.is_enough(AMPLE, 5 * AMPLE, now));
        });
    }

    #[test]
    fn crowd_that_has_left_delays_nobody() {
        run(async {
            let (mut linger, now) = (Linger::default(), runtime::now());
            linger.answered(singles(200), now);
            linger.answered(singles(1), now);
            assert!(linger.is_enough(1, 0, now));
            linger.answered(singles(64), now + CROWD_LASTS);
            assert!(linger.is_enough(WELL_FILLED, 0, now + CROWD_LASTS));
        });
    }
}

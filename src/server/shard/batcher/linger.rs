//! Delays small entries briefly so that they fill up.
//!
//! An entry costs every replica as much as many commands: thread wake-ups, messages and a sync.
//! Callers usually send again as soon as they have a reply, and would just miss an entry that
//! leaves at once. With few callers per shard, most time would then go into small entries.
//!
//! If nothing is in flight, a command waits at most [`WAIT_MAX`]. It does not wait if there are
//! very few callers or the entry is well filled.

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

/// The number of active callers at the last commit, and the end of the wait for them.
#[derive(Debug, Default)]
pub(crate) struct Linger {
    callers: usize,
    until: Option<Instant>,
}

impl Linger {
    /// Records a commit at which `callers` commands were answered, in flight or queued.
    pub(crate) fn answered(&mut self, callers: usize, now: Instant) {
        self.callers = callers;
        self.until = (callers >= FEW).then(|| now + WAIT_MAX);
    }

    /// Returns whether `waiting` commands justify an entry while `proposed` others are in flight.
    pub(crate) fn is_enough(&self, waiting: usize, proposed: usize, now: Instant) -> bool {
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

    #[test]
    fn few_callers_wait_for_nobody() {
        run(async {
            let (mut linger, now) = (Linger::default(), runtime::now());
            assert!(linger.is_enough(1, 0, now));
            linger.answered(FEW - 1, now);
            assert!(linger.is_enough(1, 0, now));
            assert!(linger.is_enough(3, 3, now));
            assert!(!linger.is_enough(3, 4, now), "another entry beside one carries as much");
        });
    }

    #[test]
    fn small_entry_waits_a_moment_for_those_who_come_back() {
        run(async {
            let (mut linger, now) = (Linger::default(), runtime::now());
            linger.answered(16, now);
            assert!(!linger.is_enough(11, 0, now));
            assert!(linger.is_enough(12, 0, now), "most are back");
            assert!(linger.is_enough(1, 0, now + WAIT_MAX), "the others stay away");
            assert!(!linger.is_enough(12, 4, now + WAIT_MAX), "one small entry at a time");
            linger.answered(1_000, now);
            assert!(linger.is_enough(WELL_FILLED, 0, now), "as much as it costs");
            assert!(linger.is_enough(40, 40, now));
            assert!(!linger.is_enough(WELL_FILLED, 40, now));
        });
    }
}

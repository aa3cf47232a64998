//! Whether what waits is enough for an entry.
//!
//! An entry costs every replica as much as many commands do: the wake-ups of its threads, its
//! messages and its sync. Callers who were answered mostly ask again at once; when an entry goes
//! out with those who happen to be there, the others are always a little late for it, and with a
//! few callers a shard most of the cluster's time goes into small entries. So an entry that would
//! be small waits a moment for those who are about to come back (decision 0017). Promises: when
//! nothing is under way, what waits goes out within [`WAIT_MAX`]; at once when few take part, or an
//! entry is well filled.

use std::time::Duration;

use crate::runtime::Instant;

/// Commands that cost as much as their entry: it waits for no more.
const WELL_FILLED: usize = 24;
/// Commands beside which the cost of an entry is nothing: beyond them one that is under way is no
/// reason to wait, and what is done to an entry's commands still finds them near.
const AMPLE: usize = 1_000;
/// Fewer callers than this are not waited for: they would lose more than is saved.
const FEW: usize = 8;
/// How long an entry waits for others at most. The runtime's timers are as coarse as a millisecond.
const WAIT_MAX: Duration = Duration::from_millis(2);

/// Those who take part, as the last decided entry found them.
#[derive(Debug, Default)]
pub(crate) struct Linger {
    callers: usize,
    until: Option<Instant>,
}

impl Linger {
    /// Takes note that an entry was decided, when so many were answered, under way or waiting.
    pub(crate) fn answered(&mut self, callers: usize, now: Instant) {
        self.callers = callers;
        self.until = (callers >= FEW).then(|| now + WAIT_MAX);
    }

    /// Tells whether `waiting` commands make an entry while `flying` others are under way.
    pub(crate) fn is_enough(&self, waiting: usize, proposed: usize, now: Instant) -> bool {
        if waiting >= proposed.clamp(WELL_FILLED, AMPLE) {
            return true;
        }
        if self.callers < FEW {
            return waiting >= proposed;
        }
        // One in four may have had enough.
        let most = self.callers - self.callers / 4;
        proposed == 0 && (waiting >= most || self.remaining(now).is_zero())
    }

    /// Returns how long what waits is kept at most.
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

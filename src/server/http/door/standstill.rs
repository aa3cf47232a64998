//! The time in which a node catches up after it has stood still, as in a pause of its machine.
//!
//! The callers of a standstill of two seconds keep a thread behind for longer than the interval of
//! `overload.rs`. Their queue drains by itself, so no overload begins meanwhile. An HTTP thread
//! cannot tell a standstill from a long turn, so a task on another thread looks for it.

use std::time::Duration;

use crate::runtime::{Instant, time_between};

/// The shortest standstill. The callers of a shorter one are served within the usual interval.
const STANDSTILL_MIN: Duration = Duration::from_secs(1);
/// The time for catching up. It includes an election, and the retries of the callers who waited.
const CATCH_UP_TIME: Duration = Duration::from_secs(6);
/// The least time between two excused standstills. A node with more of them must shed.
const EXCUSE_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Standstills {
    running_at: Option<Instant>,
    /// The end of the last standstill that was excused.
    excused_at: Option<Instant>,
}

impl Standstills {
    /// Notes that the process runs. Call it several times a second.
    pub(super) fn note_running(&mut self, now: Instant) {
        let gap = self.running_at.replace(now).map(|before| time_between(before, now));
        let is_rare = self.excused_at.is_none_or(|at| time_between(at, now) >= EXCUSE_INTERVAL);
        if gap >= Some(STANDSTILL_MIN) && is_rare {
            self.excused_at = Some(now);
        }
    }

    pub(super) fn is_catching_up(&self, now: Instant) -> bool {
        self.excused_at.is_some_and(|at| time_between(at, now) < CATCH_UP_TIME)
    }
}

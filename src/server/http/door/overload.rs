//! The one function that decides whether a thread is overloaded.
//!
//! The rule is CoDel's: the *least* delay of an interval is above a target. A burst drains within
//! the interval, and only a queue that stands is an overload. No rate is configured.

use std::time::Duration;

use crate::runtime::{Instant, time_between};

/// The delay that a thread below its capacity exceeds only for a moment.
pub(super) const DELAY_TARGET: Duration = Duration::from_millis(100);
/// How long the delay must stay above the target. The callers who gather during a checkpoint or a
/// failover are served within it.
const INTERVAL: Duration = Duration::from_secs(1);
/// The most that one turn adds to the interval. A longer turn may be a stall of the machine.
const TURN_COUNTED_MAX: Duration = Duration::from_millis(250);
/// How long the delay must stay below the target to end an overload. The retries of a crowd come
/// in waves, and each would otherwise be logged.
const CALM_INTERVAL: Duration = Duration::from_secs(2);

/// The history of a thread's delay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum OverloadState {
    #[default]
    Calm,
    /// Every delay has been above the target for this long.
    Behind {
        lasted: Duration,
        measured_at: Instant,
    },
    Overloaded {
        last_above: Instant,
    },
}

impl OverloadState {
    /// Returns the state after a turn in which the oldest request had waited for `delay`.
    pub(super) fn after(self, delay: Duration, now: Instant) -> OverloadState {
        let is_above = delay > DELAY_TARGET;
        match self {
            OverloadState::Calm | OverloadState::Behind { .. } if !is_above => OverloadState::Calm,
            OverloadState::Calm => {
                OverloadState::Behind { lasted: Duration::ZERO, measured_at: now }
            }
            OverloadState::Behind { lasted, measured_at } => {
                let lasted = lasted + time_between(measured_at, now).min(TURN_COUNTED_MAX);
                if lasted < INTERVAL {
                    return OverloadState::Behind { lasted, measured_at: now };
                }
                OverloadState::Overloaded { last_above: now }
            }
            OverloadState::Overloaded { .. } if is_above => {
                OverloadState::Overloaded { last_above: now }
            }
            OverloadState::Overloaded { last_above } => {
                if time_between(last_above, now) < CALM_INTERVAL {
                    return self;
                }
                OverloadState::Calm
            }
        }
    }

    pub(super) fn is_overloaded(self) -> bool {
        matches!(self, OverloadState::Overloaded { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    /// Runs groups of turns: their count, and the length and the delay of each in ms. Returns
    /// whether the thread is overloaded after each group.
    fn after_turns<const N: usize>(groups: [(u32, u64, u64); N]) -> [bool; N] {
        let mut state = OverloadState::default();
        let mut now = runtime::now();
        groups.map(|(count, length_ms, delay_ms)| {
            for _ in 0..count {
                now += Duration::from_millis(length_ms);
                state = state.after(Duration::from_millis(delay_ms), now);
            }
            state.is_overloaded()
        })
    }

    #[test]
    fn only_a_queue_that_stands_for_a_second_is_an_overload() {
        run(async {
            assert_eq!(after_turns([(100, 10, 101), (1, 10, 101)]), [false, true]);
            assert_eq!(after_turns([(1_000, 10, 100)]), [false]);
            assert_eq!(after_turns([(90, 10, 900), (1, 10, 5), (90, 10, 900)]), [false; 3]);
        });
    }

    #[test]
    fn stall_of_the_machine_is_no_overload() {
        run(async {
            let turns = [(10, 10, 150), (1, 60_000, 60_000), (50, 10, 60_000), (1, 10, 0)];
            assert_eq!(after_turns(turns), [false; 4]);
        });
    }

    #[test]
    fn overload_ends_after_two_calm_seconds() {
        run(async {
            let turns = [(200, 10, 500), (150, 10, 0), (1, 10, 500), (199, 10, 0), (1, 10, 0)];
            assert_eq!(after_turns(turns), [true, true, true, true, false]);
        });
    }
}

//! Paces a read of many steps, so that its thread and its shard keep selling.
//!
//! Yielding is not enough: a thread that always has a runnable task polls its sockets only after
//! dozens of turns, and a sale passes it several times. The read therefore sleeps between steps.

use std::time::Duration;

use holdfast_client::api::DEADLINE_MS_DEFAULT;

use crate::runtime::{self, Instant};

/// The work between two rests: about one step through a few hundred records.
const STRETCH: Duration = Duration::from_micros(200);
/// The length of a rest: the shortest sleep of the runtime.
const REST: Duration = Duration::from_millis(1);
/// A read rests only in the first of this many parts of its time, so that it meets its deadline.
const PARTS_OF_TIME: u32 = 4;

/// The pace of one read.
#[derive(Debug)]
pub(crate) struct ReadPace {
    rests_until: Instant,
    step_began: Instant,
    worked: Duration,
    /// The value of `worked` at the last rest.
    rested_at: Duration,
}

impl ReadPace {
    /// Begins a read that must end by `deadline`.
    pub(crate) fn before(deadline: Instant) -> ReadPace {
        let now = runtime::now();
        ReadPace {
            rests_until: now + (deadline.max(now) - now) / PARTS_OF_TIME,
            step_began: now,
            worked: Duration::ZERO,
            rested_at: Duration::ZERO,
        }
    }

    /// Begins a read that several callers wait for.
    pub(crate) fn shared() -> ReadPace {
        ReadPace::before(runtime::now() + Duration::from_millis(DEADLINE_MS_DEFAULT))
    }

    /// Ends a step, and lets the thread serve the sale.
    pub(crate) async fn end_step(&mut self) {
        if self.is_rest_due(runtime::now()) {
            runtime::sleep(REST).await;
        } else {
            runtime::yield_now().await;
        }
        self.step_began = runtime::now();
    }

    /// Returns whether the read has used its share of the call's time, so that a page should end.
    pub(crate) fn has_used_its_share(&self) -> bool {
        runtime::now() >= self.rests_until
    }

    /// Returns the time of all steps, without the turns that they have left to other tasks.
    pub(crate) fn worked(&self) -> Duration {
        self.worked + (runtime::now() - self.step_began)
    }

    /// Counts the step that ends at `now`.
    fn is_rest_due(&mut self, now: Instant) -> bool {
        self.worked += now - self.step_began;
        let is_due = self.worked >= self.rested_at + STRETCH && now < self.rests_until;
        if is_due {
            self.rested_at = self.worked;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;

    #[test]
    fn read_rests_after_each_stretch_until_a_quarter_of_its_time_has_passed() {
        run(async {
            let mut pace = ReadPace::before(runtime::now() + Duration::from_secs(400));
            let began = pace.step_began;
            let rests = [0, 10, 20, 30, 110, 120].map(|second| {
                pace.step_began = began + Duration::from_secs(second);
                pace.is_rest_due(pace.step_began + STRETCH / 2)
            });
            assert_eq!(rests, [false, true, false, true, false, false]);
            assert_eq!(pace.worked, STRETCH * 3);
        });
    }
}

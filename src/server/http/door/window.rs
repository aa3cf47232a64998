//! Limits the placements that a thread has in progress, so that no queue forms behind it.
//!
//! The leader may be slower than the threads that forward to it. Their placements would then wait
//! in its sockets and tasks, in front of the confirms, and be granted after their callers have
//! left. So the window shrinks while most placements take too long, and the rest wait at the door.
//!
//! "Too long" is relative to a placement that has little company, because a slow disk or a distant
//! leader is no queue, and needs many placements in progress. A batch counts as the single
//! placements that cost as much.

use std::time::Duration;

use axum::http::StatusCode;

use crate::runtime::{Instant, time_between};

/// The smallest window. A placement that starts among fewer shows the time without a queue.
const WINDOW_MIN: u32 = 16;
/// A window of this size limits nothing.
const WINDOW_MAX: u32 = 1 << 20;
/// The range of the time above which a placement is slow. Within it, that time is twice the base.
const SLOW_MIN: Duration = Duration::from_millis(250);
const SLOW_MAX: Duration = Duration::from_millis(1_500);
/// A new sample has this part in the base time.
const BASE_SMOOTHING: u32 = 8;

#[derive(Debug)]
pub(super) struct Window {
    size: u32,
    in_progress: u32,
    /// The time of a grant without a queue.
    base: Option<Duration>,
    /// A round counts only placements that started in it, and so shows the effect of its size.
    round: u64,
    ended: u32,
    slow: u32,
    /// The placements that would not be slow even if they took half as long again.
    quick: u32,
}

/// A placement in progress.
#[derive(Debug, Clone, Copy)]
pub(super) struct Started {
    at: Instant,
    size: u32,
    round: u64,
    had_little_company: bool,
}

impl Default for Window {
    fn default() -> Window {
        Window {
            size: WINDOW_MAX,
            in_progress: 0,
            base: None,
            round: 0,
            ended: 0,
            slow: 0,
            quick: 0,
        }
    }
}

impl Window {
    pub(super) fn has_room(&self) -> bool {
        self.in_progress < self.size
    }

    pub(super) fn start(&mut self, size: u32, now: Instant) -> Started {
        let had_little_company = self.in_progress < WINDOW_MIN;
        self.in_progress += size;
        Started { at: now, size, round: self.round, had_little_company }
    }

    /// Ends a placement with the status of its response, if it had one.
    pub(super) fn end(&mut self, started: Started, status: Option<StatusCode>, now: Instant) {
        // A refusal may come from memory, and says nothing about the time of a commit.
        let is_grant = status.is_some_and(|status| status.is_success());
        // A placement can wait for a paused shard. That must not hold back those of other shards.
        let is_decided = status.is_some_and(|status| !status.is_server_error());
        let took = time_between(started.at, now);
        if is_grant && (started.had_little_company || Some(took) < self.base) {
            let base = self.base.unwrap_or(took);
            self.base = Some((base * (BASE_SMOOTHING - 1) + took) / BASE_SMOOTHING);
        }
        if is_decided && started.round == self.round {
            let slow_from = (2 * self.base.unwrap_or_default()).clamp(SLOW_MIN, SLOW_MAX);
            self.ended += started.size;
            self.slow += started.size * u32::from(took > slow_from);
            self.quick += started.size * u32::from(took * 3 < slow_from * 2);
            if self.ended >= WINDOW_MIN {
                self.resize();
            }
        }
        self.in_progress -= started.size;
    }

    fn resize(&mut self) {
        if self.slow * 2 > self.ended {
            let used = self.size.min(self.in_progress);
            self.size = WINDOW_MIN.max(used - used / 4);
        } else if self.quick == self.ended {
            self.size = WINDOW_MAX.min(self.size + self.size / 2);
        } else {
            self.size = WINDOW_MAX.min(self.size + self.size / 8);
        }
        self.round += 1;
        self.ended = 0;
        self.slow = 0;
        self.quick = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    const GRANTED: StatusCode = StatusCode::CREATED;

    /// Lets 2,000 callers fill the window again and again. `took_ms` gives the time of a placement
    /// for a number in progress. Returns that number in the last of `rounds`.
    fn settle(
        window: &mut Window,
        rounds: u32,
        status: StatusCode,
        took_ms: fn(u64) -> u64,
    ) -> u64 {
        let now = runtime::now();
        let mut in_progress = 0;
        for _ in 0..rounds {
            let starts = (0..2_000).map_while(|_| window.has_room().then(|| window.start(1, now)));
            let started = Vec::from_iter(starts);
            in_progress = started.len() as u64;
            for one in started {
                // A real window stays full, so no placement starts in an empty one.
                let one = Started { had_little_company: in_progress <= WINDOW_MIN.into(), ..one };
                window.end(one, Some(status), now + Duration::from_millis(took_ms(in_progress)));
            }
        }
        in_progress
    }

    #[test]
    fn placements_that_wait_for_a_paused_shard_leave_the_window_open() {
        run(async {
            let unknown = StatusCode::GATEWAY_TIMEOUT;
            assert_eq!(settle(&mut Window::default(), 40, unknown, |_| 2_000), 2_000);
        });
    }

    #[test]
    fn window_shrinks_to_what_a_slow_leader_serves_in_time_and_opens_again() {
        run(async {
            let mut window = Window::default();
            for rounds in [30, 1, 1, 1] {
                let in_progress = settle(&mut window, rounds, GRANTED, |company| 2 * company);
                assert!((80..=160).contains(&in_progress), "{in_progress}");
            }
            assert_eq!(settle(&mut window, 10, GRANTED, |_| 5), 2_000);
        });
    }

    #[test]
    fn one_slow_batch_closes_the_window_like_its_single_placements() {
        run(async {
            let mut window = Window::default();
            let now = runtime::now();
            let quick = window.start(1, now);
            window.end(quick, Some(GRANTED), now);
            let [first, _second, _third] = [(); 3].map(|()| window.start(60, now));
            window.end(first, Some(GRANTED), now + SLOW_MAX);
            assert!(window.has_room());
            window.start(60, now);
            assert!(!window.has_room());
        });
    }

    #[test]
    fn slow_disk_is_no_queue() {
        run(async {
            let mut window = Window::default();
            assert_eq!(settle(&mut window, 40, GRANTED, |_| 600), 2_000);
        });
    }
}

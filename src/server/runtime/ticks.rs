//! A common grid of moments for periodic tasks.
//!
//! Waking a thread costs far more than most polls. Tasks that sleep for equal times drift apart,
//! and each then wakes the thread alone. On the grid, they share one wake-up.

use std::time::Duration;

use super::Instant;

/// The poll interval of a task without work. Longer intervals should be multiples of it.
pub(crate) const IDLE_TICK: Duration = Duration::from_millis(50);
/// The poll interval of a task that is woken for its work.
pub(crate) const REST_TICK: Duration = Duration::from_secs(1);

/// Sleeps until the next multiple of `interval` on the grid, which is at most `interval` away.
pub(crate) async fn tick(interval: Duration) {
    super::sleep_until(next_tick(super::now(), interval)).await;
}

/// Keeps a timer for the idle tick after the present one, as long as `lasts` says.
///
/// tokio makes a system call for each new timer that is earlier than all which it knew when the
/// thread woke. Without this task, that is the next timer of every task that a tick has woken.
pub(crate) async fn keep_next_tick(lasts: impl Fn() -> bool) {
    let lasts = &lasts;
    let every_other = |offset: Duration| async move {
        while lasts() {
            super::sleep_until(next_tick(super::now() + offset, 2 * IDLE_TICK) - offset).await;
        }
    };
    futures_util::future::join(every_other(Duration::ZERO), every_other(IDLE_TICK)).await;
}

/// Returns the first multiple of `interval` after `now`.
pub(crate) fn next_tick(now: Instant, interval: Duration) -> Instant {
    let past_ns = since_origin(now).as_nanos() % interval.as_nanos();
    now + (interval - Duration::from_nanos(past_ns as u64))
}

#[cfg(not(feature = "sim"))]
fn since_origin(now: Instant) -> Duration {
    static ORIGIN: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
    now - now.min(*ORIGIN.get_or_init(|| now))
}

/// Like real nodes, simulated ones have different grids.
#[cfg(feature = "sim")]
fn since_origin(now: Instant) -> Duration {
    let node = super::life::Life::present().map_or(0, |life| life.node());
    now.elapsed_since_start() + Duration::from_millis(node % 1_000 * 137)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    #[test]
    fn tasks_that_begin_apart_wake_together() {
        run(async {
            let (second, moment) = (Duration::from_secs(1), Duration::from_micros(7));
            next_tick(runtime::now(), second);
            let begin = next_tick(runtime::now(), second);
            for now in [begin, begin + moment, begin + (IDLE_TICK - moment)] {
                assert_eq!(next_tick(now, IDLE_TICK), begin + IDLE_TICK);
                assert_eq!(next_tick(now, second), begin + second);
            }
        });
    }
}

//! Tasks and timers: the runtime that a node shares with the client, and the parts that only a node
//! needs.

use std::time::Duration;

pub use holdfast_client::runtime::*;

pub(crate) use self::stopwatch::Stopwatch;
pub(crate) use self::ticks::{IDLE_TICK, REST_TICK, keep_next_tick, next_tick, tick};

mod stopwatch;
pub(crate) mod suspend;
mod ticks;
pub(crate) mod vital;

/// Returns the time from `start` to `end`, or zero if `end` is earlier.
pub fn time_between(start: Instant, end: Instant) -> Duration {
    if end > start { end - start } else { Duration::ZERO }
}

/// Runs blocking work on a thread of its own, or inline in the simulator. The thread is detached:
/// tokio's pool would make the process wait for a hung disk at its exit. Fails if the thread cannot
/// start, or panics.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<T> {
    if cfg!(feature = "sim") {
        return Ok(work());
    }
    let (done, result) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name("blocking-io".into()).spawn(move || done.send(work()).ok())?;
    result.await.map_err(|_| std::io::Error::other("the thread for blocking I/O panicked"))
}

#[cfg(feature = "sim")]
thread_local! {
    /// The processing time of one command, in ns of virtual time.
    static COMMAND_COST_NS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Sets the virtual time that a shard's writer spends on each command in this thread's simulation.
/// The default is zero; throughput measurements need a cost.
#[cfg(feature = "sim")]
pub fn cost_of_a_command(cost: Duration) {
    COMMAND_COST_NS.set(u64::try_from(cost.as_nanos()).unwrap_or(u64::MAX));
}

/// Simulates the processing time of `commands`, as set by `cost_of_a_command`. Does nothing in a
/// real build.
pub async fn work(commands: usize) {
    #[cfg(feature = "sim")]
    {
        let cost = COMMAND_COST_NS.get().saturating_mul(commands as u64);
        if cost > 0 {
            sleep(Duration::from_nanos(cost)).await;
        }
    }
    #[cfg(not(feature = "sim"))]
    let _ = commands;
}

//! Tells the time that a thread computes from the time that it waits or stands still.

use std::time::Duration;

use super::Instant;

/// Measures from its start, on a task that stays on one thread.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stopwatch {
    started: Instant,
    computed_before: Duration,
}

/// The time since a [`Stopwatch`] started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StopwatchReading {
    pub(crate) elapsed: Duration,
    /// The part in which the thread had a processor.
    pub(crate) computed: Duration,
}

impl Stopwatch {
    pub(crate) fn start() -> Stopwatch {
        Stopwatch { started: super::now(), computed_before: thread_time() }
    }

    pub(crate) fn read(&self) -> StopwatchReading {
        let computed = thread_time().saturating_sub(self.computed_before);
        StopwatchReading { elapsed: super::now() - self.started, computed }
    }
}

impl StopwatchReading {
    /// Returns the time that the thread's own load does not explain.
    pub(crate) fn waited(&self) -> Duration {
        self.elapsed.saturating_sub(self.computed)
    }
}

/// Returns the processor time of this thread. In the simulator, computing takes none.
fn thread_time() -> Duration {
    if cfg!(feature = "sim") {
        return Duration::ZERO;
    }
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::try_from(time).unwrap_or_default()
}

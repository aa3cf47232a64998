//! Starvation: measures whether the machine withholds processor or disk from the run.
//!
//! A thread that no fault targets does a fixed amount of work and records how long it had to wait.
//! The checkers use these samples for time limits only, never for a safety property.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, TryRecvError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::history::{Action, History, MS, Process, Value, millis};
use crate::recorder::Recorder;

/// A sample sleeps and computes this many times, then syncs one block. It takes about a second.
const TICKS: u32 = 5;
const SLEEP: Duration = Duration::from_millis(200);
/// Processor time per tick. Sleeping alone shows little, because schedulers favour sleepers.
const WORK: Duration = Duration::from_millis(4);
/// A starved sample's wait for a processor: ten times its work, and one election timeout.
const STARVED_CPU_WAIT_MS: u64 = 200;
/// A starved sample's sync: the nodes' `log.hung_ms`, at which they give up leadership.
const STARVED_SYNC_MS: u64 = 500;

/// The sampling thread. It also stops when this is dropped.
#[derive(Debug)]
pub(crate) struct Monitor {
    running: mpsc::Sender<()>,
    thread: JoinHandle<std::io::Result<()>>,
}

impl Monitor {
    /// Starts sampling. `scratch` is the directory that holds the nodes' disks.
    pub(crate) fn start(scratch: &Path, recorder: Arc<Recorder>) -> Monitor {
        let path = scratch.join("sync-probe");
        let (running, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let file = File::create(path)?;
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                recorder.record_info(Process::observer(), Action::Machine, sample(&file)?);
            }
            Ok(())
        });
        Monitor { running, thread }
    }

    /// Blocks until the current sample is recorded.
    ///
    /// # Errors
    ///
    /// Fails if the probe file could not be written.
    pub(crate) fn stop(self) -> Result<(), String> {
        drop(self.running);
        let result = self.thread.join().expect("sampling does not panic");
        result.map_err(|error| format!("cannot measure this machine's disk: {error}"))
    }
}

fn sample(file: &File) -> std::io::Result<Value> {
    let cpu_time =
        || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("not negative");
    let began = Instant::now();
    for _ in 0..TICKS {
        std::thread::sleep(SLEEP);
        let until = cpu_time() + WORK;
        while cpu_time() < until {
            std::hint::spin_loop();
        }
    }
    let computed = began.elapsed();
    file.write_all_at(&[1; 4_096], 0)?;
    file.sync_all()?;
    let span = began.elapsed();
    Ok(Value {
        span_ms: Some(millis(span)),
        cpu_wait_ms: Some(millis(computed.saturating_sub((SLEEP + WORK) * TICKS))),
        sync_ms: Some(millis(span - computed)),
        ..Value::default()
    })
}

/// The starved intervals of a history, in ns.
#[derive(Debug, Default)]
pub(crate) struct Starvation(pub(crate) Vec<Range<u64>>);

impl Starvation {
    pub(crate) fn of(history: &History) -> Starvation {
        let mut intervals = Vec::new();
        for event in history.seen(Action::Machine) {
            let Value { span_ms, cpu_wait_ms, sync_ms, .. } = event.value;
            if cpu_wait_ms >= Some(STARVED_CPU_WAIT_MS) || sync_ms >= Some(STARVED_SYNC_MS) {
                intervals.push(window(event.time, span_ms.unwrap_or(0)));
            }
        }
        Starvation(intervals)
    }

    /// Returns the starved ms of the whole run.
    pub(crate) fn total_ms(&self) -> u64 {
        self.ms_before(u64::MAX, u64::MAX)
    }

    /// Returns how many of the `window_ms` before `time` were starved.
    pub(crate) fn ms_before(&self, time: u64, window_ms: u64) -> u64 {
        let Range { start, end } = window(time, window_ms);
        let overlap = |span: &Range<u64>| span.end.min(end).saturating_sub(span.start.max(start));
        self.0.iter().map(overlap).sum::<u64>() / MS
    }

    /// Returns whether at least half of the `window_ms` before `time` were starved.
    pub(crate) fn took_half_of(&self, time: u64, window_ms: u64) -> bool {
        self.ms_before(time, window_ms) >= window_ms / 2
    }

    /// Returns whether a wait that ended at `time` meets its limit once starved time is deducted.
    pub(crate) fn explains(&self, time: u64, waited_ms: u64, limit_ms: u64) -> bool {
        waited_ms.saturating_sub(self.ms_before(time, waited_ms)) <= limit_ms
    }
}

fn window(end: u64, ms: u64) -> Range<u64> {
    end.saturating_sub(ms.saturating_mul(MS))..end
}

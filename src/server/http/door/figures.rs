//! The doors of all threads as an operator sees them: in the log, the metrics and the alerts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::standstill::Standstills;
use crate::runtime::{self, Instant, time_between};
use crate::shard::millis;

/// The figures of a node's doors.
#[derive(Debug, Default)]
pub(crate) struct DoorFigures {
    threads: Mutex<Vec<Arc<ThreadGauges>>>,
    shed: AtomicU64,
    overloads: AtomicU64,
    /// Present while any thread is overloaded.
    overload: Mutex<Option<Overload>>,
    standstills: Mutex<Standstills>,
}

// Keeps the public `Connections` unwind-safe. No update here can be left half done.
impl std::panic::RefUnwindSafe for DoorFigures {}

#[derive(Debug, Default)]
struct ThreadGauges {
    delay_ms: AtomicU64,
    is_overloaded: AtomicBool,
}

#[derive(Debug, Clone, Copy)]
struct Overload {
    began: Instant,
    shed_before: u64,
}

/// The figures at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DoorReport {
    /// The longest delay among the threads.
    pub(crate) delay: Duration,
    /// The requests, and operations of batches, that were shed since the start.
    pub(crate) shed: u64,
    /// The overloads that have begun since the start.
    pub(crate) overloads: u64,
    pub(crate) overload: Option<OverloadReport>,
}

/// An overload that lasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OverloadReport {
    pub(crate) lasted: Duration,
    pub(crate) shed: u64,
}

impl DoorFigures {
    pub(super) fn add_thread(self: &Arc<Self>) -> ThreadFigures {
        let gauges = Arc::new(ThreadGauges::default());
        self.threads.lock().push(Arc::clone(&gauges));
        ThreadFigures { node: Arc::clone(self), gauges }
    }

    /// Notes that the process runs. A gap between two calls is a standstill.
    pub(crate) fn note_running(&self, now: Instant) {
        self.standstills.lock().note_running(now);
    }

    /// Returns whether any thread is overloaded.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.overload.lock().is_some()
    }

    pub(crate) fn report(&self) -> DoorReport {
        let overload = *self.overload.lock();
        let delay_ms = self.threads.lock().iter().map(|it| it.delay_ms.load(Relaxed)).max();
        DoorReport {
            delay: Duration::from_millis(delay_ms.unwrap_or(0)),
            shed: self.shed.load(Relaxed),
            overloads: self.overloads.load(Relaxed),
            overload: overload.map(|overload| self.report_of(overload)),
        }
    }

    fn report_of(&self, overload: Overload) -> OverloadReport {
        OverloadReport {
            lasted: time_between(overload.began, runtime::now()),
            shed: self.shed.load(Relaxed).saturating_sub(overload.shed_before),
        }
    }

    /// Logs the start of an overload at the first thread, and its end at the last.
    fn review(&self, delay: Duration) {
        let mut overload = self.overload.lock();
        let is_overloaded = self.threads.lock().iter().any(|it| it.is_overloaded.load(Relaxed));
        if is_overloaded && overload.is_none() {
            *overload =
                Some(Overload { began: runtime::now(), shed_before: self.shed.load(Relaxed) });
            self.overloads.fetch_add(1, Relaxed);
            crate::warn!(
                delay_ms = millis(delay),
                "the node is overloaded: new orders and costly reads wait, and get 503 if they \
                 wait too long; confirms go first"
            );
        } else if !is_overloaded && let Some(ended) = overload.take() {
            let OverloadReport { lasted, shed } = self.report_of(ended);
            // At the level of its start, so that no log shows only that.
            crate::warn!(lasted_ms = millis(lasted), shed, "the overload has ended");
        }
    }
}

/// One thread's part of the figures.
pub(super) struct ThreadFigures {
    node: Arc<DoorFigures>,
    gauges: Arc<ThreadGauges>,
}

impl ThreadFigures {
    pub(super) fn note_turn(&self, delay: Duration, is_overloaded: bool) {
        self.gauges.delay_ms.store(millis(delay), Relaxed);
        if self.gauges.is_overloaded.swap(is_overloaded, Relaxed) != is_overloaded {
            self.node.review(delay);
        }
    }

    /// Returns whether the node has just stood still.
    pub(super) fn is_catching_up(&self, now: Instant) -> bool {
        self.node.standstills.lock().is_catching_up(now)
    }

    pub(super) fn count_shed(&self, requests: u64) {
        self.node.shed.fetch_add(requests, Relaxed);
    }
}

impl Drop for ThreadFigures {
    fn drop(&mut self) {
        self.node.threads.lock().retain(|other| !Arc::ptr_eq(other, &self.gauges));
    }
}

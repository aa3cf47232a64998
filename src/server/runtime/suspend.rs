//! Time during which the machine was suspended.
//!
//! The monotonic clock stops in a suspension and `CLOCK_BOOTTIME` does not, so growth of their
//! difference reveals one. Leases and ledger time measure with [`now`] and [`elapsed`], which count
//! that time. Timeouts keep the monotonic clock: a suspended disk has not hung.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;

use super::{Instant, time_between};

/// Growth below this many ns may be measurement noise. It counts once it accumulates.
const NOISE_NS: i64 = 1_000_000;
/// The most suspensions on record.
const HISTORY_MAX: usize = 1_024;
/// Readings at the start. The best one counts, as the thread may be preempted during any one.
const CALIBRATIONS: usize = 8;

/// Returns the monotonic time, having recorded every suspension before it.
pub(crate) fn now() -> Instant {
    with_history(Suspensions::now).unwrap_or_else(super::now)
}

/// Returns the time between two moments, suspensions included; zero if `to` is not the later one.
///
/// `to` must come from [`now`]. If `from` does not, a suspension just before it may count too: that
/// is safe for the age of a lease, but not for ledger time.
pub(crate) fn elapsed(from: Instant, to: Instant) -> Duration {
    if to <= from {
        return Duration::ZERO;
    }
    to - from + with_history(|history| history.between(from, to)).unwrap_or_default()
}

/// Returns whether the machine was suspended between two moments. `to` must come from [`now`].
pub(crate) fn spans(from: Instant, to: Instant) -> bool {
    with_history(|history| !history.between(from, to).is_zero()).unwrap_or_default()
}

/// Returns how long the machine has been suspended since `from`.
pub(crate) fn since(from: Instant) -> Duration {
    with_history(|history| history.between(from, history.now())).unwrap_or_default()
}

/// Returns the age at `now` of a reading from `from`. Unlike [`elapsed`], it takes any `now`, and
/// counts every suspension up to the present.
pub(crate) fn age(from: Instant, now: Instant) -> Duration {
    time_between(from, now) + since(from)
}

/// The suspensions that this process has seen.
struct Suspensions {
    origin: Instant,
    /// The boot clock at `origin`, in ns.
    origin_boot_ns: i64,
    /// The sum of all recorded suspensions, in ns.
    total_ns: AtomicI64,
    /// When each suspension was detected, and its length; oldest first.
    detected: RwLock<VecDeque<(Instant, Duration)>>,
}

impl Suspensions {
    fn new() -> Suspensions {
        let origin = super::now();
        let readings = (0..CALIBRATIONS).map(|_| boot_ns() - nanos(super::now() - origin));
        let origin_boot_ns = readings.max().unwrap_or_default();
        Suspensions { origin, origin_boot_ns, total_ns: 0.into(), detected: RwLock::default() }
    }

    fn now(&self) -> Instant {
        loop {
            // Read in this order, preemption overstates the gap, so no suspension is missed.
            let recorded = self.total_ns.load(Ordering::Acquire);
            let now = super::now();
            if self.gap_ns(boot_ns(), now) - recorded <= NOISE_NS {
                return now;
            }
            self.record();
        }
    }

    #[cold]
    fn record(&self) {
        let mut detected = self.detected.write();
        // Read in this order, preemption understates the gap, so no suspension is invented.
        let boot = boot_ns();
        let now = super::now();
        let growth = self.gap_ns(boot, now) - self.total_ns.load(Ordering::Acquire);
        if growth <= NOISE_NS / 2 {
            return;
        }
        if detected.len() == HISTORY_MAX {
            detected.pop_front();
        }
        let length = Duration::from_nanos(growth.unsigned_abs());
        detected.push_back((now, length));
        self.total_ns.fetch_add(growth, Ordering::Release);
        drop(detected);
        crate::warn!(?length, "this machine was suspended; the time counts for holds and leases");
    }

    fn gap_ns(&self, boot_ns: i64, now: Instant) -> i64 {
        boot_ns - self.origin_boot_ns - nanos(now - self.origin)
    }

    fn between(&self, from: Instant, to: Instant) -> Duration {
        if self.total_ns.load(Ordering::Acquire) == 0 {
            return Duration::ZERO;
        }
        let detected = self.detected.read();
        let later = detected.iter().rev().take_while(|(at, _)| *at > from);
        later.filter(|(at, _)| *at <= to).map(|(_, length)| *length).sum()
    }
}

/// Reads the history; `None` in virtual time and on systems without a boot clock.
fn with_history<T>(read: impl FnOnce(&Suspensions) -> T) -> Option<T> {
    if cfg!(any(feature = "sim", not(target_os = "linux"))) {
        return None;
    }
    #[cfg(not(test))]
    {
        use std::sync::LazyLock;
        static HISTORY: LazyLock<Suspensions> = LazyLock::new(Suspensions::new);
        Some(read(&HISTORY))
    }
    #[cfg(test)]
    Some(tests::HISTORY.with(read))
}

fn boot_ns() -> i64 {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    let time = Duration::try_from(rustix::time::clock_gettime(clock)).unwrap_or_default();
    #[cfg(test)]
    let time = time + tests::PRETENDED.get();
    nanos(time)
}

fn nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::cell::Cell;

    use super::*;

    // One machine for each test thread.
    thread_local! {
        pub(super) static HISTORY: Suspensions = Suspensions::new();
        pub(super) static PRETENDED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    }

    /// Moves this thread's boot clock forward by an hour and a second, as a suspension would.
    pub(crate) fn suspend_for_an_hour() {
        now();
        PRETENDED.set(PRETENDED.get() + Duration::from_secs(3_601));
    }

    #[test]
    fn suspension_counts_once_and_only_for_intervals_that_span_it() {
        let hours = |time: Duration| time.as_secs() / 3_600;
        let first = now();
        suspend_for_an_hour();
        let second = now();
        suspend_for_an_hour();
        assert_eq!(hours(since(second)), 1);
        let third = now();
        assert_eq!(hours(elapsed(first, second)), 1);
        assert_eq!(hours(elapsed(first, third)), 2);
        assert_eq!(hours(elapsed(third, now())), 0);
        assert_eq!(elapsed(third, first), Duration::ZERO);
    }
}

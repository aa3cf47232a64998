//! Tracks the activity of one connection and decides when it has timed out.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::framing::Framing;
use crate::http::Limits;
use crate::runtime::{self, Instant};

/// An extension of a streamed response: how long its reader may take nothing, if that is longer
/// than the server's limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriteTimeout(pub(crate) Duration);

/// The recent activity of a connection.
#[derive(Debug)]
pub(super) struct Activity {
    opened_at: Instant,
    in_flight: AtomicU32,
    requests: AtomicU64,
    /// This time and the next two are in ms since `opened_at`; 0 means unset.
    head_since: AtomicU64,
    idle_since: AtomicU64,
    write_blocked_since: AtomicU64,
    /// Set by a stream, which is the last response of its connection.
    write_timeout: OnceLock<Duration>,
    framing: parking_lot::Mutex<Framing>,
    /// Tells the connection to close, so that a new one has room.
    pub(super) eviction: Notify,
}

impl Activity {
    pub(super) fn new() -> Activity {
        Activity {
            opened_at: runtime::now(),
            in_flight: AtomicU32::new(0),
            requests: AtomicU64::new(0),
            head_since: AtomicU64::new(0),
            idle_since: AtomicU64::new(0),
            write_blocked_since: AtomicU64::new(0),
            write_timeout: OnceLock::new(),
            framing: parking_lot::Mutex::default(),
            eviction: Notify::new(),
        }
    }

    fn now(&self) -> u64 {
        let ms = (runtime::now() - self.opened_at).as_millis();
        u64::try_from(ms).unwrap_or(u64::MAX).max(1)
    }

    pub(super) fn read(&self, bytes: &[u8]) {
        if self.in_flight.load(Ordering::Relaxed) == 0
            && self.head_since.load(Ordering::Relaxed) == 0
        {
            self.head_since.store(self.now(), Ordering::Relaxed);
        }
        self.framing.lock().read(bytes);
    }

    /// Records the start of a request. Returns whether its length is ambiguous.
    pub(super) fn begin(&self, chunked: bool) -> bool {
        self.in_flight.store(1, Ordering::Relaxed);
        self.head_since.store(0, Ordering::Relaxed);
        let request = self.requests.fetch_add(1, Ordering::Relaxed);
        chunked && self.framing.lock().is_ambiguous(request)
    }

    pub(super) fn end(&self) {
        self.in_flight.store(0, Ordering::Relaxed);
        self.idle_since.store(self.now(), Ordering::Relaxed);
    }

    pub(super) fn extend_write_timeout(&self, WriteTimeout(timeout): WriteTimeout) {
        self.write_timeout.set(timeout).ok();
    }

    pub(super) fn wrote(&self, blocked: bool) {
        if !blocked {
            self.write_blocked_since.store(0, Ordering::Relaxed);
        } else if self.write_blocked_since.load(Ordering::Relaxed) == 0 {
            self.write_blocked_since.store(self.now(), Ordering::Relaxed);
        }
    }

    /// Returns whether no request is in progress and no write is blocked.
    pub(super) fn is_quiet(&self) -> bool {
        self.in_flight.load(Ordering::Relaxed) == 0
            && self.write_blocked_since.load(Ordering::Relaxed) == 0
    }

    pub(super) fn opened_at(&self) -> Instant {
        self.opened_at
    }

    /// Returns the end of the last request, or the opening. `None` unless the connection is quiet.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        let since = Duration::from_millis(self.idle_since.load(Ordering::Relaxed));
        self.is_quiet().then(|| self.opened_at + since)
    }

    /// Returns the time until the next check, or the reason to close the connection.
    pub(super) fn check_timeouts(&self, limits: &Limits) -> Result<Duration, &'static str> {
        let now = self.now();
        let age = |since: u64| Duration::from_millis(now.saturating_sub(since));
        let blocked = self.write_blocked_since.load(Ordering::Relaxed);
        let extended = self.write_timeout.get().copied().unwrap_or_default();
        if blocked > 0 && age(blocked) >= limits.write_timeout.max(extended) {
            return Err("the response write timed out");
        }
        let check_interval = check_interval(limits);
        if self.in_flight.load(Ordering::Relaxed) > 0 {
            return Ok(check_interval);
        }
        let head = self.head_since.load(Ordering::Relaxed);
        let (since, limit, why) = if head > 0 {
            (head, limits.header_timeout, "the request head timed out")
        } else if self.requests.load(Ordering::Relaxed) == 0 {
            (0, limits.header_timeout, "the client is silent")
        } else {
            let idle = self.idle_since.load(Ordering::Relaxed);
            (idle, limits.idle_timeout, "the connection is idle")
        };
        match limit.checked_sub(age(since)) {
            Some(left) if !left.is_zero() => Ok(left.min(check_interval)),
            Some(_) | None => Err(why),
        }
    }
}

/// Returns the longest time between two timeout checks.
pub(super) fn check_interval(limits: &Limits) -> Duration {
    limits.header_timeout.min(limits.write_timeout).max(Duration::from_millis(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_may_extend_the_write_timeout_of_its_connection() {
        let limits = Limits { write_timeout: Duration::ZERO, ..Limits::default() };
        crate::raft::fixtures::run(async {
            let activity = Activity::new();
            activity.begin(false);
            activity.wrote(true);
            assert_eq!(activity.check_timeouts(&limits), Err("the response write timed out"));
            activity.extend_write_timeout(WriteTimeout(Duration::from_secs(3_600)));
            assert!(activity.check_timeouts(&limits).is_ok());
        });
    }
}

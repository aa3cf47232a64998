//! A node's only reader of wall time.
//!
//! A node reads the [`WallClock`] that it was given, so tests and the simulator can skew it.
//! `shard` derives ledger time from this clock; the ledger never reads it.

#![expect(clippy::disallowed_methods, reason = "traces use the machine's wall clock")]

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use holdfast_ledger::UnixMs;

/// The system's wall clock, with an optional offset for tests.
#[derive(Clone, Debug, Default)]
pub struct WallClock {
    /// Added to the system clock, or to virtual time in the simulator.
    offset_ms: Option<Arc<AtomicI64>>,
}

impl WallClock {
    /// Returns the machine's wall clock.
    pub fn system() -> WallClock {
        WallClock::default()
    }

    /// Returns a clock that shows the machine's time plus `offset_ms` milliseconds, which the
    /// caller may change while it runs.
    pub fn with_offset(offset_ms: Arc<AtomicI64>) -> WallClock {
        WallClock { offset_ms: Some(offset_ms) }
    }

    /// Returns milliseconds since 1970, UTC; zero for a clock set before 1970.
    pub fn now(&self) -> UnixMs {
        let offset_ms = self.offset_ms.as_ref().map_or(0, |offset| offset.load(Ordering::Relaxed));
        UnixMs(holdfast_client::clock::unix_ms().saturating_add_signed(offset_ms))
    }
}

/// Returns the machine's Unix time in ns, for traces.
pub(crate) fn unix_ns() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
}

//! Reads wall time, which is virtual in the simulator.

/// Returns Unix time in ms; zero for a clock set before 1970.
#[cfg(not(feature = "sim"))]
#[expect(clippy::disallowed_methods, reason = "all other code takes wall time from here")]
#[inline]
pub fn unix_ms() -> u64 {
    use std::time::{SystemTime, UNIX_EPOCH};
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns virtual Unix time in ms.
#[cfg(feature = "sim")]
pub fn unix_ms() -> u64 {
    /// 2026-01-01T00:00:00Z, the day on which every simulated run begins.
    const SIM_EPOCH_MS: u64 = 1_767_225_600_000;
    SIM_EPOCH_MS + crate::runtime::since_start_ms()
}

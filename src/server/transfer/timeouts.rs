//! The timeouts of transfers.
//!
//! Each covers some round trips between nodes. An operator raises `stock.wait_ms_max` to suit the
//! distance, and the timeouts grow in proportion. None falls below its value at the default wait.

use std::time::Duration;

use super::waiters::TransferLimits;

/// The least time for a reply to reach its caller.
const REPLY_MARGIN_MIN: Duration = Duration::from_millis(30);

impl TransferLimits {
    /// Returns the timeout for one round of pulls. Reading the levels may take half of it.
    pub(super) fn pull_timeout(&self) -> Duration {
        (self.wait_max / 5).saturating_mul(4).max(Duration::from_millis(200))
    }

    /// Returns the timeout for one step of background work, and for the sold-out check after an
    /// unsuccessful wait.
    pub(super) fn step_timeout(&self) -> Duration {
        self.wait_max.saturating_mul(2).max(Duration::from_millis(500))
    }

    /// Returns how long before its deadline a request stops waiting, so that the reply arrives in
    /// time. The margin grows to at most a quarter of the time `left`, or a short deadline would
    /// leave no time to wait.
    pub(super) fn reply_margin(&self, left: Duration) -> Duration {
        (self.wait_max / 25 * 3).min(left / 4).max(REPLY_MARGIN_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_grow_with_the_wait_and_never_fall_below_the_defaults() {
        let ms = Duration::from_millis;
        for (wait, left, expected) in [
            (0, 2_000, [200, 500, 30]),
            (250, 2_000, [200, 500, 30]),
            (250, 40, [200, 500, 30]),
            (1_500, 2_000, [1_200, 3_000, 180]),
            (10_000, 1_000, [8_000, 20_000, 250]),
        ] {
            let limits = TransferLimits { wait_max: ms(wait), ..TransferLimits::for_tests() };
            let found =
                [limits.pull_timeout(), limits.step_timeout(), limits.reply_margin(ms(left))];
            assert_eq!(found, expected.map(ms), "a wait of {wait} ms with {left} ms left");
        }
    }
}

//! The least pause that a failing cluster gets before a retry, whatever the backoff.

use std::time::Duration;

use super::Client;
use super::request::ClientRequest;

/// The least pause after a silence, as a multiple of `backoff_first`: by default 50 ms.
const SILENT_FACTOR: u32 = 5;
/// The least pause without a token, as a multiple of `backoff_max`. By default that is the
/// `Retry-After` of an overloaded node: 1 s.
const SLOWED_FACTOR: u32 = 2;

/// The reason for a retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setback {
    /// No answer came: the dial failed, the connection broke, or the time ran out.
    Silence,
    /// A paused item is no overload, and its retries must not use up the tokens of other items.
    PausedItem,
    /// Any other answer that has not decided the call.
    Answer,
}

impl Client {
    /// Charges a retry to the budget, and returns its least pause. The pause leaves half of the
    /// time that is `left`, so that a slowed call still tries shortly before its end.
    pub(super) fn relief(
        &self,
        request: &ClientRequest,
        setback: Setback,
        left: Duration,
    ) -> Duration {
        let config = &self.shared.config;
        let is_free = request.is_settling() || setback == Setback::PausedItem;
        let rng = &self.shared.rng;
        let mean_of_long_outage = config.backoff_max / 2;
        if !is_free && !self.shared.budget.take() {
            let slowed = rng.at_least(config.backoff_max.saturating_mul(SLOWED_FACTOR));
            return slowed.min(mean_of_long_outage.max(left / 2));
        }
        if setback != Setback::Silence {
            return Duration::ZERO;
        }
        let least = config.backoff_first.saturating_mul(SILENT_FACTOR);
        rng.at_least(least.min(mean_of_long_outage)).min(left / 2)
    }
}

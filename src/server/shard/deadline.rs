//! Saturating time arithmetic for deadlines.

use std::time::Duration;

use holdfast_ledger::PauseReason;

use super::request::{Outcome, Reply};
use crate::runtime::{self, Instant};

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns whether a deadline has passed. Peers receive it in whole ms and may stop 1 ms early.
pub(crate) fn is_expired(deadline: Instant) -> bool {
    runtime::now() + Duration::from_millis(1) >= deadline
}

/// Returns the reply after a failed lookup. A caller's short deadline is not reported as a pause.
pub(crate) fn late_or_paused(is_late: bool, reason: PauseReason) -> Reply {
    Reply::bare(if is_late { Outcome::Late } else { Outcome::Paused(reason) })
}

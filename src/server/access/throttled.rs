//! The refusal of a call that exceeds a limit.

use std::time::Duration;

pub(crate) use holdfast_ledger::{LimitPolicy, Throttled};

/// Rounds the wait up to whole seconds, and to at least one.
pub(crate) fn throttled_for(policy: LimitPolicy, quota: u64, wait: Duration) -> Throttled {
    let wait_s = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
    Throttled { policy, quota, wait_s: wait_s.max(1) }
}

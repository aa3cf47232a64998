//! The refusal of a call that exceeds a limit.

use std::time::Duration;

pub(crate) use crate::server::ledger::{LimitPolicy, Throttled};

impl Throttled {
    pub(crate) fn new(policy: LimitPolicy, quota: u64, wait: Duration) -> Throttled {
        let wait_s = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        Throttled { policy, quota, wait_s: wait_s.max(1) }
    }
}

//! The tokens for retries, which bound the load that a client adds to a failing cluster.
//!
//! A retry without a token is slowed down, where gRPC would give up. The client cannot tell an
//! overload from a failover, and a call that gave up early would lose a sale that a later attempt
//! makes. For the same reason time refills the budget too: a quiet shop earns few tokens.
//!
//! The budget changes when an attempt is made, never what a call concludes from its answer.

use std::time::Duration;

use parking_lot::Mutex;

use crate::runtime::{Instant, now};

/// A token is kept as the time that refills it, so the budget gains ten each second.
const TOKEN: Duration = Duration::from_millis(100);
/// A full budget of 100 tokens: four calls can retry at full pace through a whole timeout.
const FULL: Duration = TOKEN.saturating_mul(100);
/// Work that only saves time leaves half of the budget for retries.
const RESERVE: Duration = TOKEN.saturating_mul(50);
/// A tenth of a token. As in gRPC, a busy client may repeat a tenth of its calls.
const EARNED_PER_VERDICT: Duration = Duration::from_millis(10);

/// The budget of a client and its clones. It begins full.
#[derive(Default)]
pub(super) struct RetryBudget(Mutex<Spending>);

#[derive(Default)]
struct Spending {
    /// The tokens that a full budget would have in addition.
    spent: Duration,
    refilled_at: Option<Instant>,
}

impl RetryBudget {
    /// Notes a call that the cluster has granted or refused.
    pub(super) fn earn(&self) {
        let mut spending = self.0.lock();
        spending.spent = spending.spent.saturating_sub(EARNED_PER_VERDICT);
    }

    /// Takes a token for a retry, if there is one.
    pub(super) fn take(&self) -> bool {
        self.take_above(Duration::ZERO, now())
    }

    /// Takes a token for work that only saves time, if the budget is more than half full.
    pub(super) fn take_spare(&self) -> bool {
        self.take_above(RESERVE, now())
    }

    fn take_above(&self, reserve: Duration, at: Instant) -> bool {
        let mut spending = self.0.lock();
        let since = spending.refilled_at.unwrap_or(at);
        if at >= since {
            spending.spent = spending.spent.saturating_sub(at - since);
            spending.refilled_at = Some(at);
        }
        if spending.spent + TOKEN + reserve > FULL {
            return false;
        }
        spending.spent += TOKEN;
        true
    }
}

#[cfg(not(feature = "sim"))]
#[cfg(test)]
mod tests {
    use super::*;

    fn drain(budget: &RetryBudget, reserve: Duration, at: Instant) -> usize {
        (0..1_000).take_while(|_| budget.take_above(reserve, at)).count()
    }

    #[test]
    fn spare_work_leaves_half_of_the_tokens_for_retries() {
        let budget = RetryBudget::default();
        let at = now();
        assert_eq!(drain(&budget, RESERVE, at), 50);
        assert_eq!(drain(&budget, Duration::ZERO, at), 50);
    }

    #[test]
    fn verdicts_and_time_refill_the_budget_until_it_is_full() {
        let budget = RetryBudget::default();
        let at = now();
        assert_eq!(drain(&budget, Duration::ZERO, at), 100);
        (0..30).for_each(|_| budget.earn());
        assert_eq!(drain(&budget, Duration::ZERO, at), 3);
        assert_eq!(drain(&budget, Duration::ZERO, at + Duration::from_secs(2)), 20);
        assert_eq!(drain(&budget, Duration::ZERO, at + Duration::from_secs(60)), 100);
    }
}

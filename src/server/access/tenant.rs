//! A tenant's rate and its share of the operations in flight, on one node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use holdfast_ledger::cluster::access::TenantLimits;

use super::rate::RateLimiter;
use super::throttled::{LimitPolicy, Throttled, throttled_for};

/// Determines the part of a tenant's limits that a call may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Three quarters.
    Ordinary,
    /// The whole limit, so that a rush of placements cannot block checkouts or a pause.
    Urgent,
}

/// A tenant that has limits or a token.
#[derive(Debug, Default)]
pub(crate) struct Tenant {
    pub limits: TenantLimits,
    ordinary: RateLimiter,
    reserve: RateLimiter,
    in_flight: Arc<AtomicU32>,
}

/// Counts operations as in flight until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlightPermit {
    counter: Arc<AtomicU32>,
    operations: u32,
}

impl Drop for InFlightPermit {
    fn drop(&mut self) {
        self.counter.fetch_sub(self.operations, Relaxed);
    }
}

impl Tenant {
    /// Returns this tenant with other limits. Operations in flight stay counted.
    pub(super) fn with_limits(self: Arc<Self>, limits: TenantLimits) -> Arc<Tenant> {
        if self.limits == limits {
            return self;
        }
        Arc::new(Tenant { limits, in_flight: Arc::clone(&self.in_flight), ..Tenant::default() })
    }

    /// Reserves room within `share`. An idle tenant may always send one request.
    pub(super) fn enter(
        &self,
        operations: u32,
        priority: Priority,
        share: u32,
    ) -> Result<InFlightPermit, Throttled> {
        let before = self.in_flight.fetch_add(operations, Relaxed);
        let permit = InFlightPermit { counter: Arc::clone(&self.in_flight), operations };
        let room = if priority == Priority::Urgent { share } else { share - share / 4 };
        if before > 0 && before.saturating_add(operations) > room {
            return Err(throttled_for(LimitPolicy::InFlight, share.into(), Duration::ZERO));
        }
        Ok(permit)
    }

    /// Counts operations against the rate.
    pub(super) fn charge(
        &self,
        operations: u32,
        priority: Priority,
        now: Duration,
    ) -> Result<(), Throttled> {
        let Some(rate) = self.limits.calls_per_second else { return Ok(()) };
        let at_a_quarter = Duration::from_secs(4) * operations / rate.get();
        let admitted = self.ordinary.admit(now, at_a_quarter / 3).or_else(|wait| match priority {
            Priority::Ordinary => Err(wait),
            Priority::Urgent => self.reserve.admit(now, at_a_quarter).map_err(|own| own.min(wait)),
        });
        admitted.map_err(|wait| throttled_for(LimitPolicy::Tenant, rate.get().into(), wait))
    }
}

#[cfg(test)]
mod tests {
    use super::Priority::{Ordinary, Urgent};
    use super::*;

    #[test]
    fn quarter_of_the_rate_is_kept_and_a_large_batch_is_paid_for_afterwards() {
        let limits = TenantLimits { calls_per_second: 100.try_into().ok(), ..Default::default() };
        let tenant = Tenant { limits, ..Tenant::default() };
        let charge = |count, priority, s| tenant.charge(count, priority, Duration::from_secs(s));
        let admitted = |priority, s| (0..200).filter(|_| charge(1, priority, s).is_ok()).count();
        assert_eq!(
            [admitted(Ordinary, 0), admitted(Urgent, 0), admitted(Urgent, 1)],
            [75, 25, 100]
        );
        assert_eq!(charge(750, Ordinary, 10), Ok(()));
        assert_eq!(charge(1, Ordinary, 12).map_err(|over| over.wait_s), Err(8));
        assert_eq!([admitted(Urgent, 12), admitted(Ordinary, 20)], [25, 75]);
    }

    #[test]
    fn share_counts_operations_until_their_permit_is_dropped() {
        let tenant = Tenant::default();
        let first = tenant.enter(75, Ordinary, 100).expect("room");
        assert!(tenant.enter(1, Ordinary, 100).is_err() && tenant.enter(26, Urgent, 100).is_err());
        assert!(tenant.enter(25, Urgent, 100).is_ok());
        drop(first);
        assert!(tenant.enter(1_000, Ordinary, 100).is_ok());
    }
}

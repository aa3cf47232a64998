//! Counts buyers' attempts in a table of fixed size.
//!
//! A buyer's minute begins with the first attempt. A collision evicts the earlier buyer, whose
//! count starts again, so the table never refuses too early.

use std::hash::{BuildHasher, RandomState};
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;

use super::throttled::{LimitPolicy, Throttled};
use crate::ledger::NameRef;

/// The number of counters: 5 MiB, allocated on first use.
const COUNTERS: usize = 1 << 17;
const WINDOW: Duration = Duration::from_secs(60);

#[derive(Default)]
struct AttemptCounter {
    buyer: u64,
    until: Duration,
    attempts: u32,
}

/// The attempts on the buckets that this node leads.
#[derive(Default)]
pub(super) struct BuyerAttempts {
    /// Randomly keyed, so that a buyer cannot compute a name that evicts its own counter.
    hasher: RandomState,
    counters: OnceLock<Vec<Mutex<AttemptCounter>>>,
}

impl BuyerAttempts {
    pub(super) fn count(
        &self,
        item: NameRef<'_>,
        buyer: &str,
        quota: u32,
        now: Duration,
    ) -> Result<(), Throttled> {
        let all = self.counters.get_or_init(|| (0..COUNTERS).map(|_| Mutex::default()).collect());
        let buyer = self.hasher.hash_one((item, buyer));
        let mut counter = all[buyer as usize % COUNTERS].lock();
        if counter.buyer != buyer || counter.until <= now {
            *counter = AttemptCounter { buyer, until: now + WINDOW, attempts: 0 };
        }
        if counter.attempts >= quota {
            return Err(Throttled::new(LimitPolicy::Buyer, quota.into(), counter.until - now));
        }
        counter.attempts += 1;
        Ok(())
    }
}

//! Counts buyers' attempts in a table of fixed size.
//!
//! A buyer's minute begins with the first attempt. A collision evicts the earlier buyer, whose
//! count starts again, so the table never refuses too early. A count belongs to one leadership:
//! every leader counts from zero, also one that has led before.

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU32;
use std::sync::OnceLock;
use std::time::Duration;

use holdfast_ledger::{HoldId, LeaderId, NameRef};
use parking_lot::Mutex;

use super::throttled::{LimitPolicy, Throttled, throttled_for};

/// The number of counters: 7 MiB, allocated on first use.
const COUNTERS: usize = 1 << 17;
const WINDOW: Duration = Duration::from_secs(60);
/// The carts that a counter remembers. A buyer who gathers more at once is counted again.
const CARTS_REMEMBERED: usize = 4;

/// The way in which a placement counts against its buyer's rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptKind {
    /// Counts each time.
    Single,
    /// Counts once for this cart, however many lines name the item and however often they are sent.
    OfCart(HoldId),
    /// Does not count, but is refused if an attempt would be.
    Probe,
}

#[derive(Debug, Clone, Copy, Hash)]
pub(crate) struct AttemptScope<'a> {
    pub item: NameRef<'a>,
    pub buyer: &'a str,
    /// This node's leadership of the buyer's shard.
    pub leadership: Option<LeaderId>,
}

#[derive(Default)]
struct AttemptCounter {
    buyer: u64,
    until: Duration,
    attempts: u32,
    /// Hashes of the last carts that were counted.
    carts: [Option<NonZeroU32>; CARTS_REMEMBERED],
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
        scope: AttemptScope<'_>,
        attempt: AttemptKind,
        limit: u32,
        now: Duration,
    ) -> Result<(), Throttled> {
        let all = self.counters.get_or_init(|| (0..COUNTERS).map(|_| Mutex::default()).collect());
        let buyer = self.hasher.hash_one(scope);
        let cart = match attempt {
            AttemptKind::OfCart(cart) => NonZeroU32::new(self.hasher.hash_one(cart) as u32 | 1),
            AttemptKind::Single | AttemptKind::Probe => None,
        };
        let mut counter = all[buyer as usize % COUNTERS].lock();
        if counter.buyer != buyer || counter.until <= now {
            if attempt == AttemptKind::Probe {
                return Ok(());
            }
            *counter = AttemptCounter { buyer, until: now + WINDOW, ..AttemptCounter::default() };
        }
        if cart.is_some() && counter.carts.contains(&cart) {
            return Ok(());
        }
        if counter.attempts >= limit {
            return Err(throttled_for(LimitPolicy::Buyer, limit.into(), counter.until - now));
        }
        counter.attempts += u32::from(attempt != AttemptKind::Probe);
        if cart.is_some() {
            counter.carts.rotate_right(1);
            counter.carts[0] = cart;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cart_counts_once_and_probe_never() {
        let (table, item) = (BuyerAttempts::default(), NameRef { tenant: "", item: "cap" });
        let scope = AttemptScope { item, buyer: "ann", leadership: None };
        let passes = |attempt, s| table.count(scope, attempt, 3, Duration::from_secs(s)).is_ok();
        let cart = |sequence| AttemptKind::OfCart(HoldId { sequence, ..HoldId::default() });
        for _ in 0..5 {
            assert!(passes(AttemptKind::Probe, 0) && passes(cart(1), 0) && passes(cart(2), 0));
        }
        assert!(passes(AttemptKind::Single, 0));
        let last =
            [AttemptKind::Probe, AttemptKind::Single, cart(3), cart(1)].map(|it| passes(it, 59));
        assert_eq!(last, [false, false, false, true]);
        assert!(passes(AttemptKind::Probe, 60) && passes(cart(3), 60));
    }
}

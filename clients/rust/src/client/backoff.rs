//! Random idempotency keys and backoff with full jitter.
//!
//! A pause is uniform in 0 … min(first × 2^n, max), so that clients do not retry in step after a
//! shared failure. A seed makes keys and pauses repeatable.

use std::time::Duration;

use crate::runtime::random::SplitMix64;

pub(super) struct ClientRng {
    state: Option<SplitMix64>,
}

impl ClientRng {
    pub(super) fn new(seed: Option<u64>) -> ClientRng {
        ClientRng { state: seed.map(SplitMix64::new) }
    }

    fn next_u64(&self) -> u64 {
        self.state.as_ref().map_or_else(rand::random, SplitMix64::next_u64)
    }

    /// Returns 128 random bits in hex.
    pub(super) fn key(&self) -> String {
        format!("{:016x}{:016x}", self.next_u64(), self.next_u64())
    }

    /// Returns the pause before retry `n`, counted from 0.
    pub(super) fn pause(&self, n: u32, first: Duration, max: Duration) -> Duration {
        let ceiling = first.saturating_mul(1 << n.min(16)).min(max);
        self.up_to(ceiling)
    }

    /// Returns a pause between `least` and twice that.
    pub(super) fn at_least(&self, least: Duration) -> Duration {
        least.saturating_add(self.up_to(least))
    }

    fn up_to(&self, ceiling: Duration) -> Duration {
        let ceiling_us = u64::try_from(ceiling.as_micros()).unwrap_or(u64::MAX - 1);
        Duration::from_micros(self.next_u64() % (ceiling_us + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_within_its_doubling_ceiling_and_reaches_its_upper_half() {
        let rng = ClientRng::new(Some(7));
        let (first, max) = (Duration::from_millis(10), Duration::from_millis(500));
        for (n, ceiling_ms) in [(0, 10), (1, 20), (3, 80), (9, 500), (40, 500)] {
            let pauses: Vec<_> = (0..200).map(|_| rng.pause(n, first, max)).collect();
            let ceiling = Duration::from_millis(ceiling_ms);
            assert!(pauses.iter().all(|pause| *pause <= ceiling), "n = {n}");
            assert!(pauses.iter().any(|pause| *pause > ceiling / 2), "n = {n}");
            assert!(pauses.iter().any(|pause| *pause < ceiling / 2), "n = {n}");
        }
    }

    #[test]
    fn keys_are_128_bits_of_hex_and_differ() {
        let rng = ClientRng::new(None);
        let (one, two) = (rng.key(), rng.key());
        assert_eq!(one.len(), 32);
        assert!(one.bytes().all(|b| b.is_ascii_hexdigit()));
        assert_ne!(one, two);
    }
}

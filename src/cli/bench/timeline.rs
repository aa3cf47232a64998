//! The timing of grants: the sale of the last units, throughput over time, and gaps.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_server::runtime::{Instant, now};

/// Times the sale of the last 1% of an item's units.
#[derive(Debug, Default)]
pub(super) struct SelloutTimer {
    sold: AtomicU64,
    /// The item's total.
    total: u64,
    began: OnceLock<Instant>,
    pub(super) ended: OnceLock<Instant>,
}

impl SelloutTimer {
    /// Creates the timer for an item of `total` units.
    pub(super) fn of(total: u64) -> SelloutTimer {
        SelloutTimer { total, ..SelloutTimer::default() }
    }

    /// Records the sale of one unit.
    pub(super) fn sold(&self, at: Instant) {
        let count = self.sold.fetch_add(1, Ordering::Relaxed) + 1;
        if count >= self.total - self.total.div_ceil(100) {
            self.began.get_or_init(|| at);
        }
        if count >= self.total {
            self.ended.get_or_init(|| at);
        }
    }

    /// Returns the time that the last 1% took, or `None` while units are left.
    pub(super) fn took(&self) -> Option<Duration> {
        Some(*self.ended.get()? - *self.began.get()?)
    }
}

/// The resolution of a timeline.
const SLOT: Duration = Duration::from_millis(100);
/// Slots shown before and after a kill.
const SLOTS_AROUND_KILL: (usize, usize) = (10, 20);
/// Slots per second.
const SECOND: usize = 10;

/// Grants per slot over a whole run.
#[derive(Debug)]
pub(super) struct Timeline {
    began: Instant,
    slots: Vec<AtomicU64>,
}

impl Timeline {
    /// Creates the timeline of a run that starts now.
    pub(super) fn of(length: Duration) -> Timeline {
        let slots = (length.as_millis() / SLOT.as_millis() + 1).min(1 << 20);
        Timeline { began: now(), slots: (0..slots).map(|_| AtomicU64::new(0)).collect() }
    }

    fn slot(&self, at: Instant) -> usize {
        let since = if at > self.began { (at - self.began).as_millis() } else { 0 };
        usize::try_from(since / SLOT.as_millis()).unwrap_or(usize::MAX)
    }

    /// Records grants.
    pub(super) fn granted(&self, units: u64, at: Instant) {
        if let Some(slot) = self.slots.get(self.slot(at)) {
            slot.fetch_add(units, Ordering::Relaxed);
        }
    }

    /// Returns the grants around a leader's kill. Returns `None` if nothing was measured before the
    /// kill, or the run ended within a second of it.
    pub(super) fn around(&self, measured_from: Instant, killed: Instant) -> Option<KillWindow> {
        let counts: Vec<u64> = self.slots.iter().map(|slot| slot.load(Ordering::Relaxed)).collect();
        around(&counts, self.slot(measured_from) + 1, self.slot(killed))
    }
}

/// Grants before and after a leader was killed.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct KillWindow {
    /// Grants per slot, from one second before the kill to two seconds after.
    pub(super) slots: Vec<u64>,
    /// The index of the kill in `slots`.
    pub(super) kill_at: usize,
    /// Grants per second before the kill.
    pub(super) before_per_s: f64,
    /// Grants in the second that begins with the slot of the kill.
    pub(super) second: u64,
}

impl KillWindow {
    /// Returns the throughput after the kill as a share of the throughput before.
    pub(super) fn kept(&self) -> f64 {
        self.second as f64 / self.before_per_s.max(1e-9)
    }
}

fn around(counts: &[u64], from: usize, kill: usize) -> Option<KillWindow> {
    let before = counts.get(from..kill).filter(|slots| !slots.is_empty())?;
    let before_per_s = before.iter().sum::<u64>() as f64 / before.len() as f64 * SECOND as f64;
    let second = counts.get(kill..kill + SECOND)?.iter().sum();
    let first = kill.saturating_sub(SLOTS_AROUND_KILL.0);
    let last = (kill + SLOTS_AROUND_KILL.1).min(counts.len());
    let slots = counts[first..last].to_vec();
    Some(KillWindow { slots, kill_at: kill - first, before_per_s, second })
}

/// Tracks the longest time during which the grant count did not change.
#[derive(Debug)]
pub(super) struct GrantGaps {
    count: u64,
    since: Instant,
    pub(super) longest: Duration,
}

impl GrantGaps {
    pub(super) fn new(count: u64) -> GrantGaps {
        GrantGaps { count, since: now(), longest: Duration::ZERO }
    }

    pub(super) fn sample(&mut self, count: u64, at: Instant) {
        let stood = at - self.since;
        self.longest = self.longest.max(stood);
        if count != self.count {
            self.count = count;
            self.since = at;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_gap_is_the_longest_time_in_which_the_count_stood_still() {
        let begun = now();
        let at = |ms| begun + Duration::from_millis(ms);
        let mut gaps = GrantGaps { count: 7, since: begun, longest: Duration::ZERO };
        for (count, ms) in [(8, 5), (8, 10), (8, 300), (9, 305), (10, 310), (10, 320)] {
            gaps.sample(count, at(ms));
        }
        assert_eq!(gaps.longest, Duration::from_millis(300), "from the look at 5 ms to 305 ms");
        gaps.sample(10, at(900));
        assert_eq!(gaps.longest, Duration::from_millis(590), "also one that has not ended");
    }

    #[test]
    fn kill_window_compares_the_next_second_with_the_earlier_rate() {
        // 100 grants per slot after 20 slots of warm-up. The kill in slot 50 halves the rate for 6
        // slots.
        let counts: Vec<u64> = (0..90)
            .map(|at| match at {
                0..20 => 7,
                50..56 => 50,
                _ => 100,
            })
            .collect();
        let seen = around(&counts, 20, 50).expect("there is enough of it");
        assert_eq!((seen.before_per_s, seen.second), (1_000.0, 700));
        assert_eq!((seen.slots.len(), seen.kill_at), (30, 10));
        assert_eq!(seen.slots[10], 50);
        assert_eq!(seen.kept(), 0.7);
        assert_eq!(around(&counts, 20, 85), None, "no whole second is left");
        assert_eq!(around(&counts, 50, 50), None, "nothing was measured before");
    }
}

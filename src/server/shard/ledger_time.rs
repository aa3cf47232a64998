//! Computes the ledger time with which a leader stamps its entries.
//!
//! A leadership starts from the last applied stamp plus the monotonic time since that stamp
//! arrived. It then counts from when it made its own stamps, not from when they were applied.
//! Otherwise the duration of each commit would be lost, and time would nearly stop under load.
//!
//! Time is slewed towards the wall clock by at most 1 %, so a clock jump neither expires all holds
//! nor freezes expiry. It jumps to the wall clock only if there is no monotonic base, as after a
//! restart of the whole cluster, and a majority of the members' clocks agrees. Monotonic time
//! includes suspensions of the machine.

use std::time::Duration;

use holdfast_ledger::{LeaderId, UnixMs};

use crate::runtime::{Instant, suspend};

/// The maximum slew is the elapsed time divided by this.
const SLEW_PART: u64 = 100;
/// The time that a leader without a monotonic base waits for clock agreement before it continues
/// from applied time. Two polls of the other clocks take less than half of it.
const CLOCK_WAIT_MAX: Duration = Duration::from_secs(3);

/// A ledger time and the corresponding local instant.
#[derive(Debug, Clone, Copy)]
struct Anchor {
    /// In microseconds, so that fractions of a millisecond accumulate.
    us: u64,
    at: Instant,
    /// Whether the time comes from entries or agreed clocks, rather than from stale applied time.
    is_reliable: bool,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StampSource {
    leader: Option<LeaderId>,
    anchor: Option<Anchor>,
    last: UnixMs,
    /// The start of this leadership's wait for a time source.
    waiting_since: Option<Instant>,
}

impl StampSource {
    /// Returns the next stamp, or `None` while there is no time source.
    ///
    /// `applied` is the applied ledger time. `stamped` is the last applied stamp and its arrival
    /// time, which is unknown for entries recovered at startup. `wall` is the wall clock, if a
    /// majority of the members' clocks agrees with it.
    pub(crate) fn stamp(
        &mut self,
        leader: LeaderId,
        now: Instant,
        applied: UnixMs,
        stamped: Option<(UnixMs, Instant)>,
        wall: Option<UnixMs>,
    ) -> Option<UnixMs> {
        if self.leader != Some(leader) {
            *self = StampSource { last: self.last, leader: Some(leader), ..StampSource::default() };
        }
        let base = |(base, at)| Anchor { us: us(base), at, is_reliable: true };
        let anchor = match self.anchor.or_else(|| stamped.map(base)) {
            Some(anchor) if anchor.is_reliable => slewed(anchor, now, wall),
            Some(anchor) => jump_to_wall(slewed(anchor, now, None), wall),
            None if wall.is_none() && self.should_wait(now, applied) => return None,
            None => jump_to_wall(Anchor { us: us(applied), at: now, is_reliable: false }, wall),
        };
        // Two entries may be in flight: the second is never stamped before the first.
        self.last = UnixMs((anchor.us / 1_000).max(applied.0).max(self.last.0));
        self.anchor = Some(Anchor { us: anchor.us.max(us(self.last)), ..anchor });
        Some(self.last)
    }

    /// Returns whether to keep waiting for clock agreement. A new ledger has no other time source
    /// and always waits.
    fn should_wait(&mut self, now: Instant, applied: UnixMs) -> bool {
        let since = *self.waiting_since.get_or_insert(now);
        applied == UnixMs(0) || now <= since || now - since < CLOCK_WAIT_MAX
    }
}

fn us(ms: UnixMs) -> u64 {
    ms.0.saturating_mul(1_000)
}

/// Jumps forward to the agreed wall clock, if there is one.
fn jump_to_wall(anchor: Anchor, wall: Option<UnixMs>) -> Anchor {
    match wall {
        Some(wall) => Anchor { us: anchor.us.max(us(wall)), is_reliable: true, ..anchor },
        None => anchor,
    }
}

fn slewed(anchor: Anchor, now: Instant, wall: Option<UnixMs>) -> Anchor {
    let since = suspend::elapsed(anchor.at, now);
    let since = u64::try_from(since.as_micros()).unwrap_or(u64::MAX);
    let plain = anchor.us.saturating_add(since);
    let slack = since / SLEW_PART;
    let us = match wall {
        None => plain,
        Some(wall) => us(wall).clamp(plain.saturating_sub(slack), plain.saturating_add(slack)),
    };
    Anchor { us, at: if now > anchor.at { now } else { anchor.at }, ..anchor }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::NodeId;

    use super::*;
    use crate::raft::fixtures::run;
    use crate::runtime;

    const OWN: LeaderId = LeaderId { term: 3, node: NodeId(1) };
    const NEXT: LeaderId = LeaderId { term: 4, node: NodeId(1) };

    fn at(ms: u64) -> UnixMs {
        UnixMs(1_000_000 + ms)
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_wild_wall_clock_moves_ledger_time_by_at_most_one_percent() {
        run(async {
            let begin = runtime::now();
            for (wall, after) in [
                (Some(UnixMs(u64::MAX)), at(10_100)),
                (Some(UnixMs(0)), at(9_900)),
                (None, at(10_000)),
                (Some(at(10_007)), at(10_007)),
            ] {
                let base = Some((at(0), begin));
                let mut source = StampSource::default();
                let stamp = source.stamp(OWN, begin + ms(10_000), at(0), base, wall);
                assert_eq!(stamp, Some(after), "{wall:?}");
            }
        });
    }

    #[test]
    fn a_jump_late_in_a_long_leadership_is_slewed_from_the_last_stamp_on() {
        run(async {
            let begin = runtime::now();
            let mut source = StampSource::default();
            let base = Some((at(0), begin));
            let hour = 3_600_000;
            source.stamp(OWN, begin + ms(hour), at(0), base, Some(at(hour)));
            let wild = Some(at(9 * hour));
            let next = source.stamp(OWN, begin + ms(hour + 1_000), at(hour), base, wild);
            assert_eq!(next, Some(at(hour + 1_010)));
        });
    }

    #[test]
    fn ledger_time_does_not_lose_the_time_of_the_commits() {
        run(async {
            let begin = runtime::now();
            let mut source = StampSource::default();
            let (mut applied, mut stamped) = (at(0), Some((at(0), begin)));
            for entry in 0..1_000 {
                // Each entry is proposed just as the previous one is applied.
                let now = begin + Duration::from_micros(2_500 * entry);
                let stamp = source.stamp(OWN, now, applied, stamped, None).expect("a base");
                let applied_at = now + Duration::from_micros(2_500);
                (applied, stamped) = (stamp, Some((stamp, applied_at)));
            }
            assert_eq!(applied, at(2_497));
        });
    }

    #[test]
    fn suspended_time_counts_as_ledger_time_once() {
        let base = Some((at(0), suspend::now()));
        let mut source = StampSource::default();
        let mut hours = |leader| {
            let stamp = source.stamp(leader, suspend::now(), at(0), base, None).expect("a base");
            (stamp.0 - at(0).0) / 3_600_000
        };
        assert_eq!(hours(OWN), 0);
        suspend::tests::suspend_for_an_hour();
        assert_eq!([hours(OWN), hours(OWN), hours(NEXT)], [1, 1, 1]);
    }

    #[test]
    fn stamps_never_go_back() {
        run(async {
            let begin = runtime::now();
            let mut source = StampSource::default();
            let first = source.stamp(OWN, begin + ms(50), at(0), Some((at(0), begin)), None);
            assert_eq!(first, Some(at(50)));
            // A new leadership whose base is older, a clock that goes back, an applied time ahead.
            let second = source.stamp(NEXT, begin + ms(51), at(0), None, Some(UnixMs(5)));
            assert_eq!(second, first);
            let third = source.stamp(NEXT, begin + ms(49), at(80), None, None);
            assert_eq!(third, Some(at(80)));
        });
    }

    /// Losing commit durations or fractions of a millisecond would let expired holds be confirmed.
    #[test]
    fn time_passes_under_load_as_it_does_without() {
        let start = crate::runtime::now();
        let mut source = StampSource::default();
        let mut applied = (at(0), start);
        let step = Duration::from_micros(700);
        for n in 1..=10_000_u32 {
            let now = start + step * n;
            let stamp = source.stamp(leader(1), now, applied.0, Some(applied), None);
            // Each entry is applied just before the next one is stamped.
            applied = (stamp.expect("there is a base"), now + Duration::from_micros(690));
        }
        assert_eq!(applied.0, at(7_000));
    }

    fn leader(term: u64) -> LeaderId {
        LeaderId { term, node: NodeId(1) }
    }

    fn later(now: Instant, ms: u64) -> Instant {
        now + Duration::from_millis(ms)
    }

    /// A clock set back freezes nothing, a clock set forward expires nothing. Covers
    /// etcd-io/etcd #12291.
    #[test]
    fn without_a_majority_of_clocks_time_goes_on_by_the_monotonic_clock_alone() {
        let mut source = StampSource::default();
        let begun = crate::runtime::now();
        for step in (0..10_000).step_by(500) {
            let stamp =
                source.stamp(leader(1), later(begun, step), at(0), Some((at(0), begun)), None);
            assert_eq!(stamp, Some(at(step)));
        }
    }

    /// An election does not restart a deadline. Covers etcd-io/etcd #13294.
    #[test]
    fn a_new_leader_continues_ledger_time_where_the_old_one_was() {
        let (mut old, mut new) = (StampSource::default(), StampSource::default());
        let begun = crate::runtime::now();
        let stamped = Some((at(0), begun));
        let stamp = old.stamp(leader(1), later(begun, 9_000), at(0), stamped, None);
        assert_eq!(stamp, Some(at(9_000)));
        // The entry stamped 9,000 was lost with its leader. The follower applied only stamp 0.
        let stamp = new.stamp(leader(2), later(begun, 9_700), at(0), stamped, None);
        assert_eq!(stamp, Some(at(9_700)), "the time between elections has passed as well");
    }

    #[test]
    fn after_a_stop_of_the_whole_cluster_time_follows_the_agreed_wall_clock_at_once() {
        let mut source = StampSource::default();
        let now = crate::runtime::now();
        let hour = 3_600_000;
        assert_eq!(source.stamp(leader(1), now, at(0), None, Some(at(hour))), Some(at(hour)));
        // A slow wall clock does not move time back.
        let mut source = StampSource::default();
        assert_eq!(source.stamp(leader(1), now, at(hour), None, Some(at(0))), Some(at(hour)));
    }

    #[test]
    fn a_leader_without_base_and_agreement_waits_and_then_goes_on_from_applied_time() {
        let mut source = StampSource::default();
        let begun = crate::runtime::now();
        assert_eq!(source.stamp(leader(1), begun, at(0), None, None), None);
        assert_eq!(source.stamp(leader(1), later(begun, 2_999), at(0), None, None), None);
        let adrift = source.stamp(leader(1), later(begun, 3_000), at(0), None, None);
        assert_eq!(adrift, Some(at(0)));
        let now = later(begun, 4_000);
        let base = Some((at(0), later(begun, 3_000)));
        assert_eq!(source.stamp(leader(1), now, at(0), base, None), Some(at(1_000)));
        // Without a reliable base, time jumps to the agreed clock exactly once.
        assert_eq!(source.stamp(leader(1), now, at(0), base, Some(at(60_000))), Some(at(60_000)));
        let base = Some((at(60_000), now));
        let far = source.stamp(leader(1), later(now, 100), at(60_000), base, Some(at(900_000)));
        assert_eq!(far, Some(at(60_101)));
    }

    #[test]
    fn a_new_ledger_takes_its_first_time_from_a_majority_of_clocks_only() {
        let mut source = StampSource::default();
        let begun = crate::runtime::now();
        for step in [0, 10_000, 1_000_000] {
            let now = later(begun, step);
            assert_eq!(source.stamp(leader(1), now, UnixMs(0), None, None), None);
        }
        assert_eq!(source.stamp(leader(1), begun, UnixMs(0), None, Some(at(7))), Some(at(7)));
    }

    #[test]
    fn a_second_entry_in_flight_is_never_stamped_before_the_first() {
        let mut source = StampSource::default();
        let now = crate::runtime::now();
        assert_eq!(source.stamp(leader(1), now, at(0), None, Some(at(500))), Some(at(500)));
        assert_eq!(source.stamp(leader(1), now, at(0), None, Some(at(400))), Some(at(500)));
        assert_eq!(source.stamp(leader(2), now, at(0), None, Some(at(300))), Some(at(500)));
    }
}

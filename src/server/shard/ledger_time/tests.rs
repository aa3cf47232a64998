//! The stamps and the calendar under right, wrong and disputed clocks.

use holdfast_ledger::NodeId;

use super::*;
use crate::raft::fixtures::run;
use crate::runtime;

const OWN: LeaderId = LeaderId { term: 3, node: NodeId(1) };
const NEXT: LeaderId = LeaderId { term: 4, node: NodeId(1) };

impl StampSource {
    /// Returns the stamp under a clock that all members agree on.
    fn time(
        &mut self,
        leader: LeaderId,
        now: Instant,
        applied: UnixMs,
        stamped: Option<(UnixMs, Instant)>,
        wall: Option<UnixMs>,
    ) -> Option<UnixMs> {
        let applied = AppliedTime { now: applied, calendar_offset_ms: 0, stamped };
        Some(self.stamp(leader, now, applied, wall.map(AgreedTime::fixed).as_ref())?.stamp)
    }
}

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
            let stamp = source.time(OWN, begin + ms(10_000), at(0), base, wall);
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
        source.time(OWN, begin + ms(hour), at(0), base, Some(at(hour)));
        let wild = Some(at(9 * hour));
        let next = source.time(OWN, begin + ms(hour + 1_000), at(hour), base, wild);
        assert_eq!(next, Some(at(hour + 1_010)));
    });
}

#[test]
fn ledger_time_does_not_lose_the_time_of_the_commits() {
    run(async {
        let begin = runtime::now();
        let mut source = StampSource::default();
        let mut applied = at(0);
        let mut stamped = Some((at(0), begin));
        for entry in 0..1_000 {
            // Each entry is proposed just as the previous one is applied.
            let now = begin + Duration::from_micros(2_500 * entry);
            let stamp = source.time(OWN, now, applied, stamped, None).expect("a base");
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
        let stamp = source.time(leader, suspend::now(), at(0), base, None).expect("a base");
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
        let first = source.time(OWN, begin + ms(50), at(0), Some((at(0), begin)), None);
        assert_eq!(first, Some(at(50)));
        // A new leadership whose base is older, a clock that goes back, an applied time ahead.
        let second = source.time(NEXT, begin + ms(51), at(0), None, Some(UnixMs(5)));
        assert_eq!(second, first);
        let third = source.time(NEXT, begin + ms(49), at(80), None, None);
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
        let stamp = source.time(leader(1), now, applied.0, Some(applied), None);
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
        let stamp = source.time(leader(1), later(begun, step), at(0), Some((at(0), begun)), None);
        assert_eq!(stamp, Some(at(step)));
    }
}

/// An election does not restart a deadline. Covers etcd-io/etcd #13294.
#[test]
fn a_new_leader_continues_ledger_time_where_the_old_one_was() {
    let mut old = StampSource::default();
    let mut new = StampSource::default();
    let begun = crate::runtime::now();
    let stamped = Some((at(0), begun));
    let stamp = old.time(leader(1), later(begun, 9_000), at(0), stamped, None);
    assert_eq!(stamp, Some(at(9_000)));
    // The entry stamped 9,000 was lost with its leader. The follower applied only stamp 0.
    let stamp = new.time(leader(2), later(begun, 9_700), at(0), stamped, None);
    assert_eq!(stamp, Some(at(9_700)), "the time between elections has passed as well");
}

#[test]
fn after_a_stop_of_the_whole_cluster_time_follows_the_agreed_wall_clock_at_once() {
    let mut source = StampSource::default();
    let now = crate::runtime::now();
    let hour = 3_600_000;
    assert_eq!(source.time(leader(1), now, at(0), None, Some(at(hour))), Some(at(hour)));
    // A slow wall clock does not move time back.
    let mut source = StampSource::default();
    assert_eq!(source.time(leader(1), now, at(hour), None, Some(at(0))), Some(at(hour)));
}

#[test]
fn a_leader_without_base_and_agreement_waits_and_then_goes_on_from_applied_time() {
    let mut source = StampSource::default();
    let begun = crate::runtime::now();
    assert_eq!(source.time(leader(1), begun, at(0), None, None), None);
    assert_eq!(source.time(leader(1), later(begun, 2_999), at(0), None, None), None);
    let adrift = source.time(leader(1), later(begun, 3_000), at(0), None, None);
    assert_eq!(adrift, Some(at(0)));
    let now = later(begun, 4_000);
    let base = Some((at(0), later(begun, 3_000)));
    assert_eq!(source.time(leader(1), now, at(0), base, None), Some(at(1_000)));
    // Without a reliable base, time jumps to the agreed clock exactly once.
    assert_eq!(source.time(leader(1), now, at(0), base, Some(at(60_000))), Some(at(60_000)));
    let base = Some((at(60_000), now));
    let far = source.time(leader(1), later(now, 100), at(60_000), base, Some(at(900_000)));
    assert_eq!(far, Some(at(60_101)));
}

#[test]
fn a_new_ledger_takes_its_first_time_from_a_majority_of_clocks_only() {
    let mut source = StampSource::default();
    let begun = crate::runtime::now();
    for step in [0, 10_000, 1_000_000] {
        let now = later(begun, step);
        assert_eq!(source.time(leader(1), now, UnixMs(0), None, None), None);
    }
    assert_eq!(source.time(leader(1), begun, UnixMs(0), None, Some(at(7))), Some(at(7)));
}

#[test]
fn a_second_entry_in_flight_is_never_stamped_before_the_first() {
    let mut source = StampSource::default();
    let now = crate::runtime::now();
    assert_eq!(source.time(leader(1), now, at(0), None, Some(at(500))), Some(at(500)));
    assert_eq!(source.time(leader(1), now, at(0), None, Some(at(400))), Some(at(500)));
    assert_eq!(source.time(leader(2), now, at(0), None, Some(at(300))), Some(at(500)));
}

const HOUR: u64 = 3_600_000;

fn clocks(majority: UnixMs, contradicting: &[UnixMs]) -> AgreedTime {
    let contradicting = contradicting.to_vec();
    AgreedTime { tolerance_ms: 2_000, contradicting, ..AgreedTime::fixed(majority) }
}

/// Returns the times of an entry that comes one second after an entry of `at(HOUR)`.
fn a_second_later(calendar_offset_ms: i64, clocks: &AgreedTime) -> EntryTime {
    let begun = runtime::now();
    let stamped = Some((at(HOUR), begun));
    let applied = AppliedTime { now: at(HOUR), calendar_offset_ms, stamped };
    StampSource::default().stamp(OWN, later(begun, 1_000), applied, Some(clocks)).expect("a base")
}

#[test]
fn calendar_follows_a_step_at_once_and_ledger_time_does_not() {
    for (offset_ms, wall, stamp, moved) in [
        (0, at(2 * HOUR + 1_010), at(HOUR + 1_010), Some(3_600_000)),
        (0, at(990), at(HOUR + 990), Some(-3_600_000)),
        (0, at(HOUR + 3_000), at(HOUR + 1_010), None),
        (3_600_000, at(2 * HOUR + 1_000), at(HOUR + 1_010), None),
        (3_600_000, at(HOUR + 1_500), at(HOUR + 1_010), Some(0)),
    ] {
        let expected = EntryTime { stamp, calendar_offset_ms: moved };
        assert_eq!(a_second_later(offset_ms, &clocks(wall, &[])), expected, "{wall:?}");
    }
}

#[test]
fn neither_time_follows_a_step_that_a_member_contradicts() {
    let disputed = clocks(at(9 * HOUR), &[at(HOUR + 1_000)]);
    let unmoved = EntryTime { stamp: at(HOUR + 1_000), calendar_offset_ms: None };
    assert_eq!(a_second_later(0, &disputed), unmoved);

    let stopped = AppliedTime { now: at(HOUR), calendar_offset_ms: 0, stamped: None };
    let first = StampSource::default().stamp(OWN, runtime::now(), stopped, Some(&disputed));
    assert_eq!(first, Some(unmoved), "after a stop of the whole cluster");
}

#[test]
fn long_stop_waits_briefly_for_the_clock_of_an_absent_member() {
    let begun = runtime::now();
    let stopped = AppliedTime { now: at(0), calendar_offset_ms: 0, stamped: None };
    let without_one = |wall| AgreedTime { lacks_a_member: true, ..clocks(wall, &[]) };
    let mut source = StampSource::default();
    let mut stamp_after = |ms| {
        let time = source.stamp(OWN, later(begun, ms), stopped, Some(&without_one(at(HOUR))));
        time.map(|time| time.stamp)
    };
    assert_eq!([0, 2_999, 3_000].map(&mut stamp_after), [None, None, Some(at(HOUR))]);
    let brief = StampSource::default().stamp(OWN, begun, stopped, Some(&without_one(at(9_000))));
    assert_eq!(brief.map(|time| time.stamp), Some(at(9_000)));
}

#[test]
fn restart_after_a_step_forward_ends_no_hold_early() {
    let stopped = AppliedTime { now: at(0), calendar_offset_ms: 3_600_000, stamped: None };
    let clocks = clocks(at(HOUR + 5_000), &[]);
    let first = StampSource::default().stamp(OWN, runtime::now(), stopped, Some(&clocks));
    assert_eq!(first, Some(EntryTime { stamp: at(5_000), calendar_offset_ms: None }));
}

//! Detects clock skew between members.
//!
//! Twice a second each node asks every other member for its time, on a dedicated connection, and
//! corrects for half the round trip. Samples are relative to the local *monotonic* clock, so a jump
//! of the local wall clock is detected at the next stamp without another poll. Ledger time may
//! follow the wall clock only while a majority of all members agrees with it. If a majority
//! disagrees, the clock is skewed and the node does not lead.
//!
//! The poll also logs once when a member stops responding and once when it returns.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::format::codec;
use holdfast_ledger::{NodeId, UnixMs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::clock::WallClock;
use crate::peer::{Address, Lane, Link, Network};
use crate::routing::{MemberSpec, uuid_bytes};
use crate::runtime::{self, Instant, suspend};
use crate::service::ClockStatus;
use crate::shard::leadership::Fitness;
use crate::shard::{Abstaining, AgreedTime};

/// The frame kind of a time request. The body is empty.
pub(crate) const CLOCK_FRAME: u16 = 33;
/// Time between polls.
pub(crate) const QUERY_INTERVAL: Duration = Duration::from_millis(500);
/// Time between polls while no majority agrees.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout of a time request to a near member.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(400);
/// The longest timeout. A poll waits for every member, and samples must not age meanwhile.
const RESPONSE_TIMEOUT_MAX: Duration = Duration::from_secs(2);
/// Samples kept per member. The one with the shortest round trip is used.
const SAMPLES_KEPT: usize = 4;
/// Consecutive missed responses after which a member is reported as silent.
const SILENT_AFTER: u32 = 3;
/// Older samples are ignored.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(5);
/// The most by which rounding to whole milliseconds changes an offset.
const ROUNDING_MS: u128 = 3;

/// The response to a time request.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct ClockReport {
    wall: UnixMs,
    /// Whether the member stands for election.
    electable: bool,
}

#[derive(Debug, Clone, Copy)]
struct ClockSample {
    /// The member's wall clock minus the local monotonic clock, in ms.
    against_monotonic: i64,
    round_trip: Duration,
    at: Instant,
}

/// The result of comparing the local clock with the other members' clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClockAgreement {
    /// A majority of all members, this one included, agrees with this clock.
    pub(crate) agrees: bool,
    /// A majority of all members disagrees with this clock.
    pub(crate) wild: bool,
}

/// Compares the local clock with all other members, given their offsets in ms (`None` if unknown).
/// Two clocks agree if they are at most `offset_ms_max` apart.
pub(crate) fn agreement(others: &[Option<i64>], offset_ms_max: u64) -> ClockAgreement {
    let majority = others.len().div_ceil(2) + 1;
    let near = |offset: &i64| offset.unsigned_abs() <= offset_ms_max;
    let known = || others.iter().flatten();
    let agreeing = 1 + known().filter(|offset| near(offset)).count();
    let differing = known().filter(|offset| !near(offset)).count();
    ClockAgreement { agrees: agreeing >= majority, wild: differing >= majority }
}

/// Returns the median of `wall` and the clocks at these offsets from it, in ms.
fn median_of(wall: UnixMs, others: impl Iterator<Item = i64>) -> UnixMs {
    let mut offsets: Vec<i64> = others.chain([0]).collect();
    offsets.sort_unstable();
    // Of two middle clocks, the one nearer to this node's counts.
    let median = 0_i64.clamp(offsets[(offsets.len() - 1) / 2], offsets[offsets.len() / 2]);
    UnixMs(wall.0.saturating_add_signed(median))
}

/// The local wall clock and its offsets to the other members, shared by all threads.
pub(crate) struct Clocks {
    own: NodeId,
    wall: WallClock,
    /// The largest offset at which two clocks agree, in ms.
    offset_ms_max: u64,
    begun: Instant,
    samples: Mutex<BTreeMap<NodeId, VecDeque<ClockSample>>>,
    links: Mutex<BTreeMap<NodeId, Link>>,
    wild: AtomicBool,
    /// Consecutive missed responses, by member.
    missed: Mutex<BTreeMap<NodeId, u32>>,
    /// Whether this node reports itself as electable.
    electable: AtomicBool,
    abstaining: Abstaining,
}

impl Clocks {
    /// Creates the tracker. Members that report themselves unelectable are recorded in
    /// `abstaining`.
    pub(crate) fn new(
        own: NodeId,
        wall: WallClock,
        offset_ms_max: u64,
        members: &[MemberSpec],
        abstaining: Abstaining,
    ) -> Clocks {
        let others = members.iter().filter(|member| member.node != own);
        let others = others.map(|member| (member.node, VecDeque::new())).collect_tree();
        Clocks {
            own,
            wall,
            offset_ms_max,
            begun: runtime::now(),
            samples: Mutex::new(others),
            links: Mutex::default(),
            wild: AtomicBool::new(false),
            missed: Mutex::default(),
            electable: AtomicBool::new(true),
            abstaining,
        }
    }

    /// Returns the wall clock if a majority of all members' clocks agrees with it now.
    pub(crate) fn agreed(&self) -> Option<AgreedTime> {
        let now = self.wall.now();
        let offsets = self.offsets(now, suspend::now());
        let tolerance_ms = self.offset_ms_max;
        if !agreement(&offsets, tolerance_ms).agrees {
            return None;
        }
        let far = offsets.iter().flatten().filter(|offset| offset.unsigned_abs() > tolerance_ms);
        let contradicting =
            far.map(|offset| UnixMs(now.0.saturating_add_signed(*offset))).collect();
        Some(AgreedTime {
            now,
            tolerance_ms,
            contradicting,
            lacks_a_member: offsets.contains(&None),
        })
    }

    /// Returns the median of the members' wall clocks.
    pub(crate) fn median(&self) -> UnixMs {
        let wall = self.wall.now();
        median_of(wall, self.offsets(wall, runtime::now()).into_iter().flatten())
    }

    /// Returns the median without the part of each offset that the network's delay may explain. It
    /// equals the local clock while all clocks are right, however slow the polls were.
    pub(crate) fn proven_median(&self) -> UnixMs {
        let wall = self.wall.now();
        let proven = |(offset, round_trip): (i64, Duration)| {
            let error = i64::try_from(round_trip.as_millis() / 2 + ROUNDING_MS).unwrap_or(i64::MAX);
            offset - offset.clamp(-error, error)
        };
        median_of(wall, self.measurements(wall, runtime::now()).into_iter().flatten().map(proven))
    }

    /// Returns whether the local clock is skewed. The flag is set when a majority disagrees with
    /// the clock, and cleared only when a majority agrees.
    pub(crate) fn is_skewed(&self) -> bool {
        self.wild.load(Ordering::Relaxed)
    }

    /// Returns the answer to a member's time request.
    pub(crate) fn report(&self) -> impl Serialize {
        ClockReport { wall: self.wall.now(), electable: self.electable.load(Ordering::Relaxed) }
    }

    /// Sets whether this node reports itself as electable.
    pub(crate) fn set_electable(&self, electable: bool) {
        self.electable.store(electable, Ordering::Relaxed);
    }

    /// Returns the offsets and the current verdict.
    pub(crate) fn status(&self) -> ClockStatus {
        let wall = self.wall.now();
        let now = runtime::now();
        let offsets = self.offsets(wall, now);
        let nodes: Vec<NodeId> = self.samples.lock().keys().copied().collect();
        let known = nodes.into_iter().zip(&offsets).filter_map(|(node, ms)| Some((node, (*ms)?)));
        ClockStatus {
            offset_ms: known.collect(),
            agrees: agreement(&offsets, self.offset_ms_max).agrees,
            wild: self.is_skewed(),
            offset_ms_max: self.offset_ms_max,
            silent: self.silent(),
        }
    }

    /// Returns the members that have failed to answer several times in a row.
    pub(crate) fn silent(&self) -> Vec<NodeId> {
        let missed = self.missed.lock();
        missed.iter().filter(|(_, times)| **times >= SILENT_AFTER).map(|(node, _)| *node).collect()
    }

    fn monotonic_ms(&self, at: Instant) -> i64 {
        let passed = if at > self.begun { at - self.begun } else { Duration::ZERO };
        i64::try_from(passed.as_millis()).unwrap_or(i64::MAX)
    }

    /// Returns, for each other member, its clock minus this node's in ms, if it is known.
    fn offsets(&self, wall: UnixMs, now: Instant) -> Vec<Option<i64>> {
        self.measurements(wall, now).into_iter().map(|measured| Some(measured?.0)).collect()
    }

    /// Returns each offset with the round trip that measured it.
    fn measurements(&self, wall: UnixMs, now: Instant) -> Vec<Option<(i64, Duration)>> {
        let own = signed(wall).saturating_sub(self.monotonic_ms(now));
        // A suspension shifts every wall clock against the monotonic one.
        let fresh = |sample: &&ClockSample| {
            (now <= sample.at || now - sample.at <= SAMPLE_AGE_MAX)
                && !suspend::spans(sample.at, now)
        };
        let samples = self.samples.lock();
        let best = samples
            .values()
            .map(|samples| samples.iter().filter(fresh).min_by_key(|sample| sample.round_trip));
        let measure = |it: &ClockSample| (it.against_monotonic.saturating_sub(own), it.round_trip);
        best.map(|sample| sample.map(measure)).collect()
    }

    /// Polls all other members concurrently and updates the skew flag.
    pub(crate) async fn poll_members(
        &self,
        members: Vec<MemberSpec>,
        network: &Network,
        fitness: &Fitness,
    ) {
        self.follow(&members);
        let polls = members.iter().filter(|member| member.node != self.own).map(|member| async {
            let Some(link) = self.link(member, network) else { return };
            let timeout = self.response_timeout(fitness.answer_time(member.node));
            let sent_at = runtime::now();
            let answer = link.send(CLOCK_FRAME, Bytes::new(), sent_at + timeout).await;
            let now = runtime::now();
            let report = answer.map_err(|error| error.to_string()).and_then(|bytes| {
                codec::decode::<ClockReport>(&bytes).map_err(|error| error.to_string())
            });
            match report {
                Ok(report) => {
                    self.record_response(member);
                    self.record_sample(member.node, report, sent_at, now);
                }
                Err(why) => self.record_miss(member, &why),
            }
        });
        futures_util::future::join_all(polls).await;
        self.update_skew();
    }

    /// Returns the timeout for a member at this distance. Half of it bounds the offset's error, so
    /// it does not grow beyond the tolerance.
    fn response_timeout(&self, round_trip: Duration) -> Duration {
        let longest = Duration::from_millis(self.offset_ms_max).min(RESPONSE_TIMEOUT_MAX);
        (RESPONSE_TIMEOUT + round_trip).min(longest).max(RESPONSE_TIMEOUT)
    }

    fn record_response(&self, member: &MemberSpec) {
        let missed = self.missed.lock().remove(&member.node).unwrap_or_default();
        if missed >= SILENT_AFTER {
            crate::info!(node = %member.node, addr = %member.peer_addr, "a node answers again");
        }
    }

    fn record_miss(&self, member: &MemberSpec, why: &str) {
        let mut missed = self.missed.lock();
        let times = missed.entry(member.node).or_default();
        *times = times.saturating_add(1);
        if *times == SILENT_AFTER {
            drop(missed);
            let addr = &member.peer_addr;
            crate::warn!(node = %member.node, %addr, why, "a node does not answer");
        }
    }

    fn update_skew(&self) {
        let offsets = self.offsets(self.wall.now(), suspend::now());
        let ClockAgreement { agrees, wild } = agreement(&offsets, self.offset_ms_max);
        let was = self.is_skewed();
        if wild && !was {
            crate::error!(
                ?offsets,
                offset_ms_max = self.offset_ms_max,
                "this node's clock is too far from those of a majority of the members: it will \
                 not lead until they agree; set the clock right"
            );
            self.wild.store(true, Ordering::Relaxed);
        } else if was && agrees {
            crate::warn!("this node's clock agrees with a majority of the members again");
            self.wild.store(false, Ordering::Relaxed);
        }
    }

    /// Tracks exactly these members.
    fn follow(&self, members: &[MemberSpec]) {
        let is_member = |node: &NodeId| members.iter().any(|member| member.node == *node);
        let mut samples = self.samples.lock();
        samples.retain(|node, _| is_member(node));
        for member in members.iter().filter(|member| member.node != self.own) {
            samples.entry(member.node).or_default();
        }
        drop(samples);
        self.links.lock().retain(|node, _| is_member(node));
        self.missed.lock().retain(|node, _| is_member(node));
    }

    fn record_sample(&self, node: NodeId, report: ClockReport, sent_at: Instant, now: Instant) {
        self.abstaining.note(node, report.electable);
        if !suspend::since(sent_at).is_zero() {
            // The member may have read its clock before or after the suspension.
            return;
        }
        let round_trip = now - sent_at;
        let half = i64::try_from(round_trip.as_millis() / 2).unwrap_or(0);
        let against_monotonic =
            signed(report.wall).saturating_sub(self.monotonic_ms(now).saturating_sub(half));
        let sample = ClockSample { against_monotonic, round_trip, at: now };
        let mut samples = self.samples.lock();
        let Some(samples) = samples.get_mut(&node) else { return };
        // Samples from before a jump of the member's clock are obsolete.
        let jumped = |old: &ClockSample| {
            old.against_monotonic.abs_diff(against_monotonic) > self.offset_ms_max / 2
        };
        samples.retain(|old| !jumped(old));
        if samples.len() == SAMPLES_KEPT {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// Returns the connection to a member that carries only small calls.
    pub(super) fn link(&self, member: &MemberSpec, network: &Network) -> Option<Link> {
        let log_uuid = uuid_bytes(&member.log_uuid)?;
        let to = Address { node: member.node, log_uuid, addr: member.peer_addr.clone() };
        let mut links = self.links.lock();
        if let Some(link) = links.get(&member.node)
            && link.to() == &to
        {
            return Some(link.clone());
        }
        let link = network.link(to, None, Lane::Forward);
        links.insert(member.node, link.clone());
        Some(link)
    }
}

fn signed(wall: UnixMs) -> i64 {
    i64::try_from(wall.0).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::AtomicI64;

    #[test]
    fn a_clock_is_judged_by_a_majority_of_all_members() {
        let (near, far, none) = (Some(-2_000), Some(2_001), None);
        for (others, agrees, wild) in [
            (vec![], true, false),
            (vec![near], true, false),
            (vec![far], false, false),
            (vec![none], false, false),
            (vec![near, far], true, false),
            (vec![near, none], true, false),
            (vec![far, none], false, false),
            (vec![far, far], false, true),
            (vec![none, none], false, false),
            (vec![near, far, far], false, false),
            (vec![far, far, far], false, true),
            (vec![near, near, far, far], true, false),
            (vec![near, far, far, far], false, true),
            (vec![near, near, none, none], true, false),
            (vec![far, far, none, none], false, false),
        ] {
            assert_eq!(agreement(&others, BOUND), ClockAgreement { agrees, wild }, "{others:?}");
        }
    }

    const BOUND: u64 = 2_000;

    fn members(count: u64) -> Vec<MemberSpec> {
        let member = |node| MemberSpec { node: NodeId(node), ..MemberSpec::default() };
        (1..=count).map(member).collect()
    }

    fn report(wall: UnixMs, ahead_ms: i64) -> ClockReport {
        ClockReport { wall: UnixMs(wall.0.saturating_add_signed(ahead_ms)), electable: true }
    }

    #[test]
    fn a_jump_of_the_own_clock_shows_at_once_without_another_sample() {
        let offset = Arc::new(AtomicI64::new(0));
        let wall = WallClock::with_offset(Arc::clone(&offset));
        let clocks =
            Clocks::new(NodeId(1), wall.clone(), BOUND, &members(3), Abstaining::default());
        assert!(clocks.agreed().is_none(), "nobody was asked yet");
        let now = runtime::now();
        for node in [2, 3] {
            clocks.record_sample(NodeId(node), report(wall.now(), 100), now, now);
        }
        assert!(clocks.agreed().is_some());
        offset.store(-3_600_000, Ordering::Relaxed);
        assert!(clocks.agreed().is_none());
        clocks.update_skew();
        assert!(clocks.is_skewed());
        offset.store(0, Ordering::Relaxed);
        clocks.update_skew();
        assert!(!clocks.is_skewed());
    }

    #[test]
    fn the_answer_with_the_shortest_round_trip_counts_and_a_set_clock_is_another() {
        let wall = WallClock::system();
        let clocks =
            Clocks::new(NodeId(1), wall.clone(), BOUND, &members(2), Abstaining::default());
        let now = runtime::now();
        let later = |ms| now + Duration::from_millis(ms);
        clocks.record_sample(NodeId(2), report(wall.now(), 40), now, now);
        clocks.record_sample(NodeId(2), report(wall.now(), 700), now, later(300));
        let offset = clocks.status().offset_ms[0].1;
        assert!((0..=80).contains(&offset), "{offset}");
        clocks.record_sample(NodeId(2), report(wall.now(), 90_000), now, later(300));
        let offset = clocks.status().offset_ms[0].1;
        assert!((89_000..=91_000).contains(&offset), "{offset}");
    }

    /// A mark was dated 90 ms late after slow polls, and so promised sales that it lacked.
    #[test]
    fn slow_polls_do_not_move_the_proven_median_but_a_wrong_clock_does() {
        let offset = Arc::new(AtomicI64::new(0));
        let (wall, right) = (WallClock::with_offset(Arc::clone(&offset)), WallClock::system());
        let clocks = Clocks::new(NodeId(1), wall, BOUND, &members(3), Abstaining::default());
        let (now, round_trip) = (runtime::now(), Duration::from_secs(60));
        for node in [2, 3] {
            clocks.record_sample(NodeId(node), report(right.now(), 0), now, now + round_trip);
        }
        let (before, proven) = (right.now(), clocks.proven_median());
        assert!(clocks.median() < before && (before..=right.now()).contains(&proven));
        offset.store(3_600_000, Ordering::Relaxed);
        assert!(clocks.proven_median().0.abs_diff(right.now().0) < 60_000);
    }

    #[test]
    fn clock_samples_from_before_or_across_a_suspension_are_ignored() {
        let wall = WallClock::system();
        let clocks =
            Clocks::new(NodeId(1), wall.clone(), BOUND, &members(3), Abstaining::default());
        let (sent_at, stale) = (suspend::now(), report(wall.now(), -3_600_000));
        clocks.record_sample(NodeId(2), stale, sent_at, sent_at);
        suspend::tests::suspend_for_an_hour();
        clocks.record_sample(NodeId(3), stale, sent_at, suspend::now());
        assert_eq!(clocks.status().offset_ms, []);
    }

    /// Behind round trips of 600 ms every member counted as silent, and no clock as agreed.
    #[test]
    fn distant_member_gets_more_time_within_the_tolerance() {
        for (bound, round_trip, timeout) in
            [(BOUND, 0, 400), (BOUND, 600, 1_000), (700, 600, 700), (100, 600, 400)]
        {
            let wall = WallClock::system();
            let clocks = Clocks::new(NodeId(1), wall, bound, &members(3), Abstaining::default());
            let given = clocks.response_timeout(Duration::from_millis(round_trip));
            assert_eq!(given, Duration::from_millis(timeout));
        }
    }

    #[test]
    fn a_member_that_does_not_stand_is_known_to_abstain() {
        let abstaining = Abstaining::default();
        let wall = WallClock::system();
        let clocks = Clocks::new(NodeId(1), wall.clone(), BOUND, &members(3), abstaining.clone());
        let now = runtime::now();
        let reported = |electable| ClockReport { wall: wall.now(), electable };
        clocks.record_sample(NodeId(3), reported(false), now, now);
        assert!(abstaining.has(NodeId(3)) && !abstaining.has(NodeId(2)));
        clocks.record_sample(NodeId(3), reported(true), now, now);
        assert!(!abstaining.has(NodeId(3)));
    }
}

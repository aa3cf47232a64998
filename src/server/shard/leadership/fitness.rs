//! A node's measurements of itself and its links, and the members' reports of theirs.
//!
//! A node judges itself by the best of its last samples, and reports the worst. Noise therefore
//! favours the present leader: it gives way only if it was worse in every sample.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::NodeId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::cause::HandoverCause;
use super::link_history::LinkHistory;
use super::probation::Probation;
use super::survey::{FitnessSurvey, STANDSTILL_MAX, SurveyedLink};
use crate::runtime::{self, Instant};

/// The samples that count, one for each poll.
pub(super) const SAMPLES_KEPT: usize = 3;
/// The failed calls in a row after which a node tells a member that it cannot call it.
const FAILURES_TO_COMPLAIN: usize = 2;
/// Long standstills are usual if the last ones lie within this time. Rarer ones are hiccups, or so
/// long that the others elect a leader.
const STANDSTILLS_WITHIN: Duration = Duration::from_secs(4);

/// A node's figures as the members get them. The order of the fields is part of the wire format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FitnessReport {
    /// The members with a link that a leader could use, each with its longest recent round trip.
    pub(super) good_links: BTreeMap<NodeId, Duration>,
    /// The members that this node cannot call.
    pub(super) failed_calls: BTreeSet<NodeId>,
    /// The duration of the log's last sync.
    pub(super) sync: Duration,
    /// The age of the oldest append that waits for its sync.
    pub(super) unsynced_for: Duration,
    /// Whether the node has not been well for long enough to get its shards back.
    pub(super) is_on_probation: bool,
}

impl FitnessReport {
    /// Returns how long a sync takes, also one that has not ended.
    pub(super) fn disk_delay(&self) -> Duration {
        self.sync.max(self.unsynced_for)
    }
}

/// A member's answer to the last request for its report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum PeerReport {
    Given(FitnessReport),
    #[default]
    Missing,
}

impl PeerReport {
    pub(super) fn given(&self) -> Option<&FitnessReport> {
        match self {
            PeerReport::Given(report) => Some(report),
            PeerReport::Missing => None,
        }
    }
}

/// The result of one poll of a member.
#[derive(Debug, Clone)]
pub(crate) struct LinkSample {
    /// The round trip of a call that needs full packets, without the time that this node computed.
    /// `None` if the call failed.
    pub(crate) round_trip: Option<Duration>,
    pub(crate) report: PeerReport,
}

/// A member as this node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PeerFigures {
    /// Whether the calls of one direction keep failing.
    pub(super) is_cut: bool,
    /// Whether slow answers keep coming and going.
    pub(super) is_erratic: bool,
    /// The nodes to which the member's own link has lately been slow or missing.
    pub(super) unsteady_links: BTreeSet<NodeId>,
    /// The shortest recent round trip, with this node's own stalls.
    pub(super) round_trip: Option<Duration>,
    pub(super) report: PeerReport,
}

/// A node's figures at one moment.
#[derive(Debug, Clone, Default)]
pub(crate) struct FitnessView {
    /// The node's own reason not to lead.
    pub(super) unfit: Option<HandoverCause>,
    /// The members that have been polled.
    pub(super) peers: BTreeMap<NodeId, PeerFigures>,
    /// The stall that was added to each round trip, if it is too short to count as starvation.
    pub(super) brief_stall: Duration,
    /// The time for which another voter has looked better in every comparison.
    pub(super) outdone_for: Duration,
}

/// One node's figures, shared by its shards.
#[derive(Debug, Clone)]
pub(crate) struct Fitness(Arc<Mutex<Measurements>>);

#[derive(Debug)]
struct Measurements {
    own: NodeId,
    /// A good link has no failed call, and its best round trip is no longer than this.
    round_trip_max: Duration,
    /// Grows whenever a verdict may have changed.
    revision: u64,
    unfit: Option<HandoverCause>,
    /// Whether an HTTP thread is overloaded.
    is_overloaded: bool,
    sync: Duration,
    unsynced_for: Duration,
    /// The longest delays of this node's timers: since the last poll, and before each of the last.
    delay: TimerDelay,
    delays: VecDeque<TimerDelay>,
    /// The last standstills of at least [`STANDSTILL_MAX`], the oldest first.
    standstills: VecDeque<Standstill>,
    links: BTreeMap<NodeId, LinkHistory>,
    outdone_since: Option<Instant>,
    probation: Probation,
}

/// How late a timer was.
#[derive(Debug, Clone, Copy, Default)]
struct TimerDelay {
    total: Duration,
    /// The part in which the thread did not compute either. The rest is load.
    stood_still: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Standstill {
    lasted: Duration,
    ended_at: Instant,
}

pub(super) fn keep<T>(samples: &mut VecDeque<T>, sample: T) {
    if samples.len() == SAMPLES_KEPT {
        samples.pop_front();
    }
    samples.push_back(sample);
}

impl Fitness {
    /// Creates the figures of a node whose shards pause when their quorum is `pause_after` old.
    pub(crate) fn new(own: NodeId, pause_after: Duration) -> Fitness {
        Fitness(Arc::new(Mutex::new(Measurements {
            own,
            // One heartbeat is in flight, so an acknowledgement gets two round trips old.
            round_trip_max: pause_after / 2,
            revision: 0,
            unfit: None,
            is_overloaded: false,
            sync: Duration::ZERO,
            unsynced_for: Duration::ZERO,
            delay: TimerDelay::default(),
            delays: VecDeque::new(),
            standstills: VecDeque::new(),
            links: BTreeMap::new(),
            outdone_since: None,
            probation: Probation::new(runtime::now()),
        })))
    }

    /// Records the node's own reason not to lead, or that it has none.
    pub(crate) fn note_unfit(&self, unfit: Option<HandoverCause>) {
        let mut all = self.0.lock();
        all.revision += u64::from(all.unfit != unfit);
        all.unfit = unfit;
    }

    /// Records whether an HTTP thread is overloaded.
    pub(crate) fn note_overload(&self, is_overloaded: bool) {
        self.0.lock().is_overloaded = is_overloaded;
    }

    /// Records the duration of the log's last sync, and the age of its oldest unsynced append.
    pub(crate) fn note_disk(&self, sync: Duration, unsynced_for: Duration) {
        let mut all = self.0.lock();
        all.sync = sync;
        all.unsynced_for = unsynced_for;
    }

    /// Records that a timer was `late`, while its thread computed for `computed`.
    pub(crate) fn note_timer(&self, late: Duration, computed: Duration) {
        let mut all = self.0.lock();
        let lasted = late.saturating_sub(computed);
        all.delay.total = all.delay.total.max(late);
        all.delay.stood_still = all.delay.stood_still.max(lasted);
        if lasted >= STANDSTILL_MAX {
            keep(&mut all.standstills, Standstill { lasted, ended_at: runtime::now() });
        }
    }

    /// Begins a poll of these members, and forgets all others.
    pub(crate) fn begin_poll(&self, members: &BTreeSet<NodeId>) {
        let all = &mut *self.0.lock();
        keep(&mut all.delays, std::mem::take(&mut all.delay));
        all.standstills.retain(|it| runtime::now() - it.ended_at <= STANDSTILLS_WITHIN);
        all.links.retain(|node, _| members.contains(node));
    }

    pub(crate) fn note_sample(&self, node: NodeId, sample: LinkSample) {
        let mut all = self.0.lock();
        all.revision += 1;
        let round_trip_max = all.round_trip_max;
        all.links.entry(node).or_default().note_sample(sample, round_trip_max);
    }

    /// Records the end of a failed call: its round trip, if it was answered after all.
    pub(crate) fn note_late_answer(&self, node: NodeId, round_trip: Option<Duration>) {
        self.0.lock().links.entry(node).and_modify(|link| link.note_late_answer(round_trip));
    }

    /// Records whether another voter looks better at this moment.
    pub(crate) fn note_comparison(&self, is_outdone: bool) {
        let mut all = self.0.lock();
        all.outdone_since = is_outdone.then(|| all.outdone_since.unwrap_or_else(runtime::now));
    }

    /// Records that this node would give way if it led.
    pub(crate) fn note_fault(&self) {
        self.0.lock().probation.note_fault(runtime::now());
    }

    /// Records that this node gives up a leadership for a fault.
    pub(crate) fn note_giving_way(&self, cause: HandoverCause) {
        let probation = &mut self.0.lock().probation;
        probation.note_giving_way(runtime::now());
        // A quota that all nodes share throttles only the leader, so being well proves nothing.
        if cause == HandoverCause::Throttled {
            probation.prolong(runtime::now());
        }
    }

    pub(crate) fn has_just_given_way(&self) -> bool {
        self.0.lock().probation.has_just_given_way(runtime::now())
    }

    pub(crate) fn revision(&self) -> u64 {
        self.0.lock().revision
    }

    /// Returns whether the last measured call of a member succeeded.
    pub(crate) fn has_just_reached(&self, node: NodeId) -> bool {
        self.0.lock().links.get(&node).is_some_and(|link| !link.has_failed(1))
    }

    /// Returns the shortest recent round trip to a member, or zero if none is known.
    pub(crate) fn round_trip(&self, node: NodeId) -> Duration {
        let all = self.0.lock();
        all.links.get(&node).and_then(|link| all.best_round_trip(link)).unwrap_or_default()
    }

    /// Returns the time in which a member answers, however late, or zero if it does not.
    pub(crate) fn answer_time(&self, node: NodeId) -> Duration {
        let all = self.0.lock();
        let link = all.links.get(&node);
        link.and_then(|link| link.best().or(link.late_round_trip())).unwrap_or_default()
    }

    /// Returns the quickest sync among the members that could lead in this node's place. A
    /// member without a report counts as quick. If none could lead, the slowest report counts.
    pub(crate) fn quickest_other_sync(&self) -> Duration {
        let all = self.0.lock();
        let sync = |link: &LinkHistory| match &link.report {
            PeerReport::Given(report) => {
                let could_lead =
                    !report.is_on_probation && report.good_links.contains_key(&all.own);
                could_lead.then(|| report.disk_delay())
            }
            PeerReport::Missing => None,
        };
        let reached = all.links.values().filter(|link| link.worst().is_some());
        let reports = all.links.values().filter_map(|link| link.report.given());
        let slowest = || reports.map(FitnessReport::disk_delay).max();
        reached.filter_map(sync).min().or_else(slowest).unwrap_or_default()
    }

    /// Returns the figures for this node's own verdicts.
    pub(crate) fn view(&self) -> FitnessView {
        let all = self.0.lock();
        let figures = |link: &LinkHistory| PeerFigures {
            is_cut: all.is_cut(link),
            is_erratic: link.is_erratic(),
            unsteady_links: link.unsteady_links(),
            round_trip: all.best_round_trip(link),
            report: link.report.clone(),
        };
        let peers = all.links.iter().map(|(node, link)| (*node, figures(link))).collect_tree();
        let stall = all.usual_stall();
        let is_brief = stall < STANDSTILL_MAX && !all.is_overloaded;
        FitnessView {
            unfit: all.unfit,
            peers,
            brief_stall: if is_brief { stall } else { Duration::ZERO },
            outdone_for: all.outdone_since.map_or(Duration::ZERO, |since| runtime::now() - since),
        }
    }

    /// Returns the figures for operators. A link appears once it has all its samples.
    pub(crate) fn survey(&self) -> FitnessSurvey {
        let all = self.0.lock();
        let surveyed = |(peer, link): (&NodeId, &LinkHistory)| {
            let report = link.report.given();
            SurveyedLink {
                peer: *peer,
                round_trip: link.best(),
                late_round_trip: link.late_round_trip(),
                loses_calls: report.is_some() && all.is_cut(link),
                best_of_peer: report.and_then(|report| report.good_links.values().min().copied()),
            }
        };
        let sampled = all.links.iter().filter(|(_, link)| link.has_all_samples());
        FitnessSurvey { stands_still: all.usual_stall(), links: sampled.map(surveyed).collect() }
    }

    /// Returns the figures for the members.
    pub(crate) fn report(&self) -> FitnessReport {
        let all = self.0.lock();
        let stall = all.worst_stall();
        let good = |(node, link): (&NodeId, &LinkHistory)| {
            let is_near = all.best_round_trip(link)? <= all.round_trip_max;
            let worst = link.worst()? + stall;
            (is_near && !link.complains_of(all.own)).then_some((*node, worst))
        };
        let failed = all.links.iter().filter(|(_, link)| link.has_failed(FAILURES_TO_COMPLAIN));
        FitnessReport {
            good_links: all.links.iter().filter_map(good).collect_tree(),
            failed_calls: failed.map(|(node, _)| *node).collect_tree(),
            sync: all.sync,
            unsynced_for: all.unsynced_for,
            is_on_probation: all.probation.lasts(runtime::now()),
        }
    }
}

impl Measurements {
    fn best_round_trip(&self, link: &LinkHistory) -> Option<Duration> {
        let best = link.best()?;
        let stall = self.usual_stall();
        // The scheduler lets a busy thread wait longest, so in a rush the leader would always look
        // worst. Then only a standstill counts that pauses the shards.
        let pause_after = 2 * self.round_trip_max;
        if self.is_overloaded && stall < pause_after {
            return Some(best.saturating_sub(stall));
        }
        Some(best + stall)
    }

    /// Returns the time for which the process keeps standing still: before each of the last polls,
    /// or for long in a rhythm that spares some of them.
    fn usual_stall(&self) -> Duration {
        let before_each_poll = self.delays.iter().map(|delay| delay.stood_still).min();
        let shortest = self.standstills.iter().map(|standstill| standstill.lasted).min();
        let repeated = shortest.filter(|_| self.standstills.len() == SAMPLES_KEPT);
        before_each_poll.max(repeated).unwrap_or_default()
    }

    /// Returns the longest recent standstill. Repeated long ones count for as long as they do in
    /// [`Self::usual_stall`], or a member with the same rhythm would look better between them.
    fn worst_stall(&self) -> Duration {
        let recent = self.delays.iter().chain([&self.delay]).map(|delay| delay.stood_still).max();
        let longest = self.standstills.iter().map(|standstill| standstill.lasted).max();
        recent.max(longest.filter(|_| self.standstills.len() > 1)).unwrap_or_default()
    }

    /// A complaint does not count if this node's own load can explain the failed calls.
    fn is_cut(&self, link: &LinkHistory) -> bool {
        let is_loaded = |delay: &TimerDelay| delay.total - delay.stood_still > self.round_trip_max;
        let was_loaded = self.delays.iter().chain([&self.delay]).any(is_loaded);
        link.has_failed(SAMPLES_KEPT) || (link.complains_of(self.own) && !was_loaded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::run;

    const OWN: NodeId = NodeId(1);
    const PEER: NodeId = NodeId(2);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn poll(fitness: &Fitness, round_trip_ms: Option<u64>, report: &PeerReport) {
        fitness.begin_poll(&[PEER].into());
        let sample = LinkSample { round_trip: round_trip_ms.map(ms), report: report.clone() };
        fitness.note_sample(PEER, sample);
    }

    #[test]
    fn node_judges_itself_by_its_best_sample_and_reports_its_worst() {
        run(async {
            let fitness = Fitness::new(OWN, ms(300));
            [90, 1, 80].into_iter().for_each(|it| poll(&fitness, Some(it), &PeerReport::Missing));
            assert_eq!(fitness.round_trip(PEER), ms(1));
            assert_eq!(fitness.report().good_links, [(PEER, ms(90))].into());
        });
    }

    #[test]
    fn link_is_not_good_after_one_failure_and_cut_after_three() {
        run(async {
            let fitness = Fitness::new(OWN, ms(300));
            poll(&fitness, Some(1), &PeerReport::Missing);
            for (complains, is_cut) in [(false, false), (true, false), (true, true)] {
                poll(&fitness, None, &PeerReport::Missing);
                assert!(fitness.report().good_links.is_empty());
                assert_eq!(fitness.report().failed_calls.contains(&PEER), complains);
                assert_eq!(fitness.view().peers[&PEER].is_cut, is_cut);
            }
        });
    }

    /// Slow nodes counted as hung beside a quick one whose link flapped, and gave it their shards.
    #[test]
    fn quick_disk_behind_a_failing_link_is_no_measure() {
        run(async {
            let (fitness, flapping) = (Fitness::new(OWN, ms(300)), NodeId(3));
            let sample = |sync, round_trip| {
                let good_links = [(OWN, ms(1))].into();
                let report = FitnessReport { good_links, sync, ..FitnessReport::default() };
                LinkSample { round_trip, report: PeerReport::Given(report) }
            };
            fitness.note_sample(PEER, sample(ms(300), Some(ms(1))));
            fitness.note_sample(flapping, sample(ms(1), Some(ms(1))));
            assert_eq!(fitness.quickest_other_sync(), ms(1));
            fitness.note_sample(flapping, sample(ms(1), None));
            fitness.note_sample(flapping, sample(ms(1), Some(ms(1))));
            assert_eq!(fitness.quickest_other_sync(), ms(300));
        });
    }

    /// After a pause of shared storage, no node stood for election for two more seconds.
    #[test]
    fn sync_that_has_not_ended_is_the_measure_too() {
        run(async {
            let (fitness, good_links) = (Fitness::new(OWN, ms(300)), [(OWN, ms(1))].into());
            let (sync, unsynced_for) = (ms(1), ms(900));
            let report = FitnessReport { good_links, sync, unsynced_for, ..Default::default() };
            poll(&fitness, Some(1), &PeerReport::Given(report));
            assert_eq!(fitness.quickest_other_sync(), ms(900));
        });
    }

    /// Two slow nodes kept each other on probation, as each counted as hung without the other.
    #[test]
    fn slow_disk_on_probation_is_the_measure_if_nobody_could_lead() {
        run(async {
            let fitness = Fitness::new(OWN, ms(300));
            for (node, sync) in [(PEER, ms(300)), (NodeId(3), ms(1))] {
                let report = FitnessReport { sync, is_on_probation: true, ..Default::default() };
                let report = PeerReport::Given(report);
                fitness.note_sample(node, LinkSample { round_trip: Some(ms(1)), report });
            }
            assert_eq!(fitness.quickest_other_sync(), ms(300));
        });
    }

    /// A leader that ran for 100 of every 700 ms kept its shard, and half of all orders failed.
    #[test]
    fn long_standstills_count_although_some_polls_are_spared() {
        run(async {
            let fitness = Fitness::new(OWN, ms(300));
            for usual in [0, 0, 600] {
                fitness.note_timer(ms(600), Duration::ZERO);
                poll(&fitness, Some(1), &PeerReport::Missing);
                poll(&fitness, Some(1), &PeerReport::Missing);
                assert_eq!(fitness.round_trip(PEER), ms(usual + 1));
            }
            fitness.0.lock().standstills[0].ended_at -= STANDSTILLS_WITHIN + ms(1);
            poll(&fitness, Some(1), &PeerReport::Missing);
            assert_eq!(fitness.round_trip(PEER), ms(1));
        });
    }

    #[test]
    fn repeated_standstills_stay_in_the_report_and_a_single_one_does_not() {
        run(async {
            let fitness = Fitness::new(OWN, ms(300));
            for reported in [1, 601] {
                fitness.note_timer(ms(600), Duration::ZERO);
                (0..=SAMPLES_KEPT).for_each(|_| poll(&fitness, Some(1), &PeerReport::Missing));
                assert_eq!(fitness.0.lock().worst_stall() + ms(1), ms(reported));
            }
        });
    }

    #[test]
    fn one_comparison_without_a_better_voter_ends_the_difference() {
        run(async {
            let fitness = Fitness::new(OWN, ms(300));
            fitness.0.lock().outdone_since = Some(runtime::now() - ms(3_000));
            fitness.note_comparison(true);
            assert!(fitness.view().outdone_for >= ms(3_000));
            fitness.note_comparison(false);
            assert_eq!(fitness.view().outdone_for, Duration::ZERO);
        });
    }

    /// Three equally starved nodes passed their shards around during a rush.
    #[test]
    fn overloaded_node_counts_only_a_slow_link_or_a_standstill_that_pauses() {
        run(async {
            for (stall, sample, judged) in [(140, 30, 0), (20, 200, 180), (600, 1, 601)] {
                let fitness = Fitness::new(OWN, ms(300));
                fitness.note_overload(true);
                for _ in 0..SAMPLES_KEPT {
                    fitness.note_timer(ms(stall), Duration::ZERO);
                    poll(&fitness, Some(sample), &PeerReport::Missing);
                }
                assert_eq!(fitness.round_trip(PEER), ms(judged));
            }
        });
    }

    #[test]
    fn standing_still_counts_against_a_node_and_computing_does_not() {
        run(async {
            let failed_calls = [OWN].into();
            let complaint = PeerReport::Given(FitnessReport { failed_calls, ..Default::default() });
            for (computed, round_trip, is_cut) in [(450, 1, false), (0, 451, true)] {
                let fitness = Fitness::new(OWN, ms(300));
                for _ in 0..SAMPLES_KEPT {
                    fitness.note_timer(ms(450), ms(computed));
                    poll(&fitness, Some(1), &complaint);
                }
                assert_eq!(fitness.round_trip(PEER), ms(round_trip));
                assert_eq!(fitness.view().peers[&PEER].is_cut, is_cut);
            }
        });
    }
}

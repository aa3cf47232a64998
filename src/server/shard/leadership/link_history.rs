//! The recent calls of one member, and its last report.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::NodeId;

use super::fitness::{LinkSample, PeerReport, SAMPLES_KEPT, keep};

/// A link is erratic if this many spikes lie within the last [`SPIKES_WITHIN`] polls. The end of an
/// outage can cause one, and so can a hiccup of a machine.
const ERRATIC_SPIKES: usize = 3;
/// Half a minute of polls. With a fifth of the packets lost, about every seventh call is slow.
const SPIKES_WITHIN: u64 = 60;
/// The polls for which a member's link counts as unsteady after its report has shown a flaw. A link
/// that loses a fifth of its packets is rarely flawless for so long.
const UNSTEADY_POLLS: u64 = 20;

/// This node's link to one member.
#[derive(Debug, Default)]
pub(super) struct LinkHistory {
    /// The last samples. `None` is a failed call.
    round_trips: VecDeque<Option<Duration>>,
    /// The round trips of the last failed calls since a success, if they were answered after all.
    late_answers: VecDeque<Option<Duration>>,
    polls: u64,
    /// The last polls with a *spike*: a slow answer that does not follow another slow one, or the
    /// member's report of one on any of its links.
    spikes: VecDeque<u64>,
    pub(super) report: PeerReport,
    /// The links that the member has ever reported, each with the last poll in which it was slow or
    /// missing.
    flaws: BTreeMap<NodeId, Option<u64>>,
}

impl LinkHistory {
    /// Records a poll. An answer is slow if it takes longer than `round_trip_max`.
    pub(super) fn note_sample(&mut self, sample: LinkSample, round_trip_max: Duration) {
        let is_slow = |time: Option<Duration>| time.is_some_and(|time| time > round_trip_max);
        let last = self.round_trips.back().copied().flatten();
        let reported = slowest_link(&sample.report);
        let last_reported = slowest_link(&self.report);
        let is_own_spike = is_slow(sample.round_trip) && !is_slow(last);
        let is_reported_spike =
            is_slow(reported) && last_reported.is_some() && !is_slow(last_reported);
        self.polls += 1;
        if is_own_spike || is_reported_spike {
            self.spikes.push_back(self.polls);
        }
        self.spikes.retain(|poll| self.polls - poll < SPIKES_WITHIN);
        if let Some(report) = sample.report.given() {
            self.note_flaws(&report.good_links, round_trip_max);
        }
        keep(&mut self.round_trips, sample.round_trip);
        if sample.round_trip.is_some() {
            self.late_answers.clear();
        }
        self.report = sample.report;
    }

    pub(super) fn note_late_answer(&mut self, round_trip: Option<Duration>) {
        keep(&mut self.late_answers, round_trip);
    }

    /// Returns the shortest round trip of a link that answers every call, but too late.
    pub(super) fn late_round_trip(&self) -> Option<Duration> {
        // `None` sorts first, so one call without an answer yields it.
        let shortest = self.late_answers.iter().copied().min().flatten();
        shortest.filter(|_| self.late_answers.len() == SAMPLES_KEPT)
    }

    fn note_flaws(&mut self, good_links: &BTreeMap<NodeId, Duration>, round_trip_max: Duration) {
        for node in good_links.keys() {
            self.flaws.entry(*node).or_default();
        }
        for (node, flawed_at) in &mut self.flaws {
            if good_links.get(node).is_none_or(|time| *time > round_trip_max) {
                *flawed_at = Some(self.polls);
            }
        }
    }

    /// Returns the nodes to which the member's link has lately been slow or missing.
    pub(super) fn unsteady_links(&self) -> BTreeSet<NodeId> {
        let is_recent = |poll: u64| self.polls - poll < UNSTEADY_POLLS;
        let unsteady = self.flaws.iter().filter(|(_, flawed_at)| flawed_at.is_some_and(is_recent));
        unsteady.map(|(node, _)| *node).collect_tree()
    }

    pub(super) fn has_all_samples(&self) -> bool {
        self.round_trips.len() == SAMPLES_KEPT
    }

    pub(super) fn has_failed(&self, times: usize) -> bool {
        self.round_trips.iter().rev().take_while(|sample| sample.is_none()).count() >= times
    }

    /// Returns the shortest round trip, if any call succeeded.
    pub(super) fn best(&self) -> Option<Duration> {
        self.round_trips.iter().flatten().min().copied()
    }

    /// Returns the longest round trip, if every call succeeded.
    pub(super) fn worst(&self) -> Option<Duration> {
        self.round_trips.iter().try_fold(Duration::ZERO, |worst, it| Some(worst.max((*it)?)))
    }

    /// Returns whether slow answers keep coming and going, as on a link that loses packets. Such a
    /// link also fails a few calls in a row now and then, without being cut.
    pub(super) fn is_erratic(&self) -> bool {
        self.spikes.len() >= ERRATIC_SPIKES
    }

    /// Returns whether the member reports that it cannot call `node`.
    pub(super) fn complains_of(&self, node: NodeId) -> bool {
        self.report.given().is_some_and(|report| report.failed_calls.contains(&node))
    }
}

fn slowest_link(report: &PeerReport) -> Option<Duration> {
    report.given()?.good_links.values().max().copied()
}

#[cfg(test)]
mod tests {
    use super::super::fitness::FitnessReport;
    use super::*;

    const FAILED: Option<u64> = None;

    fn poll(link: &mut LinkHistory, round_trips_ms: &[Option<u64>]) {
        for ms in round_trips_ms {
            let round_trip = ms.map(Duration::from_millis);
            let sample = LinkSample { round_trip, report: PeerReport::Missing };
            link.note_sample(sample, Duration::from_millis(150));
        }
    }

    #[test]
    fn link_that_loses_packets_is_erratic_until_its_spikes_are_old() {
        let link = &mut LinkHistory::default();
        poll(link, &[Some(205), Some(1), Some(210), FAILED]);
        assert!(!link.is_erratic());
        poll(link, &[Some(205)]);
        poll(link, &[Some(1); 55]);
        assert!(link.is_erratic());
        poll(link, &[Some(1)]);
        assert!(!link.is_erratic());
    }

    #[test]
    fn late_answers_give_a_round_trip_only_if_every_call_gets_one() {
        let link = &mut LinkHistory::default();
        let mut late = |ms: Option<u64>| {
            link.note_late_answer(ms.map(Duration::from_millis));
            link.late_round_trip().map(|time| time.as_millis())
        };
        let seen = [FAILED, Some(610), Some(600), Some(620)].map(&mut late);
        assert_eq!(seen, [None, None, None, Some(600)]);
        poll(link, &[Some(1)]);
        assert_eq!(link.late_round_trip(), None);
    }

    #[test]
    fn spikes_that_the_member_reports_count_too() {
        let link = &mut LinkHistory::default();
        for ms in [1, 205, 205, 1, 210, 1, 205] {
            assert!(!link.is_erratic());
            let good_links = [(NodeId(3), Duration::from_millis(ms))].into();
            let report = PeerReport::Given(FitnessReport { good_links, ..Default::default() });
            link.note_sample(LinkSample { round_trip: None, report }, Duration::from_millis(150));
        }
        assert!(link.is_erratic());
    }

    /// Two leaders were cut from a lossy follower in turn, and passed the shards back and forth.
    #[test]
    fn link_that_a_member_has_lately_missed_is_unsteady() {
        let link = &mut LinkHistory::default();
        let mut report = |nodes: &[u64]| {
            let good_links = nodes.iter().map(|node| (NodeId(*node), Duration::ZERO));
            let report =
                FitnessReport { good_links: good_links.collect_tree(), ..Default::default() };
            let sample = LinkSample { round_trip: None, report: PeerReport::Given(report) };
            link.note_sample(sample, Duration::from_millis(150));
            Vec::from_iter(link.unsteady_links())
        };
        assert_eq!(report(&[1]), []);
        assert_eq!(report(&[1, 3]), [], "a new link has no flaw");
        assert_eq!(report(&[1]), [NodeId(3)]);
        for _ in 1..UNSTEADY_POLLS {
            assert_eq!(report(&[1, 3]), [NodeId(3)]);
        }
        assert_eq!(report(&[1, 3]), []);
    }

    #[test]
    fn outages_and_a_steady_delay_are_not_erratic() {
        let link = &mut LinkHistory::default();
        poll(link, &[Some(1), FAILED, FAILED].repeat(5));
        poll(link, &[Some(200); 10]);
        assert!(!link.is_erratic());
    }
}

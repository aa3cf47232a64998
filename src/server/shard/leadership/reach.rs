//! Which voters reach each other, as one node can tell from its own links and the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::NodeId;

use super::fitness::{FitnessReport, PeerFigures};

/// The links between a shard's voters.
pub(super) struct Reach<'a> {
    own: NodeId,
    /// Two sets during a change of voters.
    voter_sets: &'a [BTreeSet<NodeId>],
    peers: &'a BTreeMap<NodeId, PeerFigures>,
    voters: BTreeSet<NodeId>,
}

/// Whether another node reaches a voter that this node misses only by chance, because that voter
/// loses packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Luck {
    Unlikely,
    /// One of the two links has lately shown a loss.
    Possible,
    /// This node's link is erratic, and the other's is slow at this moment.
    Likely,
}

impl<'a> Reach<'a> {
    pub(super) fn new(
        own: NodeId,
        voter_sets: &'a [BTreeSet<NodeId>],
        peers: &'a BTreeMap<NodeId, PeerFigures>,
    ) -> Reach<'a> {
        let voters = voter_sets.iter().flatten().copied().collect_tree();
        Reach { own, voter_sets, peers, voters }
    }

    pub(super) fn report(&self, node: NodeId) -> Option<&'a FitnessReport> {
        self.peers.get(&node)?.report.given()
    }

    /// Returns the voters that belong to some healthy majority: one whose nodes all reach each
    /// other. The law promises that each of them sells. The set is the same for every judge, so two
    /// nodes cannot each find the other better.
    pub(super) fn entitled(&self) -> BTreeSet<NodeId> {
        let voters = self.voters.iter().copied();
        voters.filter(|node| self.is_majority(&self.circle(*node, &self.voters))).collect_tree()
    }

    /// Returns whether a healthy majority without this node includes `node`.
    pub(super) fn has_majority_without_own(&self, node: NodeId) -> bool {
        let mut others = self.voters.clone();
        others.remove(&self.own);
        self.is_majority(&self.circle(node, &others))
    }

    /// Returns how many of these voters could sell if `leader` led.
    pub(super) fn served(&self, leader: NodeId, voters: &BTreeSet<NodeId>) -> usize {
        voters.iter().filter(|voter| self.are_linked(leader, **voter)).count()
    }

    /// Returns the time in which a majority answers `node`; `None` if none does, or if the node
    /// has given no figures. A voter that needs this node has the same link and the same stalls to
    /// wait for, whatever it has measured.
    pub(super) fn majority_round_trip(&self, node: NodeId) -> Option<Duration> {
        let round_trip = |to: NodeId| {
            if to == node {
                Some(Duration::ZERO)
            } else if node == self.own {
                self.peers.get(&to).filter(|peer| !peer.is_cut)?.round_trip
            } else if to == self.own {
                Some(self.reported(node, to)?).max(self.peers.get(&node)?.round_trip)
            } else {
                self.reported(node, to)
            }
        };
        self.time_of_majority(round_trip)
    }

    /// Judges why `node` reaches more voters. Round trips up to `round_trip_max` show no loss.
    pub(super) fn luck_of(&self, node: NodeId, round_trip_max: Duration) -> Luck {
        let is_erratic = |voter: &NodeId| self.peers.get(voter).is_some_and(|peer| peer.is_erratic);
        let is_steady = |voter: &NodeId| self.are_linked(self.own, *voter) && !is_erratic(voter);
        // Otherwise it is this node that loses packets.
        let has_steady_majority =
            self.is_majority(&self.voters.iter().copied().filter(is_steady).collect_tree());
        let luck_with = |missed: &NodeId| {
            let is_theirs_slow = self.reported(node, *missed)? > round_trip_max;
            let is_theirs_unsteady = self.peers.get(&node)?.unsteady_links.contains(missed);
            let is_own_erratic = is_erratic(missed) && has_steady_majority;
            if is_own_erratic && is_theirs_slow {
                return Some(Luck::Likely);
            }
            (is_own_erratic || is_theirs_slow || is_theirs_unsteady).then_some(Luck::Possible)
        };
        let missed = self.voters.iter().filter(|voter| !self.are_linked(self.own, **voter));
        missed.filter_map(luck_with).max().unwrap_or(Luck::Unlikely)
    }

    /// Returns how long the disks delay a commit: the slowest one of the quickest majority without
    /// this node, or else the slowest that is known.
    pub(super) fn disk_delay(&self) -> Duration {
        let delay = |node| self.report(node).map(FitnessReport::disk_delay);
        let slowest = || self.voters.iter().copied().filter_map(delay).max();
        self.time_of_majority(delay).or_else(slowest).unwrap_or_default()
    }

    /// Returns the longest recent round trip of a link that `from` reports as good.
    fn reported(&self, from: NodeId, to: NodeId) -> Option<Duration> {
        self.report(from)?.good_links.get(&to).copied()
    }

    /// Returns the time after which the voters that need `time_of` are a majority.
    fn time_of_majority(&self, time_of: impl Fn(NodeId) -> Option<Duration>) -> Option<Duration> {
        let timed = self.voters.iter().filter_map(|node| Some((time_of(*node)?, *node)));
        let mut arrived = BTreeSet::new();
        for (time, node) in BTreeSet::from_iter(timed) {
            arrived.insert(node);
            if self.is_majority(&arrived) {
                return Some(time);
            }
        }
        None
    }

    fn is_majority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.voter_sets.iter().all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
    }

    /// Returns `node` with some of `among`, all of which reach each other. It drops the worst
    /// linked voter until that holds, which finds a majority of five or fewer if there is one.
    fn circle(&self, node: NodeId, among: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let mut circle = among.clone();
        circle.retain(|other| self.are_linked(node, *other));
        loop {
            let links = circle.iter().map(|member| (self.served(*member, &circle), *member));
            match links.min() {
                Some((count, worst)) if count < circle.len() => circle.remove(&worst),
                Some(_) | None => return circle,
            };
        }
    }

    /// This node's link counts until it is cut. Another counts unless a report of one of its ends
    /// lacks it, so nothing speaks against a link between two nodes that gave no report.
    fn are_linked(&self, one: NodeId, other: NodeId) -> bool {
        let is_cut = |node| self.peers.get(&node).is_some_and(|peer| peer.is_cut);
        let denies =
            |from, to| self.report(from).is_some_and(|it| !it.good_links.contains_key(&to));
        if one == other {
            true
        } else if one == self.own {
            !is_cut(other)
        } else if other == self.own {
            !is_cut(one)
        } else {
            !denies(one, other) && !denies(other, one)
        }
    }
}

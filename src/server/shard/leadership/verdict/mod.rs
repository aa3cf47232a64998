//! The one function that decides whether this node should lead a shard.
//!
//! A fault of the node itself gives the shard to any electable voter. Every other cause needs a
//! voter that would do clearly better, so nobody moves if all nodes are slow. Load is no cause:
//! the figures leave out the time that a node computes.
//!
//! A difference that chance or the leader's own load may explain must last. Otherwise it soon
//! returns at the successor, and the shards go round.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_ledger::NodeId;

use super::cause::HandoverCause;
use super::fitness::{FitnessView, PeerReport};
use super::reach::{Luck, Reach};

/// The leases for which a stall must last. One lease would make every hiccup an election.
const STALL_LEASES: u32 = 2;
/// A stall also gets the time of this many syncs: a new leader's first commit waits for as many.
const STALL_SYNCS: u32 = 4;
/// The most that slow disks add to a stall without a quorum. They may be those of a minority.
const DISK_ALLOWANCE_MAX: Duration = Duration::from_secs(2);
/// A voter is clearly quicker if this node needs this many times as long, and a margin on top.
const SLOWER_TIMES: u32 = 3;
/// That margin is `pause_after` divided by this. Timers for distant nodes therefore widen it.
const MARGIN_PART: u32 = 10;
/// The time for which a voter must reach more nodes, if packet loss may explain that. Each link of
/// such a node soon has a slow or failed call.
const LUCK_LASTS_MAX: Duration = Duration::from_secs(3);
/// The time for which brief stalls must set this node apart. They only slow the sales down.
const THROTTLED_FOR: Duration = Duration::from_secs(10);

/// A leader's lack of progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stall {
    pub(crate) kind: StallKind,
    pub(crate) lasted: Duration,
}

/// The thing that a stalled leader waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StallKind {
    /// The quorum is not fresh.
    Quorum,
    /// The quorum is fresh and has every committed entry, but the next entry does not commit.
    Commit,
}

/// Everything that a verdict depends on.
#[derive(Debug, Clone)]
pub(crate) struct Situation {
    pub(crate) own: NodeId,
    /// Two sets during a change of voters, the new one last.
    pub(crate) voter_sets: Vec<BTreeSet<NodeId>>,
    /// The voters that report a fault of their own, or are drained.
    pub(crate) abstaining: BTreeSet<NodeId>,
    pub(crate) figures: FitnessView,
    pub(crate) lease: Duration,
    pub(crate) pause_after: Duration,
    pub(crate) stall: Option<Stall>,
    /// The shard's preferred leader, and whether the shard is due to return to it.
    pub(crate) preferred: Option<NodeId>,
    pub(crate) is_return_due: bool,
}

/// Whether a node should lead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LeadVerdict {
    Lead,
    GiveWay(WayOut),
}

/// How a leader gives way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WayOut {
    pub(crate) cause: HandoverCause,
    /// The voters to hand over to, the best first. There may be none.
    pub(crate) successors: Vec<NodeId>,
    /// Whether the leader falls silent if no handover succeeds.
    pub(crate) may_fall_silent: bool,
}

/// Another voter as a leader.
#[derive(Debug, Clone, Copy)]
struct Contender {
    node: NodeId,
    /// The voters of healthy majorities that it would serve.
    serves: usize,
    /// The time in which a majority answers it, if it has reported one.
    round_trip: Option<Duration>,
    /// Whether it has been well for long enough.
    is_settled: bool,
    /// Whether it could be elected without this node's vote.
    is_independent: bool,
}

/// This node beside the other voters.
struct Contest<'a> {
    situation: &'a Situation,
    reach: Reach<'a>,
    /// The best first.
    contenders: Vec<Contender>,
    /// This node's own figures, as in [`Contender`].
    serves: usize,
    round_trip: Option<Duration>,
}

/// Decides whether this node should lead.
pub(crate) fn verdict(situation: &Situation) -> LeadVerdict {
    let figures = &situation.figures;
    let contest = Contest::of(situation);
    let stall = long_stall(situation, contest.reach.disk_delay());

    if stall == Some(StallKind::Quorum) && contest.may_another_have_a_quorum() {
        let way_out =
            contest.way_out(HandoverCause::NoQuorum, |it| contest.promises_a_quorum(it.round_trip));
        // A leader without a quorum may have no figures either.
        return LeadVerdict::GiveWay(WayOut { may_fall_silent: true, ..way_out });
    }
    let stuck = contest.way_out(HandoverCause::NoCommit, |it| it.is_independent);
    if stall == Some(StallKind::Commit) && !stuck.successors.is_empty() {
        return LeadVerdict::GiveWay(stuck);
    }
    if let Some(cause) = figures.unfit
        && cause.hurts_sales()
    {
        return LeadVerdict::GiveWay(contest.way_out(cause, |_| true));
    }
    if let Some(better) = contest.better_voters(figures.outdone_for) {
        return LeadVerdict::GiveWay(better);
    }
    if let Some(cause) = figures.unfit {
        return LeadVerdict::GiveWay(contest.way_out(cause, |_| true));
    }
    let home = contest.way_out(HandoverCause::Preferred, |it| contest.is_home(it));
    if situation.is_return_due && !home.successors.is_empty() {
        return LeadVerdict::GiveWay(home);
    }
    LeadVerdict::Lead
}

/// Returns whether another voter looks better at this moment, however briefly.
pub(crate) fn is_outdone(situation: &Situation) -> bool {
    Contest::of(situation).better_voters(Duration::MAX).is_some()
}

/// Returns every voter that could succeed this node, the best first.
pub(crate) fn successors(situation: &Situation) -> Vec<NodeId> {
    Contest::of(situation).contenders.iter().map(|it| it.node).collect()
}

impl<'a> Contest<'a> {
    fn of(situation: &'a Situation) -> Contest<'a> {
        let reach = Reach::new(situation.own, &situation.voter_sets, &situation.figures.peers);
        let entitled = reach.entitled();
        Contest {
            situation,
            contenders: contenders(situation, &reach, &entitled),
            serves: reach.served(situation.own, &entitled),
            round_trip: reach.majority_round_trip(situation.own),
            reach,
        }
    }

    fn way_out(&self, cause: HandoverCause, is_fit: impl Fn(&Contender) -> bool) -> WayOut {
        let fit = || self.contenders.iter().filter(|contender| is_fit(contender));
        let may_fall_silent = cause.hurts_sales() && fit().any(|it| it.is_independent);
        WayOut { cause, successors: fit().map(|it| it.node).collect(), may_fall_silent }
    }

    /// Returns the way to the voters that do better, if this node has been outdone for so long.
    fn better_voters(&self, outdone_for: Duration) -> Option<WayOut> {
        // A brief stall was added to the round trip, and may also lie within it.
        let stalls = 2 * self.situation.figures.brief_stall;
        let unthrottled = self.round_trip.map(|own| own.saturating_sub(stalls));
        let is_too_slow_to_sell = unthrottled.is_some_and(|own| own > self.round_trip_max());
        let loses_nothing = |it: &Contender| it.is_settled && it.serves >= self.serves;
        let slow = self.way_out(HandoverCause::Slow, |it| {
            self.is_clearly_quicker(it, unthrottled) && (loses_nothing(it) || is_too_slow_to_sell)
        });
        let unreached = self.way_out(HandoverCause::Unreached, |it| {
            let is_certain = match self.reach.luck_of(it.node, self.round_trip_max()) {
                Luck::Unlikely => true,
                Luck::Possible => outdone_for >= LUCK_LASTS_MAX,
                Luck::Likely => false,
            };
            it.serves > self.serves && it.round_trip.is_some() && is_certain
        });
        let throttled = self.way_out(HandoverCause::Throttled, |it| {
            outdone_for >= THROTTLED_FOR
                && self.is_clearly_quicker(it, self.round_trip)
                && loses_nothing(it)
        });
        [slow, unreached, throttled].into_iter().find(|it| !it.successors.is_empty())
    }

    fn is_clearly_quicker(&self, contender: &Contender, own: Option<Duration>) -> bool {
        let Some((own, theirs)) = own.zip(contender.round_trip) else { return false };
        own > theirs * SLOWER_TIMES + self.situation.pause_after / MARGIN_PART
    }

    /// Returns whether an election could help a leader without a quorum. It cannot if the reports
    /// show the same slow majority for everybody, and a silence then only loses that one's sales.
    /// A voter that abstains counts too, because it stands as a last resort.
    fn may_another_have_a_quorum(&self) -> bool {
        let Situation { own, voter_sets, figures, .. } = self.situation;
        let mut others = voter_sets.iter().flatten().filter(|voter| *voter != own);
        others.any(|voter| match figures.peers.get(voter).map(|peer| &peer.report) {
            Some(PeerReport::Given(_)) => {
                self.promises_a_quorum(self.reach.majority_round_trip(*voter))
            }
            Some(PeerReport::Missing) => self.reach.has_majority_without_own(*voter),
            None => true,
        })
    }

    /// Returns whether a voter whose majority answers in `round_trip` is quicker than this node, or
    /// has so much time to spare that the links cannot explain a stall.
    fn promises_a_quorum(&self, round_trip: Option<Duration>) -> bool {
        let Some(theirs) = round_trip else { return false };
        theirs <= self.round_trip_max() / 2 || self.round_trip.is_none_or(|own| theirs < own)
    }

    /// Returns whether the contender is the preferred leader, and would keep the shard.
    fn is_home(&self, contender: &Contender) -> bool {
        let peer = self.situation.figures.peers.get(&contender.node);
        let has_figures = self.reach.report(contender.node).is_some();
        let can_sell = contender.round_trip.is_some_and(|time| time <= self.round_trip_max());
        Some(contender.node) == self.situation.preferred
            && contender.is_settled
            && !peer.is_some_and(|peer| peer.is_erratic)
            && (can_sell || !has_figures)
    }

    /// Returns the longest round trip that keeps a quorum fresh, with one heartbeat in flight.
    fn round_trip_max(&self) -> Duration {
        self.situation.pause_after / 2
    }
}

/// Returns the electable voters that keep their vote after a change, the best leader first.
fn contenders(situation: &Situation, reach: &Reach, entitled: &BTreeSet<NodeId>) -> Vec<Contender> {
    let contender = |node: NodeId| Contender {
        node,
        serves: reach.served(node, entitled),
        round_trip: reach.majority_round_trip(node),
        is_settled: match situation.figures.peers.get(&node).map(|peer| &peer.report) {
            Some(PeerReport::Given(report)) => !report.is_on_probation,
            None => true,
            Some(PeerReport::Missing) => false,
        },
        is_independent: reach.has_majority_without_own(node),
    };
    let staying = situation.voter_sets.last().into_iter().flatten().copied();
    let electable = |node: &NodeId| *node != situation.own && !situation.abstaining.contains(node);
    let mut contenders: Vec<Contender> = staying.filter(electable).map(contender).collect();
    contenders.sort_by_key(|it| {
        // The preferred leader saves a second move.
        let is_preferred = Some(it.node) == situation.preferred;
        let round_trip = it.round_trip.unwrap_or(Duration::MAX);
        (Reverse(it.serves), Reverse(it.is_settled), Reverse(is_preferred), round_trip)
    });
    contenders
}

/// Returns the kind of a stall that has lasted longer than the disks explain.
fn long_stall(situation: &Situation, disk_delay: Duration) -> Option<StallKind> {
    let Stall { kind, lasted } = situation.stall?;
    let for_disks = disk_delay.saturating_mul(STALL_SYNCS);
    let for_disks = match kind {
        StallKind::Quorum => for_disks.min(DISK_ALLOWANCE_MAX),
        StallKind::Commit => for_disks,
    };
    (lasted.saturating_sub(for_disks) >= situation.lease * STALL_LEASES).then_some(kind)
}

#[cfg(test)]
mod tests;

//! The one function that decides whether this node should lead a shard.
//!
//! A fault of the node itself gives the shard to any electable voter. Every other cause needs a
//! voter that would do clearly better, so nobody moves if all nodes are slow. Load is no cause:
//! the figures leave out the time that a node computes.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_ledger::NodeId;

use super::cause::HandoverCause;
use super::fitness::{FitnessView, PeerReport};
use super::reach::Reach;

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
    /// Whether it has been well for long enough. A node of an older release always has.
    is_settled: bool,
    /// Whether it could be elected without this node's vote.
    is_independent: bool,
}

/// Decides whether this node should lead.
pub(crate) fn verdict(situation: &Situation) -> LeadVerdict {
    let Situation { own, voter_sets, figures, pause_after, .. } = situation;
    let reach = Reach::new(*own, voter_sets, &figures.peers);
    let entitled = reach.entitled();
    let contenders = contenders(situation, &reach, &entitled);
    let way_out = |cause: HandoverCause, is_fit: &dyn Fn(&Contender) -> bool| {
        let fit = || contenders.iter().filter(|contender| is_fit(contender));
        let may_fall_silent = cause.hurts_sales() && fit().any(|it| it.is_independent);
        WayOut { cause, successors: fit().map(|it| it.node).collect(), may_fall_silent }
    };
    let stall = long_stall(situation, reach.disk_delay());

    // A leader without a quorum may have no figures either, and its silence costs no sale.
    if stall == Some(StallKind::Quorum) {
        let way_out = way_out(HandoverCause::NoQuorum, &|it| it.round_trip.is_some());
        return LeadVerdict::GiveWay(WayOut { may_fall_silent: true, ..way_out });
    }
    let stuck = way_out(HandoverCause::NoCommit, &|it| it.is_independent);
    if stall == Some(StallKind::Commit) && !stuck.successors.is_empty() {
        return LeadVerdict::GiveWay(stuck);
    }
    if let Some(cause) = figures.unfit
        && cause.hurts_sales()
    {
        return LeadVerdict::GiveWay(way_out(cause, &|_| true));
    }

    let serves = reach.served(*own, &entitled);
    let round_trip = reach.majority_round_trip(*own);
    let is_too_slow_to_sell = round_trip.is_some_and(|own| own > *pause_after / 2);
    let is_clearly_quicker = |contender: &Contender| {
        let Some((own, theirs)) = round_trip.zip(contender.round_trip) else { return false };
        let loses_nothing = contender.is_settled && contender.serves >= serves;
        own > theirs * SLOWER_TIMES + *pause_after / MARGIN_PART
            && (loses_nothing || is_too_slow_to_sell)
    };
    let serves_more = |it: &Contender| it.serves > serves && it.round_trip.is_some();
    let slow = way_out(HandoverCause::Slow, &is_clearly_quicker);
    let unreached = way_out(HandoverCause::Unreached, &serves_more);
    if let Some(better) = [slow, unreached].into_iter().find(|it| !it.successors.is_empty()) {
        return LeadVerdict::GiveWay(better);
    }

    if let Some(cause) = figures.unfit {
        return LeadVerdict::GiveWay(way_out(cause, &|_| true));
    }
    let is_preferred = |it: &Contender| Some(it.node) == situation.preferred && it.is_settled;
    let home = way_out(HandoverCause::Preferred, &is_preferred);
    if situation.is_return_due && !home.successors.is_empty() {
        return LeadVerdict::GiveWay(home);
    }
    LeadVerdict::Lead
}

/// Returns every voter that could succeed this node, the best first.
pub(crate) fn successors(situation: &Situation) -> Vec<NodeId> {
    let reach = Reach::new(situation.own, &situation.voter_sets, &situation.figures.peers);
    contenders(situation, &reach, &reach.entitled()).iter().map(|it| it.node).collect()
}

/// Returns the electable voters that keep their vote after a change, the best leader first.
fn contenders(situation: &Situation, reach: &Reach, entitled: &BTreeSet<NodeId>) -> Vec<Contender> {
    let contender = |node: NodeId| Contender {
        node,
        serves: reach.served(node, entitled),
        round_trip: reach.majority_round_trip(node),
        is_settled: match situation.figures.peers.get(&node).map(|peer| &peer.report) {
            Some(PeerReport::Given(report)) => !report.is_on_probation,
            Some(PeerReport::Unsupported) | None => true,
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

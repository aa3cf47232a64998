//! The verdicts of node 1 in small clusters.

use super::super::fitness::{FitnessReport, PeerFigures};
use super::*;
use HandoverCause::{Drained, HungDisk, NoCommit, NoQuorum, Preferred, Slow, Throttled, Unreached};

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Returns node 1's situation among `count` voters. `link` gives each round trip in ms, or `None`
/// for a cut; its first node has the lower id.
fn cluster(count: u64, link: impl Fn(u64, u64) -> Option<u64>) -> Situation {
    let round_trip = |one: u64, other: u64| link(one.min(other), one.max(other)).map(ms);
    let peer = |node: u64| {
        let others = (1..=count).filter(|other| *other != node);
        let links = others.filter_map(|other| Some((NodeId(other), round_trip(node, other)?)));
        let good_links = links.filter(|(_, time)| *time <= ms(150)).collect();
        let report = PeerReport::Given(FitnessReport { good_links, ..FitnessReport::default() });
        let round_trip = round_trip(1, node);
        let report = if round_trip.is_some() { report } else { PeerReport::Missing };
        let is_cut = round_trip.is_none();
        (NodeId(node), PeerFigures { is_cut, round_trip, report, ..PeerFigures::default() })
    };
    Situation {
        own: NodeId(1),
        voter_sets: vec![(1..=count).map(NodeId).collect()],
        abstaining: BTreeSet::new(),
        figures: FitnessView { peers: (2..=count).map(peer).collect(), ..FitnessView::default() },
        lease: ms(400),
        pause_after: ms(300),
        stall: None,
        preferred: None,
        is_return_due: false,
    }
}

fn well(count: u64) -> Situation {
    cluster(count, |_, _| Some(1))
}

/// Returns a cluster in which only node 1's round trips take this long.
fn slow_leader(round_trip_ms: u64) -> Situation {
    cluster(3, |one, _| Some(if one == 1 { round_trip_ms } else { 1 }))
}

fn without(count: u64, cuts: &[(u64, u64)]) -> Situation {
    cluster(count, |one, other| (!cuts.contains(&(one, other))).then_some(1))
}

/// Returns a cluster of three in which node 3 is down, and the other two are this far apart.
fn only_majority(round_trip_ms: u64) -> Situation {
    cluster(3, |_, other| (other == 2).then_some(round_trip_ms))
}

fn peer(situation: &mut Situation, node: u64) -> &mut PeerFigures {
    situation.figures.peers.get_mut(&NodeId(node)).expect("a peer")
}

fn change_reports(situation: &mut Situation, change: impl Fn(&mut PeerReport)) {
    situation.figures.peers.values_mut().for_each(|peer| change(&mut peer.report));
}

fn change_given(situation: &mut Situation, change: impl Fn(&mut FitnessReport)) {
    change_reports(situation, |report| {
        if let PeerReport::Given(report) = report {
            change(report);
        }
    });
}

fn stalled(situation: Situation, kind: StallKind, lasted_ms: u64) -> Situation {
    Situation { stall: Some(Stall { kind, lasted: ms(lasted_ms) }), ..situation }
}

#[track_caller]
fn assert_leads(situation: &Situation) {
    assert_eq!(verdict(situation), LeadVerdict::Lead);
}

/// Asserts the cause and the successors, and returns whether the leader may fall silent.
#[track_caller]
fn gives_way(situation: &Situation, cause: HandoverCause, successors: &[u64]) -> bool {
    let LeadVerdict::GiveWay(way_out) = verdict(situation) else { panic!("it goes on leading") };
    let found: Vec<u64> = way_out.successors.iter().map(|node| node.0).collect();
    assert_eq!((way_out.cause, found.as_slice()), (cause, successors));
    way_out.may_fall_silent
}

#[test]
fn leader_gives_way_only_to_a_clearly_quicker_voter() {
    assert!(gives_way(&slow_leader(55), Slow, &[2, 3]));
    assert_leads(&slow_leader(30));
    assert_leads(&cluster(3, |_, _| Some(140)));
    assert_leads(&Situation { pause_after: ms(2_000), ..slow_leader(150) });
}

#[test]
fn slow_or_dead_follower_moves_no_leader() {
    assert_leads(&cluster(3, |_, other| Some(if other == 3 { 390 } else { 1 })));
    assert_leads(&without(3, &[(1, 3), (2, 3)]));
    assert_leads(&cluster(5, |_, other| (other <= 3).then_some(1)));
}

#[test]
fn voter_on_probation_succeeds_only_a_leader_that_cannot_sell() {
    let on_probation = |mut situation: Situation| {
        change_given(&mut situation, |report| report.is_on_probation = true);
        situation
    };
    assert_leads(&on_probation(slow_leader(55)));
    gives_way(&on_probation(slow_leader(200)), Slow, &[2, 3]);
    gives_way(&on_probation(without(3, &[(1, 3)])), Unreached, &[2]);
}

/// Node 1 and node 2 each miss one voter, but only node 5 belongs to a healthy majority.
#[test]
fn leader_gives_way_to_the_voter_that_serves_every_healthy_majority() {
    gives_way(&without(5, &[(1, 5), (2, 4), (3, 4)]), Unreached, &[2, 3]);
    assert_leads(&without(5, &[(1, 4), (2, 4), (3, 4)]));
    assert_leads(&without(3, &[(2, 3)]));
}

/// Nodes 1 and 2 handed a shard back and forth, because each left itself out of the count.
#[test]
fn leader_stays_if_the_other_end_of_its_cut_would_serve_no_more() {
    let mut situation = without(3, &[(1, 2)]);
    situation.abstaining.insert(NodeId(3));
    // Only large packets are lost, so the report of node 2 arrives.
    let report = FitnessReport { good_links: [(NodeId(3), ms(1))].into(), ..Default::default() };
    peer(&mut situation, 2).report = PeerReport::Given(report);
    assert_leads(&situation);
}

/// Every graph of five voters. After at most two handovers each healthy majority is served.
#[test]
fn verdicts_end_at_a_leader_that_serves_every_healthy_majority() {
    let pairs = || (1..=5).flat_map(|one| (one + 1..=5).map(move |other| (one, other)));
    for graph in 0..1_u32 << 10 {
        let is_linked = |one: u64, other: u64| {
            let bit = pairs().position(|pair| pair == (one.min(other), one.max(other)));
            bit.is_none_or(|bit| graph >> bit & 1 == 1)
        };
        let (mut leader, mut handovers) = (1, 0);
        loop {
            // The leader and node 1 swap their names.
            let swap = |node| {
                if node == 1 {
                    leader
                } else if node == leader {
                    1
                } else {
                    node
                }
            };
            let seen = cluster(5, |one, other| is_linked(swap(one), swap(other)).then_some(1));
            let LeadVerdict::GiveWay(way_out) = verdict(&seen) else { break };
            (leader, handovers) = (swap(way_out.successors[0].0), handovers + 1);
            assert!(handovers <= 2, "graph {graph:010b} does not settle");
        }
        let has_quorum = (1..=5).filter(|node| is_linked(leader, *node)).count() >= 3;
        for (one, other) in pairs().filter(|(one, other)| has_quorum && is_linked(*one, *other)) {
            for third in (other + 1..=5).filter(|it| is_linked(one, *it) && is_linked(other, *it)) {
                let is_served = [one, other, third].iter().all(|node| is_linked(leader, *node));
                assert!(is_served, "graph {graph:010b}: {leader} misses {one}, {other} or {third}");
            }
        }
    }
}

#[test]
fn leader_without_a_quorum_falls_silent_after_two_leases() {
    let isolated = || without(3, &[(1, 2), (1, 3)]);
    assert_leads(&stalled(isolated(), StallKind::Quorum, 799));
    assert!(gives_way(&stalled(isolated(), StallKind::Quorum, 800), NoQuorum, &[]));
}

#[test]
fn stuck_entry_moves_the_leader_unless_disks_or_a_dead_voter_explain_it() {
    let stuck = |situation| stalled(situation, StallKind::Commit, 1_500);
    assert!(gives_way(&stuck(well(3)), NoCommit, &[2, 3]));
    assert_leads(&stuck(without(3, &[(1, 3), (2, 3)])));
    let mut slow_disks = well(3);
    change_given(&mut slow_disks, |report| report.sync = ms(250));
    assert_leads(&stuck(slow_disks));
}

#[test]
fn own_fault_or_drain_hands_over_to_any_electable_voter() {
    let mut situation = Situation { preferred: Some(NodeId(4)), ..well(5) };
    situation.abstaining.insert(NodeId(3));
    change_given(&mut situation, |report| report.is_on_probation = true);
    situation.figures.unfit = Some(HungDisk);
    assert!(gives_way(&situation, HungDisk, &[4, 2, 5]));
    situation.figures.unfit = Some(Drained);
    assert!(!gives_way(&situation, Drained, &[4, 2, 5]), "a drained leader still sells");
}

#[test]
fn successor_keeps_its_vote_after_a_change_of_members() {
    let mut situation = cluster(4, |one, _| Some(if one == 1 { 55 } else { 1 }));
    situation.voter_sets = [[1, 2, 3], [1, 2, 4]].map(|set| set.map(NodeId).into()).into();
    gives_way(&situation, Slow, &[2, 4]);
}

#[test]
fn shard_returns_to_its_preferred_leader_only_after_the_probation() {
    let mut situation = Situation { preferred: Some(NodeId(3)), ..well(3) };
    assert_leads(&situation);
    situation.is_return_due = true;
    assert!(!gives_way(&situation, Preferred, &[3]));
    change_given(&mut situation, |report| report.is_on_probation = true);
    assert_leads(&situation);
}

/// Beside a follower that lost a fifth of its packets, the others handed over 67 times in 200 s.
#[test]
fn cut_from_a_voter_that_loses_packets_must_last() {
    let mut own_link_is_erratic = without(3, &[(1, 3)]);
    peer(&mut own_link_is_erratic, 3).is_erratic = true;
    let mut their_link_has_a_spike = without(3, &[(1, 3)]);
    change_given(&mut their_link_has_a_spike, |report| {
        report.good_links.insert(NodeId(3), ms(205));
    });
    let mut both = their_link_has_a_spike.clone();
    peer(&mut both, 3).is_erratic = true;
    assert!(!is_outdone(&both));
    let mut their_link_had_a_flaw = own_link_is_erratic.clone();
    peer(&mut their_link_had_a_flaw, 3).is_erratic = false;
    peer(&mut their_link_had_a_flaw, 2).unsteady_links.insert(NodeId(3));
    for mut situation in [own_link_is_erratic, their_link_has_a_spike, their_link_had_a_flaw] {
        situation.figures.outdone_for = ms(2_999);
        assert!(is_outdone(&situation));
        assert_leads(&situation);
        situation.figures.outdone_for = ms(3_000);
        gives_way(&situation, Unreached, &[2]);
    }
}

#[test]
fn leader_that_loses_packets_itself_gives_way_at_the_first_cut() {
    let mut situation = without(3, &[(1, 3)]);
    situation.figures.peers.values_mut().for_each(|peer| peer.is_erratic = true);
    gives_way(&situation, Unreached, &[2]);
}

/// Under an equal CPU quota each leader in turn was throttled, because it had the most work.
#[test]
fn brief_stalls_must_last_and_move_no_shard_to_a_voter_on_probation() {
    let mut situation = well(3);
    situation.figures.brief_stall = ms(90);
    situation.figures.peers.values_mut().for_each(|peer| peer.round_trip = Some(ms(180)));
    situation.figures.outdone_for = ms(9_999);
    assert_leads(&situation);
    situation.figures.outdone_for = ms(10_000);
    assert!(!gives_way(&situation, Throttled, &[2, 3]), "a throttled leader still sells");
    change_given(&mut situation, |report| report.is_on_probation = true);
    assert_leads(&situation);
}

/// Two starved nodes passed their shards back and forth after the third was killed.
#[test]
fn voter_that_needs_this_node_is_no_quicker_than_their_link() {
    let mut situation = only_majority(1);
    peer(&mut situation, 2).round_trip = Some(ms(450));
    assert!(!is_outdone(&situation));
    assert_leads(&stalled(situation, StallKind::Quorum, 5_000));
}

#[test]
fn leader_without_a_quorum_stays_if_every_voter_has_the_same_slow_majority() {
    let without_quorum = |situation| stalled(situation, StallKind::Quorum, 5_000);
    for round_trip_ms in [140, 200] {
        assert_leads(&without_quorum(only_majority(round_trip_ms)));
        assert_leads(&without_quorum(cluster(3, |_, _| Some(round_trip_ms))));
    }
    let others_are_nearer = cluster(3, |one, _| Some(if one == 1 { 200 } else { 140 }));
    assert!(gives_way(&without_quorum(others_are_nearer), NoQuorum, &[2, 3]));
    // No link explains this stall.
    assert!(gives_way(&without_quorum(only_majority(1)), NoQuorum, &[2]));
}

#[test]
fn leader_without_a_quorum_falls_silent_for_a_drained_voter() {
    let mut drained = stalled(slow_leader(200), StallKind::Quorum, 800);
    drained.abstaining = [2, 3].map(NodeId).into();
    assert!(gives_way(&drained, NoQuorum, &[]));
}

#[test]
fn shard_does_not_return_to_a_preferred_leader_that_would_lose_it() {
    let due =
        |situation| Situation { preferred: Some(NodeId(2)), is_return_due: true, ..situation };
    assert_leads(&due(only_majority(160)));
    let mut situation = due(well(3));
    peer(&mut situation, 2).is_erratic = true;
    assert_leads(&situation);
}

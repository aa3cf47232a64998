//! Findings about a node that runs, but does not keep pace: a replica that is behind or has forked,
//! a leader whose entries do not commit, a starved process, slow links, and a failing resolver.

use std::time::Duration;

use holdfast_ledger::NodeId;

use super::alerts::{AlertKind, NodeAlert, broken, warning};
use super::timers::TimerSettings;
use crate::service::{NodeProgress, NodeStatus, ShardProgress, UnresolvedName};
use crate::shard::leadership::SurveyedLink;

/// A commit that takes longer is an outage. It outlasts the slowest disk that still sells.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(3);

/// Returns a reason against readiness for each replica that is behind.
pub(super) fn reasons(progress: &NodeProgress) -> impl Iterator<Item = String> {
    progress.shards.iter().filter_map(|ShardProgress { shard, entries_behind, .. }| {
        let entries = (*entries_behind)?;
        Some(format!("shard {shard}: catching up, {entries} entries behind its leader"))
    })
}

pub(super) fn alerts(status: &NodeStatus, progress: &NodeProgress) -> Vec<NodeAlert> {
    let own = status.node;
    let mut found = Vec::from_iter(progress.shards.iter().filter_map(|it| stall_alert(own, it)));
    found.extend(progress.shards.iter().filter_map(|it| fork_alert(own, it)));
    found.extend(lag_alert(own, &progress.shards));
    found.extend(resolver_alert(own, &progress.unresolved));
    if progress.links.is_starved() {
        found.push(starvation_alert(own, progress.links.stands_still));
    } else {
        let is_learner = |node| status.shards.iter().all(|shard| shard.learners.contains(&node));
        let judge = LinkJudge {
            own,
            timers: TimerSettings { raft: status.timers, peer: progress.peer_timeouts },
            is_learner: &is_learner,
            is_paused: status.shards.iter().any(|it| it.leader.is_none() || it.paused.is_some()),
        };
        found.extend(judge.alerts(&progress.links.links));
    }
    found
}

fn stall_alert(own: NodeId, progress: &ShardProgress) -> Option<NodeAlert> {
    let ShardProgress { shard, commit_wait, .. } = *progress;
    if commit_wait <= COMMIT_WAIT_MAX {
        return None;
    }
    let alert = broken(
        format!("shard {shard}: an entry of node {own} does not commit"),
        format!("it has waited for {} s, and the shard's sales fail", commit_wait.as_secs()),
        "check the other nodes' disks, and the MTU and bandwidth between the peer ports",
    );
    Some(NodeAlert { kind: AlertKind::NoCommit, ..alert })
}

fn fork_alert(own: NodeId, progress: &ShardProgress) -> Option<NodeAlert> {
    let shard = progress.shard;
    let leader = progress.forked_leader?;
    Some(broken(
        format!("shard {shard}: node {own} has sales that its leader, node {leader}, lacks"),
        "a node on an old copy elected that leader while this node was away, so units may have \
         sold twice. This replica no longer follows",
        format!(
            "do not replace node {own}. Stop all nodes, keep every directory, and \
             recover as in docs/operating/failures.md#a-node-runs-on-an-old-copy"
        ),
    ))
}

fn lag_alert(own: NodeId, shards: &[ShardProgress]) -> Option<NodeAlert> {
    let entries =
        shards.iter().filter_map(|shard| shard.entries_behind).reduce(u64::saturating_add)?;
    let alert = warning(
        format!("node {own} is catching up"),
        format!(
            "it lacks {entries} log entries; if another node stops now, sales wait for this one"
        ),
        "restart no other node yet. If the number does not fall, check its disk and network",
    );
    Some(NodeAlert { kind: AlertKind::Behind, ..alert })
}

fn resolver_alert(own: NodeId, unresolved: &[UnresolvedName]) -> Option<NodeAlert> {
    let why = &unresolved.first()?.why;
    let names = Vec::from_iter(unresolved.iter().map(|name| name.peer_addr.as_str())).join(", ");
    Some(warning(
        format!("node {own}: its resolver (DNS) finds no address for {names}: {why}"),
        "the node dials the last addresses that it knew, and forgets them at a restart",
        "restart no node yet. On its machine, check the name servers of /etc/resolv.conf: getent \
         hosts NAME. On Kubernetes, a pod that is down has no name",
    ))
}

fn starvation_alert(own: NodeId, stands_still: Duration) -> NodeAlert {
    warning(
        format!("node {own}: its process is starved"),
        format!(
            "it stands still for {} ms at a time, and delays every request that it takes",
            stands_still.as_millis()
        ),
        "on its machine, check the CPU limit, steal time and swapping: vmstat 1",
    )
}

/// The fault of a link. A round trip counts as slow if it outlasts a heartbeat's interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkFault {
    LosesCalls,
    Slow(Duration),
}

/// The facts on which the findings about one node's links depend.
struct LinkJudge<'a> {
    own: NodeId,
    timers: TimerSettings,
    is_learner: &'a dyn Fn(NodeId) -> bool,
    /// Whether this node knows of a shard that does not sell.
    is_paused: bool,
}

impl LinkJudge<'_> {
    /// Names this node if all its links are bad. Otherwise names each bad link whose other end has
    /// a good one: without any, that member names itself. A member whose answers come too late
    /// cannot say which holds, and is named only during a pause.
    fn alerts(&self, links: &[SurveyedLink]) -> Vec<NodeAlert> {
        let is_of_learner =
            |link: &SurveyedLink| (self.is_learner)(self.own) || (self.is_learner)(link.peer);
        let is_good = |link: &SurveyedLink| link.round_trip.is_some() && self.fault(link).is_none();
        if !links.iter().any(is_good) {
            // The timers must suit the slowest link.
            let worst =
                links.iter().filter_map(|link| self.fault(link)).max_by_key(|it| match it {
                    LinkFault::LosesCalls => Duration::MAX,
                    LinkFault::Slow(time) => *time,
                });
            let are_of_learners =
                links.iter().filter(|link| self.fault(link).is_some()).all(is_of_learner);
            let alert = |fault| self.alert(fault, "the other nodes", are_of_learners);
            return Vec::from_iter(worst.map(alert));
        }
        let is_named = |link: &&SurveyedLink| {
            link.best_of_peer.is_some_and(|it| it <= self.heartbeat())
                || (self.is_paused && link.late_round_trip.is_some())
        };
        let alert = |link: &SurveyedLink| {
            Some(self.alert(self.fault(link)?, &format!("node {}", link.peer), is_of_learner(link)))
        };
        links.iter().filter(is_named).filter_map(alert).collect()
    }

    fn fault(&self, link: &SurveyedLink) -> Option<LinkFault> {
        if link.loses_calls {
            return Some(LinkFault::LosesCalls);
        }
        let round_trip = link.round_trip.or(link.late_round_trip);
        round_trip.filter(|time| *time > self.heartbeat()).map(LinkFault::Slow)
    }

    fn alert(&self, fault: LinkFault, peers: &str, is_of_learner: bool) -> NodeAlert {
        let own = self.own;
        let LinkFault::Slow(time) = fault else {
            return warning(
                format!("node {own}: calls between it and {peers} fail"),
                "one direction is blocked, or large messages are lost while small ones pass",
                "on both machines, check a firewall on the peer port (nft list ruleset), the MTU \
                 (ping -M do -s 1472 PEER), and round trips above 400 ms",
            );
        };
        let what = format!("node {own}: its network to {peers} is slow");
        let measured = format!("a round trip takes {} ms", time.as_millis());
        let keys = self.timers.advice(time).into_iter().map(|(key, ms)| format!("{key}={ms}"));
        let advice = format!(
            "restart every node with {} (docs/operating/machines.md)",
            Vec::from_iter(keys).join(" ")
        );
        if is_of_learner {
            let why = format!("{measured}; no commit waits for a learner");
            let alert = warning(what, why, format!("before you promote the learner, {advice}"));
            return NodeAlert { kind: AlertKind::DistantLearner, ..alert };
        }
        let why = format!("{measured}, and {}", self.timers.effect(time));
        warning(
            what,
            why,
            format!("check the route with ping and mtr. If the delay stays, {advice}"),
        )
    }

    fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.timers.raft.heartbeat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::NodeConfig;

    fn judge(is_learner: &dyn Fn(NodeId) -> bool) -> LinkJudge<'_> {
        let timers = TimerSettings::of(&NodeConfig::default());
        LinkJudge { own: NodeId(1), timers, is_learner, is_paused: false }
    }

    fn link(peer: u64, round_trip_ms: Option<u64>, best_of_peer_ms: u64) -> SurveyedLink {
        SurveyedLink {
            peer: NodeId(peer),
            round_trip: round_trip_ms.map(Duration::from_millis),
            late_round_trip: None,
            loses_calls: false,
            best_of_peer: Some(Duration::from_millis(best_of_peer_ms)),
        }
    }

    fn symptoms(links: &[SurveyedLink]) -> Vec<String> {
        let found = judge(&|_| false).alerts(links);
        found.into_iter().map(|alert| alert.what).collect()
    }

    #[test]
    fn slow_network_is_reported_by_the_node_that_has_it() {
        let all = ["node 1: its network to the other nodes is slow"];
        assert_eq!(symptoms(&[link(2, Some(55), 1), link(3, Some(56), 1)]), all);
        assert_eq!(symptoms(&[link(2, Some(55), 1), link(3, None, 1)]), all);
        assert!(symptoms(&[link(2, Some(55), 55), link(3, Some(1), 1)]).is_empty());
        let one = ["node 1: its network to node 2 is slow"];
        assert_eq!(symptoms(&[link(2, Some(55), 1), link(3, Some(1), 1)]), one);
    }

    #[test]
    fn slow_link_has_its_own_kind_only_if_one_end_is_a_learner() {
        let kinds = |learner, links: &[SurveyedLink]| {
            let is_learner = |node| node == NodeId(learner);
            let found = judge(&is_learner).alerts(links);
            Vec::from_iter(found.into_iter().map(|alert| alert.kind))
        };
        let all_slow = [link(2, Some(70), 1), link(3, Some(70), 1)];
        assert_eq!(kinds(1, &all_slow), [AlertKind::DistantLearner]);
        assert_eq!(kinds(2, &all_slow), [AlertKind::Other]);
        let one_slow = [link(2, Some(70), 1), link(3, Some(1), 1)];
        assert_eq!(kinds(2, &one_slow), [AlertKind::DistantLearner]);
        assert_eq!(kinds(3, &one_slow), [AlertKind::Other]);
    }

    /// Behind round trips of 600 ms, `status` advised only to look for a firewall.
    #[test]
    fn timers_are_named_for_the_slowest_link_even_if_its_answers_come_too_late() {
        let late_round_trip = Some(Duration::from_millis(600));
        let late = SurveyedLink { peer: NodeId(3), late_round_trip, ..SurveyedLink::default() };
        let paused = LinkJudge { is_paused: true, ..judge(&|_| false) };
        for other in [link(2, None, 1), link(2, Some(200), 200), link(2, Some(1), 1)] {
            let [alert] = &paused.alerts(&[other, late])[..] else { panic!("one finding") };
            assert!(alert.why.starts_with("a round trip takes 600 ms"), "{alert:?}");
            assert!(alert.act.contains(" raft.heartbeat_ms=750 "), "{alert:?}");
        }
        assert!(symptoms(&[link(2, Some(1), 1), late]).is_empty());
    }

    #[test]
    fn distant_site_and_stopped_members_are_no_fault_of_a_link() {
        assert!(symptoms(&[link(2, Some(40), 1), link(3, Some(40), 1)]).is_empty());
        assert!(symptoms(&[link(2, None, 1), link(3, None, 1)]).is_empty());
    }
}

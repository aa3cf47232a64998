//! Decides which nodes must sell during a round of faults.
//!
//! A fault's [`Undo`] lists everything that is wrong, so it also names the nodes and links that do
//! not count. In doubt, a node does not have to sell.

use std::collections::BTreeSet;

use super::{ActiveFault, Fault, Undo};
use crate::net::Link;

/// The state of the voters under some faults.
#[derive(Debug, Default)]
pub(super) struct Health {
    pub(super) voters: Vec<u64>,
    /// The nodes that are down, slow, crowded, drained or damaged, or whose clock is wrong.
    pub(super) unwell: BTreeSet<u64>,
    /// The links that drop or delay packets.
    pub(super) broken: BTreeSet<Link>,
}

impl Health {
    /// Adds the harm of a fault, except for its cuts.
    pub(super) fn add(&mut self, active: &ActiveFault) {
        self.add_undo(active, &active.injection.undo);
    }

    fn add_undo(&mut self, active: &ActiveFault, undo: &Undo) {
        let (fault, hit) = (active.fault, &active.injection.nodes);
        match undo {
            // These filters touch every node.
            Undo::Filter if matches!(fault, Fault::Loss | Fault::PartShard) => {
                self.unwell.extend(&self.voters);
            }
            Undo::Several(steps) => steps.iter().for_each(|step| self.add_undo(active, step)),
            // The majority needs these slow disks, and they are fast enough to sell.
            Undo::Trace(..) if fault.is_gray() => {}
            Undo::Nothing if fault == Fault::HandOver => {}
            Undo::Filter | Undo::Hang(_) | Undo::Nothing => self.unwell.extend(hit),
            // A crowded node may shed every probe. It must still lead for the others.
            Undo::Crowd(_) => self.unwell.extend(hit),
            Undo::Slow(links) => self.broken.extend(links.iter().map(|link| link.pair)),
            Undo::Start(nodes) | Undo::Continue(nodes) | Undo::Free(nodes) => {
                self.unwell.extend(nodes);
            }
            Undo::Stutter(node, _)
            | Undo::Clock(node, _)
            | Undo::Trace(_, node, _)
            | Undo::Full(node)
            | Undo::Throttle(node)
            | Undo::Damage(node, _)
            | Undo::Drained(node) => self.unwell.extend([node]),
            Undo::Demoted(node) => self.voters.retain(|voter| voter != node),
            // A change of members is complete before its fault counts as injected.
            Undo::Grown(_) | Undo::Decommission(_) => {}
            Undo::Cuts | Undo::Flaps(_) | Undo::Restart(_) | Undo::Settings(_) | Undo::Names => {}
        }
    }

    /// Returns the nodes that must sell, which may be none. Across a bridge several majorities
    /// overlap. All their nodes must sell if one node reaches them all, and so can lead them.
    pub(super) fn majority(&self) -> Vec<u64> {
        let mut groups = vec![Vec::new()];
        for node in self.voters.iter().filter(|node| !self.unwell.contains(node)) {
            let joinable = groups.iter().filter(|group| self.reaches_all(*node, group));
            let joined = Vec::from_iter(joinable.map(|group| [&group[..], &[*node]].concat()));
            groups.extend(joined);
        }
        groups.retain(|group| group.len() > self.voters.len() / 2);
        let mut nodes = groups.concat();
        nodes.sort_unstable();
        nodes.dedup();
        let has_leader = nodes.iter().any(|node| self.reaches_all(*node, &nodes));
        if has_leader { nodes } else { Vec::new() }
    }

    fn reaches_all(&self, node: u64, others: &[u64]) -> bool {
        let is_broken = |other: &u64| {
            self.broken.contains(&(node, *other)) || self.broken.contains(&(*other, node))
        };
        !others.iter().any(is_broken)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::nemesis::Injection;
    use crate::nemesis::crowd::Crowd;
    use crate::roster::Roster;

    fn majority(voters: u64, unwell: &[u64], broken: &[Link]) -> Vec<u64> {
        let (unwell, broken) = (unwell.iter().copied().collect(), broken.iter().copied().collect());
        Health { voters: (1..=voters).collect(), unwell, broken }.majority()
    }

    #[test]
    fn majority_runs_well_and_reaches_each_other_both_ways() {
        assert_eq!(majority(3, &[1], &[]), [2, 3]);
        assert_eq!(majority(3, &[], &[(2, 1), (3, 1)]), [2, 3]);
        assert_eq!(majority(5, &[5], &[(1, 3), (1, 4)]), [2, 3, 4]);
        assert!(majority(3, &[1], &[(2, 3)]).is_empty());
        assert!(majority(6, &[1, 2, 3], &[]).is_empty());
    }

    #[test]
    fn both_ends_of_a_bridge_must_sell_and_no_node_of_a_ring() {
        assert_eq!(majority(3, &[], &[(1, 3)]), [1, 2, 3]);
        assert_eq!(majority(5, &[], &[(1, 4), (1, 5), (2, 4), (2, 5)]), [1, 2, 3, 4, 5]);
        assert!(majority(5, &[], &[(1, 3), (1, 4), (2, 4), (2, 5), (3, 5)]).is_empty());
    }

    #[tokio::test]
    async fn only_the_nodes_without_a_crowd_must_sell() {
        for (crowded, expected) in [(vec![1], &[2, 3][..]), (vec![1, 2, 3], &[])] {
            let crowd = Crowd::start(&Roster::default(), &crowded, 1, true).expect("it starts");
            let injection = Injection::proven(crowded, String::new(), Undo::Crowd(crowd));
            let since = Instant::now();
            let mut health = Health { voters: vec![1, 2, 3], ..Health::default() };
            health.add(&ActiveFault {
                id: 1,
                fault: Fault::Crowd,
                since,
                injection,
                meanwhile: None,
            });
            assert_eq!(health.majority(), expected);
        }
    }

    #[test]
    fn faults_of_one_round_add_up() {
        let majority_under = |faults: Vec<(Fault, Undo)>| {
            let mut health = Health { voters: vec![1, 2, 3], ..Health::default() };
            for (fault, undo) in faults {
                let injection = Injection::proven(vec![1], String::new(), undo);
                let since = Instant::now();
                health.add(&ActiveFault { id: 1, fault, since, injection, meanwhile: None });
            }
            health.majority()
        };
        let kill = || (Fault::KillOne, Undo::Start(vec![1]));
        assert_eq!(majority_under(vec![(Fault::HandOver, Undo::Nothing)]), [1, 2, 3]);
        assert_eq!(majority_under(vec![(Fault::Demote, Undo::Demoted(1))]), [2, 3]);
        assert_eq!(majority_under(vec![kill(), (Fault::ClockJump, Undo::Clock(1, None))]), [2, 3]);
        assert!(majority_under(vec![kill(), (Fault::ClockJump, Undo::Clock(2, None))]).is_empty());
        assert!(majority_under(vec![kill(), (Fault::Drain, Undo::Drained(2))]).is_empty());
        assert!(majority_under(vec![(Fault::PartShard, Undo::Filter)]).is_empty());
        assert!(majority_under(vec![(Fault::DiskFullLong, Undo::Free(vec![1, 2]))]).is_empty());
    }
}

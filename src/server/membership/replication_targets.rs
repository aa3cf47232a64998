//! Notices a leadership that still replicates to a member's old address.

use std::collections::BTreeMap;

use holdfast_ledger::{LeaderId, NodeId};

use crate::raft::Member;
use crate::runtime::Instant;

/// The addresses that a leadership replicates to. openraft keeps a member's first address until the
/// leadership ends.
#[derive(Debug, Default)]
pub(super) struct ReplicationTargets {
    leader: Option<LeaderId>,
    to: BTreeMap<NodeId, String>,
    /// The times of the first and the latest handover attempt.
    pub(super) offered: Option<(Instant, Instant)>,
}

impl ReplicationTargets {
    /// Records a leadership's members, and returns one whose address has changed.
    pub(super) fn stale_target(
        &mut self,
        leader: LeaderId,
        members: &BTreeMap<NodeId, Member>,
    ) -> Option<NodeId> {
        if self.leader != Some(leader) {
            *self = ReplicationTargets { leader: Some(leader), ..ReplicationTargets::default() };
        }
        self.to.retain(|node, _| members.contains_key(node));
        for (node, member) in members {
            self.to.entry(*node).or_insert_with(|| member.peer_addr.clone());
        }
        let mut others = members.iter().filter(|(node, _)| **node != leader.node);
        let missed = others.find(|(node, member)| self.to.get(node) != Some(&member.peer_addr));
        missed.map(|(node, _)| *node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fixtures::member;

    /// A failed handover must be retried, or the member receives nothing until the next election.
    #[test]
    fn a_leadership_misses_a_member_that_moved_until_it_ends() {
        let leader = |term| LeaderId { term, node: NodeId(1) };
        let mut members = BTreeMap::from([1, 2, 3].map(NodeId).map(|it| (it, member(it, "old"))));
        let mut targets = ReplicationTargets::default();
        let move_to = |node, to: &str, members: &mut BTreeMap<NodeId, Member>| {
            members.get_mut(&NodeId(node)).expect("a member").peer_addr = to.to_owned();
        };
        assert_eq!(targets.stale_target(leader(4), &members), None);
        move_to(1, "own", &mut members);
        assert_eq!(targets.stale_target(leader(4), &members), None, "it sends nothing to itself");
        move_to(3, "elsewhere", &mut members);
        assert_eq!(targets.stale_target(leader(4), &members), Some(NodeId(3)));
        assert_eq!(
            targets.stale_target(leader(4), &members),
            Some(NodeId(3)),
            "as long as it lasts"
        );
        assert_eq!(targets.stale_target(leader(5), &members), None, "the next one begins anew");
        // A member that is removed and added again is reached at its new address.
        let three = members.remove(&NodeId(3)).expect("a member");
        assert_eq!(targets.stale_target(leader(5), &members), None);
        members.insert(NodeId(3), three);
        move_to(3, "third", &mut members);
        assert_eq!(targets.stale_target(leader(5), &members), None);
    }
}

//! Chooses the next change that brings a shard's Raft membership closer to the roster.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{NodeId, Roster, RosterNode, RosterRole};

use crate::raft::{Member, MemberChange, Membership};

/// Converts a roster entry to a Raft member.
fn member(seat: &RosterNode) -> Member {
    Member {
        log_uuid: seat.log_uuid,
        peer_addr: seat.peer_addr.clone(),
        http_addr: seat.http_addr.clone(),
        region: seat.region.clone(),
    }
}

/// Returns the next change that the roster requires. The order is: finish a joint membership, add
/// missing nodes, update addresses, change voters, remove nodes.
pub(super) fn due(roster: &Roster, now: &Membership) -> Option<MemberChange> {
    if roster.revision == 0 || !now.committed {
        return None;
    }
    let mut voters: BTreeSet<NodeId> = roster.seated(RosterRole::Voter).collect_tree();
    if now.is_joint() {
        // Voters that are not in the group yet are added afterwards.
        voters.retain(|node| now.members.contains_key(node));
        return (!voters.is_empty()).then_some(MemberChange::Voters(voters));
    }
    let mut missing = BTreeMap::new();
    let mut moved = BTreeMap::new();
    let mut gone: BTreeSet<NodeId> = now.members.keys().copied().collect_tree();
    let stays = |seat: &RosterNode| matches!(seat.role, RosterRole::Learner | RosterRole::Voter);
    for (node, seat) in roster.nodes.iter().filter(|(_, seat)| stays(seat)) {
        gone.remove(node);
        let wanted = member(seat);
        let Some(known) = now.members.get(node) else {
            missing.insert(*node, wanted);
            continue;
        };
        // A member has moved only if it still has the same log.
        if *known != wanted && known.log_uuid == wanted.log_uuid {
            moved.insert(*node, wanted);
        }
    }
    if !missing.is_empty() {
        Some(MemberChange::Learners(missing))
    } else if !moved.is_empty() {
        Some(MemberChange::Addresses(moved))
    } else if now.voters.first() != Some(&voters) && !voters.is_empty() {
        Some(MemberChange::Voters(voters))
    } else {
        (!gone.is_empty()).then_some(MemberChange::Forget(gone))
    }
}

/// Returns whether the leader must hand over before a change that demotes or removes it. Otherwise
/// openraft would move the leadership while the gate is open.
///
/// In two cases a demoted leader continues as a learner and hands over before its removal. In a
/// joint membership, the handover and the change would wait for each other. If no voter remains, as
/// when the only one is replaced, no successor exists before the change.
pub(super) fn hands_over_first(
    own: NodeId,
    change: &MemberChange,
    membership: &Membership,
) -> bool {
    match change {
        MemberChange::Voters(target) => {
            let somebody_stays = !target.is_disjoint(&membership.all_voters());
            !target.contains(&own) && !membership.is_joint() && somebody_stays
        }
        MemberChange::Forget(gone) => gone.contains(&own),
        MemberChange::Learners(_) | MemberChange::Addresses(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::LogPosition;

    fn seat(role: RosterRole) -> RosterNode {
        RosterNode { role, log_uuid: [1; 16], ..RosterNode::default() }
    }

    fn roster(seats: &[(u64, RosterRole)]) -> Roster {
        let nodes = seats.iter().map(|(node, role)| (NodeId(*node), seat(*role))).collect();
        Roster { revision: 1, nodes, ..Roster::default() }
    }

    fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    fn group(voters: &[&[u64]], members: &[u64]) -> Membership {
        let record = member(&seat(RosterRole::Voter));
        Membership {
            at: None::<LogPosition>,
            committed: true,
            voters: voters.iter().map(|one| set(one)).collect(),
            members: members.iter().map(|node| (NodeId(*node), record.clone())).collect(),
        }
    }

    #[test]
    fn a_leader_that_goes_hands_over_first_unless_the_change_was_left_half_way() {
        let (target, six) = (MemberChange::Voters(set(&[1, 2, 3])), NodeId(6));
        let whole = group(&[&[1, 2, 3, 6]], &[1, 2, 3, 6]);
        let half_way = group(&[&[1, 2, 3, 6], &[1, 2, 3]], &[1, 2, 3, 6]);
        assert!(hands_over_first(six, &target, &whole));
        assert!(!hands_over_first(six, &target, &half_way), "each would wait for the other");
        assert!(!hands_over_first(NodeId(2), &target, &whole));
    }

    /// Waiting for a remaining voter would block the replacement of the only voter for ever.
    #[test]
    fn the_only_voter_makes_its_replacement_the_voter_and_hands_over_then() {
        let (one, two) = (NodeId(1), set(&[2]));
        let replaced = roster(&[(1, RosterRole::Leaving), (2, RosterRole::Voter)]);
        let before = group(&[&[1]], &[1, 2]);
        let votes = MemberChange::Voters(two);
        assert_eq!(due(&replaced, &before), Some(votes.clone()));
        assert!(!hands_over_first(one, &votes, &before), "there is nobody else to lead");
        let after = group(&[&[2]], &[1, 2]);
        let forget = MemberChange::Forget(set(&[1]));
        assert_eq!(due(&replaced, &after), Some(forget.clone()));
        assert!(hands_over_first(one, &forget, &after));
    }

    /// If a leader removed itself, openraft would move the leadership while memory still answers.
    #[test]
    fn a_leader_does_not_forget_itself() {
        let after = group(&[&[1, 2]], &[1, 2, 3]);
        let forget = MemberChange::Forget(set(&[3]));
        assert!(hands_over_first(NodeId(3), &forget, &after));
        assert!(!hands_over_first(NodeId(1), &forget, &after));
    }

    #[test]
    fn a_membership_is_brought_to_what_the_roster_wants_one_change_at_a_time() {
        use RosterRole::{Invited, Learner, Leaving, Removed, Voter};
        let three = [(1, Voter), (2, Voter), (3, Voter)];
        let with = |more: &[(u64, RosterRole)]| roster(&[&three[..], more].concat());
        let voters = |nodes: &[u64]| Some(MemberChange::Voters(set(nodes)));
        let forget = |nodes: &[u64]| Some(MemberChange::Forget(set(nodes)));
        let learn = Some(MemberChange::Learners(group(&[], &[4]).members));
        let old = group(&[&[1, 2, 3]], &[1, 2, 3]);
        for (named, roster, membership, expected) in [
            ("as it is", with(&[]), old.clone(), None),
            ("invited only", with(&[(4, Invited)]), old.clone(), None),
            ("a learner comes", with(&[(4, Learner)]), old.clone(), learn.clone()),
            ("a voter learns first", with(&[(4, Voter)]), old.clone(), learn),
            (
                "then votes",
                with(&[(4, Voter)]),
                group(&[&[1, 2, 3]], &[1, 2, 3, 4]),
                voters(&[1, 2, 3, 4]),
            ),
            (
                "a replaced node goes in the same change",
                roster(&[(1, Voter), (2, Voter), (3, Leaving), (4, Voter)]),
                group(&[&[1, 2, 3]], &[1, 2, 3, 4]),
                voters(&[1, 2, 4]),
            ),
            (
                "a change left half-way is ended first",
                roster(&[(1, Voter), (2, Voter), (3, Leaving), (4, Voter)]),
                group(&[&[1, 2, 3], &[1, 2, 4]], &[1, 2, 3, 4]),
                voters(&[1, 2, 4]),
            ),
            (
                "a learner that leaves is forgotten",
                roster(&[(1, Voter), (2, Voter), (4, Voter), (3, Leaving)]),
                group(&[&[1, 2, 4]], &[1, 2, 3, 4]),
                forget(&[3]),
            ),
            (
                "a removed node is in nothing",
                roster(&[(1, Voter), (2, Voter), (4, Voter), (3, Removed)]),
                group(&[&[1, 2, 4]], &[1, 2, 4]),
                None,
            ),
            (
                "no roster, no change",
                Roster { revision: 0, ..with(&[(4, Voter)]) },
                old.clone(),
                None,
            ),
            (
                "not before the last change is committed",
                with(&[(4, Learner)]),
                Membership { committed: false, ..old },
                None,
            ),
        ] {
            assert_eq!(due(&roster, &membership), expected, "{named}");
        }
    }

    #[test]
    fn member_gets_a_new_address_only_with_the_log_that_it_had() {
        let alone = group(&[&[1]], &[1]);
        let at_new_address = |log_uuid| {
            let mut moved = roster(&[(1, RosterRole::Voter)]);
            let seat = moved.nodes.get_mut(&NodeId(1)).expect("it has a seat");
            (seat.peer_addr, seat.log_uuid) = ("new:1".to_owned(), log_uuid);
            moved
        };
        let moved = at_new_address([1; 16]);
        let addresses = BTreeMap::from([(NodeId(1), member(&moved.nodes[&NodeId(1)]))]);
        assert_eq!(due(&moved, &alone), Some(MemberChange::Addresses(addresses)));
        assert_eq!(due(&at_new_address([2; 16]), &alone), None);
    }

    #[test]
    fn joint_membership_ends_first_and_makes_no_stranger_a_voter() {
        let wanted = roster(&[1, 2, 4, 5].map(|node| (node, RosterRole::Voter)));
        let joint = group(&[&[1, 2, 3], &[1, 2, 4]], &[1, 2, 3, 4]);
        assert_eq!(due(&wanted, &joint), Some(MemberChange::Voters(set(&[1, 2, 4]))));
    }

    #[test]
    fn no_change_leaves_a_group_without_voters() {
        let learners = roster(&[(1, RosterRole::Learner), (2, RosterRole::Learner)]);
        assert_eq!(due(&learners, &group(&[&[1]], &[1, 2])), None);
        assert_eq!(due(&learners, &group(&[&[1], &[2]], &[1, 2])), None);
    }
}

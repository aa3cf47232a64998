//! Decides whether a peer is still a member, and explains why not.

use holdfast_client::WAS_REMOVED;
use holdfast_ledger::{NodeId, Roster, RosterRole};
use serde::{Deserialize, Serialize};

use crate::peer::PeerId;
use crate::routing::MemberSpec;

/// A node's membership, as another node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStatus {
    /// The node is not known to have left.
    Member,
    /// The node was removed, or its log is not the recorded one. The message explains which.
    Ended(String),
}

/// Returns a peer's membership status according to a roster.
pub fn member_status(roster: &Roster, peer: &PeerId) -> MemberStatus {
    let node = peer.node;
    match roster.nodes.get(&node) {
        Some(seat) if seat.role == RosterRole::Removed => {
            MemberStatus::Ended(removal_message(node))
        }
        Some(seat) if seat.log_uuid != peer.log_uuid && seat.log_uuid != [0; 16] => {
            MemberStatus::Ended(format!(
                "the cluster has another log on record for node {node}: this log was wiped or \
                 recreated, so the node has lost its Raft state and must not vote. Bring this \
                 machine back under a new id: `holdfast node replace {node}`, then empty its data \
                 directory and start it with the token"
            ))
        }
        Some(_) | None => MemberStatus::Member,
    }
}

/// Returns the message for a removed node. Clients recognise it by [`WAS_REMOVED`].
pub fn removal_message(node: NodeId) -> String {
    format!(
        "node {node} {WAS_REMOVED}, and its id is never used again. To bring this machine back: \
         run `holdfast node add` on another node, empty this one's data directory, and start it \
         with `holdfast serve --join URL --token TOKEN`"
    )
}

/// Explains to a non-member why it is rejected. Only a known id with another log is a wiped node.
pub(super) fn rejection_message(roster: &Roster, members: &[MemberSpec], peer: &PeerId) -> String {
    let node = peer.node;
    match member_status(roster, peer) {
        MemberStatus::Ended(why) => why,
        MemberStatus::Member if members.iter().any(|member| member.node == node) => format!(
            "{peer} is no member of this cluster: a node whose log was lost or recreated needs a \
             new id. Run `holdfast node replace {node}`"
        ),
        MemberStatus::Member => format!(
            "{peer} is no member that this node knows of. If it joined while this node was down, \
             the two meet within seconds; otherwise compare `holdfast node list` on both"
        ),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::RosterNode;

    use super::*;

    /// A voter that had slept advised replacing the node with the newest data.
    #[test]
    fn only_a_known_id_with_another_log_is_advised_a_replacement() {
        let members = [MemberSpec { node: NodeId(2), ..MemberSpec::default() }];
        let advice = |node| {
            let peer = PeerId { node: NodeId(node), log_uuid: [7; 16] };
            rejection_message(&Roster::default(), &members, &peer)
        };
        assert!(advice(2).contains("holdfast node replace 2"));
        assert!(!advice(4).contains("replace"));
    }

    /// A node with a new log has forgotten its votes, and must not vote again.
    #[test]
    fn membership_ends_with_a_removal_or_with_the_recorded_log() {
        let (recorded, other, none) = ([1; 16], [2; 16], [0; 16]);
        for (role, on_record, log_uuid, is_member) in [
            (RosterRole::Voter, recorded, recorded, true),
            (RosterRole::Leaving, recorded, recorded, true),
            (RosterRole::Invited, none, other, true),
            (RosterRole::Voter, recorded, other, false),
            (RosterRole::Removed, recorded, recorded, false),
        ] {
            let seat = RosterNode { role, log_uuid: on_record, ..RosterNode::default() };
            let roster = Roster { nodes: [(NodeId(2), seat)].into(), ..Roster::default() };
            let status = member_status(&roster, &PeerId { node: NodeId(2), log_uuid });
            assert_eq!(status == MemberStatus::Member, is_member, "{role:?}: {status:?}");
        }
    }
}

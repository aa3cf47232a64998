//! Decides whether a peer is still a member, and explains why not.

use holdfast_client::WAS_REMOVED;
use holdfast_ledger::{NodeId, Roster, RosterRole};
use serde::{Deserialize, Serialize};

use crate::peer::PeerId;

/// A node's membership, as another node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
// Released: its public shape is fixed.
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

/// Explains to a non-member why it is rejected.
pub(crate) fn rejection_message(roster: &Roster, peer: &PeerId) -> String {
    match member_status(roster, peer) {
        MemberStatus::Ended(why) => why,
        MemberStatus::Member => format!(
            "{peer} is no member of this cluster: a node whose log was lost or recreated needs a \
             new id. Run `holdfast node replace {}`",
            peer.node
        ),
    }
}

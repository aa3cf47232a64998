//! Decides whether a peer is still a member, and explains why not.

use serde::{Deserialize, Serialize};

use crate::ledger::{NodeId, Roster, SeatRole};
use crate::peer::PeerId;

/// How a node stands in the cluster, as another knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStatus {
    /// It belongs to it, or this node knows nothing against it.
    Member,
    /// It was removed, or its log is not the one on record; in words.
    Ended(String),
}

/// Judges how a peer stands by a roster.
pub fn member_status(roster: &Roster, peer: &PeerId) -> MemberStatus {
    let node = peer.node;
    match roster.nodes.get(&node) {
        Some(seat) if seat.role == SeatRole::Removed => MemberStatus::Ended(removal_message(node)),
        Some(seat) if seat.log_uuid != peer.log_uuid && seat.log_uuid != [0; 16] => {
            MemberStatus::Ended(format!(
                "the cluster has another log on record for node {node}: this one was wiped or \
                 made anew, so it has forgotten what the node promised and may not vote. Bring \
                 this machine back under a new id: `holdfast node replace {node}`, then empty its \
                 data directory and start it with the token"
            ))
        }
        Some(_) | None => MemberStatus::Member,
    }
}

/// Says to a node that it was removed.
pub(crate) fn removal_message(node: NodeId) -> String {
    format!(
        "node {node} was removed from the cluster, and its id is never used again. To bring this \
         machine back: run `holdfast node add` on another node, empty this one's data directory, \
         and start it with `holdfast serve --join URL --token TOKEN`"
    )
}

/// Says to a peer why it is not let in.
pub(crate) fn rejection_message(roster: &Roster, peer: &PeerId) -> String {
    match member_status(roster, peer) {
        MemberStatus::Ended(why) => why,
        MemberStatus::Member => format!(
            "{peer} is no member of this cluster: a node whose log was lost or made anew is let in \
             under a new id only: `holdfast node replace {}` gives it one",
            peer.node
        ),
    }
}

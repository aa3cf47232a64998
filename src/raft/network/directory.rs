//! The members that a node knows, shared by all its shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::ledger::NodeId;
use crate::peer::{Address, PeerId};
use crate::raft::entry::Member;

/// Who the members are and where: (node id, log uuid) pairs from which votes and appends are taken.
#[derive(Debug, Clone, Default)]
pub struct PeerDirectory {
    members: Arc<RwLock<BTreeMap<NodeId, Member>>>,
}

impl PeerDirectory {
    /// Returns a book of these members.
    pub fn new(members: BTreeMap<NodeId, Member>) -> PeerDirectory {
        PeerDirectory { members: Arc::new(RwLock::new(members)) }
    }

    /// Puts these members in the place of all others.
    pub fn replace(&self, members: BTreeMap<NodeId, Member>) {
        *self.members.write() = members;
    }

    /// Tells whether this pair is a member's.
    pub fn knows(&self, peer: &PeerId) -> bool {
        let members = self.members.read();
        members.get(&peer.node).is_some_and(|member| member.log_uuid == peer.log_uuid)
    }

    /// Returns everybody's addresses but this node's.
    pub fn others(&self, own: NodeId) -> Vec<Address> {
        let members = self.members.read();
        let others = members.iter().filter(|(node, _)| **node != own);
        others.map(|(node, member)| address(*node, member)).collect()
    }

    /// Returns the members.
    pub fn members(&self) -> BTreeMap<NodeId, Member> {
        self.members.read().clone()
    }
}

pub(super) fn address(node: NodeId, member: &Member) -> Address {
    Address { node, log_uuid: member.log_uuid, addr: member.peer_addr.clone() }
}

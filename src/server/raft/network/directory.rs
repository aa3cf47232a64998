//! The members that a node knows, shared by all its shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::NodeId;
use parking_lot::RwLock;

use crate::peer::{Address, PeerId};
use crate::raft::entry::Member;

/// The members' addresses, and the (node id, log uuid) pairs whose votes and appends are accepted.
#[derive(Debug, Clone, Default)]
pub struct PeerDirectory {
    members: Arc<RwLock<BTreeMap<NodeId, Member>>>,
}

impl PeerDirectory {
    /// Creates a directory of these members.
    pub fn new(members: BTreeMap<NodeId, Member>) -> PeerDirectory {
        PeerDirectory { members: Arc::new(RwLock::new(members)) }
    }

    /// Replaces all members.
    pub fn replace(&self, members: BTreeMap<NodeId, Member>) {
        *self.members.write() = members;
    }

    /// Returns whether `peer` is a member with the recorded log uuid.
    pub fn knows(&self, peer: &PeerId) -> bool {
        let members = self.members.read();
        members.get(&peer.node).is_some_and(|member| member.log_uuid == peer.log_uuid)
    }

    /// Returns the addresses of all members except `own`.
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

//! The addresses that data directories record for their cluster, and a probe of a peer port.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::RosterRole;
use holdfast_ledger::format::codec;

use super::ClusterRecovery;
use crate::membership::{MEMBER_RPC_FRAME, MemberRequest, member_spec};
use crate::node::files;
use crate::node::process::threads;
use crate::peer::{Address, Lane, LocalIdentity, MEMBER_NEEDS_TLS, PeerError, PeerId, PeerLimits};
use crate::routing::{MemberSpec, uuid_bytes, uuid_hex};
use crate::runtime;
use crate::storage::ReadOnlyDisk;

/// Reads the members that a data directory lists. Its node may be running.
///
/// # Errors
///
/// When the list is missing or damaged.
pub fn members_in(dir: &Path) -> std::io::Result<Vec<MemberSpec>> {
    let missing =
        || std::io::Error::other("no file `members`: this is not a member's data directory");
    files::MEMBERS.read(&ReadOnlyDisk, dir)?.ok_or_else(missing)
}

impl ClusterRecovery {
    /// Returns every member on record. A node that has moved may appear with each of its addresses.
    pub fn members(&self) -> BTreeSet<MemberSpec> {
        let listed = self.old.members.iter().cloned();
        let seats = self.ledgers.first().into_iter().flat_map(|ledger| &ledger.roster().nodes);
        let seats = seats
            .filter(|(_, seat)| !matches!(seat.role, RosterRole::Invited | RosterRole::Removed));
        listed.chain(seats.map(|(node, seat)| member_spec(*node, seat))).collect_tree()
    }

    /// Returns the `lineage` that the old cluster and all its relatives report.
    pub fn lineage(&self) -> String {
        uuid_hex(&self.old.identity.lineage())
    }

    /// Returns whether a member answers on its peer port. The request changes nothing, and is
    /// answered even if the first directory's node was removed from the cluster.
    pub async fn peer_answers(&self, member: &MemberSpec, within: Duration) -> bool {
        let (Some(log_uuid), Ok(request)) =
            (uuid_bytes(&member.log_uuid), codec::encode(&MemberRequest::Status))
        else {
            return false;
        };
        let own = &self.old.identity;
        let id = PeerId { node: own.node, log_uuid: own.log_uuid };
        let local = LocalIdentity { cluster_id: own.cluster_id, id };
        let limits = PeerLimits { connect_timeout: within, ..PeerLimits::default() };
        let network = threads::network_factory(limits, None)(local);
        let to = Address { node: member.node, log_uuid, addr: member.peer_addr.clone() };
        let link = network.link(to, None, Lane::Forward);
        let answer = link.send(MEMBER_RPC_FRAME, request.into(), runtime::now() + within).await;
        link.close();
        answer.is_ok() || matches!(answer, Err(PeerError::Refused(why)) if why == MEMBER_NEEDS_TLS)
    }
}

//! Records the new address of a member.
//!
//! A node that starts at a new address announces it, and shard 0 commits it. Shard 0 may need that
//! very node for its majority. The members still do not trust the announcement: a dead address
//! looks like a cut one, so the node and a copy of it could each complete a majority. For the same
//! reason the node does not stand for election, which it could win by its own calls alone. An
//! operator must confirm that the old process is gone. The members then dial the new address, shard
//! 0 gets a leader, and the announcement commits as usual.
//!
//! A confirmation ends with the roster's next address for that node, or as `alias.rs` describes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_ledger::NodeId;

use super::cluster_change::ClusterChangeError;
use super::coordinator::{Announcement, Coordinator};
use super::member_rpc::{MemberRequest, MemberResponse};
use super::move_check::CheckedMove;
use crate::peer::Confirmation;
use crate::routing::{MemberSpec, address_of, uuid_hex};
use crate::runtime;

/// The timeout for recording new addresses.
const MOVE_TIMEOUT: Duration = Duration::from_secs(1);
/// A node repeats its announcement well within this time, until it is recorded.
const ANNOUNCEMENT_LASTS: Duration = Duration::from_secs(10);

/// A member that runs at another peer address than the recorded one, while shard 0 is paused.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnrecordedMove {
    /// The member.
    pub node: NodeId,
    /// The address on record.
    pub from: String,
    /// The address that the member has announced.
    pub to: String,
}

/// The result of an operator's confirmation.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfirmedMove {
    /// The new peer address as the node spells it, which is how the roster will have it.
    pub peer_addr: String,
    /// The members that call the new address from now on. Empty if that is only a second address
    /// of a node that answers at its recorded one.
    pub informed: BTreeSet<NodeId>,
}

impl Coordinator {
    /// Returns whether the members know this node at `peer_addr`, or an operator has confirmed it.
    pub(crate) fn is_known_at(&self, peer_addr: &str) -> bool {
        let own = self.router.own();
        let is_here = |member: &MemberSpec| member.node == own && member.peer_addr == peer_addr;
        self.router.members().iter().any(is_here)
            || self.router.network().addresses().has_moved(own)
    }

    /// Confirms this node's address if the recorded one is only another name for it.
    pub(crate) async fn confirm_own_address(&self, recorded: &MemberSpec, peer_addr: &str) {
        if self.is_own_process(address_of(recorded)).await {
            let confirmation = Confirmation::at(peer_addr.to_owned());
            self.router.network().addresses().confirm(address_of(recorded), confirmation);
        }
    }

    /// Announces this node's new addresses. Fails if no member can record them, or if this node
    /// runs on an old copy of its directory.
    pub(crate) async fn announce_move(&self, own: MemberSpec) -> Result<(), String> {
        self.check_own_log(&own.peer_addr).await?;
        // Try locally first: if this node leads shard 0, no other member can reach the leader.
        let Err(mut last) = self.update_addresses(own.clone()).await else { return Ok(()) };
        for member in self.router.others() {
            let deadline = runtime::now() + MOVE_TIMEOUT;
            let request = MemberRequest::Moved(own.clone());
            match self.send_request(&member, request, deadline).await {
                Ok(MemberResponse::Done(Ok(_))) => return Ok(()),
                Ok(MemberResponse::Done(Err(why))) | Err(why) => last = why,
                Ok(_) => {}
            }
        }
        Err(last)
    }

    /// Writes the new addresses of a member into the roster.
    pub(super) async fn update_addresses(&self, member: MemberSpec) -> Result<String, String> {
        let deadline = runtime::now() + MOVE_TIMEOUT;
        let (mut roster, _) = self.read_roster(deadline).await.inspect_err(|_| {
            let stuck = Announcement { peer_addr: member.peer_addr.clone(), at: runtime::now() };
            self.announcements.lock().insert(member.node, stuck);
        })?;
        self.announcements.lock().remove(&member.node);
        let seat = roster.nodes.get_mut(&member.node).ok_or("the roster has no such node")?;
        if uuid_hex(&seat.log_uuid) != member.log_uuid {
            return Err("the roster has another log for that node".to_owned());
        }
        if (&seat.peer_addr, &seat.http_addr) != (&member.peer_addr, &member.http_addr) {
            seat.peer_addr = member.peer_addr;
            seat.http_addr = member.http_addr;
            if !self.set_roster(roster, None, deadline).await.map_err(|why| why.to_string())? {
                return Err("another change came first".to_owned());
            }
        }
        Ok("moved".to_owned())
    }

    /// Returns the announced addresses that shard 0 cannot commit.
    pub(crate) fn unrecorded_moves(&self) -> Vec<UnrecordedMove> {
        let announcements = self.announcements.lock();
        let waiting = |member: MemberSpec| {
            let Announcement { peer_addr, at } = announcements.get(&member.node)?;
            let is_open =
                *peer_addr != member.peer_addr && runtime::now() < *at + ANNOUNCEMENT_LASTS;
            let (node, from) = (member.node, member.peer_addr);
            is_open.then(|| UnrecordedMove { node, from, to: peer_addr.clone() })
        };
        self.router.members().into_iter().filter_map(waiting).collect()
    }

    /// Takes an operator's word that a node's old process is gone, and passes it on to the members.
    ///
    /// # Errors
    ///
    /// A broken rule: the node is unknown, or [`Coordinator::check_move`] contradicts the operator.
    /// Nothing has changed then.
    pub(crate) async fn confirm_address(
        &self,
        node: NodeId,
        peer_addr: String,
    ) -> Result<ConfirmedMove, ClusterChangeError> {
        let member = self.router.members().into_iter().find(|member| member.node == node);
        let unknown = || format!("node {node} is no member: `holdfast status` lists the nodes");
        let member = member.ok_or_else(|| ClusterChangeError::rule("node-is-known", unknown()))?;
        let recorded = address_of(&member);
        let CheckedMove { advertised, answers_at_recorded } =
            self.check_move(&recorded, &peer_addr).await?;
        let is_elsewhere = peer_addr != recorded.addr;
        let is_needless = is_elsewhere && advertised == recorded.addr && answers_at_recorded;
        if is_elsewhere && !is_needless {
            crate::warn!(%node, from = recorded.addr, to = peer_addr, "a move is confirmed");
        }
        let addr = if is_needless { recorded.addr.clone() } else { peer_addr };
        let confirmation = Confirmation { addr, advertised: advertised.clone() };
        let addresses = self.router.network().addresses();
        addresses.confirm(recorded, confirmation.clone());
        // Earlier confirmations go along: a node that has moved too could not receive them.
        let mut confirmations = addresses.confirmed();
        // The recorded address goes along too, because it ends the members' earlier confirmation.
        confirmations.insert(node, confirmation);
        let reached = self.pass_on(confirmations).await;
        let informed = if is_needless { BTreeSet::new() } else { reached };
        Ok(ConfirmedMove { peer_addr: advertised, informed })
    }

    /// Sends confirmations to the other members. Returns the members that have them now.
    async fn pass_on(&self, confirmations: BTreeMap<NodeId, Confirmation>) -> BTreeSet<NodeId> {
        // Older nodes take only the bare addresses.
        let addresses = confirmations.iter().map(|(node, it)| (*node, it.addr.clone()));
        let request = MemberRequest::ConfirmedAddresses(addresses.collect());
        let reached = self.poll_all(self.router.others(), request, Some).await;
        let mut members = self.router.others();
        members.retain(|member| reached.contains_key(&member.node));
        self.poll_all(members, MemberRequest::Confirmations(confirmations), Some).await;
        BTreeSet::from_iter(reached.into_keys().chain([self.router.own()]))
    }

    /// Takes the bare addresses that an operator has confirmed to another member. Each counts as a
    /// move, which is the safe reading.
    pub(super) fn adopt_addresses(&self, confirmed: BTreeMap<NodeId, String>) {
        let moves = confirmed.into_iter().map(|(node, addr)| (node, Confirmation::at(addr)));
        self.adopt_confirmations(moves.collect());
    }

    /// Takes the confirmations that an operator has given to another member.
    pub(super) fn adopt_confirmations(&self, mut confirmations: BTreeMap<NodeId, Confirmation>) {
        for member in self.router.members() {
            if let Some(confirmation) = confirmations.remove(&member.node) {
                self.router.network().addresses().confirm(address_of(&member), confirmation);
            }
        }
    }
}

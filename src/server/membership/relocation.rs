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
use super::member_rpc::{MemberCallError, MemberRequest, MemberResponse};
use super::move_check::{CheckedMove, OldCopyError};
use crate::peer::Confirmation;
use crate::routing::{MemberSpec, address_of, uuid_hex};
use crate::runtime;

/// The timeout for recording new addresses.
const MOVE_TIMEOUT: Duration = Duration::from_secs(1);
/// A node repeats its announcement well within this time, until it is recorded.
const ANNOUNCEMENT_LASTS: Duration = Duration::from_secs(10);

/// A member that runs at another peer address than the recorded one, while shard 0 is paused.
#[derive(Debug, Clone, PartialEq, Eq)]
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
pub struct ConfirmedMove {
    /// The new peer address as the node spells it, which is how the roster will have it.
    pub peer_addr: String,
    /// The members that call the new address from now on. Empty if that is only a second address
    /// of a node that answers at its recorded one.
    pub informed: BTreeSet<NodeId>,
}

/// A member's new addresses are not known to be recorded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MoveError {
    #[error(transparent)]
    OldCopy(#[from] OldCopyError),
    /// The roster could not be read or written.
    #[error("{0}")]
    Roster(ClusterChangeError),
    #[error("the roster has no such node")]
    UnknownNode,
    #[error("the roster has another log for that node")]
    OtherLog,
    #[error("another change came first")]
    RosterChanged,
    #[error(transparent)]
    Call(MemberCallError),
    /// Another member has tried, and sent the message of its own error.
    #[error("{message}")]
    Remote { message: String },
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
    pub(crate) async fn announce_move(&self, own: MemberSpec) -> Result<(), MoveError> {
        self.check_own_log(&own.peer_addr).await?;
        // Try locally first: if this node leads shard 0, no other member can reach the leader.
        let Err(mut last) = self.update_addresses(own.clone()).await else { return Ok(()) };
        for member in self.router.others() {
            let deadline = runtime::now() + MOVE_TIMEOUT;
            let request = MemberRequest::Moved(own.clone());
            match self.send_request(&member, request, deadline).await {
                Ok(MemberResponse::Done(Ok(_))) => return Ok(()),
                Ok(MemberResponse::Done(Err(message))) => last = MoveError::Remote { message },
                Ok(_) => {}
                Err(error) => last = MoveError::Call(error),
            }
        }
        Err(last)
    }

    /// Writes the new addresses of a member into the roster.
    pub(super) async fn update_addresses(&self, member: MemberSpec) -> Result<(), MoveError> {
        let deadline = runtime::now() + MOVE_TIMEOUT;
        let mut roster = match self.read_roster(deadline).await {
            Ok((roster, _)) => roster,
            Err(error) => {
                let stuck = Announcement { peer_addr: member.peer_addr, at: runtime::now() };
                self.announcements.lock().insert(member.node, stuck);
                return Err(MoveError::Roster(error));
            }
        };
        self.announcements.lock().remove(&member.node);
        let seat = roster.nodes.get_mut(&member.node).ok_or(MoveError::UnknownNode)?;
        if uuid_hex(&seat.log_uuid) != member.log_uuid {
            return Err(MoveError::OtherLog);
        }
        if (&seat.peer_addr, &seat.http_addr) != (&member.peer_addr, &member.http_addr) {
            seat.peer_addr = member.peer_addr;
            seat.http_addr = member.http_addr;
            if !self.set_roster(roster, None, deadline).await.map_err(MoveError::Roster)? {
                return Err(MoveError::RosterChanged);
            }
        }
        Ok(())
    }

    /// Returns the announced addresses that shard 0 cannot commit.
    pub(crate) fn unrecorded_moves(&self) -> Vec<UnrecordedMove> {
        let announcements = self.announcements.lock();
        let waiting = |member: MemberSpec| {
            let Announcement { peer_addr, at } = announcements.get(&member.node)?;
            let is_open =
                *peer_addr != member.peer_addr && runtime::now() < *at + ANNOUNCEMENT_LASTS;
            let node = member.node;
            let from = member.peer_addr;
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
        let request = MemberRequest::Confirmations(confirmations);
        let reached = self.poll_all(self.router.others(), request, Some).await;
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

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use std::sync::Arc;

    use futures_util::future::join_all;

    use super::*;
    use crate::membership::fixtures::{Answering, Cluster, MemberConversation, without_shards};
    use crate::raft::fixtures::{eventually, run};

    const THIRD: NodeId = NodeId(3);
    const ELSEWHERE: &str = "127.0.0.1:1";

    fn moved(cluster: &Cluster) -> MemberSpec {
        MemberSpec { peer_addr: ELSEWHERE.to_owned(), ..cluster.member(THIRD) }
    }

    fn confirmed_at(coordinator: &Coordinator) -> Option<String> {
        coordinator.router.network().addresses().confirmed().remove(&THIRD).map(|it| it.addr)
    }

    /// Returns the coordinators of the nodes that call node 3.
    fn callers(cluster: &Cluster) -> [&Coordinator; 2] {
        [1, 2].map(|node| &*cluster.node(NodeId(node)).coordinator)
    }

    /// Confirms an address to node 1, until both callers of node 3 have the `expected` one.
    async fn confirm(cluster: &Cluster, addr: &str, expected: Option<Confirmation>) {
        eventually("the confirmation", async || {
            cluster.coordinator().confirm_address(THIRD, addr.to_owned()).await.ok()?;
            let books = callers(cluster).map(|it| it.router.network().addresses().confirmed());
            books.iter().all(|book| book.get(&THIRD) == expected.as_ref()).then_some(())
        })
        .await;
    }

    /// Returns the confirmed addresses of node 3 after a review by both of its callers.
    async fn after_review(cluster: &Cluster) -> [Option<String>; 2] {
        join_all(callers(cluster).map(Coordinator::review_aliases)).await;
        callers(cluster).map(confirmed_at)
    }

    /// A wiped node would take the address of the node whose id it has.
    #[test]
    fn address_is_recorded_only_for_the_log_on_record() {
        run(async {
            let cluster = Cluster::start().await;
            let before = cluster.member(THIRD);
            let wiped = MemberSpec { log_uuid: uuid_hex(&[9; 16]), ..moved(&cluster) };
            let update = async |member| cluster.coordinator().update_addresses(member).await;
            eventually("the refusal", async || {
                let refused = update(wiped.clone()).await.expect_err("it has another log");
                refused.to_string().contains("another log").then_some(())
            })
            .await;
            assert_eq!(cluster.member(THIRD), before);
            eventually("the move", async || update(moved(&cluster)).await.ok()).await;
            assert_eq!(cluster.member(THIRD).peer_addr, ELSEWHERE);
        });
    }

    #[test]
    fn announcement_that_cannot_commit_changes_no_address() {
        run(async {
            let cluster = Cluster::start().await;
            let paused = without_shards(NodeId(1), cluster.coordinator().router.members());
            paused.update_addresses(moved(&cluster)).await.expect_err("shard 0 is missing");
            assert_eq!(confirmed_at(&paused), None);
            assert_eq!(paused.announcements.lock()[&THIRD].peer_addr, ELSEWHERE);
        });
    }

    #[test]
    fn node_that_lacks_acknowledged_entries_does_not_announce_its_address() {
        run(async {
            let cluster = Cluster::start().await;
            let copy = without_shards(THIRD, cluster.coordinator().router.members());
            // A stall can hide the leader's answer.
            let refusal = async || {
                let error = copy.announce_move(moved(&cluster)).await.err();
                error.filter(|it| it.to_string().contains("old copy"))
            };
            eventually("the refusal", refusal).await;
        });
    }

    /// A node stands for election only at an address at which it is known.
    #[test]
    fn node_is_known_at_a_new_address_only_if_the_recorded_one_reaches_the_same_process() {
        run(async {
            let cluster = Cluster::start().await;
            let recorded = cluster.member(THIRD);
            let original = cluster.node(THIRD);
            original.advertise(1, ELSEWHERE);
            let copy = original.other_process(Answering::Truly);
            copy.advertise(2, ELSEWHERE);
            assert!(copy.coordinator.is_known_at(&recorded.peer_addr));
            assert!(!copy.coordinator.is_known_at(&cluster.member(NodeId(2)).peer_addr));

            let advertised = recorded.peer_addr.clone();
            let alias = Confirmation { addr: ELSEWHERE.to_owned(), advertised };
            copy.coordinator.adopt_confirmations([(THIRD, alias)].into());
            copy.coordinator.confirm_own_address(&recorded, ELSEWHERE).await;
            assert!(!copy.coordinator.is_known_at(ELSEWHERE));
            eventually("its own confirmation", async || {
                original.coordinator.confirm_own_address(&recorded, ELSEWHERE).await;
                original.coordinator.is_known_at(ELSEWHERE).then_some(())
            })
            .await;
        });
    }

    #[test]
    fn refused_confirmation_changes_no_address() {
        run(async {
            let cluster = Cluster::start().await;
            let silent = cluster.node(THIRD).other_process(Answering::Never).listen().await;
            let addr = silent.local_addr().to_owned();
            cluster.coordinator().confirm_address(THIRD, addr).await.expect_err("nobody answers");
            assert_eq!(callers(&cluster).map(confirmed_at), [None, None]);
        });
    }

    #[test]
    fn members_return_to_the_old_address_of_a_moved_node_only_on_an_operators_word() {
        run(async {
            let cluster = Cluster::start().await;
            let recorded = cluster.member(THIRD).peer_addr;
            let old = cluster.node(THIRD);
            old.advertise(1, &recorded);
            let new = old.other_process(Answering::Truly);
            let listener = new.listen().await;
            let addr = listener.local_addr().to_owned();
            new.advertise(2, &addr);
            cluster.let_answer(THIRD, Answering::Never);
            confirm(&cluster, &addr, Some(Confirmation::at(addr.clone()))).await;

            *new.answering.lock() = Answering::Never;
            cluster.let_answer(THIRD, Answering::Truly);
            assert_eq!(after_review(&cluster).await, [Some(addr.clone()), Some(addr)]);
            confirm(&cluster, &recorded, None).await;
        });
    }

    #[test]
    fn alias_is_kept_only_while_the_recorded_address_fails() {
        run(async {
            let cluster = Cluster::start().await;
            let recorded = cluster.member(THIRD).peer_addr;
            let node = cluster.node(THIRD);
            node.advertise(1, &recorded);
            let answering = Arc::new(Answering::Truly.into());
            let second = MemberConversation { answering, ..node.clone() }.listen().await;
            let addr = second.local_addr().to_owned();
            confirm(&cluster, &addr, None).await;

            cluster.let_answer(THIRD, Answering::Never);
            let alias = Confirmation { addr: addr.clone(), advertised: recorded };
            confirm(&cluster, &addr, Some(alias)).await;
            assert_eq!(after_review(&cluster).await, [Some(addr.clone()), Some(addr)]);
            drop(second);
            cluster.let_answer(THIRD, Answering::Truly);
            let has_ended = async || (after_review(&cluster).await == [None, None]).then_some(());
            eventually("the end of the alias", has_ended).await;
        });
    }

    #[test]
    fn new_address_is_kept_although_the_recorded_one_still_reaches_the_node() {
        run(async {
            let cluster = Cluster::start().await;
            let listener = cluster.node(THIRD).listen().await;
            let addr = listener.local_addr();
            cluster.node(THIRD).advertise(1, addr);
            confirm(&cluster, addr, Some(Confirmation::at(addr.to_owned()))).await;
        });
    }

    #[test]
    fn alias_becomes_a_move_when_another_process_answers_at_the_recorded_address() {
        run(async {
            let cluster = Cluster::start().await;
            let recorded = cluster.member(THIRD).peer_addr;
            cluster.node(THIRD).advertise(1, &recorded);
            let new = cluster.node(THIRD).other_process(Answering::Truly);
            new.advertise(2, &recorded);
            let listener = new.listen().await;
            let alias =
                Confirmation { addr: listener.local_addr().to_owned(), advertised: recorded };
            let own = cluster.coordinator();
            // A stall can hide one of the two processes.
            eventually("the move", async || {
                own.adopt_confirmations([(THIRD, alias.clone())].into());
                own.review_aliases().await;
                own.router.network().addresses().has_moved(THIRD).then_some(())
            })
            .await;
        });
    }
}

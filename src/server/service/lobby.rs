//! Serves peers that are not known as members: removed nodes, nodes whose log is not the recorded
//! one, and nodes that joined while this one was down.
//!
//! Such a peer may ask for its membership status, or offer a newer roster, and nothing else.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::format::codec;

use super::entrance::Service;
use super::peers::respond;
use crate::membership::{
    MEMBER_RPC_FRAME, MemberRequest, MemberResponse, MemberStatus, member_status,
};
use crate::peer::{Conversation, PeerId, ReplyTo};

/// Starts a member's conversation, or returns `None` while the peer is not a member.
type LetIn = Box<dyn Fn() -> Option<Box<dyn Conversation>> + Send>;

/// The conversation with a non-member. It becomes a member's conversation without reconnecting,
/// because a new node may connect before this node has learned of its admission.
pub struct Lobby {
    service: Arc<Service>,
    peer: PeerId,
    let_in: LetIn,
    inside: Option<Box<dyn Conversation>>,
}

impl Lobby {
    /// Creates a lobby. `let_in` is called for each frame until it returns a conversation.
    pub fn new(
        service: Arc<Service>,
        peer: PeerId,
        let_in: impl Fn() -> Option<Box<dyn Conversation>> + Send + 'static,
    ) -> Lobby {
        Lobby { service, peer, let_in: Box::new(let_in), inside: None }
    }

    /// Serves a request, and returns the peer's status. `None` refuses the request.
    fn status_after(&self, request: MemberRequest) -> Option<MemberStatus> {
        let coordinator = &self.service.coordinator;
        if let MemberRequest::Offer(roster) = request {
            return coordinator.accept_offer(self.peer, *roster).then_some(MemberStatus::Member);
        }
        coordinator.with_newest_roster(|roster| {
            let is_listed = roster.nodes.contains_key(&self.peer.node);
            (request == MemberRequest::Status && is_listed)
                .then(|| member_status(roster, &self.peer))
        })
    }
}

impl Conversation for Lobby {
    fn frame(&mut self, kind: u16, body: Bytes, reply: ReplyTo) {
        if self.inside.is_none() {
            self.inside = (self.let_in)();
        }
        if let Some(inside) = &mut self.inside {
            return inside.frame(kind, body, reply);
        }
        let request = (kind == MEMBER_RPC_FRAME)
            .then(|| codec::decode::<MemberRequest>(&body).ok())
            .flatten();
        match request.and_then(|request| self.status_after(request)) {
            Some(status) => respond(reply, &MemberResponse::Status(status)),
            None => reply.refuse(self.service.coordinator.rejection_message(&self.peer)),
        }
    }

    fn closed(&mut self) {
        if let Some(inside) = &mut self.inside {
            inside.closed();
        }
    }
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use holdfast_ledger::{NodeId, Roster, RosterNode, RosterRole};

    use super::*;
    use crate::membership::member_spec;
    use crate::peer::{AcceptedConnection, ConnectionHandler, Hello, Listener, Spawner};
    use crate::raft::fixtures::{PATIENCE, eventually, network, run, uuid};
    use crate::routing::{MemberSpec, address_of};
    use crate::runtime;
    use crate::transfer::{NoTransfers, TransferLimits};

    const HOST: NodeId = NodeId(1);
    const CALLER: NodeId = NodeId(4);

    /// A peer port that lets nobody in.
    struct Port(Arc<Service>);

    impl ConnectionHandler for Port {
        fn open(&self, hello: &Hello) -> Result<AcceptedConnection, String> {
            let conversation = Box::new(Lobby::new(Arc::clone(&self.0), hello.from, || None));
            let spawner: Spawner = Arc::new(|work| drop(runtime::spawn(work)));
            Ok(AcceptedConnection { conversation, spawner })
        }
    }

    /// A node, and a caller that waits in its lobby.
    struct Visit {
        host: Arc<Service>,
        caller: Arc<Service>,
        _listener: Listener,
    }

    impl Visit {
        async fn start(known: Roster) -> Visit {
            let host = service(HOST, Vec::new());
            let port = Arc::new(Port(Arc::clone(&host)));
            let listener = host.router.network().listen("127.0.0.1:0", port).await.expect("a port");
            let peer_addr = listener.local_addr().to_owned();
            let member = MemberSpec { peer_addr, ..member_spec(HOST, &known.nodes[&HOST]) };
            host.coordinator.learn_roster(known);
            Visit { host, caller: service(CALLER, vec![member]), _listener: listener }
        }

        async fn is_served(&self, kind: u16, request: &MemberRequest) -> bool {
            let router = &self.caller.router;
            let link = router.network().probe_link(address_of(&router.members()[0]));
            let body = codec::encode(request).expect("it encodes").into();
            link.send(kind, body, runtime::now() + PATIENCE).await.is_ok()
        }
    }

    fn service(node: NodeId, members: Vec<MemberSpec>) -> Arc<Service> {
        let limits = TransferLimits::for_tests();
        Service::open(node, &[], members, network(node), limits, Arc::new(NoTransfers))
    }

    /// Returns a roster with the host, and with the caller if that has a role.
    fn roster(revision: u64, caller: Option<RosterRole>) -> Roster {
        let seat =
            |node, role| (node, RosterNode { role, log_uuid: uuid(node), ..Default::default() });
        let mut nodes = vec![seat(HOST, RosterRole::Voter)];
        nodes.extend(caller.map(|role| seat(CALLER, role)));
        Roster { revision, nodes: nodes.into_iter().collect(), ..Roster::default() }
    }

    #[test]
    fn removed_node_learns_of_its_removal_and_is_served_nothing_else() {
        run(async {
            let visit = Visit::start(roster(5, Some(RosterRole::Removed))).await;
            eventually("the removal", async || visit.caller.coordinator.poll_removal().await).await;
            assert!(!visit.is_served(MEMBER_RPC_FRAME + 1, &MemberRequest::Status).await);
            for request in [
                MemberRequest::Roster,
                MemberRequest::Dismiss { why: String::new() },
                MemberRequest::Offer(Box::new(roster(4, Some(RosterRole::Voter)))),
            ] {
                assert!(!visit.is_served(MEMBER_RPC_FRAME, &request).await, "{request:?}");
            }
        });
    }

    #[test]
    fn unknown_node_is_called_a_member_only_after_it_has_shown_a_roster_that_lists_it() {
        run(async {
            let visit = Visit::start(roster(5, None)).await;
            let offer = |role| MemberRequest::Offer(Box::new(roster(6, role)));
            let revision = || visit.host.coordinator.with_newest_roster(|it| it.revision);
            assert!(!visit.is_served(MEMBER_RPC_FRAME, &MemberRequest::Status).await);
            assert!(!visit.is_served(MEMBER_RPC_FRAME, &offer(None)).await);
            assert_eq!(revision(), 5);
            assert!(visit.is_served(MEMBER_RPC_FRAME, &offer(Some(RosterRole::Voter))).await);
            assert_eq!(revision(), 6);
        });
    }
}

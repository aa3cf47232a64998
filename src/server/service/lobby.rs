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
// Released: its public shape is fixed.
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

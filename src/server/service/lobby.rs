//! Serves peers that are not members: removed nodes, and nodes whose log is not the recorded one.
//!
//! Such a peer may ask for its membership status and nothing else.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::codec;

use super::entrance::Service;
use super::peers::respond;
use crate::membership::{
    MEMBER_RPC_FRAME, MemberRequest, MemberResponse, member_status, rejection_message,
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
        let known = self.service.coordinator.with_roster(|roster| match request {
            Some(MemberRequest::Status) if roster.nodes.contains_key(&self.peer.node) => {
                Ok(member_status(roster, &self.peer))
            }
            Some(_) | None => Err(rejection_message(roster, &self.peer)),
        });
        match known {
            Ok(status) => respond(reply, &MemberResponse::Status(status)),
            Err(why) => reply.refuse(why),
        }
    }

    fn closed(&mut self) {
        if let Some(inside) = &mut self.inside {
            inside.closed();
        }
    }
}

//! Accepts the connections of other nodes.

use std::sync::Arc;

use bytes::Bytes;

use super::health::clocks::{CLOCK_FRAME, Clocks};
use super::health::links::{ECHO_FRAME, FITNESS_FRAME};
use super::health::witness::{STORED_EVIDENCE_FRAME, WITNESS_FRAME, Witness};
use crate::peer::{
    AcceptedConnection, ConnectionHandler, Conversation, Hello, Lane, PeerId, ReplyTo, Spawner,
};
use crate::raft::{Group, PeerDirectory, RaftConversation, SnapshotConversation};
use crate::routing::HistoryConversation;
use crate::service::{ForwardConversation, Lobby, Service, respond};
use crate::shard::leadership::Fitness;
use crate::storage::PageWorker;

/// Admits members and dispatches their connections by lane.
pub(super) struct PeerService {
    pub(super) directory: PeerDirectory,
    pub(super) groups: Vec<Group>,
    pub(super) spawners: Vec<Spawner>,
    pub(super) service: Arc<Service>,
    pub(super) main_thread: Spawner,
    pub(super) page_worker: PageWorker,
    pub(super) clocks: Arc<Clocks>,
    pub(super) fitness: Fitness,
    pub(super) witness: Arc<Witness>,
}

impl ConnectionHandler for PeerService {
    fn open(&self, hello: &Hello) -> Result<AcceptedConnection, String> {
        if let Some(loss) = self.witness.loss() {
            return Err(loss.message(hello.to));
        }
        if !self.directory.knows(&hello.from) {
            // Until it becomes a member, an unknown peer stays in the lobby.
            if hello.lane != Lane::Forward {
                return Err(self.service.coordinator.rejection_message(&hello.from));
            }
            let directory = self.directory.clone();
            let inside = self.node_conversation(hello.from);
            let peer = hello.from;
            let let_in = move || directory.knows(&peer).then(|| inside.clone().boxed());
            let conversation = Box::new(Lobby::new(Arc::clone(&self.service), peer, let_in));
            return Ok(AcceptedConnection { conversation, spawner: Arc::clone(&self.main_thread) });
        }
        let shard = hello.shard.map(|shard| usize::from(shard.0));
        match (hello.lane, shard) {
            (Lane::Forward, None) => Ok(AcceptedConnection {
                conversation: self.node_conversation(hello.from).boxed(),
                spawner: Arc::clone(&self.main_thread),
            }),
            (Lane::Vote | Lane::Append | Lane::Snapshot, Some(shard)) => {
                let missing = || format!("there is no shard {shard} here");
                let group = self.groups.get(shard).ok_or_else(missing)?;
                let spawner = self.spawners.get(shard).ok_or_else(missing)?;
                let conversation: Box<dyn Conversation> = if hello.lane == Lane::Snapshot {
                    Box::new(HistoryConversation {
                        router: Arc::clone(&self.service.router),
                        shard: group.shard(),
                        others: SnapshotConversation::new(group, self.page_worker.clone()),
                    })
                } else {
                    Box::new(RaftConversation::new(group))
                };
                Ok(AcceptedConnection { conversation, spawner: Arc::clone(spawner) })
            }
            (Lane::Forward, Some(_)) => Err("the forward lane belongs to no shard".to_owned()),
            (Lane::Vote | Lane::Append | Lane::Snapshot, None) => {
                Err("this lane requires a shard".to_owned())
            }
        }
    }
}

impl PeerService {
    fn node_conversation(&self, peer: PeerId) -> NodeConversation {
        NodeConversation {
            peer,
            witness: Arc::clone(&self.witness),
            clocks: Arc::clone(&self.clocks),
            fitness: self.fitness.clone(),
            forward: ForwardConversation::new(Arc::clone(&self.service)),
        }
    }
}

/// Serves the lane that belongs to no shard: the members' polls, and forwarded requests.
#[derive(Clone)]
struct NodeConversation {
    peer: PeerId,
    witness: Arc<Witness>,
    clocks: Arc<Clocks>,
    fitness: Fitness,
    forward: ForwardConversation,
}

impl NodeConversation {
    fn boxed(self) -> Box<dyn Conversation> {
        Box::new(self)
    }
}

impl Conversation for NodeConversation {
    fn frame(&mut self, kind: u16, body: Bytes, reply: ReplyTo) {
        match kind {
            CLOCK_FRAME => respond(reply, &self.clocks.report()),
            FITNESS_FRAME => respond(reply, &self.fitness.report()),
            ECHO_FRAME => reply.send(body),
            WITNESS_FRAME => self.witness.answer(self.peer, &body, reply),
            STORED_EVIDENCE_FRAME => self.witness.show_stored_evidence(self.peer, &body, reply),
            _ => self.forward.frame(kind, body, reply),
        }
    }
}

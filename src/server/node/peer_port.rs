//! Accepts the connections of other nodes.

use std::sync::Arc;

use holdfast_ledger::planted::{Fault, planted};

use super::health::clocks::{Clocks, NodeConversation};
use crate::peer::{AcceptedConnection, ConnectionHandler, Conversation, Hello, Lane, Spawner};
use crate::raft::{Group, PeerDirectory, RaftConversation, SnapshotConversation};
use crate::routing::HistoryConversation;
use crate::service::{ForwardConversation, Lobby, Service};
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
}

impl ConnectionHandler for PeerService {
    fn open(&self, hello: &Hello) -> Result<AcceptedConnection, String> {
        if !self.directory.knows(&hello.from) && !planted(Fault::ForeignLog) {
            // Until it becomes a member, an unknown peer stays in the lobby.
            if hello.lane != Lane::Forward {
                return Err(self.service.coordinator.rejection_message(&hello.from));
            }
            let (directory, clocks) = (self.directory.clone(), Arc::clone(&self.clocks));
            let (service, peer) = (Arc::clone(&self.service), hello.from);
            let let_in =
                move || directory.knows(&peer).then(|| node_conversation(&clocks, &service));
            let conversation = Box::new(Lobby::new(Arc::clone(&self.service), peer, let_in));
            return Ok(AcceptedConnection { conversation, spawner: Arc::clone(&self.main_thread) });
        }
        let shard = hello.shard.map(|shard| usize::from(shard.0));
        match (hello.lane, shard) {
            (Lane::Forward, None) => Ok(AcceptedConnection {
                conversation: node_conversation(&self.clocks, &self.service),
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

fn node_conversation(clocks: &Arc<Clocks>, service: &Arc<Service>) -> Box<dyn Conversation> {
    let forward = ForwardConversation::new(Arc::clone(service));
    Box::new(NodeConversation { clocks: Arc::clone(clocks), forward })
}

//! Nodes for the tests that change members: three with one shard, of which node 1 leads, or one.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::format::codec;
use holdfast_ledger::{LogIndex, NodeId, Roster, RosterRole, UnixMs};
use parking_lot::Mutex;

use super::operation::first_roster;
use super::{Coordinator, MemberRequest, MemberResponse, RunningProcess, member_spec};
use crate::peer::{
    AcceptedConnection, ConnectionHandler, Conversation, Hello, Listener, ReplyTo, Spawner,
};
use crate::raft::fixtures::{Alone, PATIENCE, Three, define, item, network, until, uuid};
use crate::routing::{MemberSpec, Router, uuid_hex};
use crate::runtime::{self, Instant};
use crate::shard::{ShardHandle, ShardLimits, open_shard};
use crate::storage::SimDisk;

/// How a node answers the requests of other members. Raft replicates to the node regardless.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answering {
    Truly,
    /// The node refuses every request, so it counts as dead without a timeout.
    Never,
    /// The node reports that its log is empty.
    WithEmptyLog,
}

/// The serving side of a node's connections.
#[derive(Clone)]
pub(super) struct MemberConversation {
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) answering: Arc<Mutex<Answering>>,
}

impl Conversation for MemberConversation {
    fn frame(&mut self, _: u16, body: Bytes, reply_to: ReplyTo) {
        let (coordinator, answering) = (Arc::clone(&self.coordinator), *self.answering.lock());
        if answering == Answering::Never {
            return reply_to.refuse("the node does not answer");
        }
        let request: MemberRequest = codec::decode(&body).expect("a member's request");
        runtime::spawn(async move {
            let mut response = coordinator.handle(request).await;
            if let MemberResponse::Report(report) = &mut response
                && answering == Answering::WithEmptyLog
            {
                report.shards[0].last_log = LogIndex(0);
                report.shards[0].applied = LogIndex(0);
            }
            reply_to.send_in_parts(codec::encode(&response).expect("it encodes"));
        });
    }
}

impl ConnectionHandler for MemberConversation {
    fn open(&self, _: &Hello) -> Result<AcceptedConnection, String> {
        let spawner: Spawner = Arc::new(|work| drop(runtime::spawn(work)));
        Ok(AcceptedConnection { conversation: Box::new(self.clone()), spawner })
    }
}

impl MemberConversation {
    /// Returns another process of this node, on the same replicas.
    pub(super) fn other_process(&self, answering: Answering) -> MemberConversation {
        let coordinator = Arc::new(Coordinator::new(Arc::clone(&self.coordinator.router)));
        MemberConversation { coordinator, answering: Arc::new(answering.into()) }
    }

    /// Names the process. Without a name it answers like an older release.
    pub(super) fn advertise(&self, id: u8, peer_addr: &str) {
        let process = RunningProcess { id: [id; 16], peer_addr: peer_addr.to_owned() };
        self.coordinator.process.set(process).expect("a process has one name");
    }

    /// Answers at a further port, until the listener is dropped.
    pub(super) async fn listen(&self) -> Listener {
        let network = self.coordinator.router.network();
        network.listen("127.0.0.1:0", Arc::new(self.clone())).await.expect("a free port")
    }
}

pub(super) struct Cluster {
    pub(super) three: Three,
    nodes: Vec<MemberConversation>,
}

impl Cluster {
    pub(super) async fn start() -> Cluster {
        let three = Three::start().await;
        let mut members = Vec::new();
        for (node, member) in three.directory.members() {
            let (log_uuid, peer_addr) = (uuid_hex(&uuid(node)), member.peer_addr);
            members.push(MemberSpec { node, log_uuid, peer_addr, ..MemberSpec::default() });
        }
        let mut nodes = Vec::new();
        for (seat, forward) in three.seats.iter().zip(&three.forwards) {
            let (group, limits) = (seat.group.clone(), ShardLimits::for_tests());
            let shard = open_shard(
                group,
                limits,
                Arc::new(|| Some(crate::shard::AgreedTime::fixed(UnixMs(1_000)))),
                Default::default(),
            );
            let router = Router::new(seat.node, vec![shard], members.clone(), seat.network.clone());
            let node = MemberConversation {
                coordinator: Arc::new(Coordinator::new(Arc::new(router))),
                answering: Arc::new(Mutex::new(Answering::Truly)),
            };
            nodes.push(node.clone());
            *forward.lock() = Some(Box::new(move || Box::new(node.clone())));
        }
        let cluster = Cluster { three, nodes };
        until("a leader that grants", || cluster.shard().leads()).await;
        cluster
    }

    pub(super) fn node(&self, node: NodeId) -> &MemberConversation {
        let is_it = |one: &&MemberConversation| one.coordinator.router.own() == node;
        self.nodes.iter().find(is_it).expect("one of the three")
    }

    /// Returns the coordinator of node 1.
    pub(super) fn coordinator(&self) -> &Arc<Coordinator> {
        &self.nodes[0].coordinator
    }

    /// Returns the shard of node 1.
    pub(super) fn shard(&self) -> &ShardHandle {
        &self.coordinator().router.shards()[0]
    }

    pub(super) fn let_answer(&self, node: NodeId, answering: Answering) {
        *self.node(node).answering.lock() = answering;
    }

    /// Returns the numbers of the nodes that vote in the Raft group.
    pub(super) fn voters(&self) -> BTreeSet<u64> {
        self.shard().group().membership().all_voters().iter().map(|node| node.0).collect()
    }

    /// Returns the roster that node 1 has applied, or else the one of a new cluster.
    pub(super) fn roster(&self) -> Roster {
        let stored = self.coordinator().with_roster(Roster::clone);
        if stored.revision > 0 {
            return stored;
        }
        first_roster(&self.coordinator().router.members(), UnixMs(0))
    }

    pub(super) fn member(&self, node: NodeId) -> MemberSpec {
        member_spec(node, &self.roster().nodes[&node])
    }

    /// Returns a copy of the roster in which a node has another role.
    pub(super) fn roster_with(&self, node: NodeId, role: RosterRole) -> Roster {
        let mut roster = self.roster();
        roster.nodes.get_mut(&node).expect("one of the three").role = role;
        roster
    }

    /// Writes a roster without any check of its safety.
    pub(super) async fn store(&self, roster: Roster) {
        assert_eq!(self.coordinator().set_roster(roster, None, deadline()).await, Ok(true));
    }
}

/// Returns the coordinator of a node without replicas, which can neither read nor write a roster.
pub(super) fn without_shards(node: NodeId, members: Vec<MemberSpec>) -> Coordinator {
    Coordinator::new(Arc::new(Router::new(node, Vec::new(), members, network(node))))
}

/// Returns node 1 of three, with a volume of history that it has stored but not indexed. The other
/// members have no address.
pub(super) async fn with_volume() -> (Alone, Arc<Router>) {
    let alone = Alone::start().await;
    alone.apply(&[define(item(1), 9)]).await;
    let (_, archive) = alone.sell_until_due(&SimDisk::new()).await;
    alone.apply(&[archive]).await;
    alone.group.checkpoint().await.expect("it stores the volume");
    let clock = Arc::new(|| Some(crate::shard::AgreedTime::fixed(UnixMs(1))));
    let shard =
        open_shard(alone.group.clone(), ShardLimits::for_tests(), clock, Default::default());
    until("a leader that grants", || shard.leads()).await;
    let members = [1, 2, 3].map(|id| MemberSpec { node: NodeId(id), ..MemberSpec::default() });
    let router = Router::new(NodeId(1), vec![shard], members.into(), network(NodeId(1)));
    (alone, Arc::new(router))
}

pub(super) fn deadline() -> Instant {
    runtime::now() + PATIENCE
}

//! Finds out whether this node runs on an old copy of its directory, and then bars it for good.
//!
//! Such a node has lost entries or votes that it acknowledged. With one lagging node it could elect
//! a leader that sells the same units again. So members show each other what they have seen
//! acknowledged: before a starting node opens its peer port, as soon as a follower denies an entry,
//! and twice a second. Nobody waits for an absent witness, and nothing is synced for this.
//!
//! The accused verifies the evidence and bars only itself. `raft/acknowledged.rs` has the rules,
//! and shows why they never condemn a healthy node.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, select_all};
use holdfast_ledger::format::codec;
use holdfast_ledger::{NodeId, ShardId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::clocks::QUERY_INTERVAL;
use crate::node::controller::NodeController;
use crate::node::running::RunningNode;
use crate::peer::{Lane, Link, LocalIdentity, Network, PeerId, ReplyTo};
use crate::raft::{Acknowledged, Group, LostWrite};
use crate::routing::{MemberSpec, address_of};
use crate::runtime;
use crate::service::respond;

/// The frame kind of a [`Testimony`], which is answered by another.
pub(crate) const WITNESS_FRAME: u16 = 39;

/// The longest wait for the members at a start, which waits as long for their rosters.
pub(crate) const START_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest wait for a member later on. It outlasts the round trips of a distant site.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// One member's message to another. Part of the peer format.
#[derive(Debug, Serialize, Deserialize)]
struct Testimony {
    cluster_id: [u8; 16],
    receiver: PeerId,
    /// The evidence: what the receiver has acknowledged.
    of_receiver: Vec<(ShardId, Acknowledged)>,
    /// The sender's synced state, of which the receiver becomes a witness.
    of_sender: Vec<(ShardId, Acknowledged)>,
}

impl Testimony {
    fn is_about(&self, node: &LocalIdentity) -> bool {
        self.cluster_id == node.cluster_id && self.receiver == node.id
    }
}

/// Verified evidence against this node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Loss {
    witness: NodeId,
    shard: ShardId,
    write: LostWrite,
}

impl Loss {
    /// Returns the cause and the remedy for the operator of `node`.
    pub(crate) fn message(&self, node: NodeId) -> String {
        let Loss { witness, shard, write } = self;
        let write = match write {
            LostWrite::Vote(leadership) => format!("its vote in term {}", leadership.term),
            LostWrite::Entry(at) => format!("entry {} of term {}", at.index, at.leader.term),
        };
        format!(
            "node {node} has lost writes that it acknowledged: node {witness} shows that it lacks \
             {write} in shard {shard}. It runs on an old copy or snapshot of its directory, and \
             never votes again. Run `holdfast node replace {node}` on another node. If no majority \
             is left, `holdfast recover` still reads this directory"
        )
    }
}

/// This node as a witness of the other members, and as their accused.
pub(crate) struct Witness {
    network: Network,
    groups: Vec<Group>,
    /// Connections of its own: with many shards, a testimony is larger than a packet.
    links: Mutex<BTreeMap<NodeId, Link>>,
    loss: watch::Sender<Option<Loss>>,
}

impl Witness {
    pub(crate) fn new(network: Network, groups: Vec<Group>) -> Witness {
        Witness { network, groups, links: Mutex::default(), loss: watch::Sender::new(None) }
    }

    /// Returns the evidence against this node, once there is any.
    pub(crate) fn loss(&self) -> Option<Loss> {
        *self.loss.borrow()
    }

    /// Exchanges testimonies with these members, and gives up on each after `timeout`.
    pub(crate) async fn exchange(self: Arc<Self>, members: Vec<MemberSpec>, timeout: Duration) {
        self.links.lock().retain(|node, _| members.iter().any(|member| member.node == *node));
        let exchanges = members.iter().map(|member| self.exchange_with(member, timeout));
        join_all(exchanges).await;
    }

    async fn exchange_with(&self, member: &MemberSpec, timeout: Duration) {
        let link = self.link(member);
        let member = link.to().id();
        let Ok(body) = codec::encode(&self.testify(member)) else { return };
        let answer = link.send(WITNESS_FRAME, body.into(), runtime::now() + timeout).await;
        if let Some(testimony) = answer.ok().and_then(|body| codec::decode(&body).ok()) {
            self.hear(member.node, testimony).await;
        }
    }

    /// Serves a member's call.
    pub(crate) fn answer(self: &Arc<Self>, caller: PeerId, body: &Bytes, reply: ReplyTo) {
        let testimony = match codec::decode(body) {
            Ok(testimony) => testimony,
            Err(error) => return reply.refuse(error.to_string()),
        };
        respond(reply, &self.testify(caller));
        let witness = Arc::clone(self);
        runtime::spawn(async move { witness.hear(caller.node, testimony).await });
    }

    fn link(&self, member: &MemberSpec) -> Link {
        let dial = || self.network.link(address_of(member), None, Lane::Forward);
        self.links.lock().entry(member.node).or_insert_with(dial).clone()
    }

    fn testify(&self, receiver: PeerId) -> Testimony {
        let seen = |group: &Group| Some((group.shard(), group.acknowledgements.of(receiver.node)?));
        let own = |group: &Group| Some((group.shard(), group.durable_state()?));
        Testimony {
            cluster_id: self.network.local().cluster_id,
            receiver,
            of_receiver: self.groups.iter().filter_map(seen).collect(),
            of_sender: self.groups.iter().filter_map(own).collect(),
        }
    }

    /// Remembers the sender's state, and verifies its evidence.
    async fn hear(&self, sender: NodeId, testimony: Testimony) {
        if !testimony.is_about(self.network.local()) {
            return;
        }
        let group = |shard: ShardId| self.groups.get(usize::from(shard.0));
        for (shard, synced) in testimony.of_sender {
            group(shard).inspect(|group| group.acknowledgements.note(sender, synced));
        }
        let verifications = testimony.of_receiver.into_iter().map(async |(shard, shown)| {
            // A core waits while its disk hangs. The next testimony is verified again.
            let lost = runtime::timeout(EXCHANGE_TIMEOUT, group(shard)?.lost_write(shown)).await;
            let loss = Loss { witness: sender, shard, write: lost.ok()?? };
            self.loss.send_replace(Some(loss))
        });
        join_all(verifications).await;
    }

    /// Waits until a follower of any shard has denied an entry that it acknowledged.
    async fn denial(&self) {
        select_all(self.groups.iter().map(|it| Box::pin(it.acknowledgements.denial()))).await;
    }
}

/// Exchanges testimonies until the node stops, or until one of them bars it.
pub(super) async fn watch_witnesses(
    controller: Weak<NodeController>,
    running: Weak<RunningNode>,
    witness: Arc<Witness>,
) {
    let mut loss = witness.loss.subscribe();
    let rounds = async {
        while let Some(members) = running.upgrade().map(|live| live.service.router.others()) {
            runtime::spawn(Arc::clone(&witness).exchange(members, EXCHANGE_TIMEOUT));
            let next_round = runtime::next_tick(runtime::now(), QUERY_INTERVAL);
            runtime::timeout_at(next_round, witness.denial()).await.ok();
        }
    };
    tokio::select! {
        biased;
        _ = loss.wait_for(Option::is_some) => {}
        () = rounds => return,
    }
    if let Some((controller, loss)) = controller.upgrade().zip(witness.loss()) {
        controller.bar(loss).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restored cluster has the same node ids, and shorter logs.
    #[test]
    fn evidence_counts_only_against_the_same_log_of_the_same_cluster() {
        let own = PeerId { node: NodeId(2), log_uuid: [2; 16] };
        let is_about = |cluster_id, receiver| {
            let testimony =
                Testimony { cluster_id, receiver, of_receiver: Vec::new(), of_sender: Vec::new() };
            testimony.is_about(&LocalIdentity { cluster_id: [7; 16], id: own })
        };
        assert!(is_about([7; 16], own));
        assert!(!is_about([8; 16], own));
        assert!(!is_about([7; 16], PeerId { log_uuid: [9; 16], ..own }));
        assert!(!is_about([7; 16], PeerId { node: NodeId(3), ..own }));
    }
}

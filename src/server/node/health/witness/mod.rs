//! Finds out whether this node runs on an old copy of its directory, and then bars it for good.
//!
//! Such a node has lost entries or votes that it acknowledged. With one lagging node it could elect
//! a leader that sells the same units again. So members show each other what they have seen
//! acknowledged: before a starting node opens its peer port, as soon as a follower denies an entry,
//! and twice a second. Nobody waits for an absent witness, and no sale waits for a sync.
//!
//! The accused verifies the evidence and bars only itself. `raft/acknowledged.rs` has the rules,
//! and shows why true evidence never condemns a healthy node.
//!
//! A *twin* gives false evidence: a copy of a member that has lived on elsewhere. So a node trusts
//! only the answers to its own calls, which go to the members' recorded addresses. A call from a
//! member only makes it ask. `stored.rs` has the further rules for evidence from before a restart.

mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, select_all};
use holdfast_ledger::format::codec;
use holdfast_ledger::{NodeId, ShardId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use self::stored::StoredEvidence;
pub(crate) use self::stored::{STORED_EVIDENCE_FRAME, keep_evidence};
use super::clocks::QUERY_INTERVAL;
use crate::node::controller::NodeController;
use crate::node::files::evidence::EvidenceFiles;
use crate::node::running::RunningNode;
use crate::peer::{Lane, Link, LocalIdentity, Network, PeerId, ReplyTo};
use crate::raft::{Acknowledged, Group, LostWrite};
use crate::routing::{MemberSpec, address_of};
use crate::runtime::{self, Instant};
use crate::service::respond;

/// The frame kind of a [`Testimony`], which is answered by another.
pub(crate) const WITNESS_FRAME: u16 = 39;

/// The longest wait for the members at a start, which has waited as long for their rosters.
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
    /// The members that have answered this node's last call, and those that it is calling back.
    attended: Mutex<BTreeSet<NodeId>>,
    stored: StoredEvidence,
    loss: watch::Sender<Option<Loss>>,
}

impl Witness {
    /// Reads the stored evidence, and gives each group its commit index.
    pub(crate) fn new(network: Network, groups: Vec<Group>, files: EvidenceFiles) -> Witness {
        Witness {
            network,
            stored: StoredEvidence::recall(files, &groups),
            groups,
            links: Mutex::default(),
            attended: Mutex::default(),
            loss: watch::Sender::new(None),
        }
    }

    /// Returns the evidence against this node, once there is any.
    pub(crate) fn loss(&self) -> Option<Loss> {
        *self.loss.borrow()
    }

    /// Exchanges testimonies with these members, and gives up on each after `timeout`.
    pub(crate) async fn exchange(self: Arc<Self>, members: Vec<MemberSpec>, timeout: Duration) {
        self.links.lock().retain(|node, _| members.iter().any(|member| member.node == *node));
        join_all(members.iter().map(|member| self.exchange_with(self.link(member), timeout))).await;
    }

    async fn exchange_with(&self, link: Link, timeout: Duration) {
        let deadline = runtime::now() + timeout;
        let member = link.to().id();
        let fresh = async {
            let testimony = self.testify(member);
            let has_answered = self.ask(&link, WITNESS_FRAME, &testimony, deadline).await;
            if has_answered {
                self.attended.lock().insert(member.node);
            } else {
                self.attended.lock().remove(&member.node);
            }
        };
        tokio::join!(fresh, self.ask_for_stored_evidence(&link, deadline));
    }

    /// Calls a member, and hears the testimony with which it answers. Returns whether it did.
    async fn ask(
        &self,
        link: &Link,
        kind: u16,
        request: &impl Serialize,
        deadline: Instant,
    ) -> bool {
        let Ok(body) = codec::encode(request) else { return false };
        let answer = link.send(kind, body.into(), deadline).await;
        let Some(testimony) = answer.ok().and_then(|body| codec::decode(&body).ok()) else {
            return false;
        };
        self.hear(link.to().node, testimony).await;
        true
    }

    /// Serves a member's call. Calls it back if it has just returned, or if it accuses this node.
    pub(crate) fn answer(self: &Arc<Self>, caller: PeerId, body: &Bytes, reply: ReplyTo) {
        let testimony: Testimony = match codec::decode(body) {
            Ok(testimony) => testimony,
            Err(error) => return reply.refuse(error.to_string()),
        };
        respond(reply, &self.testify(caller));
        let Some(link) = self.links.lock().get(&caller.node).cloned() else { return };
        let has_returned = self.attended.lock().insert(caller.node);
        let witness = Arc::clone(self);
        runtime::spawn(async move {
            if has_returned || witness.loss_shown_by(caller.node, &testimony).await.is_some() {
                witness.exchange_with(link, EXCHANGE_TIMEOUT).await;
            }
        });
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

    fn group(&self, shard: ShardId) -> Option<&Group> {
        self.groups.get(usize::from(shard.0))
    }

    /// Remembers the state of a member that has answered, and verifies its evidence.
    async fn hear(&self, sender: NodeId, testimony: Testimony) {
        if !testimony.is_about(self.network.local()) {
            return;
        }
        for (shard, claim) in &testimony.of_sender {
            self.group(*shard).inspect(|group| group.witness_claim(sender, *claim));
        }
        if let Some(loss) = self.loss_shown_by(sender, &testimony).await {
            self.loss.send_replace(Some(loss));
        }
    }

    async fn loss_shown_by(&self, witness: NodeId, testimony: &Testimony) -> Option<Loss> {
        let verifications =
            testimony.of_receiver.iter().copied().map(|(shard, shown)| async move {
                // A core waits while its disk hangs. The next testimony is verified again.
                let lost = runtime::timeout(EXCHANGE_TIMEOUT, self.group(shard)?.lost_write(shown));
                Some(Loss { witness, shard, write: lost.await.ok()?? })
            });
        join_all(Vec::from_iter(verifications)).await.into_iter().flatten().next()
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

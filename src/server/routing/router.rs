//! The router's state: shards, members, layouts, and each thread's pending calls and links.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::{Homes, NodeId, ShardId};
use parking_lot::{Mutex, RwLock};

use super::directory::Directory;
use super::leader_preference::LeaderPreference;
use super::member::{MemberSpec, uuid_bytes};
use super::target::shard_of;
use crate::peer::{Address, Lane, Link, Network};
use crate::runtime::{self, Instant};
use crate::shard::{Addressed, PendingCalls, Reply, ShardHandle, Statement};

/// The router of one node. Shared by all threads, each of which has its own [`PendingCalls`].
pub(crate) struct Router {
    id: u64,
    node: NodeId,
    pub(super) begun: Instant,
    shards: Vec<ShardHandle>,
    pub(crate) homes: Homes,
    members: RwLock<BTreeMap<NodeId, MemberSpec>>,
    network: Network,
    /// The cached layouts of spread items.
    pub(crate) directory: Directory,
    preference: RwLock<LeaderPreference>,
    /// The pending calls of all threads. Each lives until the router or its runtime ends.
    threads: Mutex<Vec<Arc<PendingCalls>>>,
}

static NEXT_ROUTER_ID: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// This thread's pending calls, by router id: a test may run several nodes on one thread.
    static THREAD_CALLS: RefCell<BTreeMap<u64, Weak<PendingCalls>>> =
        const { RefCell::new(BTreeMap::new()) };
}

impl std::fmt::Debug for Router {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Router").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Router {
    pub(crate) fn new(
        node: NodeId,
        shards: Vec<ShardHandle>,
        members: Vec<MemberSpec>,
        network: Network,
    ) -> Router {
        shards.iter().for_each(|handle| handle.replica.schema.follow(&shards[0].replica.schema));
        let replicas: Vec<_> = shards.iter().map(|handle| Arc::clone(&handle.replica)).collect();
        shards.iter().for_each(|handle| handle.admission.attach(&replicas));
        let preference = LeaderPreference::of(members.iter().map(|member| member.node));
        let members = members.into_iter().map(|member| (member.node, member)).collect_tree();
        Router {
            preference: RwLock::new(preference),
            id: NEXT_ROUTER_ID.fetch_add(1, Ordering::Relaxed),
            node,
            begun: runtime::now(),
            homes: replicas.first().map(|it| it.read().ledger.homes()).unwrap_or_default(),
            shards,
            members: RwLock::new(members),
            network,
            directory: Directory::default(),
            threads: Mutex::default(),
        }
    }

    /// Returns the members in the order of their ids.
    pub(crate) fn members(&self) -> Vec<MemberSpec> {
        self.members.read().values().cloned().collect()
    }

    /// Returns the members except this node, in the order of their ids.
    pub(crate) fn others(&self) -> Vec<MemberSpec> {
        self.members.read().values().filter(|member| member.node != self.node).cloned().collect()
    }

    /// Replaces the known members and the leader preference.
    pub(crate) fn follow_members(&self, members: Vec<MemberSpec>, preference: LeaderPreference) {
        let members: BTreeMap<NodeId, MemberSpec> =
            members.into_iter().map(|one| (one.node, one)).collect_tree();
        // Drop the links to members that have left or moved.
        for calls in self.threads.lock().iter() {
            calls.links.lock().retain(|(node, _), link| {
                members.get(node).is_some_and(|member| link.to() == &address_of(member))
            });
        }
        self.network.addresses().record(members.values().map(address_of));
        *self.members.write() = members;
        *self.preference.write() = preference;
    }

    pub(crate) fn preferred(&self, shard: ShardId) -> Option<NodeId> {
        self.preference.read().preferred(shard)
    }

    pub(crate) fn own(&self) -> NodeId {
        self.node
    }

    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    pub(crate) fn shards(&self) -> &[ShardHandle] {
        &self.shards
    }

    /// Returns this thread's pending calls, and creates them if the thread has a new runtime.
    pub(crate) fn pending_calls(&self) -> Arc<PendingCalls> {
        THREAD_CALLS.with_borrow_mut(|threads| {
            let known = threads.get(&self.id).and_then(Weak::upgrade);
            if let Some(calls) = known.filter(|calls| !calls.is_closed()) {
                return calls;
            }
            let calls = self.open_calls();
            threads.retain(|_, calls| calls.strong_count() > 0);
            threads.insert(self.id, Arc::downgrade(&calls));
            calls
        })
    }

    #[cfg(all(test, not(feature = "sim")))]
    pub(crate) fn calls_are_closed(&self) -> bool {
        self.threads.lock().iter().all(|calls| calls.is_closed())
    }

    fn open_calls(&self) -> Arc<PendingCalls> {
        let senders = self.shards.iter().map(|handle| handle.sender.clone()).collect();
        let fences: Vec<_> = self.shards.iter().map(|handle| Arc::clone(&handle.fence)).collect();
        let fresh_for = move |shard: ShardId| {
            fences.get(usize::from(shard.0)).map_or(Duration::MAX, |fence| fence.fresh_for())
        };
        let calls = PendingCalls::open(senders, Arc::new(fresh_for));
        let mut threads = self.threads.lock();
        threads.retain(|calls| !calls.is_closed());
        threads.push(Arc::clone(&calls));
        calls
    }

    /// Returns this thread's connection to a member, for forwarding.
    pub(crate) fn link(&self, member: &MemberSpec) -> Link {
        self.link_for(member, None)
    }

    /// As [`Router::link`], or for the volumes of a shard, which must not delay a sale.
    pub(super) fn link_for(&self, member: &MemberSpec, shard: Option<ShardId>) -> Link {
        let calls = self.pending_calls();
        let mut links = calls.links.lock();
        let address = address_of(member);
        // A link that was opened while the member moved may have the old address.
        if let Some(link) = links.get(&(member.node, shard))
            && link.to() == &address
        {
            return link.clone();
        }
        let link =
            self.network.link(address, shard, shard.map_or(Lane::Forward, |_| Lane::Snapshot));
        links.insert((member.node, shard), link.clone());
        link
    }

    /// Returns a statement's shard, or `None` if that is unknown or does not exist.
    pub(crate) fn shard_for(&self, statement: &Statement) -> Option<ShardId> {
        let shard = shard_of(statement, self.homes, &self.directory)?;
        self.shard(shard).map(|_| shard)
    }

    pub(crate) fn shard(&self, shard: ShardId) -> Option<&ShardHandle> {
        self.shards.get(usize::from(shard.0))
    }

    pub(crate) fn shard_count(&self) -> u16 {
        u16::try_from(self.shards.len()).unwrap_or(u16::MAX)
    }

    /// Returns whether this node leads a shard, with or without a fresh quorum.
    pub(crate) fn leads(&self, shard: ShardId) -> bool {
        self.shard(shard).is_some_and(ShardHandle::is_leader)
    }

    /// Returns the leader of a shard, unless it is unknown or has been silent for a whole lease.
    pub(crate) fn live_leader(&self, shard: ShardId) -> Option<MemberSpec> {
        let handle = self.shard(shard)?;
        let leader = handle.group.leader().filter(|_| !handle.is_leaderless())?;
        self.members.read().get(&leader).cloned()
    }

    /// Answers from the local replica's memory, if that is safe.
    #[inline]
    pub(crate) fn answer_from_memory(&self, addressed: &Addressed) -> Option<Reply> {
        self.shard(addressed.shard)?.answer_from_memory(&addressed.statement, addressed.consistency)
    }
}

/// Returns the identity and the recorded peer address of a member.
pub(crate) fn address_of(member: &MemberSpec) -> Address {
    Address {
        node: member.node,
        log_uuid: uuid_bytes(&member.log_uuid).unwrap_or_default(),
        addr: member.peer_addr.clone(),
    }
}

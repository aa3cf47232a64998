//! Opening a shard on its runtime, and what the steward may ask of it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::mpsc;

use super::batcher::{AgreedClock, Batcher};
use super::call::CallBatch;
use super::deadline::millis;
use super::fence::{Fence, FenceCause};
use super::gate::Gate;
use super::in_flight::InFlightFilter;
use super::limits::ShardLimits;
use super::meter::{LaneLimits, Meter};
use super::pending_calls::ShardSender;
use super::status::{DigestStatus, ShardStatus};
use crate::ledger::{NodeId, PauseReason, SchemaVersion, ShardId, UnixMs};
use crate::raft::{Group, Replica};
use crate::runtime;

/// One shard, opened: the router's way in, and the steward's.
#[derive(Debug, Clone)]
pub struct ShardHandle {
    pub(crate) group: Group,
    pub(crate) replica: Arc<Replica>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) filter: Arc<InFlightFilter>,
    pub(crate) sender: ShardSender,
    pub(crate) abstaining: Abstaining,
    digests: Arc<Mutex<DigestStatus>>,
    pub(super) heartbeat: Duration,
    preference: Arc<Preference>,
}

/// Who is meant to lead a shard, and how often this node has handed it over to that one.
#[derive(Debug, Default)]
struct Preference {
    /// The node's id; 0 while nobody has said.
    node: AtomicU64,
    homecomings: AtomicU64,
}

/// Starts a shard's gate and batcher on this thread's runtime.
///
/// `abstaining` is shared with whoever hears from the other members.
pub fn open_shard(
    group: Group,
    limits: ShardLimits,
    clock: AgreedClock,
    abstaining: Abstaining,
) -> ShardHandle {
    let (handle, batcher, deliveries) = assemble(group, limits, clock, abstaining);
    runtime::spawn(batcher.run(deliveries));
    handle
}

/// Puts a shard together; nothing runs yet.
pub(super) fn assemble(
    group: Group,
    limits: ShardLimits,
    clock: AgreedClock,
    abstaining: Abstaining,
) -> (ShardHandle, Batcher, mpsc::Receiver<CallBatch>) {
    let gate = Gate::new(&group, limits);
    // Every batch carries at least one question that occupies a lane. The channel is as large as
    // both lanes together, so placements cannot block other questions here either.
    let (deliveries, receiver) = mpsc::channel(limits.queue_max.saturating_mul(2).max(1));
    let lanes = LaneLimits { all_max: limits.queue_max, kept_for_finishes: limits.finish_lane };
    let meter = Arc::clone(&gate.meter);
    gate.replica.time_entries(Box::new(move |took| meter.applied(took)));
    let handle = ShardHandle {
        group: group.clone(),
        replica: Arc::clone(&gate.replica),
        fence: Arc::clone(&gate.fence),
        meter: Arc::clone(&gate.meter),
        filter: Arc::clone(&gate.filter),
        sender: ShardSender {
            shard: gate.shard,
            deliveries,
            meter: Arc::clone(&gate.meter),
            lanes,
        },
        abstaining,
        digests: Arc::default(),
        heartbeat: limits.heartbeat,
        preference: Arc::default(),
    };
    (handle, Batcher::new(group, gate, limits, clock), receiver)
}

impl ShardHandle {
    /// Returns which shard it is.
    pub fn shard(&self) -> ShardId {
        self.sender.shard
    }

    /// Takes note of the schema version that the cluster writes now.
    pub fn write_as(&self, version: SchemaVersion) {
        self.replica.schema.raise(version);
    }

    /// Returns its Raft group.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Returns its state in memory.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// Tells whether this node leads it with a fresh quorum and an open gate.
    pub fn leads(&self) -> bool {
        self.fence.may_propose().is_ok()
    }

    /// Bars this node from answering for the shard, or lifts the bar of this cause.
    pub fn bar(&self, cause: FenceCause, reason: Option<PauseReason>) {
        self.fence.bar(cause, reason);
    }

    /// Lets this node stand for the shard's election, or not, as far as this cause is concerned.
    pub fn stand(&self, cause: FenceCause, stands: bool) {
        self.fence.stand(cause, stands);
    }

    /// Sheds new placements from now on, or takes them again.
    pub fn shed_places(&self, sheds: bool) {
        self.meter.shed_places(sheds);
    }

    /// Tells whether this node is the leader, with or without a fresh quorum or an open gate.
    pub fn is_leader(&self) -> bool {
        self.fence.leadership().is_some()
    }

    /// Tells whether nobody is known to lead it: this node does not, and hears no leader.
    pub fn is_leaderless(&self) -> bool {
        self.fence.leader_is_silent()
    }

    /// Changes what is told of the comparison of digests.
    pub fn note_digests(&self, change: impl FnOnce(&mut DigestStatus)) {
        change(&mut self.digests.lock());
    }

    /// Says which node is meant to lead this shard when all is well.
    pub fn prefer(&self, node: NodeId) {
        self.preference.node.store(node.0, Ordering::Relaxed);
    }

    /// Counts that this node has handed the shard to the one that is meant to lead it.
    pub fn count_homecoming(&self) {
        self.preference.homecomings.fetch_add(1, Ordering::Relaxed);
    }

    /// Estimates ledger time now, as an entry would be stamped; `None` before anything was applied.
    pub fn ledger_time(&self) -> Option<UnixMs> {
        self.replica.read().time()
    }

    /// Returns how it is.
    pub fn status(&self) -> ShardStatus {
        let state = self.group.state();
        let checkpoints = self.group.checkpoints();
        let checkpoint = checkpoints.current().and_then(|(_, header)| header.state.position);
        let bytes = checkpoints.bytes_on_disk().map(|[a, b]| a + b).unwrap_or_default();
        let read = self.replica.read();
        // A leader that has not applied its whole log yet serves nobody.
        let paused = match self.fence.may_answer(read.applied) {
            Ok(_) => None,
            Err(reason) if self.fence.leadership().is_some() => Some(reason),
            Err(_) if state.leader.is_none() => Some(PauseReason::QuorumLost),
            Err(_) if self.fence.leader_is_silent() => Some(PauseReason::QuorumLost),
            Err(_) => None,
        };
        let (checkpoint_failures, checkpoint_trouble) = self.replica.checkpoint_failures();
        ShardStatus {
            shard: self.shard(),
            role: state.role,
            leader: state.leader,
            preferred: Some(self.preference.node.load(Ordering::Relaxed))
                .filter(|node| *node > 0)
                .map(NodeId),
            homecomings: self.preference.homecomings.load(Ordering::Relaxed),
            term: state.term,
            voters: state.voters,
            learners: state.learners,
            matched: state.matched.into_iter().collect(),
            last_log: state.last_log,
            applied: read.applied.map(|at| at.index).unwrap_or_default(),
            purged: state.purged,
            quorum_age_ms: state.quorum_age_ms,
            paused,
            ledger_now: read.ledger.now(),
            digest: format!("{:032x}", read.ledger.digest()),
            figures: read.ledger.figures(),
            traffic: self.meter.traffic(),
            checkpoint: checkpoint.map(|at| at.index).unwrap_or_default(),
            checkpoint_age_ms: self.replica.checkpoint_age().map(millis),
            checkpoint_bytes: bytes,
            checkpoint_failures,
            checkpoint_trouble,
            failed: state.failed,
            digests: self.digests.lock().clone(),
        }
    }
}

/// Members that do not stand for election, as they say themselves: their clock is wild, their disk
/// hangs, or they are about to stop. Leadership is never handed to one of them.
#[derive(Debug, Clone, Default)]
pub struct Abstaining(Arc<RwLock<BTreeSet<NodeId>>>);

impl Abstaining {
    /// Notes whether a member stands.
    pub fn note(&self, node: NodeId, stands: bool) {
        if self.0.read().contains(&node) == stands {
            let mut nodes = self.0.write();
            if stands {
                nodes.remove(&node);
            } else {
                nodes.insert(node);
            }
        }
    }

    /// Tells whether a member abstains.
    pub fn has(&self, node: NodeId) -> bool {
        self.0.read().contains(&node)
    }
}

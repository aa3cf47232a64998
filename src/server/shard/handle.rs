//! Opens a shard, and gives the rest of the node access to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_ledger::{LogIndex, NodeId, PauseReason, ShardId, UnixMs};
use parking_lot::{Mutex, RwLock};
use tokio::sync::mpsc;

use super::admission::GateAdmission;
use super::agreed_time::{AgreedClock, TimeCheck};
use super::batcher::Batcher;
use super::call::CallBatch;
use super::deadline::millis;
use super::fence::{Fence, FenceCause};
use super::gate::Gate;
use super::in_flight::InFlightFilter;
use super::leadership::Fitness;
use super::limits::ShardLimits;
use super::meter::{LaneLimits, Meter};
use super::pending_calls::ShardSender;
use super::shortage::Shortages;
use super::status::{DigestStatus, ShardStatus};
use super::tenant_limits::LeaderLimits;
use crate::raft::{Group, Replica};
use crate::runtime::{self, Instant};

/// The longest time for which the status reuses the size of the page databases.
const SIZE_AGE_MAX: Duration = Duration::from_millis(250);

/// A shared handle to an open shard.
#[derive(Debug, Clone)]
pub struct ShardHandle {
    pub(crate) group: Group,
    pub(crate) replica: Arc<Replica>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) filter: Arc<InFlightFilter>,
    pub(crate) tenant_limits: LeaderLimits,
    pub(crate) admission: Arc<GateAdmission>,
    pub(crate) shortages: Arc<Shortages>,
    pub(crate) sender: ShardSender,
    pub(crate) abstaining: Abstaining,
    pub(crate) time_check: TimeCheck,
    /// The node's figures. A shard that is opened on its own has none.
    pub(crate) fitness: Fitness,
    digests: Arc<Mutex<DigestStatus>>,
    pub(crate) limits: ShardLimits,
    pub(super) handover_turn: Arc<tokio::sync::Mutex<()>>,
    preference: Arc<Preference>,
    /// The time, checkpoint and result of the last measurement of the page databases.
    measured: Arc<Mutex<Option<(Instant, LogIndex, u64)>>>,
}

/// A shard's preferred leader, and the number of handovers from this node to it.
#[derive(Debug, Default)]
struct Preference {
    /// The node's id, or 0 if not set.
    node: AtomicU64,
    homecomings: AtomicU64,
}

/// Starts a shard's gate and batcher on this thread's runtime.
///
/// The task that polls the other members keeps `abstaining` up to date.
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

/// Builds the parts of a shard without starting them.
pub(super) fn assemble(
    group: Group,
    limits: ShardLimits,
    clock: AgreedClock,
    abstaining: Abstaining,
) -> (ShardHandle, Batcher, mpsc::Receiver<CallBatch>) {
    let gate = Gate::new(&group, limits);
    // Every batch carries at least one statement that occupies a lane. The channel is as large as
    // both lanes together, so placements cannot block other statements here either.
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
        tenant_limits: gate.tenant_limits.clone(),
        admission: Arc::clone(&gate.admission),
        shortages: Arc::clone(&gate.shortages),
        sender: ShardSender {
            shard: gate.shard,
            deliveries,
            meter: Arc::clone(&gate.meter),
            lanes,
        },
        abstaining,
        time_check: TimeCheck(Arc::clone(&clock)),
        fitness: Fitness::new(NodeId::default(), limits.pause_after),
        digests: Arc::default(),
        limits,
        handover_turn: Arc::default(),
        preference: Arc::default(),
        measured: Arc::default(),
    };
    (handle, Batcher::new(group, gate, limits, clock), receiver)
}

impl ShardHandle {
    /// Returns the shard's id.
    pub fn shard(&self) -> ShardId {
        self.sender.shard
    }

    /// Records the schema version that the cluster writes.
    #[cfg(test)]
    pub(crate) fn write_as(&self, version: holdfast_ledger::SchemaVersion) {
        self.replica.schema.raise(version);
    }

    /// Returns the Raft group.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Returns the in-memory state.
    pub fn replica(&self) -> &Arc<Replica> {
        &self.replica
    }

    /// Returns whether this node leads with a fresh quorum and an open gate.
    pub fn leads(&self) -> bool {
        self.fence.may_propose().is_ok()
    }

    /// Sets or clears one cause's reason for not answering.
    pub fn bar(&self, cause: FenceCause, reason: Option<PauseReason>) {
        self.fence.bar(cause, reason);
    }

    /// Sets whether one cause allows this node to stand for election.
    pub fn stand(&self, cause: FenceCause, stands: bool) {
        self.fence.stand(cause, stands);
    }

    /// Starts or stops shedding new placements for lack of disk space.
    pub(crate) fn shed_places(&self, sheds: bool) {
        self.shortages.set_disk(sheds);
    }

    /// Returns whether this node is the leader, with or without a fresh quorum or an open gate.
    pub fn is_leader(&self) -> bool {
        self.fence.leadership().is_some()
    }

    /// Returns whether this node neither leads nor has heard a leader within the lease.
    pub(crate) fn is_leaderless(&self) -> bool {
        self.fence.leader_is_silent()
    }

    /// Updates the reported status of the digest comparison.
    pub(crate) fn note_digests(&self, change: impl FnOnce(&mut DigestStatus)) {
        change(&mut self.digests.lock());
    }

    /// Records the preferred leader, for status reports.
    pub fn prefer(&self, node: NodeId) {
        self.preference.node.store(node.0, Ordering::Relaxed);
    }

    /// Counts a handover to the preferred leader.
    pub(crate) fn count_homecoming(&self) {
        self.preference.homecomings.fetch_add(1, Ordering::Relaxed);
    }

    /// Estimates ledger time now, as an entry would be stamped; `None` before anything was applied.
    pub(crate) fn ledger_time(&self) -> Option<UnixMs> {
        self.replica.read().time()
    }

    /// Returns the size of the page databases. Measuring lists directories, so it is cached.
    fn checkpoint_bytes(&self, checkpoint: LogIndex) -> u64 {
        let now = runtime::now();
        let last = *self.measured.lock();
        if let Some((at, index, bytes)) = last
            && index == checkpoint
            && now < at + SIZE_AGE_MAX
        {
            return bytes;
        }
        let bytes = self.group.checkpoints().bytes_on_disk().map_or(0, |[a, b]| a + b);
        *self.measured.lock() = Some((now, checkpoint, bytes));
        bytes
    }

    /// Returns the shard's status, at a cost that does not grow with the ledger.
    pub fn status(&self) -> ShardStatus {
        let state = self.group.state();
        let checkpoints = self.group.checkpoints();
        let checkpoint = checkpoints.current().and_then(|(_, header)| header.state.position);
        let checkpoint = checkpoint.map_or_default(|at| at.index);
        let bytes = self.checkpoint_bytes(checkpoint);
        let read = self.replica.read();
        // A leader counts as paused until it has applied its whole log.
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
            applied: read.applied.map_or_default(|at| at.index),
            purged: state.purged,
            quorum_age_ms: state.quorum_age_ms,
            paused,
            ledger_now: read.ledger.now(),
            digest: format!("{:032x}", read.ledger.digest()),
            figures: read.ledger.figures(),
            traffic: self.meter.traffic(),
            checkpoint,
            checkpoint_age_ms: self.replica.checkpoint_age().map(millis),
            checkpoint_bytes: bytes,
            checkpoint_failures,
            checkpoint_trouble,
            failed: state.failed,
            digests: self.digests.lock().clone(),
        }
    }
}

/// The members that report not standing for election, because of a wrong clock, a hung disk or a
/// shutdown. Leadership is never handed to them.
#[derive(Debug, Clone, Default)]
pub struct Abstaining(Arc<RwLock<BTreeSet<NodeId>>>);

impl Abstaining {
    /// Records whether a member stands for election.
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

    pub(super) fn all(&self) -> BTreeSet<NodeId> {
        self.0.read().clone()
    }

    /// Returns whether a member abstains.
    pub fn has(&self, node: NodeId) -> bool {
        self.0.read().contains(&node)
    }
}

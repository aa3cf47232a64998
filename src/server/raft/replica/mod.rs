//! One shard's in-memory state: the ledger and its applied position, under one lock.
//!
//! Apply writes one entry at a time; the gate, queries and checkpoints read. A caller that answers
//! from this state must check the leadership fence *after* reading, because the node may have lost
//! its leadership in between.

pub(super) mod active_schema;
pub(super) mod applied;
mod apply_cost;
mod apply_lag;
pub(super) mod digest;
mod history;
pub(super) mod leader_contact;
#[cfg(feature = "sim")]
pub(super) mod observer;
pub(super) mod rebuild;
mod spread_changes;
mod state;
mod state_lock;
pub(super) mod state_machine;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_ledger::format::payload::Unpacked;
use holdfast_ledger::{
    Answer, Command, Commands, Ledger, LogIndex, SchemaRange, SchemaVersion, Settings, ShardId,
    Turn, UnixMs,
};
use openraft::type_config::alias::StoredMembershipOf;
use parking_lot::{Mutex, RecursiveRwLockReadGuard, RecursiveRwLockWriteGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use self::active_schema::ActiveSchema;
use self::apply_cost::ApplyCost;
use self::apply_lag::ApplyLag;
use self::leader_contact::LeaderContact;
pub use self::state::AppliedState;
use self::state::DigestMarks;
use self::state_lock::StateLock;
use super::checkpoint::CheckpointLock;
use super::entry::{Applied, TypeConfig};
use crate::runtime::{self, Instant};
use crate::storage::events::{EntrySpan, ShardEvents};
use crate::storage::history::ShardHistory;
use crate::storage::pages::PageChange;
use crate::storage::{CheckpointState, LogPosition};

/// The oldest ledger time that answers the repeat of an undecided order, in ms. Only entries
/// advance that time, so on an idle shard no payment's deadline would ever pass.
const WAITING_ORDER_LAG_MS_MAX: u64 = 1_000;
/// The same for a refusal by a buyer's earlier sales, whose period may have ended.
const LIMIT_LAG_MS_MAX: u64 = 60_000;

/// A callback that receives the time taken to apply each entry.
pub type EntryTimer = Box<dyn Fn(Duration) + Send + Sync>;

/// A notice that this replica's digest differs from the majority's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestMismatch {
    /// The index.
    pub index: LogIndex,
    /// The majority's digest at that index.
    pub digest: u128,
}

/// One shard's state on this node.
pub struct Replica {
    shard: ShardId,
    settings: Settings,
    state: StateLock<AppliedState>,
    progress: watch::Sender<Option<LogPosition>>,
    advanced: Arc<Notify>,
    /// Notified when a request waits for an entry that this replica has not applied.
    pub(crate) awaited: Notify,
    /// Commands applied since the start, for the rule that makes checkpoints due.
    commands: AtomicU64,
    /// Bytes of entries applied since the start, for the same rule.
    bytes: AtomicU64,
    /// The timing of messages from the leader.
    pub(super) leader_contact: Arc<LeaderContact>,
    apply_lag: Mutex<ApplyLag>,
    apply_cost: Mutex<ApplyCost>,
    timer: OnceLock<EntryTimer>,
    /// Receives the events of each entry, if this node records them.
    pub(super) events: OnceLock<ShardEvents>,
    pub(super) history: OnceLock<Arc<ShardHistory>>,
    /// The schema version in which new entries are written.
    pub(crate) schema: ActiveSchema,
    /// The schema versions that this node reads.
    reads: OnceLock<SchemaRange>,
    /// The cluster's schema version, if this node does not support it.
    beyond: OnceLock<SchemaVersion>,
    /// Whether the state has diverged from the log. A suspect state is never checkpointed.
    suspect: AtomicBool,
    /// Serialises checkpoints.
    pub(super) checkpoint_lock: CheckpointLock,
    accusation: Mutex<Option<DigestMismatch>>,
    checkpoint_failures: AtomicU64,
    /// When the last checkpoint was made or received.
    checkpoint_made: Mutex<Option<Instant>>,
    /// The error of the last checkpoint, if it failed.
    checkpoint_error: Mutex<Option<String>>,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("shard", &self.shard).finish_non_exhaustive()
    }
}

impl Replica {
    pub(super) fn new(
        shard: ShardId,
        settings: Settings,
        ledger: Ledger,
        applied: Option<LogPosition>,
        membership: StoredMembershipOf<TypeConfig>,
    ) -> Replica {
        let schema = ActiveSchema::default();
        schema.raise_to(&ledger);
        let state = AppliedState {
            ledger,
            applied,
            stamped: None,
            changed: applied,
            digest_marks: DigestMarks::default(),
            membership,
            generation: 0,
        };
        Replica {
            shard,
            settings,
            state: StateLock::new(state),
            progress: watch::Sender::new(applied),
            advanced: Arc::default(),
            awaited: Notify::new(),
            commands: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            leader_contact: Arc::default(),
            apply_lag: Mutex::default(),
            apply_cost: Mutex::default(),
            timer: OnceLock::new(),
            events: OnceLock::new(),
            history: OnceLock::new(),
            schema,
            reads: OnceLock::new(),
            beyond: OnceLock::new(),
            suspect: AtomicBool::new(false),
            checkpoint_lock: CheckpointLock::default(),
            accusation: Mutex::new(None),
            checkpoint_failures: AtomicU64::new(0),
            checkpoint_made: Mutex::new(None),
            checkpoint_error: Mutex::new(None),
        }
    }

    /// Records the events of all further entries.
    pub(super) fn record_events(&self, events: ShardEvents) {
        self.state.write().ledger.record_events();
        self.events.get_or_init(|| events);
    }

    /// Continues to record events after the ledger was replaced.
    fn resume_events(&self, state: &mut AppliedState) {
        let Some(events) = self.events.get() else { return };
        state.ledger.record_events();
        events.continue_after(quiet_span(&state.ledger, state.applied));
    }

    /// Records the outcome of a checkpoint.
    pub(super) fn note_checkpoint(&self, failed: Option<String>) {
        if failed.is_some() {
            self.checkpoint_failures.fetch_add(1, Ordering::Relaxed);
        } else {
            *self.checkpoint_made.lock() = Some(runtime::now());
        }
        *self.checkpoint_error.lock() = failed;
    }

    /// Returns the number of failed checkpoints since the start, and the last checkpoint's error if
    /// it failed.
    pub fn checkpoint_failures(&self) -> (u64, Option<String>) {
        let count = self.checkpoint_failures.load(Ordering::Relaxed);
        (count, self.checkpoint_error.lock().clone())
    }

    /// Returns how long ago this node made or received its last checkpoint; `None` when it has not
    /// since it started.
    pub(crate) fn checkpoint_age(&self) -> Option<Duration> {
        let made = *self.checkpoint_made.lock();
        made.map(|at| runtime::now() - at)
    }

    /// Reports each entry's apply time to `timer`. Only the first call has an effect.
    pub(crate) fn time_entries(&self, timer: EntryTimer) {
        self.timer.set(timer).ok();
    }

    /// Sets the supported schema versions. Only the first call has an effect.
    pub(super) fn set_readable_schemas(&self, reads: SchemaRange) {
        self.reads.set(reads).ok();
    }

    /// Returns the schema versions that this node reads.
    pub fn reads(&self) -> SchemaRange {
        let all = SchemaRange::up_to(SchemaVersion::NEWEST);
        self.reads.get().copied().unwrap_or(all)
    }

    /// Returns the unsupported schema version that stopped this replica, if any.
    pub fn beyond(&self) -> Option<SchemaVersion> {
        self.beyond.get().copied()
    }

    /// Fails, and records `active`, if this node does not support that version.
    pub(super) fn require_schema(&self, active: SchemaVersion) -> std::io::Result<()> {
        if self.reads().has(active) {
            return Ok(());
        }
        self.beyond.set(active).ok();
        Err(std::io::Error::other(self.reads().beyond(active)))
    }

    /// Returns whether the next entry may change an answer from `state`, because a deadline has
    /// passed or the cluster has been upgraded.
    pub(crate) fn is_outdated(&self, state: &AppliedState, answer: &Answer) -> bool {
        if state.is_behind() || self.schema.is_ahead_of(&state.ledger) {
            return true;
        }
        let lag_ms_max = if answer.shows_waiting_order() {
            WAITING_ORDER_LAG_MS_MAX
        } else if answer.depends_on_earlier_sales() {
            LIMIT_LAG_MS_MAX
        } else {
            return false;
        };
        let is_old = |now: UnixMs| now.0 > state.ledger.now().0 + lag_ms_max;
        state.time().is_none_or(is_old)
    }

    /// Sets whether the state has diverged from the log.
    pub(crate) fn set_suspect(&self, suspect: bool) {
        self.suspect.store(suspect, Ordering::Release);
    }

    /// Returns whether the state is known to have diverged from the log.
    pub fn is_suspect(&self) -> bool {
        self.suspect.load(Ordering::Acquire)
    }

    /// Records another node's report that this replica differs from the majority.
    pub(crate) fn accuse(&self, accusation: DigestMismatch) {
        *self.accusation.lock() = Some(accusation);
    }

    /// Takes the last mismatch report, for verification.
    pub(crate) fn take_accusation(&self) -> Option<DigestMismatch> {
        self.accusation.lock().take()
    }

    /// Changes the ledger outside the log, to test divergence handling.
    pub fn corrupt_for_test(&self, change: impl FnOnce(&mut Ledger)) {
        change(&mut self.state.write().ledger);
    }

    /// Returns the shard.
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// Locks the state for reading. Release it quickly: it blocks apply.
    pub fn read(&self) -> RecursiveRwLockReadGuard<'_, AppliedState> {
        self.state.read()
    }

    /// Locks the state for a caller that may hold a read lock on any replica. It does not queue
    /// behind a waiting writer, so two such callers cannot deadlock.
    pub(crate) fn read_nested(&self) -> RecursiveRwLockReadGuard<'_, AppliedState> {
        self.state.read_nested()
    }

    /// Returns whether this is a follower that receives entries as they are committed.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.leader_contact.is_caught_up()
    }

    /// Records that the leader has committed up to `committed`.
    pub(super) fn note_commit(&self, committed: LogIndex) {
        let applied = self.progress.borrow().map_or_default(|at| at.index);
        self.apply_lag.lock().note(committed, applied, runtime::now());
    }

    /// Returns the committed entries that this follower lacks, unless that is its usual lag.
    pub(crate) fn entries_behind(&self) -> Option<u64> {
        let applied = self.read().applied.map_or_default(|at| at.index);
        self.apply_lag.lock().entries_behind(applied)
    }

    pub(crate) fn note_apply_time(&self, commands: usize, took: Duration) {
        self.apply_cost.lock().note(commands, took);
    }

    /// Returns the number of commands that this node has lately applied within `time`.
    pub(crate) fn commands_applied_within(&self, time: Duration) -> usize {
        self.apply_cost.lock().commands_within(time)
    }

    /// Locks the state for reading if that does not block.
    pub fn try_read(&self) -> Option<RecursiveRwLockReadGuard<'_, AppliedState>> {
        self.state.try_read()
    }

    /// Returns a channel that carries the last applied position. Requests wait with
    /// `applied_index` instead.
    pub fn progress(&self) -> watch::Receiver<Option<LogPosition>> {
        self.progress.subscribe()
    }

    /// Returns commands and bytes applied since this node started.
    pub fn volume(&self) -> (u64, u64) {
        (self.commands.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }

    /// Returns the cluster-wide settings.
    pub(crate) fn settings(&self) -> Settings {
        self.settings.clone()
    }

    /// Begins a cut. Returns the ledger's generation and the state that the cut captures.
    pub(super) fn begin_cut(
        &self,
        turn: Turn,
        whole: bool,
        membership: Vec<u8>,
    ) -> (u64, CheckpointState) {
        let mut state = self.state.write();
        state.ledger.begin_cut(turn, whole);
        let cut = CheckpointState {
            position: state.applied,
            membership,
            ledger_now: state.ledger.now(),
            digest: state.ledger.digest(),
        };
        (state.generation, cut)
    }

    /// Encodes more pages of the cut. Returns `None` if the ledger has been replaced.
    pub(super) fn take_cut(&self, generation: u64, pages: usize) -> Option<Vec<PageChange>> {
        let mut state = self.state.write();
        (state.generation == generation).then(|| state.ledger.take_cut(pages))
    }

    pub(super) fn end_cut(&self, generation: u64, durable: bool) {
        let mut state = self.state.write();
        if state.generation == generation {
            state.ledger.end_cut(durable);
        }
    }

    pub(super) fn membership(&self) -> StoredMembershipOf<TypeConfig> {
        self.state.read().membership.clone()
    }

    pub(super) fn apply_batch(
        &self,
        position: LogPosition,
        batch: &Unpacked<'_>,
        bytes: usize,
        answered: bool,
    ) -> Applied {
        let began = runtime::now();
        let mut guard = self.state.write();
        let state = &mut *guard;
        let due = state.ledger.next_due();
        let volumes = state.ledger.history().version();
        let answers = state.ledger.apply_payload(position.index, batch, answered);
        if let Some(events) = self.events.get() {
            events.append(position.index.0, |out| state.ledger.take_events(out));
        }
        if state.ledger.history().version() != volumes {
            self.wake_history();
        }
        let now = state.ledger.now();
        state.applied = Some(position);
        let is_advance = |at| matches!(batch.other(at), Some(Command::Advance));
        if !(0..batch.count()).all(is_advance) || due.is_some_and(|due| due <= now) {
            state.changed = Some(position);
        }
        if let Some(arrived_at) = self.leader_contact.arrived_at(position.index) {
            state.stamped = Some((now, arrived_at));
        }
        self.schema.raise_to(&state.ledger);
        state.digest_marks.note(position.index, batch, &state.ledger);
        #[cfg(feature = "sim")]
        observer::notify(self.shard, position, &state.ledger);
        // A run of entries would otherwise take the lock again before any waiting reader wakes.
        RecursiveRwLockWriteGuard::unlock_fair(guard);
        let took = runtime::now() - began;
        self.note_apply_time(batch.count(), took);
        if let Some(timer) = self.timer.get() {
            timer(took);
        }
        self.commands.fetch_add(batch.count() as u64, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        Applied { position, now, answers }
    }

    /// Applies an entry without commands: a blank one, or a new `membership`.
    pub(super) fn apply_control(
        &self,
        position: LogPosition,
        membership: Option<StoredMembershipOf<TypeConfig>>,
    ) -> Applied {
        let mut state = self.state.write();
        state.applied = Some(position);
        state.changed = Some(position);
        if let Some(events) = self.events.get() {
            events.append(position.index.0, |_| {});
        }
        if let Some(membership) = membership {
            state.membership = membership;
        }
        #[cfg(feature = "sim")]
        observer::notify(self.shard, position, &state.ledger);
        Applied { position, now: state.ledger.now(), answers: Vec::new() }
    }

    /// Publishes the applied position.
    pub(super) fn announce(&self, position: LogPosition) {
        self.announce_applied(Some(position));
    }

    /// Replaces the state with a received checkpoint.
    pub(super) fn swap(
        &self,
        ledger: Ledger,
        applied: Option<LogPosition>,
        membership: StoredMembershipOf<TypeConfig>,
    ) {
        let mut state = self.state.write();
        self.schema.raise_to(&ledger);
        state.ledger = ledger;
        state.applied = applied;
        state.changed = applied;
        state.membership = membership;
        state.generation += 1;
        self.wake_history();
        state.stamped = None;
        self.resume_events(&mut state);
        state.digest_marks = DigestMarks::default();
        #[cfg(feature = "sim")]
        if let Some(position) = applied {
            observer::notify(self.shard, position, &state.ledger);
        }
        drop(state);
        *self.checkpoint_made.lock() = Some(runtime::now());
        self.set_suspect(false);
        self.announce_applied(applied);
    }

    /// Installs a rebuilt ledger if `position` is still the applied position. Otherwise returns it.
    pub(super) fn swap_rebuilt(
        &self,
        ledger: Ledger,
        position: Option<LogPosition>,
        marks: DigestMarks,
    ) -> Result<(), Box<(Ledger, DigestMarks)>> {
        let mut state = self.state.write();
        if state.applied != position {
            return Err(Box::new((ledger, marks)));
        }
        state.ledger = ledger;
        state.digest_marks = marks;
        self.resume_events(&mut state);
        state.generation += 1;
        self.wake_history();
        Ok(())
    }
}

/// Returns the last entries up to `applied` that are known to have no events.
pub(super) fn quiet_span(ledger: &Ledger, applied: Option<LogPosition>) -> EntrySpan {
    let through = applied.map_or(0, |at| at.index.0);
    EntrySpan { after: ledger.last_change().map_or(through, |at| at.0.min(through)), through }
}

#[cfg(test)]
mod tests;

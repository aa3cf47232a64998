//! Creates and installs checkpoints, which connect the in-memory ledger to the page databases.
//!
//! A checkpoint is a copy-before-write cut at one index. Dirty pages are encoded in slices between
//! entries, and an entry that touches a page not yet encoded encodes it first. The shard's thread
//! only encodes; another thread writes.

pub(super) mod fetch;
pub(super) mod snapshot;
pub(super) mod throttle;

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};

use holdfast_ledger::format::codec;
use openraft::type_config::alias::SnapshotMetaOf;

use self::snapshot::{
    CHUNK_BYTES, IncomingSnapshot, ReceivedSnapshot, Snapshot, SnapshotHandle, membership_of,
    meta_of, to_wire,
};
use self::throttle::Throttle;
use super::entry::{TypeConfig, position_of};
use super::group::Group;
use super::replica::Replica;
use crate::runtime;
use crate::storage::pages::STEP_PAGES_MAX;
use crate::storage::{
    CheckpointError, CheckpointWriter, Checkpoints, LogPosition, PinnedCheckpoint,
};

/// The most entries of an idle shard that a start replays: about a day's time stamps.
const IDLE_ENTRIES_MAX: u64 = 20_000;

impl Group {
    /// Returns whether a checkpoint would save a change, free a log segment or shorten a long
    /// replay. Entries that only advance ledger time are not worth one.
    pub(crate) fn gains_from_checkpoint(&self) -> bool {
        let index = |position: Option<LogPosition>| position.map(|at| at.index.0);
        let covered = index(self.checkpoints.purge_limit());
        let (applied, changed) = {
            let state = self.replica.read();
            (index(state.applied), index(state.changed))
        };
        changed > covered
            || applied > covered.map(|at| at.saturating_add(IDLE_ENTRIES_MAX))
            || (applied > covered && self.context.log.segments_of_node() > 1)
    }

    /// Returns the number of segments of the node's log that this shard keeps from deletion.
    pub(crate) fn segments_kept(&self) -> usize {
        self.context.log.segments_kept()
    }
}

/// Allows one checkpoint writer at a time, and counts waiters so that the writer can skip its
/// pauses.
#[derive(Debug, Default)]
pub(super) struct CheckpointLock {
    writer: tokio::sync::Mutex<()>,
    waiting: AtomicU32,
}

/// Counts as a waiter until dropped.
struct WaiterGuard<'a>(&'a AtomicU32);

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl CheckpointLock {
    /// Waits for the checkpoint in progress, if any, and blocks new ones.
    pub(super) async fn take(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waits = WaiterGuard(&self.waiting);
        self.writer.lock().await
    }

    fn is_contended(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }
}

/// The pauses of a regular checkpoint.
#[derive(Clone, Copy)]
pub(super) struct CheckpointPace<'a> {
    pub(super) throttle: &'a Throttle,
    /// The volume, in commands and bytes, at which the next checkpoint is due.
    pub(super) next_due: (u64, u64),
}

impl CheckpointPace<'_> {
    /// A late checkpoint makes the next one larger and later still, and the log and the replay at
    /// a start grow with it.
    fn may_pause(&self, replica: &Replica) -> bool {
        let (commands, bytes) = replica.volume();
        !replica.checkpoint_lock.is_contended()
            && commands < self.next_due.0
            && bytes < self.next_due.1
    }
}

/// Checkpoints the applied state and returns its position, or `None` before the first entry. Waits
/// for a checkpoint in progress.
pub(super) async fn make_checkpoint(
    replica: &Replica,
    checkpoints: &Checkpoints,
    cut_pages: usize,
    pace: Option<CheckpointPace<'_>>,
) -> io::Result<Option<LogPosition>> {
    let turn = replica.checkpoint_lock.take().await;
    let made = try_checkpoint(replica, checkpoints, cut_pages, pace).await;
    drop(turn);
    replica.note_checkpoint(made.as_ref().err().map(ToString::to_string));
    made
}

async fn try_checkpoint(
    replica: &Replica,
    checkpoints: &Checkpoints,
    cut_pages: usize,
    pace: Option<CheckpointPace<'_>>,
) -> io::Result<Option<LogPosition>> {
    let suspect = || io::Error::other("no checkpoint while the replica is being rebuilt");
    if replica.is_suspect() {
        return Err(suspect());
    }
    let (mut writer, whole) = begin(checkpoints).await?;
    let membership = codec::encode(&replica.membership()).map_err(io::Error::other)?;
    let (generation, state) = replica.begin_cut(writer.turn(), whole, membership);
    let mut cut = CutGuard { replica, generation, is_durable: false };
    let replaced = || io::Error::other("the ledger was replaced while it was being cut");
    let mut gathered = Vec::new();
    let mut step = pace.map(|pace| pace.throttle.begin());
    loop {
        let mut pages = replica.take_cut(generation, cut_pages).ok_or_else(replaced)?;
        if pages.is_empty() {
            break;
        }
        gathered.append(&mut pages);
        if gathered.len() >= STEP_PAGES_MAX {
            writer.write(std::mem::take(&mut gathered)).await?;
            if replica.is_suspect() {
                return Err(suspect());
            }
            if let (Some(pace), Some(step)) = (pace, &mut step) {
                if pace.may_pause(replica) {
                    runtime::sleep(pace.throttle.pause_after(*step)).await;
                }
                *step = pace.throttle.begin();
            }
        }
        runtime::yield_now().await;
    }
    writer.write(gathered).await?;
    // A start from this checkpoint will not produce the earlier events again.
    if let Some(events) = replica.events.get() {
        events.sync().await;
    }
    // Nor will it make the earlier volumes again, and those cannot be done without.
    replica.save_volumes(generation).await?;
    let header = writer.finish(state).await?;
    cut.is_durable = true;
    Ok(header.state.position)
}

/// Opens the next database for writing. Falls back to a full write if it cannot be updated
/// incrementally.
async fn begin(checkpoints: &Checkpoints) -> io::Result<(CheckpointWriter, bool)> {
    let (turn, whole) = checkpoints.next_turn();
    match checkpoints.begin(turn, whole).await {
        Ok(writer) => Ok((writer, whole)),
        Err(CheckpointError::NeedsWhole(_) | CheckpointError::Damaged { .. }) if !whole => {
            Ok((checkpoints.begin(turn, true).await?, true))
        }
        Err(error) => Err(error.into()),
    }
}

/// A cut in progress. If it is dropped before it is durable, its pages stay dirty.
struct CutGuard<'a> {
    replica: &'a Replica,
    generation: u64,
    is_durable: bool,
}

impl Drop for CutGuard<'_> {
    fn drop(&mut self) {
        self.replica.end_cut(self.generation, self.is_durable);
    }
}

/// Wraps a checkpoint as an openraft snapshot, without encoding pages.
pub(super) fn snapshot_of(pinned: PinnedCheckpoint) -> io::Result<Snapshot> {
    let meta = meta_of(pinned.header())?;
    let snapshot = SnapshotHandle::Current(pinned);
    Ok(Snapshot { meta, snapshot })
}

/// Replaces the pages, ledger and membership with a checkpoint. An error here stops the Raft core,
/// so a received checkpoint has already been written to disk.
pub(super) async fn install(
    replica: &Replica,
    checkpoints: &Checkpoints,
    meta: &SnapshotMetaOf<TypeConfig>,
    snapshot: SnapshotHandle,
) -> io::Result<()> {
    let received = match snapshot {
        SnapshotHandle::Received(received) => *received,
        SnapshotHandle::Current(pinned) => {
            let header = pinned.header();
            let mut incoming =
                IncomingSnapshot::begin(checkpoints, header.as_ref().clone()).await?;
            let mut after = None;
            loop {
                let pages = pinned.read_chunk(after, CHUNK_BYTES).await?;
                let Some((last, _)) = pages.last() else { break };
                after = Some(last.clone());
                incoming.write(to_wire(pages)).await?;
            }
            incoming.finish(replica.shard(), replica.settings())?.close().await?
        }
        SnapshotHandle::Absent => {
            return Err(io::Error::other("the snapshot to install has no data"));
        }
    };
    let ReceivedSnapshot { checkpoint, ledger } = received;
    let header = checkpoint.header();
    let position = meta.last_log_id.as_ref().map(position_of);
    if header.state.position != position {
        return Err(io::Error::other("the checkpoint received is not the one announced"));
    }
    replica.require_schema(ledger.schema())?;
    // Every fallible step precedes `make_current`. A ledger behind its current pages would write
    // the next checkpoint on the wrong base.
    let membership = membership_of(header)?;
    checkpoint.make_current();
    replica.swap(ledger, position, membership);
    crate::info!(shard = %replica.shard(), ?position, "a checkpoint of a peer was installed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use holdfast_ledger::Turn;

    use crate::raft::fixtures::{Alone, define, item, run};
    use crate::storage::checkpoint::DatabaseState;

    #[test]
    fn a_checkpoint_that_is_waited_for_comes_after_the_one_that_is_being_made() {
        run(async {
            let alone = Alone::start().await;
            alone.apply(&[define(item(1), 10)]).await;
            let group = &alone.group;
            let newest = || group.checkpoints().current().expect("a checkpoint").1.sequence;
            let regular = async {
                let never = (u64::MAX, u64::MAX);
                group.checkpoint_before(never).await.expect("the regular checkpoint");
                newest()
            };
            let requested = async {
                group.checkpoint().await.expect("the requested checkpoint");
                newest()
            };
            let has_waited = async { group.replica().checkpoint_lock.is_contended() };
            let (regular, requested, has_waited) =
                tokio::join!(biased; regular, requested, has_waited);
            assert!(has_waited, "the request did not wait for the regular checkpoint");
            assert!(regular < requested, "checkpoint {requested} is not after {regular}");
        });
    }

    #[test]
    fn checkpoint_stops_pausing_when_the_next_is_due() {
        run(async {
            let alone = Alone::start().await;
            let (throttle, replica) = (&alone.group.throttle, alone.group.replica());
            let (commands, bytes) = replica.volume();
            let dues = [(commands + 1, u64::MAX), (u64::MAX, bytes + 1), (u64::MAX, u64::MAX)];
            let paces = dues.map(|next_due| super::CheckpointPace { throttle, next_due });
            assert_eq!(paces.map(|it| it.may_pause(replica)), [true; 3]);
            alone.apply(&[define(item(1), 10)]).await;
            assert_eq!(paces.map(|it| it.may_pause(replica)), [false, false, true]);
        });
    }

    #[test]
    fn unfinished_checkpoint_of_a_wrong_state_is_discarded() {
        run(async {
            let alone = Alone::start().await;
            alone.apply(&[define(item(1), 10)]).await;
            let nobody = BTreeSet::new();
            let (_, rebuilt) = tokio::join!(alone.group.checkpoint(), alone.group.rebuild(&nobody));
            rebuilt.expect("the log has everything");
            for turn in [Turn::A, Turn::B] {
                let place = alone.group.checkpoints().place(turn);
                assert!(!matches!(place, DatabaseState::Good(_)), "{turn:?}: {place:?}");
            }
        });
    }
}

//! openraft's state machine: applies entries to the ledger and returns their answers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, TryStreamExt};
use holdfast_ledger::{Command, Commands, ROSTER_SHARD};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, StoredMembership};
use parking_lot::Mutex;

use super::Replica;
use crate::raft::checkpoint::snapshot::{Snapshot, SnapshotHandle};
use crate::raft::checkpoint::{install, make_checkpoint, snapshot_of};
use crate::raft::entry::{TypeConfig, log_id_of, position_of};
use crate::runtime::{self, Instant};
use crate::storage::{Checkpoints, LogPosition, PinnedCheckpoint};

/// The longest that apply runs without yielding.
const TURN_MAX: Duration = Duration::from_micros(500);

/// The state machine of one shard. Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct StateMachine {
    replica: Arc<Replica>,
    checkpoints: Arc<Checkpoints>,
    cut_pages: usize,
    /// The last checkpoint reported to openraft.
    published: Arc<Mutex<Option<SnapshotMetaOf<TypeConfig>>>>,
}

/// Presents a checkpoint to openraft as a snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotBuilder {
    machine: StateMachine,
    /// The checkpoint that was current when the builder was requested. It is pinned because a build
    /// error stops the Raft core. `None` for a forced build, which creates a checkpoint if
    /// necessary.
    current: Option<PinnedCheckpoint>,
}

impl StateMachine {
    pub(crate) fn new(
        replica: Arc<Replica>,
        checkpoints: Arc<Checkpoints>,
        cut_pages: usize,
    ) -> StateMachine {
        StateMachine { replica, checkpoints, cut_pages, published: Arc::default() }
    }

    /// Fails before an entry that activates an unsupported schema version, because this node could
    /// misinterpret later entries.
    fn require_schema(&self, batch: &impl Commands) -> io::Result<()> {
        if self.replica.shard() != ROSTER_SHARD {
            return Ok(());
        }
        for command in (0..batch.count()).filter_map(|at| batch.other(at)) {
            if let Command::SetSchema(set) = command {
                self.replica.require_schema(set.to)?;
            }
        }
        Ok(())
    }

    /// Pins the current checkpoint, unless the replica is suspect.
    fn pin_current(&self) -> Option<PinnedCheckpoint> {
        if self.replica.is_suspect() { None } else { self.checkpoints.pin_current() }
    }

    fn publish(&self, pinned: PinnedCheckpoint) -> io::Result<Snapshot> {
        let snapshot = snapshot_of(pinned)?;
        *self.published.lock() = Some(snapshot.meta.clone());
        Ok(snapshot)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotHandle;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<TypeConfig>>, StoredMembershipOf<TypeConfig>)> {
        let state = self.replica.read();
        Ok((state.applied.map(log_id_of), state.membership().clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut turn_began: Instant = runtime::now();
        while let Some((entry, responder)) = entries.try_next().await? {
            let position = position_of(&entry.log_id);
            let applied = match &entry.payload {
                EntryPayload::Blank => self.replica.apply_control(position, None),
                EntryPayload::Normal(payload) => {
                    let batch = payload.decode().map_err(io::Error::other)?;
                    self.require_schema(&batch)?;
                    let bytes = payload.0.len();
                    let answered = responder.is_some();
                    self.replica.apply_batch(position, &batch, bytes, answered)
                }
                EntryPayload::Membership(membership) => {
                    let stored = StoredMembership::new(Some(entry.log_id), membership.clone());
                    self.replica.apply_control(position, Some(stored))
                }
            };
            if let Some(responder) = responder {
                responder.send(applied);
            }
            self.replica.announce(position);
            if runtime::now() - turn_began > TURN_MAX {
                runtime::yield_now().await;
                turn_began = runtime::now();
            }
        }
        Ok(())
    }

    /// Declines while no checkpoint is available. The next checkpoint triggers another request.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if force {
            return Some(self.get_snapshot_builder().await);
        }
        let current = Some(self.pin_current()?);
        Some(SnapshotBuilder { machine: self.clone(), current })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { machine: self.clone(), current: None }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: SnapshotHandle,
    ) -> io::Result<()> {
        install(&self.replica, &self.checkpoints, meta, snapshot).await?;
        *self.published.lock() = Some(meta.clone());
        Ok(())
    }

    /// Returns the current checkpoint. If none is usable any more, returns the last one's metadata
    /// without data, because openraft stops the core when a snapshot disappears.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        if let Some(pinned) = self.pin_current() {
            return self.publish(pinned).map(Some);
        }
        let published = self.published.lock().clone();
        Ok(published.map(|meta| Snapshot { meta, snapshot: SnapshotHandle::Absent }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotHandle;

    /// Reports the latest checkpoint. A forced build first creates one if entries were applied
    /// since the last report. A failure to create it is tolerated while an older checkpoint exists.
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let StateMachine { replica, checkpoints, cut_pages, published } = &self.machine;
        if let Some(current) = self.current.take() {
            return self.machine.publish(current);
        }
        let index = |at: Option<LogPosition>| at.map(|at| at.index);
        let current = checkpoints.current().and_then(|(_, header)| header.state.position);
        let published =
            published.lock().as_ref().and_then(|meta| meta.last_log_id.as_ref().map(position_of));
        let applied = replica.read().applied;
        let is_behind = index(current) <= index(published) && index(applied) > index(current);
        if current.is_none() || is_behind {
            match make_checkpoint(replica, checkpoints, *cut_pages, None).await {
                Err(error) if current.is_some() => {
                    crate::warn!(shard = %replica.shard(), %error, "no new checkpoint");
                }
                Err(error) => return Err(error),
                Ok(_) => {}
            }
        }
        let nothing = || io::Error::other("no checkpoint is available");
        self.machine.publish(checkpoints.pin_current().ok_or_else(nothing)?)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::{NodeId, Turn};

    use super::*;
    use crate::raft::fixtures::{Site, apply, checkpoint, entry, run};
    use crate::storage::SimDisk;
    use crate::storage::pages::SimPages;

    /// Condemning the pages of a replica that was found wrong ended its Raft core, and a leader
    /// whose only good database was found damaged ended with it.
    #[test]
    fn openraft_waits_without_an_error_until_a_checkpoint_exists() {
        run(async {
            let site = Site::simulated(NodeId(1), &SimDisk::new(), &SimPages::new(3));
            let opened = site.open().await.expect("the site opens");
            let replica = opened.empty_replica();
            let mut machine = opened.machine(Arc::clone(&replica));
            let nothing = machine.get_current_snapshot().await.expect("no error");
            assert!(nothing.is_none(), "openraft knows of none");
            for index in 0..=3 {
                apply(&replica, &entry(1, index));
            }
            let made = checkpoint(&opened, &replica).await;
            let builder = machine.try_create_snapshot_builder(false).await;
            let mut builder = builder.expect("there is one to show");

            replica.set_suspect(true);
            for turn in [Turn::A, Turn::B] {
                opened.checkpoints.mark_damaged(turn, "a test").await.expect("it is condemned");
            }
            let built = builder.build_snapshot().await.expect("it was there when openraft asked");
            assert_eq!(built.meta.last_log_id.as_ref().map(position_of), Some(made));
            assert!(machine.try_create_snapshot_builder(false).await.is_none());
            let current = machine.get_current_snapshot().await.expect("no error");
            let current = current.expect("openraft takes none for a failed store");
            assert!(matches!(current.snapshot, SnapshotHandle::Absent), "{current:?}");
            drop((built, builder));
            opened.close().await;
        });
    }
}

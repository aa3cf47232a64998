//! Connects a replica's ledger to this node's files of its history.

use std::io;
use std::sync::Arc;

use holdfast_ledger::Ledger;
use holdfast_ledger::shop::history::{HistoryUse, Sought, VolumeName};

use super::Replica;
use crate::storage::history::ShardHistory;

impl Replica {
    /// Returns `None` for a group that a program has started by itself.
    pub(crate) fn history(&self) -> Option<&Arc<ShardHistory>> {
        self.history.get()
    }

    /// Notes that the list of volumes has changed.
    pub(super) fn wake_history(&self) {
        self.history().inspect(|files| files.has_work.notify_one());
    }

    /// Iterates over the absent records that only a lookup can exclude from the ledger's history.
    pub(crate) fn to_look_up(
        &self,
        uses: &HistoryUse,
        ledger: &Ledger,
    ) -> impl Iterator<Item = Sought> {
        let is_open = |sought: &Sought| {
            self.history().is_none_or(|it| !it.excludes(*sought, ledger.history()))
        };
        uses.absent.iter().copied().filter(is_open)
    }

    /// Makes every volume durable that the ledger of this generation has made so far.
    pub(in crate::raft) async fn save_volumes(&self, generation: u64) -> io::Result<()> {
        let unsaved = Some(self.read())
            .filter(|state| state.generation == generation)
            .map(|state| Vec::from_iter(state.ledger.history().unsaved().cloned()));
        for volume in unsaved.ok_or_else(|| io::Error::other("the ledger was replaced"))? {
            let missing = || io::Error::other("this group has no place for its history");
            self.history().ok_or_else(missing)?.save(volume).await?;
        }
        Ok(())
    }

    /// See [`Ledger::drop_saved_volumes`].
    pub(crate) fn drop_saved_volumes(&self, saved: &[VolumeName]) {
        self.state.write().ledger.drop_saved_volumes(saved);
    }
}

#[cfg(test)]
mod tests {
    use crate::raft::fixtures::{Alone, SHARD, define, item, run};
    use crate::storage::history::VolumeFiles;
    use crate::storage::{DiskFault, SimDisk};

    #[test]
    fn checkpoint_becomes_current_only_after_its_volumes_are_durable() {
        run(async {
            let (alone, disk) = (Alone::start().await, SimDisk::new());
            alone.apply(&[define(item(1), 9)]).await;
            let ((_, archive), group) = (alone.sell_until_due(&disk).await, &alone.group);
            let current = || group.checkpoints().current().and_then(|it| it.1.state.position);
            let before = group.checkpoint().await.expect("a checkpoint");
            let filed = alone.apply(&[archive]).await.position;
            disk.fail_write(1, DiskFault::Full);
            disk.fail_sync(1, DiskFault::Io);
            for _ in 0..2 {
                group.checkpoint().await.expect_err("the volume is not durable");
                assert_eq!(current(), Some(before));
            }
            group.checkpoint().await.expect("a checkpoint");
            assert_eq!(current(), Some(filed));
            let name = group.replica().read().ledger.history().volume(0).expect("a volume");
            let disk = disk.after_power_cut(&mut |_, _| None).mount();
            VolumeFiles::new(disk, "/n".as_ref(), SHARD).read(name).expect("a durable file");
        });
    }
}

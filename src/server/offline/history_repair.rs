//! Puts volumes back into a data directory, for `holdfast history restore`.
//!
//! The node may be running, so nothing is locked. The list comes from a verified copy of a closed
//! checkpoint. A file gets its name only when it is whole, durable and readable by the node.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::pages::{closed_databases, listed_volumes};
use super::recover::Ownership;
use super::volumes::ShardVolume;
use crate::server::ledger::ShardId;
use crate::server::ledger::history::Volume;
use crate::server::storage::history::VolumeFiles;
use crate::server::storage::pages::SledPages;
use crate::server::storage::{Identity, ReadOnlyDisk, RealDisk, create_dir_durably};

/// The history in one node's data directory.
#[derive(Debug)]
pub(crate) struct HistoryRepair {
    dir: PathBuf,
    ownership: Ownership,
    /// The volumes of each shard's newest checkpoint.
    pub(crate) listed: BTreeSet<ShardVolume>,
}

impl HistoryRepair {
    /// Reads the lists, and writes only temporary copies in `scratch`.
    pub(crate) fn open(dir: &Path, scratch: &Path) -> io::Result<HistoryRepair> {
        let (dir, mut listed) = (std::path::absolute(dir)?, BTreeSet::new());
        let identity = Identity::read(&ReadOnlyDisk, &dir).map_err(|error| {
            io::Error::other(format!("{error}. Name the node's `node.data_dir`"))
        })?;
        for shard in (0..identity.settings.shards).map(ShardId) {
            let store = SledPages::to_look_at(dir.join(format!("shard-{shard}")), scratch);
            let databases = closed_databases(&store, shard, &identity);
            let Some((turn, _)) = databases.first() else { continue };
            let names = listed_volumes(&store, *turn).map_err(|error| {
                io::Error::other(format!(
                    "the checkpoint of shard {shard} cannot be copied: {error}. Check the space in \
                     --scratch, and repeat the command"
                ))
            })?;
            listed.extend(names.into_iter().map(|name| (shard, name)));
        }
        // The directory itself may be a mount point that belongs to root.
        Ok(HistoryRepair { ownership: Ownership::of(&dir.join("log"))?, dir, listed })
    }

    /// Returns whether the directory has a good copy.
    pub(crate) fn has(&self, (shard, name): ShardVolume) -> bool {
        self.files(shard).read(name).is_ok()
    }

    pub(crate) fn write(&self, shard: ShardId, volume: &Volume) -> io::Result<()> {
        let files = self.files(shard);
        let path = files.path(volume.name());
        let write = || {
            let new = path.ancestors().skip(1).take_while(|dir| !dir.exists()).last();
            if let Some((new, parent)) = new.zip(path.parent()) {
                create_dir_durably(&RealDisk, parent)?;
                self.ownership.hand_over(new)?;
            }
            self.ownership.write_private(&path, |out| out.write_all(volume.bytes()))?;
            files.remove_damaged(volume.name())
        };
        write().map_err(|it| io::Error::other(format!("cannot write {}: {it}", path.display())))
    }

    fn files(&self, shard: ShardId) -> VolumeFiles {
        VolumeFiles::new(Arc::new(RealDisk), &self.dir, shard)
    }
}

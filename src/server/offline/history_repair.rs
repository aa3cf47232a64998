//! Finds the volumes that a data directory lacks, for `holdfast doctor`, and puts them back, for
//! `holdfast history restore`.
//!
//! The node may be running, so nothing is locked. A file gets its name only when it is whole,
//! durable and readable by the node.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::ShardId;
use holdfast_ledger::shop::history::Volume;

use super::recover::last_volumes;
use super::volumes::{OfflineVolumes, ShardVolume, VolumeProgress};
use crate::storage::Ownership;
use crate::storage::history::VolumeFiles;
use crate::storage::{Identity, ReadOnlyDisk, RealDisk, create_dir_durably};

/// The history in one node's data directory.
#[derive(Debug)]
pub struct HistoryRepair {
    dir: PathBuf,
    ownership: Ownership,
    volumes: OfflineVolumes,
    /// The volumes at the end of the node's log.
    pub listed: Vec<ShardVolume>,
}

impl HistoryRepair {
    /// Reads the lists, and writes only temporary copies in `scratch`.
    pub fn open(dir: &Path, scratch: &Path) -> io::Result<HistoryRepair> {
        let dir = std::path::absolute(dir)?;
        Identity::read(&ReadOnlyDisk, &dir).map_err(|error| {
            io::Error::other(format!("{error}. Name the node's `node.data_dir`"))
        })?;
        let mut volumes = OfflineVolumes::of_nodes(std::slice::from_ref(&dir), scratch);
        let listed = last_volumes(&dir, scratch, &mut volumes).map_err(|error| {
            io::Error::other(format!(
                "its volumes cannot be listed ({error}). A running node may have been writing a \
                 checkpoint: check the space in --scratch, and repeat the command"
            ))
        })?;
        // The directory itself may be a mount point that belongs to root.
        Ok(HistoryRepair { ownership: Ownership::of(&dir.join("log"))?, dir, volumes, listed })
    }

    /// Returns the volumes that have no good file, and that the node's log does not make again.
    pub fn missing(&self, progress: &VolumeProgress) -> BTreeSet<ShardVolume> {
        let listed = progress.pass("verifying", self.listed.clone());
        listed.filter(|volume| !self.volumes.has(*volume)).collect_tree()
    }

    /// Writes the other volumes without a good file, and returns their number. A node makes those
    /// again only at its start.
    pub fn write_replayed(&self) -> io::Result<usize> {
        let replayed = Vec::from_iter(self.listed.iter().filter(|it| self.volumes.is_added(**it)));
        for &&(shard, name) in &replayed {
            let unread = || io::Error::other("a copy in --scratch is damaged: repeat the command");
            self.write(shard, &self.volumes.read(shard, name).ok_or_else(unread)?)?;
        }
        Ok(replayed.len())
    }

    pub fn write(&self, shard: ShardId, volume: &Volume) -> io::Result<()> {
        let files = VolumeFiles::new(Arc::new(RealDisk), &self.dir, shard);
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
}

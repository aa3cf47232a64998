//! The files of one shard's volumes: `history/shard-N/NUMBER-HASH.volume` in the data directory.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_ledger::ShardId;
use holdfast_ledger::shop::history::{Volume, VolumeName};

use crate::storage::disk::if_exists;
use crate::storage::{Disk, create_dir_durably, read_if_exists, write_durably};

/// The folder of all shards' histories within a data directory.
pub(crate) const HISTORY_DIR: &str = "history";

/// The volumes of one shard in a data directory. Every call blocks.
#[derive(Debug, Clone)]
pub(crate) struct VolumeFiles {
    disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
}

fn file_name(VolumeName { number, hash }: VolumeName) -> String {
    format!("{number:08}-{hash:032x}.volume")
}

fn name_of(file: &str) -> Option<VolumeName> {
    let (number, hash) = file.strip_suffix(".volume")?.split_once('-')?;
    let is_exact = number.len() >= 8 && hash.len() == 32;
    let number = number.parse().ok()?;
    let hash = u128::from_str_radix(hash, 16).ok()?;
    is_exact.then_some(VolumeName { number, hash })
}

impl VolumeFiles {
    pub(crate) fn new(disk: Arc<dyn Disk>, data_dir: &Path, shard: ShardId) -> VolumeFiles {
        VolumeFiles { disk, dir: data_dir.join(HISTORY_DIR).join(format!("shard-{shard}")) }
    }

    pub(crate) fn path(&self, name: VolumeName) -> PathBuf {
        self.dir.join(file_name(name))
    }

    /// Lists the files, without reading them.
    pub(crate) fn list(&self) -> io::Result<BTreeSet<VolumeName>> {
        let files = if_exists(self.disk.list(&self.dir))?.unwrap_or_default();
        Ok(files.iter().filter_map(|file| name_of(file)).collect())
    }

    /// # Errors
    ///
    /// `NotFound`, `InvalidData` if the bytes have another hash, or the disk's error.
    pub(crate) fn read(&self, name: VolumeName) -> io::Result<Volume> {
        let bytes = read_if_exists(&*self.disk, &self.path(name), Volume::BYTES_MAX as u64)?;
        let volume = Volume::verified(name, bytes.ok_or(io::ErrorKind::NotFound)?.into());
        volume.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "its hash does not match"))
    }

    /// Creates or replaces a file, and returns when it is durable.
    pub(crate) fn write(&self, volume: &Volume) -> io::Result<()> {
        let file = file_name(volume.name());
        let write = || write_durably(&*self.disk, &self.dir, &file, volume.bytes());
        if if_exists(write())?.is_none() {
            self.create_dir()?;
            write()?;
        }
        self.remove_damaged(volume.name())
    }

    /// Removes the copy that was set aside, if there is one.
    pub(crate) fn remove_damaged(&self, name: VolumeName) -> io::Result<()> {
        if_exists(self.disk.remove(&self.aside(name))).map(drop)
    }

    /// Makes the directory durable, and the files that a killed process has left in it.
    pub(super) fn create_dir(&self) -> io::Result<()> {
        create_dir_durably(&*self.disk, &self.dir)?;
        self.disk.sync_dir(&self.dir)
    }

    /// Keeps a damaged file under another name until a good copy arrives. It may be the last one.
    pub(super) fn set_aside(&self, name: VolumeName) -> io::Result<()> {
        if_exists(self.disk.rename(&self.path(name), &self.aside(name))).map(drop)
    }

    pub(crate) fn remove(&self, name: VolumeName) -> io::Result<()> {
        if_exists(self.disk.remove(&self.path(name))).map(drop)
    }

    fn aside(&self, name: VolumeName) -> PathBuf {
        self.path(name).with_extension("damaged")
    }
}

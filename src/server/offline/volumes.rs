//! The volumes of history that a restore or a recovery has at hand. Only their names are in memory.
//!
//! The files of old data directories stay where they are. The volumes of a base or a replay wait in
//! a *spool*: one file without a name, so that no failure leaves anything behind.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_ledger::shop::history::{Volume, VolumeName};
use holdfast_ledger::{Ledger, ShardId};

use super::backup::spool_directory;
use crate::backup::MissingVolumes;
use crate::storage::Ownership;
use crate::storage::history::VolumeFiles;
use crate::storage::{Disk, ReadOnlyDisk, RealDisk};

/// Identifies a volume within its cluster.
pub(crate) type ShardVolume = (ShardId, VolumeName);

/// Takes a line of text about the progress of each pass over the volumes. The default drops it.
#[derive(Default)]
pub struct VolumeProgress(Option<Box<dyn Fn(String) + Send + Sync>>);

impl VolumeProgress {
    pub fn new(show: impl Fn(String) + Send + Sync + 'static) -> VolumeProgress {
        VolumeProgress(Some(Box::new(show)))
    }

    /// Iterates over the volumes of one pass, and reports each.
    pub(super) fn pass<T>(&self, task: &str, volumes: Vec<T>) -> impl Iterator<Item = T> {
        let all = volumes.len();
        (1_usize..).zip(volumes).map(move |(at, volume)| {
            self.0.iter().for_each(|show| show(format!("{task} volume {at} of {all}")));
            volume
        })
    }
}

/// The default has no spool: it notes which volumes exist, and drops their bytes.
#[derive(Debug, Default)]
pub struct OfflineVolumes {
    data_dirs: Vec<PathBuf>,
    /// The directory of the spool, and the advice for a failure to write there.
    place: Option<(PathBuf, &'static str)>,
    /// Created for the first volume.
    spool: Option<File>,
    /// The place of each volume in the spool.
    added: BTreeMap<ShardVolume, Range<u64>>,
    end: u64,
}

pub fn listed_in(ledgers: &[Ledger]) -> impl Iterator<Item = ShardVolume> {
    ledgers
        .iter()
        .map(Ledger::history)
        .flat_map(|history| history.volumes_from(0).map(move |name| (history.point().shard, name)))
}

/// Takes the volumes that a ledger has made out of its memory. A replay must do that after each
/// entry, because a volume may be a hundred times as large as its entry.
pub(crate) fn take_unsaved(ledger: &mut Ledger) -> Vec<Volume> {
    let made = Vec::from_iter(ledger.history().unsaved().cloned());
    ledger.drop_saved_volumes(&Vec::from_iter(made.iter().map(Volume::name)));
    made
}

impl OfflineVolumes {
    /// Uses the files of `data_dirs`, and a spool in `scratch`. `advice` ends the spool's errors.
    fn new(data_dirs: &[PathBuf], scratch: &Path, advice: &'static str) -> Self {
        let data_dirs = data_dirs.to_vec();
        let place = Some((scratch.to_path_buf(), advice));
        OfflineVolumes { data_dirs, place, ..OfflineVolumes::default() }
    }

    /// Uses the files of nodes, and a spool in the directory of `--scratch`.
    pub(super) fn of_nodes(data_dirs: &[PathBuf], scratch: &Path) -> Self {
        Self::new(data_dirs, scratch, "Name a larger one with --scratch")
    }

    /// Uses a spool on the disk of the new data directory, if there is one, or else in `TMPDIR`.
    pub fn bound_for(to: Option<&Path>) -> Self {
        let to = to.and_then(|to| std::path::absolute(to).ok()).unwrap_or_default();
        let nearest = to.ancestors().find(|dir| dir.is_symlink() || dir.exists());
        match nearest.filter(|dir| tempfile::tempfile_in(dir).is_ok()) {
            Some(dir) => Self::new(&[], dir, "Make room or name another directory"),
            None => Self::new(&[], &spool_directory(), "Set TMPDIR to a directory with room"),
        }
    }

    /// Keeps a volume, unless a good copy is at hand.
    pub(crate) fn add(&mut self, shard: ShardId, volume: &Volume) -> io::Result<()> {
        if self.has((shard, volume.name())) {
            return Ok(());
        }
        let range = self.end..self.end + volume.bytes().len() as u64;
        if let Some((dir, advice)) = &self.place {
            let failed = |error| {
                let dir = dir.display();
                io::Error::other(format!("cannot keep the history in {dir}: {error}. {advice}"))
            };
            let spool = match &mut self.spool {
                Some(spool) => spool,
                none => none.insert(tempfile::tempfile_in(dir).map_err(failed)?),
            };
            spool.write_all_at(volume.bytes(), range.start).map_err(failed)?;
        }
        self.end = range.end;
        self.added.insert((shard, volume.name()), range);
        Ok(())
    }

    pub(super) fn has(&self, (shard, name): ShardVolume) -> bool {
        self.is_added((shard, name)) || self.read(shard, name).is_some()
    }

    /// Returns whether a volume came from a base or a replay, and not from a data directory.
    pub(super) fn is_added(&self, volume: ShardVolume) -> bool {
        self.added.contains_key(&volume)
    }

    /// Returns a verified copy, or `None` if the volume is missing or damaged everywhere.
    pub(crate) fn read(&self, shard: ShardId, name: VolumeName) -> Option<Volume> {
        let Some(range) = self.added.get(&(shard, name)) else {
            let read = |dir| VolumeFiles::new(Arc::new(ReadOnlyDisk), dir, shard).read(name).ok();
            return self.data_dirs.iter().map(PathBuf::as_path).find_map(read);
        };
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.spool.as_ref()?.read_exact_at(&mut bytes, range.start).ok()?;
        Volume::verified(name, bytes.into())
    }

    /// Looks for a good copy of every listed volume.
    pub fn missing(&self, ledgers: &[Ledger], progress: &VolumeProgress) -> MissingVolumes {
        progress
            .pass("verifying", listed_in(ledgers).collect())
            .filter(|volume| !self.has(*volume))
            .collect()
    }

    /// Writes the listed volumes into a new data directory, except the `missing` ones. The spool
    /// shrinks meanwhile, so a disk that has both needs room for the history only once.
    ///
    /// Each file is synced once. No node starts there before the caller has synced the folders.
    pub(super) fn write(
        self,
        dir: &Path,
        ledgers: &[Ledger],
        missing: &MissingVolumes,
        progress: &VolumeProgress,
    ) -> io::Result<()> {
        let bytes: u64 = ledgers.iter().map(|it| it.history().figures().bytes).sum();
        if missing.is_empty() && bytes.saturating_sub(self.end) > RealDisk.free_bytes(dir)? {
            let cause = format!("the history alone needs {} MiB", bytes.div_ceil(1 << 20));
            return Err(io::Error::new(io::ErrorKind::StorageFull, cause));
        }
        let with_offset = |volume| (self.added.get(&volume).map(|range| range.start), volume);
        let mut listed = Vec::from_iter(listed_in(ledgers).map(with_offset));
        let mut unread = 0;
        listed.sort_unstable_by(|a, b| b.cmp(a));
        let ownership = Ownership::of(dir)?;
        for (offset, (shard, name)) in progress.pass("writing", listed) {
            match self.read(shard, name) {
                Some(volume) => {
                    let path = VolumeFiles::new(Arc::new(RealDisk), dir, shard).path(name);
                    RealDisk.create_dir_all(path.parent().unwrap_or(dir))?;
                    let file = File::options().write(true).create_new(true).mode(0o600).open(&path);
                    file?.write_all(volume.bytes())?;
                    ownership.hand_over(&path)?;
                }
                None => unread += 1,
            }
            self.spool.as_ref().zip(offset).map_or(Ok(()), |(spool, at)| spool.set_len(at))?;
        }
        if unread > missing.count {
            return Err(io::Error::other("a volume of the history could not be read again"));
        }
        Ok(())
    }
}

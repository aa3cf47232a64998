//! The seal of a closed page database: its header and a hash of each file.
//!
//! sled detects some corruption, but can also panic, hang or return wrong data. It therefore only
//! opens files that match their seal byte for byte. The seal is written atomically after the files
//! are synced, and removed before they are opened for writing. A database is damaged if its seal is
//! missing or if any file name, length or hash differs.
//!
//! This module never writes to the database itself.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use holdfast_ledger::format::codec;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::PageError;
use crate::storage::disk::{Disk, RealDisk, ends_sync_step, if_exists};

/// The envelope kind of a seal.
pub const SEAL_KIND: u16 = 0x0311;
const SEAL_VERSION: u16 = 1;
/// The most files that a database has: `db`, `conf` and snapshots that sled is about to remove.
const FILES_MAX: usize = 64;
/// A seal with its header is smaller than this, in bytes.
const SEAL_BYTES_MAX: u64 = 2 << 20;
const CHUNK_BYTES: usize = 1 << 20;

/// The manifest of a closed database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The header of the checkpoint, as its owner encoded it.
    pub header: Vec<u8>,
    files: Vec<FileSeal>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FileSeal {
    name: String,
    bytes: u64,
    hash: u128,
}

impl Seal {
    /// Hashes every file in `dir` and returns the seal.
    ///
    /// # Errors
    ///
    /// [`PageError::Damaged`] if `dir` has unexpected entries, or [`PageError::Io`].
    pub fn take(dir: &Path, header: &[u8]) -> Result<Seal, PageError> {
        let mut files = Vec::new();
        for (name, _) in list(dir)? {
            let (bytes, hash) = hash(&dir.join(&name), None)?;
            files.push(FileSeal { name, bytes, hash });
        }
        Ok(Seal { header: header.to_vec(), files })
    }

    /// Writes the seal to `path` atomically and durably.
    ///
    /// # Errors
    ///
    /// [`PageError::Io`].
    pub fn write(&self, path: &Path) -> Result<(), PageError> {
        let payload = codec::encode(self)
            .map_err(|error| PageError::Io(io::Error::new(io::ErrorKind::InvalidData, error)))?;
        let temporary = path.with_extension("seal.tmp");
        let mut file = File::create(&temporary)?;
        file.write_all(&codec::seal(SEAL_KIND, SEAL_VERSION, &payload))?;
        file.sync_all()?;
        drop(file);
        fs::rename(&temporary, path)?;
        sync_parent(path)
    }

    /// Reads the seal at `path`, if it exists.
    ///
    /// # Errors
    ///
    /// [`PageError::Damaged`] if the seal is invalid, or [`PageError::Io`].
    pub fn read(path: &Path) -> Result<Option<Seal>, PageError> {
        let Some(file) = if_exists(File::open(path))? else { return Ok(None) };
        if !file.metadata()?.is_file() {
            return Err(PageError::Damaged("its seal is not a file".into()));
        }
        let mut bytes = Vec::new();
        file.take(SEAL_BYTES_MAX).read_to_end(&mut bytes)?;
        let seal = codec::open(SEAL_KIND, SEAL_VERSION, &bytes)
            .and_then(codec::decode::<Seal>)
            .map_err(|error| PageError::Damaged(format!("its seal: {error}")))?;
        if seal.files.is_empty() || seal.files.len() > FILES_MAX {
            return Err(PageError::Damaged("its seal names no files, or too many".into()));
        }
        Ok(Some(seal))
    }

    /// Compares names and lengths of the files in `dir` with the seal's.
    ///
    /// # Errors
    ///
    /// [`PageError::Damaged`] naming the first file that differs, [`PageError::Io`].
    pub(crate) fn compare_lengths(&self, dir: &Path) -> Result<(), PageError> {
        let found = list(dir)?;
        for (name, bytes) in &found {
            match self.files.iter().find(|file| file.name == *name) {
                Some(file) if file.bytes == *bytes => {}
                Some(file) => {
                    let was = file.bytes;
                    return Err(PageError::Damaged(format!("{name} has {bytes} bytes, not {was}")));
                }
                None => return Err(PageError::Damaged(format!("{name} is not in the seal"))),
            }
        }
        match self.files.iter().find(|file| !found.iter().any(|(name, _)| *name == file.name)) {
            Some(file) => Err(PageError::Damaged(format!("{} is missing", file.name))),
            None => Ok(()),
        }
    }

    /// Checks every byte of the files in `dir` against the seal. If `to` is given, also copies them
    /// into that existing directory.
    ///
    /// # Errors
    ///
    /// [`PageError::Damaged`] for the first file that differs, or [`PageError::Io`].
    pub fn compare(&self, dir: &Path, to: Option<&Path>) -> Result<(), PageError> {
        self.compare_lengths(dir)?;
        for file in &self.files {
            let target = to.map(|to| to.join(&file.name));
            let (bytes, hash) = hash(&dir.join(&file.name), target.as_deref())?;
            if (bytes, hash) != (file.bytes, file.hash) {
                return Err(PageError::Damaged(format!("{} has the wrong hash", file.name)));
            }
        }
        Ok(())
    }
}

/// Returns a database's files and their lengths, sorted by name. sled never syncs its `blobs`
/// directory, so that must be empty or absent.
fn list(dir: &Path) -> Result<Vec<(String, u64)>, PageError> {
    if !fs::symlink_metadata(dir)?.is_dir() {
        return Err(PageError::Damaged("it is not a directory".into()));
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else {
            return Err(PageError::Damaged("a file name is not UTF-8".into()));
        };
        let meta = entry.metadata()?;
        if meta.is_dir() && name == "blobs" {
            if fs::read_dir(entry.path())?.next().is_some() {
                return Err(PageError::Damaged("blobs/ is not empty".into()));
            }
        } else if meta.is_file() && files.len() < FILES_MAX {
            files.push((name, meta.len()));
        } else {
            return Err(PageError::Damaged(format!("{name} does not belong there")));
        }
    }
    files.sort();
    Ok(files)
}

/// Returns a file's length and hash, and copies the file to `to` if given.
fn hash(path: &Path, to: Option<&Path>) -> Result<(u64, u128), PageError> {
    let mut from = File::open(path)?;
    let mut to = to.map(File::create).transpose()?.filter(|to| !share_blocks(&from, to));
    let mut hasher = Xxh3::new();
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut bytes = 0;
    loop {
        let read = from.read(&mut chunk)?;
        if read == 0 {
            return Ok((bytes, hasher.digest128()));
        }
        hasher.update(&chunk[..read]);
        if let Some(to) = &mut to {
            to.write_all(&chunk[..read])?;
            if ends_sync_step(bytes..bytes + read as u64) {
                to.sync_data()?;
            }
        }
        bytes += read as u64;
    }
}

/// Makes `to` a copy of `from` without writing its bytes, as XFS and Btrfs can. Returns whether
/// that worked. sled syncs a database when it opens it, so any other copy goes to the disk in full.
#[cfg(target_os = "linux")]
fn share_blocks(from: &File, to: &File) -> bool {
    rustix::fs::ioctl_ficlone(to, from).is_ok()
}

#[cfg(not(target_os = "linux"))]
fn share_blocks(_: &File, _: &File) -> bool {
    false
}

/// Syncs every file of a database, its directories and their parent.
///
/// # Errors
///
/// [`PageError::Io`]; [`PageError::Damaged`] when `blobs/` holds anything.
pub fn sync_all(dir: &Path) -> Result<(), PageError> {
    sync_together(&open_all(dir)?)
}

/// Opens every file of a database, its directories and their parent.
pub(super) fn open_all(dir: &Path) -> Result<Vec<File>, PageError> {
    let mut files = vec![File::open(dir)?, File::open(dir.join(".."))?];
    files.extend(if_exists(File::open(dir.join("blobs")))?);
    for (name, _) in list(dir)? {
        files.push(File::open(dir.join(name))?);
    }
    Ok(files)
}

/// Syncs the files concurrently, so that a slow disk delays the caller once and not for each file.
/// A shard's sales can depend on the node that installs a checkpoint.
pub(super) fn sync_together(files: &[File]) -> Result<(), PageError> {
    std::thread::scope(|scope| {
        let mut syncs = Vec::new();
        for file in files {
            let thread = std::thread::Builder::new().name("pages-sync".into());
            syncs.push(thread.spawn_scoped(scope, || file.sync_all())?);
        }
        for sync in syncs {
            sync.join().expect("a sync does not panic")?;
        }
        Ok(())
    })
}

/// Syncs the directory that `path` is in.
///
/// # Errors
///
/// [`PageError::Io`].
pub fn sync_parent(path: &Path) -> Result<(), PageError> {
    Ok(RealDisk.sync_dir(path.parent().unwrap_or(Path::new("/")))?)
}

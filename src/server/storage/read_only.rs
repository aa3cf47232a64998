//! Read-only access to a data directory, for `holdfast doctor` and `recover`.
//!
//! While a [`ReadOnlyDir`] exists, no node can run in the directory. Neither it nor its
//! [`ReadOnlyDisk`] writes, creates, renames or removes a file.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::data_dir::{DataDirError, LOCK_FILE, holder_of};
use super::disk::{RealFile, if_exists};
use super::{Disk, DiskFile, RealDisk};

/// The marker that prevents a node from starting after its data was recovered into a new cluster.
pub const RETIRED_FILE: &str = "retired";

/// A shared lock on a data directory, which keeps nodes out until it is dropped.
#[derive(Debug)]
pub struct ReadOnlyDir {
    path: PathBuf,
    /// `None` if no node has ever run in the directory, or one may be running.
    _lock: Option<File>,
}

impl ReadOnlyDir {
    /// Locks a directory for reading.
    ///
    /// # Errors
    ///
    /// [`DataDirError::InUse`] while a node runs in it, or [`DataDirError::Io`] if it is
    /// unreadable.
    pub fn begin(path: impl Into<PathBuf>) -> Result<ReadOnlyDir, DataDirError> {
        let path = path.into();
        let failed = |error| DataDirError::Io { dir: path.clone(), error };
        fs::read_dir(&path).map_err(failed)?;
        let Some(lock) = if_exists(File::open(path.join(LOCK_FILE))).map_err(failed)? else {
            return Ok(ReadOnlyDir { path, _lock: None });
        };
        match lock.try_lock_shared() {
            Ok(()) => Ok(ReadOnlyDir { path, _lock: Some(lock) }),
            Err(TryLockError::WouldBlock) => {
                Err(DataDirError::InUse { dir: path, holder: holder_of(lock) })
            }
            Err(TryLockError::Error(error)) => Err(failed(error)),
        }
    }

    /// Takes no lock, for a reader that copes with a running node.
    pub(crate) fn unlocked(path: &Path) -> ReadOnlyDir {
        ReadOnlyDir { path: path.to_path_buf(), _lock: None }
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns a disk that refuses all changes.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(ReadOnlyDisk)
    }

    /// Returns the total size of the files in the directory tree, in bytes.
    ///
    /// # Errors
    ///
    /// Any file system error.
    pub fn bytes(&self) -> io::Result<u64> {
        bytes_below(&self.path)
    }
}

/// Returns the total size of the files under `dir`, or zero if it does not exist.
///
/// # Errors
///
/// Any other file system error.
pub fn bytes_below(dir: &Path) -> io::Result<u64> {
    let Some(entries) = if_exists(fs::read_dir(dir))? else { return Ok(0) };
    let mut bytes = 0_u64;
    for entry in entries {
        let entry = entry?;
        let meta = entry.metadata()?;
        let size = if meta.is_dir() { bytes_below(&entry.path())? } else { meta.len() };
        bytes = bytes.saturating_add(size);
    }
    Ok(bytes)
}

/// The machine's file system, with all changes refused.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReadOnlyDisk;

#[derive(Debug)]
struct ReadOnlyFile(RealFile);

fn refused<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "the directory is open read-only"))
}

impl Disk for ReadOnlyDisk {
    fn create(&self, _path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        refused()
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(ReadOnlyFile(RealFile(File::open(path)?))))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        refused()
    }

    fn remove(&self, _path: &Path) -> io::Result<()> {
        refused()
    }

    fn create_dir_all(&self, _dir: &Path) -> io::Result<()> {
        refused()
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        refused()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        RealDisk.free_bytes(dir)
    }

    fn total_bytes(&self, dir: &Path) -> io::Result<u64> {
        RealDisk.total_bytes(dir)
    }

    fn free_inodes(&self, dir: &Path) -> io::Result<Option<u64>> {
        RealDisk.free_inodes(dir)
    }
}

impl DiskFile for ReadOnlyFile {
    fn id(&self) -> io::Result<super::FileId> {
        self.0.id()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
        refused()
    }

    fn sync_data(&self) -> io::Result<()> {
        refused()
    }

    fn set_len(&self, _length: u64) -> io::Result<()> {
        refused()
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }
}

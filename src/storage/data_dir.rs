//! The data directory of a node: its layout, its lock, and the ballast.
//!
//! ```text
//! identity      whose data this is
//! members       who the cluster's members are; the same on each of them
//! lock          held by the process that runs on it
//! ballast       room for one checkpoint on a full disk
//! log/          the write-ahead log of all shards
//! shard-N/a, b  the two page databases of shard N, a.seal and b.seal beside them
//! ```
//!
//! Promises: no two processes are in one directory at once; the ballast is really allocated
//! (written zeros, synced) or not there. It never touches what is in `log/` or `shard-N/`.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

pub use super::ballast::Ballast;
use crate::ledger::ShardId;

/// The size of the ballast unless it is configured, in bytes.
pub const BALLAST_BYTES_DEFAULT: u64 = 64 << 20;
pub(super) const LOCK_FILE: &str = "lock";

/// Why a process may not have a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process is in it.
    #[error("another process{holder} runs on the data directory {}", dir.display())]
    InUse {
        /// The directory.
        dir: PathBuf,
        /// ` (pid N)`, or nothing when it did not say.
        holder: String,
    },
    /// It cannot be made or locked.
    #[error("data directory {}: {error}", dir.display())]
    Io {
        /// The directory.
        dir: PathBuf,
        /// What the file system says.
        error: io::Error,
    },
}

/// Says who has the lock, as far as the file tells: the lock decides, the number is a courtesy.
pub(super) fn holder_of(lock: File) -> String {
    let mut pid = String::new();
    let read = lock.take(20).read_to_string(&mut pid);
    let known = read.is_ok() && pid.trim().parse::<u32>().is_ok();
    if known { format!(" (pid {})", pid.trim()) } else { String::new() }
}

/// A data directory that this process has for itself until this is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// The kernel gives the lock back when the process ends, however it ends.
    _lock: File,
}

impl DataDir {
    /// Makes the directory if it is not there, and locks it.
    ///
    /// # Errors
    ///
    /// [`DataDirError::InUse`], [`DataDirError::Io`].
    pub fn lock(path: impl Into<PathBuf>) -> Result<DataDir, DataDirError> {
        let path = path.into();
        let failed = |error| DataDirError::Io { dir: path.clone(), error };
        if path.is_file() {
            let reason = "that is a file: name a directory in `node.data_dir`";
            return Err(failed(io::Error::new(io::ErrorKind::NotADirectory, reason)));
        }
        fs::create_dir_all(&path).map_err(failed)?;
        let name = path.join(LOCK_FILE);
        let mut options = File::options();
        let options = options.read(true).write(true).create(true).truncate(false);
        let mut lock = options.open(name).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(DataDirError::InUse { dir: path, holder: holder_of(lock) });
            }
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }
        // The number is a courtesy: a full disk has no room for it, which stops nobody.
        if let Err(error) = lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id()))
        {
            tracing::warn!(%error, "the lock file does not say whose it is");
        }
        Ok(DataDir { path, _lock: lock })
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns where the write-ahead log is.
    pub fn log(&self) -> PathBuf {
        self.path.join("log")
    }

    /// Returns where the page databases of one shard are.
    pub fn shard(&self, shard: ShardId) -> PathBuf {
        self.path.join(format!("shard-{shard}"))
    }
}

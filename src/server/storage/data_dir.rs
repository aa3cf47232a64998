//! The layout and the lock of a node's data directory.
//!
//! ```text
//! identity      the cluster, node and log that own this data
//! members       the cluster's members; the same on every node
//! lock          held by the running process
//! ballast       space for one checkpoint on a full disk
//! log/          the write-ahead log of all shards
//! events/       this node's record of events
//! history/      each shard's volumes of old sales, and their index
//! shard-N/a, b  the two page databases of shard N, with a.seal and b.seal
//! ```
//!
//! The lock admits one node process at a time.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use holdfast_ledger::ShardId;

pub use super::ballast::Ballast;

/// The default size of the ballast, in bytes.
pub const BALLAST_BYTES_DEFAULT: u64 = 64 << 20;
pub(crate) const LOCK_FILE: &str = "lock";

/// A failure to lock a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error("another process{holder} runs on the data directory {}", dir.display())]
    InUse {
        /// The directory.
        dir: PathBuf,
        /// ` (pid N)`, or empty if the holder is unknown.
        holder: String,
    },
    /// The directory cannot be created or locked.
    #[error("data directory {}: {error}", dir.display())]
    Io {
        /// The directory.
        dir: PathBuf,
        /// The file system's error.
        error: io::Error,
    },
}

/// Formats the process id in a lock file for an error message.
pub(super) fn holder_of(lock: File) -> String {
    let mut pid = String::new();
    let read = lock.take(20).read_to_string(&mut pid);
    let known = read.is_ok() && pid.trim().parse::<u32>().is_ok();
    if known { format!(" (pid {})", pid.trim()) } else { String::new() }
}

/// Creates a directory that only its owner can enter, because a node's data has every buyer and the
/// cluster's secret. Missing parents get the usual mode, and an existing directory keeps its own.
pub(crate) fn create_private_dir(dir: &Path) -> io::Result<()> {
    dir.parent().map(fs::create_dir_all).transpose()?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// An exclusive lock on a data directory, released on drop.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// The kernel releases the lock when the process ends for any reason.
    _lock: File,
}

impl DataDir {
    /// Creates the directory with mode 0700 if needed, and locks it.
    ///
    /// # Errors
    ///
    /// [`DataDirError::InUse`] or [`DataDirError::Io`].
    pub fn lock(path: impl Into<PathBuf>) -> Result<DataDir, DataDirError> {
        let path = path.into();
        let failed = |error| DataDirError::Io { dir: path.clone(), error };
        if path.is_file() {
            let reason = "that is a file: name a directory in `node.data_dir`";
            return Err(failed(io::Error::new(io::ErrorKind::NotADirectory, reason)));
        }
        create_private_dir(&path).map_err(failed)?;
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
        // The process id is only informative, so a full disk must not prevent the start.
        if let Err(error) = lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id()))
        {
            crate::warn!(%error, "cannot write the process id to the lock file");
        }
        Ok(DataDir { path, _lock: lock })
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the directory of the write-ahead log.
    pub fn log(&self) -> PathBuf {
        self.path.join("log")
    }

    /// Returns the directory of a shard's page databases.
    pub fn shard(&self, shard: ShardId) -> PathBuf {
        self.path.join(format!("shard-{shard}"))
    }
}

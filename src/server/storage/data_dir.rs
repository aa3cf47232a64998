//! The layout and the lock of a node's data directory.
//!
//! ```text
//! identity      the cluster, node and log that own this data
//! members       the cluster's members; the same on every node
//! evidence.a, b what the members have acknowledged, and how far the log is committed
//! lock          held by the running process
//! ballast       space for one checkpoint on a full disk
//! log/          the write-ahead log of all shards
//! events/       this node's record of events
//! history/      each shard's volumes of old sales, and their index
//! shard-N/a, b  the two page databases of shard N, with a.seal and b.seal
//! ```
//!
//! The lock admits one node process at a time. Only the owner can read these files. A directory
//! that the operator has made keeps its own mode, because it may have other uses.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use holdfast_ledger::ShardId;

pub use super::ballast::Ballast;
use super::identity::IDENTITY_FILE;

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
    /// Root would leave files that the node's usual user cannot open.
    #[error(
        "the node in {} belongs to the user {user}, and could not open files that root writes. \
         Start it as that user, as with `sudo -u '#{user}' holdfast serve`",
        dir.display()
    )]
    OfAnotherUser {
        /// The directory.
        dir: PathBuf,
        /// The id of its owner.
        user: u32,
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

/// Takes every right from other users on the entries that have buyers or the cluster's secret.
/// Earlier builds created them with the usual mode.
fn hide_contents(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let is_ours = name.starts_with("shard-")
            || [IDENTITY_FILE, "log", "events", "history"].contains(&&*name);
        if is_ours {
            let mode = entry.path().metadata()?.mode();
            if mode & 0o077 != 0 {
                fs::set_permissions(entry.path(), fs::Permissions::from_mode(mode & 0o7700))?;
            }
        }
    }
    Ok(())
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

    /// Prepares the locked directory for a node that runs as this process's user.
    ///
    /// # Errors
    ///
    /// [`DataDirError::OfAnotherUser`].
    pub(crate) fn claim(&self) -> Result<(), DataDirError> {
        let Ok(identity) = self.path.join(IDENTITY_FILE).metadata() else { return Ok(()) };
        if rustix::process::geteuid().is_root() && identity.uid() != 0 {
            return Err(DataDirError::OfAnotherUser {
                dir: self.path.clone(),
                user: identity.uid(),
            });
        }
        // The files may be another user's, who has shared them through their group.
        if let Err(error) = hide_contents(&self.path) {
            crate::warn!(%error, "other users may be able to read {}", self.path.display());
        }
        Ok(())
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

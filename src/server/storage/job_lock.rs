//! The lock that admits one job at a time to a directory of backups or exports.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

use super::Ownership;

/// An exclusive lock on a file, released on drop and when the process ends for any reason.
#[derive(Debug)]
pub struct JobLock {
    _file: File,
}

impl JobLock {
    /// Locks a file in `dir`, or returns `None` if another job has it. A new file belongs to the
    /// directory's owner.
    pub fn take(dir: &Path, name: &str) -> io::Result<Option<JobLock>> {
        let path = dir.join(name);
        let file = match Ownership::of(dir)?.create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                File::options().append(true).open(&path)?
            }
            created => created?,
        };
        match file.try_lock() {
            Ok(()) => Ok(Some(JobLock { _file: file })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

//! The lock that admits one job at a time to a directory of backups or exports.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// An exclusive lock on a file, released on drop and when the process ends for any reason.
#[derive(Debug)]
pub struct JobLock {
    _file: File,
}

impl JobLock {
    /// Locks a file, or returns `None` if another job has it. A new file gets the permissions
    /// `mode`, less the umask.
    pub fn take(path: &Path, mode: u32) -> io::Result<Option<JobLock>> {
        let file = File::options().append(true).create(true).mode(mode).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(JobLock { _file: file })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

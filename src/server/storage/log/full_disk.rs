//! How the log handles a full disk.
//!
//! Frames overwrite preallocated zeros, so only a new segment needs space. The driver reserves the
//! segments that a record needs before it encodes the record. If the disk is full, it polls until
//! space is available and acknowledges nothing meanwhile.
//!
//! This is the only I/O that the log retries. The retry is safe because a preparation starts from
//! an empty file that nothing relies on. The node sees the wait in
//! [`LogHealth::waits_for_room`](super::LogHealth::waits_for_room), and can free space by releasing
//! its [`Ballast`](crate::storage::Ballast).

use std::io;
use std::time::Duration;

use super::LogRecord;
use super::driver::LogDriver;
use crate::runtime;
use crate::storage::is_full;

/// The interval between attempts to reserve space on a full disk.
pub(super) const FULL_DISK_POLL: Duration = Duration::from_millis(100);

impl LogDriver {
    /// Prepares the segments that `record` needs. Returns `false` while the disk is full, or the
    /// error if the log is closing.
    pub(super) fn try_reserve(&self, record: &LogRecord) -> io::Result<bool> {
        if self.log.fits(record) {
            return Ok(true);
        }
        let prepared = self.log.prepare_for(record);
        let found = match prepared {
            Ok(()) => true,
            Err(error) if is_full(&error) && !self.shared.queue.is_closed() => false,
            Err(error) => return Err(error),
        };
        let mut stats = self.shared.stats.lock();
        match (found, stats.full_since) {
            (false, None) => {
                crate::error!("the disk is full: the write-ahead log waits for room");
                stats.full_since = Some(runtime::now());
            }
            (true, Some(_)) => {
                crate::warn!("there is room on the disk again: the write-ahead log goes on");
                stats.full_since = None;
                stats.resumed_at = Some(runtime::now());
            }
            (false, Some(_)) | (true, None) => {}
        }
        Ok(found)
    }
}

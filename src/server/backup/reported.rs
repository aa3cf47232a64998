//! Remembers the times that backup jobs report, across restarts.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::UnixMs;
use holdfast_ledger::format::codec;
use parking_lot::Mutex;

use super::{BackupParts, BackupSource};
use crate::storage::{read_if_exists, write_durably};

/// The file in the data directory that has the time of the last stored backup.
pub(crate) const STORED_FILE: &str = "backed-up";
/// The file that has the time at which the next file of a following job is due.
pub(crate) const DUE_FILE: &str = "backup-due";
const TIME_KIND: u16 = 0x0502;
const TIME_VERSION: u16 = 1;

/// A time that never goes back, and its file.
#[derive(Debug)]
pub(super) struct ReportedTime {
    file: &'static str,
    time: Arc<Mutex<Option<UnixMs>>>,
}

impl ReportedTime {
    /// Reads the file. An unreadable time counts as none.
    pub(super) fn read(parts: &BackupParts, file: &'static str) -> ReportedTime {
        let bytes = read_if_exists(parts.disk.as_ref(), &parts.dir.join(file), 1 << 10);
        let time = bytes.ok().flatten().and_then(|bytes| {
            codec::open(TIME_KIND, TIME_VERSION, &bytes).and_then(codec::decode).ok()
        });
        ReportedTime { file, time: Arc::new(Mutex::new(time)) }
    }

    pub(super) async fn advance(&self, source: &BackupSource, to: UnixMs) -> io::Result<()> {
        let disk = Arc::clone(&source.parts.disk);
        let dir = source.parts.dir.clone();
        let file = self.file;
        let time = Arc::clone(&self.time);
        // The worker runs one job at a time, so the file's time never goes back.
        let store = move || {
            if *time.lock() >= Some(to) {
                return Ok(());
            }
            *time.lock() = Some(to);
            let payload = codec::encode(&to).map_err(io::Error::other)?;
            let bytes = codec::seal(TIME_KIND, TIME_VERSION, &payload);
            write_durably(disk.as_ref(), &dir, file, &bytes)
        };
        source.worker.run(store).await?
    }

    /// Returns how long ago the time was, or zero if it is still ahead.
    pub(super) fn age_at(&self, now: UnixMs) -> Option<Duration> {
        self.time.lock().map(|time| Duration::from_millis(now.0.saturating_sub(time.0)))
    }
}

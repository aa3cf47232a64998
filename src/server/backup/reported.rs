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
/// A time that is further ahead than it can be, by this many ms, came from a wrong clock.
const CLOCK_ERROR_MS_MAX: u64 = 60_000;

/// A time that goes back only after a wrong clock, and its file.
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
        let latest = to.max(source.now());
        // The worker runs one job at a time, so no older report overwrites the file.
        let store = move || {
            if time.lock().is_some_and(|known| known >= to && !is_impossible(known, latest)) {
                return Ok(());
            }
            *time.lock() = Some(to);
            let payload = codec::encode(&to).map_err(io::Error::other)?;
            let bytes = codec::seal(TIME_KIND, TIME_VERSION, &payload);
            write_durably(disk.as_ref(), &dir, file, &bytes)
        };
        source.worker.run(store).await?
    }

    /// Returns whether the time is so far ahead that it says nothing about the past.
    pub(super) fn is_impossible_at(&self, now: UnixMs) -> bool {
        self.time.lock().is_some_and(|time| is_impossible(time, now))
    }

    /// Returns how long ago the time was, or zero if it is still ahead.
    pub(super) fn age_at(&self, now: UnixMs) -> Option<Duration> {
        self.time.lock().map(|time| Duration::from_millis(now.0.saturating_sub(time.0)))
    }
}

fn is_impossible(time: UnixMs, latest: UnixMs) -> bool {
    time.0 > latest.0.saturating_add(CLOCK_ERROR_MS_MAX)
}

//! A log that is only read: for `holdfast doctor` and `recover`.
//!
//! It goes by the very scan that an open goes by, and stops where that would begin to change
//! anything. So its verdict (whole, torn, damaged, lost, foreign) is the one that a start comes to.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use super::recovery::{OnDamage, ScannedLog, scan, segment_uuid};
use super::segment::{SegmentFiles, for_each_chunk, segment_number};
use super::{LogEntry, LogError, LogOptions, ShardLogState};
use crate::collect::CollectTree;
use crate::ledger::ShardId;
use crate::storage::disk::{Disk, DiskFile};

/// A log at rest, read to its end.
#[derive(Debug)]
pub struct ReadOnlyLog {
    scanned: ScannedLog,
    files: SegmentFiles,
    torn_bytes: u64,
}

/// What a log is read with: nothing of it is kept in memory, and nothing is written.
const READ_ONLY_OPTIONS: LogOptions = LogOptions {
    segment_bytes: 64 << 20,
    payload_bytes_max: 16 << 20,
    tail_bytes_max: 0,
    queue_bytes_max: 1,
    queue_requests_max: 1,
};

impl ReadOnlyLog {
    /// Reads the log in `dir`, which must be the one with this uuid.
    ///
    /// # Errors
    ///
    /// [`LogError::Lost`], [`LogError::Foreign`], [`LogError::Damaged`] as an open would, and
    /// [`LogError::Io`].
    pub fn open(disk: &dyn Disk, dir: &Path, uuid: [u8; 16]) -> Result<ReadOnlyLog, LogError> {
        ReadOnlyLog::of(dir, scan(disk, dir, uuid, &READ_ONLY_OPTIONS, OnDamage::Refuse)?)
    }

    /// Reads a log as far as it is whole, though more was synced: for those who know that what it
    /// promised is gone.
    ///
    /// # Errors
    ///
    /// As [`ReadOnlyLog::open`], but for damage behind its first frames.
    pub fn open_to_the_damage(
        disk: &dyn Disk,
        dir: &Path,
        uuid: [u8; 16],
    ) -> Result<ReadOnlyLog, LogError> {
        ReadOnlyLog::of(dir, scan(disk, dir, uuid, &READ_ONLY_OPTIONS, OnDamage::KeepPrefix)?)
    }

    fn of(dir: &Path, scanned: ScannedLog) -> Result<ReadOnlyLog, LogError> {
        let files = scanned.files();
        let torn_bytes = torn(&scanned).map_err(|error| LogError::io(dir, error))?;
        Ok(ReadOnlyLog { scanned, files, torn_bytes })
    }

    /// Returns the uuid that the oldest readable segment in `dir` names, if there is one.
    pub fn uuid_in(disk: &dyn Disk, dir: &Path) -> Option<[u8; 16]> {
        let names = disk.list(dir).ok()?;
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment_number(name)).collect();
        numbers.sort_unstable();
        numbers.into_iter().find_map(|number| segment_uuid(disk, dir, number))
    }

    /// Returns how many segments frames lie in.
    pub fn segments(&self) -> usize {
        self.scanned.segments.len()
    }

    /// Returns how many segments are ready behind them.
    pub fn spares(&self) -> usize {
        self.scanned.spares.len() + self.scanned.unusable.len()
    }

    /// Returns the size of the newest segment in use, in bytes.
    pub fn segment_bytes(&self) -> u64 {
        self.scanned.segments.last_key_value().map_or(0, |(_, segment)| segment.bytes)
    }

    /// Returns how many frames were written in the log's whole life.
    pub fn frames(&self) -> u64 {
        self.scanned.sequence
    }

    /// Returns up to which frame the side file says that the log was synced.
    pub fn synced(&self) -> u64 {
        self.scanned.mark.sequence
    }

    /// Returns how many bytes behind the last whole frame are not zero: a tail that a power cut
    /// tore, which was never acknowledged and is cut at the next start.
    pub fn torn_bytes(&self) -> u64 {
        self.torn_bytes
    }

    /// Returns each shard's vote, purge mark and last entry.
    pub fn shards(&self) -> BTreeMap<ShardId, ShardLogState> {
        self.scanned.shards.iter().map(|(shard, index)| (*shard, index.state())).collect_tree()
    }

    /// Reads entries of one shard, in order and without a gap, at least one if there is any.
    ///
    /// # Errors
    ///
    /// What the disk says, and `InvalidData` when a frame is damaged.
    pub fn read(
        &self,
        shard: ShardId,
        range: Range<u64>,
        payload_bytes_max: usize,
    ) -> io::Result<Vec<LogEntry>> {
        match self.scanned.shards.get(&shard) {
            Some(index) => index.plan(shard, range, payload_bytes_max, &self.files)?.execute(),
            None => Ok(Vec::new()),
        }
    }
}

/// Counts the bytes behind the last whole frame that are not zero.
fn torn(scanned: &ScannedLog) -> io::Result<u64> {
    let mut bytes = 0;
    if let Some((_, segment)) = scanned.segments.last_key_value() {
        bytes += count_nonzero(&*segment.file, scanned.append_at)?;
    }
    for spare in scanned.spares.values() {
        bytes += count_nonzero(&**spare, 0)?;
    }
    Ok(bytes)
}

fn count_nonzero(file: &dyn DiskFile, from: u64) -> io::Result<u64> {
    let mut bytes = 0;
    for_each_chunk(file, from..file.length()?, |_, chunk| {
        bytes += (chunk.len() - memchr::memchr_iter(0, chunk).count()) as u64;
        Ok(())
    })?;
    Ok(bytes)
}

//! Read-only access to a log, for `holdfast doctor` and `recover`.
//!
//! It runs the same scan as a normal open but skips the repair, so it reaches the same verdict as a
//! starting node: intact, torn, damaged, lost or foreign.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;

use holdfast_client::collect::CollectTree;
use holdfast_ledger::ShardId;

use super::recovery::{OnDamage, ScannedLog, scan, segment_uuid};
use super::segment::{SegmentFiles, for_each_chunk, segment_number};
use super::{LogEntry, LogError, LogOptions, ShardLogState};
use crate::storage::disk::{Disk, DiskFile};

/// The scanned log of a stopped node.
#[derive(Debug)]
pub struct ReadOnlyLog {
    scanned: ScannedLog,
    files: SegmentFiles,
    torn_bytes: u64,
}

impl ReadOnlyLog {
    /// Reads the log in `dir`, which must be the one with this uuid.
    ///
    /// # Errors
    ///
    /// [`LogError::Lost`], [`LogError::Foreign`], [`LogError::Damaged`] as an open would, and
    /// [`LogError::Io`].
    pub fn open(disk: &dyn Disk, dir: &Path, uuid: [u8; 16]) -> Result<ReadOnlyLog, LogError> {
        Self::scan(disk, dir, uuid, OnDamage::Refuse)
    }

    /// Reads the intact prefix of a log, even if synced frames are missing after it. Only for
    /// disaster recovery: acknowledged writes may be lost.
    ///
    /// # Errors
    ///
    /// As [`ReadOnlyLog::open`], except for missing or corrupt frames after the first.
    pub(crate) fn open_to_the_damage(
        disk: &dyn Disk,
        dir: &Path,
        uuid: [u8; 16],
    ) -> Result<ReadOnlyLog, LogError> {
        Self::scan(disk, dir, uuid, OnDamage::KeepPrefix)
    }

    fn scan(disk: &dyn Disk, dir: &Path, uuid: [u8; 16], mode: OnDamage) -> Result<Self, LogError> {
        let without_cache = LogOptions { tail_bytes_max: 0, ..LogOptions::default() };
        let scanned = scan(disk, dir, uuid, &without_cache, mode)?;
        let files = scanned.files();
        let torn_bytes = torn(&scanned).map_err(|error| LogError::io(dir, error))?;
        Ok(ReadOnlyLog { scanned, files, torn_bytes })
    }

    /// Returns the uuid in the oldest readable segment of `dir`, if any.
    pub(crate) fn uuid_in(disk: &dyn Disk, dir: &Path) -> Option<[u8; 16]> {
        let names = disk.list(dir).ok()?;
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment_number(name)).collect();
        numbers.sort_unstable();
        numbers.into_iter().find_map(|number| segment_uuid(disk, dir, number))
    }

    /// Returns the number of segments in use.
    pub fn segments(&self) -> usize {
        self.scanned.segments.len()
    }

    /// Returns the number of spare segments.
    pub fn spares(&self) -> usize {
        self.scanned.spares.len() + self.scanned.unusable.len()
    }

    /// Returns the size of the newest segment in use, in bytes.
    pub fn segment_bytes(&self) -> u64 {
        self.scanned.segments.last_key_value().map_or(0, |(_, segment)| segment.bytes)
    }

    /// Returns the number of frames written since the log was created.
    pub fn frames(&self) -> u64 {
        self.scanned.sequence
    }

    /// Returns the last synced frame according to the side file.
    pub fn synced(&self) -> u64 {
        self.scanned.mark.sequence
    }

    /// Returns the number of nonzero bytes after the last intact frame. Such a torn tail was never
    /// acknowledged, and the next start erases it.
    pub(crate) fn torn_bytes(&self) -> u64 {
        self.torn_bytes
    }

    /// Returns each shard's vote, purge mark and last entry.
    pub fn shards(&self) -> BTreeMap<ShardId, ShardLogState> {
        self.scanned.shards.iter().map(|(shard, index)| (*shard, index.state())).collect_tree()
    }

    /// Reads entries as [`super::ShardLog::read`] does.
    ///
    /// # Errors
    ///
    /// Any disk error, or `InvalidData` for a damaged frame.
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

/// Counts the nonzero bytes after the last intact frame.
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

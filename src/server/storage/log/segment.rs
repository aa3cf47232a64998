//! Segment files: fixed in size, numbered consecutively and filled with zeros before use.
//!
//! A segment gets its final name only after its zeros are durable, so a segment of the wrong size
//! is damaged, never torn. The housekeeping thread prepares segments in advance. [`Spares::take`]
//! prepares one inline only if none is ready.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use holdfast_ledger::ShardId;
use parking_lot::{Condvar, Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::LogPosition;
use crate::storage::disk::{Disk, DiskFile, chunks, create_zeroed};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FrameLocation {
    pub(super) segment: u64,
    pub(super) offset: u64,
    pub(super) payload_bytes: u32,
}

/// A shard's state at the start of a segment, recorded so that earlier segments can be removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ShardMark {
    pub(super) shard: ShardId,
    pub(super) vote: Option<Bytes>,
    pub(super) purged: Option<LogPosition>,
    /// The first live index, or `next` if the log is empty.
    pub(super) first: u64,
    /// The index after the last entry.
    pub(super) next: u64,
}

impl ShardMark {
    pub(super) fn new(shard: ShardId) -> ShardMark {
        ShardMark { shard, vote: None, purged: None, first: 0, next: 0 }
    }

    /// Returns whether the bounds are consistent. Forged bounds could overflow later arithmetic.
    pub(super) fn is_consistent(&self) -> bool {
        let purged = self.purged.is_none_or(|purged| purged.index.0 < self.first);
        purged && self.first <= self.next && self.next < u64::MAX
    }

    pub(super) fn append(&mut self, index: u64) {
        if self.first == self.next && self.purged.is_none() {
            self.first = index;
        }
        self.next = index + 1;
    }

    pub(super) fn truncate(&mut self, first_removed: u64) {
        self.next = self.next.min(first_removed).max(self.first);
    }

    pub(super) fn purge(&mut self, upto: LogPosition) {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        self.purged = Some(upto);
        self.first = self.first.max(upto.index.0 + 1);
        self.next = self.next.max(self.first);
    }
}

/// The payload of a segment's first frame.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SegmentStart {
    /// The log's full uuid.
    pub(super) uuid: [u8; 16],
    pub(super) segment_bytes: u64,
    /// Every shard that has written to the log.
    pub(super) shards: Vec<ShardMark>,
}

pub(super) fn segment_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}.seg"))
}

/// Returns the number in a segment's name, or `None` for any other name.
pub(super) fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".seg")?;
    let well_formed = digits.len() == 16
        && digits.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte));
    if well_formed { u64::from_str_radix(digits, 16).ok() } else { None }
}

/// Prepares a segment: writes zeros and `head`, syncs, renames, and syncs the directory. Removes a
/// partial file, since it may be filling the disk.
pub(super) fn prepare(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    bytes: u64,
    head: &[u8],
) -> io::Result<Arc<dyn DiskFile>> {
    let temporary = dir.join(format!("{number:016x}.tmp"));
    let made = create_zeroed(disk, &temporary, bytes).and_then(|file| {
        if !head.is_empty() {
            file.write_at(0, head)?;
            file.sync_data()?;
        }
        Ok(file)
    });
    // A failed removal is ignored: the next attempt truncates the file.
    let file = made.inspect_err(|_| drop(disk.remove(&temporary)))?;
    disk.rename(&temporary, &segment_path(dir, number))?;
    disk.sync_dir(dir)?;
    Ok(file)
}

/// The pool of prepared segments.
#[derive(Debug)]
pub(super) struct Spares {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    /// The size of a new segment, in bytes.
    pub(super) segment_bytes: u64,
    state: Mutex<SparesState>,
    settled: Condvar,
    /// The number of segments that were prepared inline by an append.
    in_place: AtomicU64,
}

#[derive(Debug)]
struct SparesState {
    ready: BTreeMap<u64, Arc<dyn DiskFile>>,
    preparing: Option<u64>,
    /// The highest segment number in use. It is never prepared again.
    taken: u64,
    error: Option<String>,
}

impl Spares {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        segment_bytes: u64,
        taken: u64,
        ready: BTreeMap<u64, Arc<dyn DiskFile>>,
    ) -> Spares {
        let state = Mutex::new(SparesState { ready, preparing: None, taken, error: None });
        Spares { disk, dir, segment_bytes, state, settled: Condvar::new(), in_place: 0.into() }
    }

    /// Takes segment `number` into use. Waits for a preparation in progress, or prepares it inline.
    pub(super) fn take(&self, number: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        while state.preparing == Some(number) {
            self.settled.wait(&mut state);
        }
        state.taken = state.taken.max(number);
        if let Some(file) = state.ready.remove(&number) {
            return Ok(file);
        }
        drop(state);
        self.in_place.fetch_add(1, Ordering::Relaxed);
        prepare(&*self.disk, &self.dir, number, self.segment_bytes, &[])
    }

    /// Prepares the next segment unless it is ready. [`Spares::error`] reports a failure, and the
    /// next call retries with an empty file.
    pub(super) fn prepare_next(&self) {
        let state = self.state.lock();
        let number = state.taken + 1;
        if state.preparing.is_none() && !state.ready.contains_key(&number) {
            // `prepare_spare` records the error.
            let _ = self.prepare_spare(state, number);
        }
    }

    /// Ensures that the next `count` segments are ready. Safe to retry, because it touches no
    /// segment in use.
    pub(super) fn ensure(&self, count: u64) -> io::Result<()> {
        for ahead in 1..=count {
            let mut state = self.state.lock();
            while state.preparing.is_some() {
                self.settled.wait(&mut state);
            }
            let number = state.taken + ahead;
            if !state.ready.contains_key(&number) {
                self.prepare_spare(state, number)?;
                self.in_place.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Claims segment `number` in `preparing`, and prepares it without the lock.
    fn prepare_spare(&self, mut state: MutexGuard<'_, SparesState>, number: u64) -> io::Result<()> {
        state.preparing = Some(number);
        drop(state);
        let made = prepare(&*self.disk, &self.dir, number, self.segment_bytes, &[]);
        let mut state = self.state.lock();
        state.preparing = None;
        state.error = made.as_ref().err().map(ToString::to_string);
        let outcome = made.map(|file| drop(state.ready.insert(number, file)));
        drop(state);
        self.settled.notify_all();
        outcome
    }

    pub(super) fn is_ready(&self) -> bool {
        let state = self.state.lock();
        state.ready.contains_key(&(state.taken + 1))
    }

    pub(super) fn count(&self) -> usize {
        self.state.lock().ready.len()
    }

    /// Returns the error of the last preparation, if it failed.
    pub(super) fn error(&self) -> Option<String> {
        self.state.lock().error.clone()
    }

    /// Returns how many segments had to be prepared on the path of an append.
    pub(super) fn in_place(&self) -> u64 {
        self.in_place.load(Ordering::Relaxed)
    }
}

/// The open segment files, for readers. A handle stays readable after its segment is removed.
pub(super) type SegmentFiles = Mutex<BTreeMap<u64, Arc<dyn DiskFile>>>;

/// Reads a range of a file in chunks, and passes each to `visit` with its offset.
pub(super) fn for_each_chunk(
    file: &dyn DiskFile,
    range: Range<u64>,
    mut visit: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; chunks(range.clone()).next().map_or(0, |(_, length)| length)];
    for (at, length) in chunks(range) {
        let chunk = &mut buffer[..length];
        file.read_exact_at(at, chunk)?;
        visit(at, chunk)?;
    }
    Ok(())
}

//! The synchronous core of the log: one stream of frames for all shards, with a single writer.
//!
//! [`Log::record`] encodes frames. [`Log::sync`] writes and syncs them and updates the sync mark;
//! only then may they be acknowledged. After the first error every write fails, because only a
//! restart can determine the state on disk.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::format::codec;
use holdfast_ledger::{LogIndex, ShardId};

use super::frame::{FrameKind, LogFrameHeader, frame_bytes, push_frame, uuid_tag};
use super::index::{ShardIndex, invalid};
use super::queue::log_failed;
use super::recovery::{OnDamage, Segment, read_whole, scan};
use super::repair::repair;
use super::segment::{
    FrameLocation, SegmentFiles, SegmentStart, ShardMark, Spares, prepare, segment_number,
    segment_path,
};
use super::synced::{FILE_NAME, SyncedFile, SyncedMark};
use super::{LogEntry, LogError, LogOptions, LogPosition, OpenLogFiles};
use crate::storage::disk::Disk;

/// A change to one shard's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogRecord {
    /// Entries, in order, without a gap.
    Entries(Vec<LogEntry>),
    /// The vote.
    Vote(Bytes),
    /// Removes the entries after this index, or all for `None`.
    TruncateAfter(Option<LogIndex>),
    /// Removes the entries up to and including this position.
    Purge(LogPosition),
}

impl LogRecord {
    /// Returns the size of each of the record's frames, in bytes.
    fn frame_sizes(&self) -> impl Iterator<Item = u64> {
        let (entries, other) = match self {
            LogRecord::Entries(entries) => (&entries[..], None),
            LogRecord::Vote(vote) => (&[][..], Some(vote.len())),
            LogRecord::TruncateAfter(_) | LogRecord::Purge(_) => (&[][..], Some(0)),
        };
        let payloads = entries.iter().map(|entry| entry.payload.len()).chain(other);
        payloads.map(|bytes| frame_bytes(bytes) as u64)
    }
}

pub(super) fn first_removed(after: Option<LogIndex>) -> u64 {
    after.map_or(0, |index| index.0.saturating_add(1))
}

/// A node's log, open for appending. It has one owner and uses no threads or clocks.
#[derive(Debug)]
pub struct Log {
    uuid: [u8; 16],
    pub(super) spares: Arc<Spares>,
    pub(super) files: Arc<SegmentFiles>,
    segments: BTreeMap<u64, Segment>,
    /// The number of the segment that receives new frames.
    active: u64,
    /// The offset of `pending` in the active segment.
    append_at: u64,
    /// Frames that are encoded and not written.
    pending: Vec<u8>,
    /// Segments that were written to since their last sync.
    unsynced: Vec<u64>,
    /// The number of the last encoded frame.
    sequence: u64,
    synced: SyncedMark,
    synced_file: SyncedFile,
    shards: BTreeMap<ShardId, ShardMark>,
    failed: Option<String>,
}

impl Log {
    /// Creates an empty log in `dir`, replacing the remains of an interrupted creation.
    ///
    /// # Errors
    ///
    /// [`LogError::Exists`] if `dir` holds a log, even a damaged one; [`LogError::Options`] or
    /// [`LogError::Io`].
    pub fn create(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        uuid: [u8; 16],
        options: &LogOptions,
    ) -> Result<(), LogError> {
        options.check()?;
        let io_error = |error| LogError::io(dir, error);
        let missing: Vec<&Path> =
            dir.ancestors().take_while(|dir| !dir.is_empty() && disk.list(dir).is_err()).collect();
        disk.create_dir_all(dir).map_err(io_error)?;
        for parent in missing.iter().rev().filter_map(|dir| dir.parent()) {
            disk.sync_dir(parent).map_err(io_error)?;
        }
        if is_in_use(&**disk, dir).map_err(io_error)? {
            return Err(LogError::Exists { dir: dir.into() });
        }
        let mut head = Vec::new();
        let start = SegmentStart { uuid, segment_bytes: options.segment_bytes, shards: Vec::new() };
        push_start(&mut head, &start, 1, 1, 0).map_err(io_error)?;
        prepare(&**disk, dir, 1, options.segment_bytes, &head).map_err(io_error)?;
        // The side file is renamed into place last, so its presence implies a complete log.
        let temporary = dir.join("synced.tmp");
        SyncedFile::create(&**disk, &temporary, uuid, SyncedMark { sequence: 1, segment: 1 })
            .and_then(|_| disk.rename(&temporary, &dir.join(FILE_NAME)))
            .and_then(|()| disk.sync_dir(dir))
            .map_err(io_error)
    }

    /// Opens the log in `dir` and returns it with each shard's index. Zeroes a torn tail and makes
    /// all returned entries durable. Needs no free space and never changes acknowledged data.
    ///
    /// # Errors
    ///
    /// [`LogError::Lost`], [`LogError::Foreign`] and [`LogError::Damaged`] leave the files
    /// unchanged. [`LogError::Io`] if a read or the repair fails.
    pub fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        uuid: [u8; 16],
        options: &LogOptions,
    ) -> Result<(Log, BTreeMap<ShardId, ShardIndex>), LogError> {
        options.check()?;
        let mut scanned = scan(&**disk, dir, uuid, options, OnDamage::Refuse)?;
        repair(&**disk, dir, &mut scanned).map_err(|error| LogError::io(dir, error))?;
        let active = *scanned.segments.keys().next_back().expect("a scan finds a segment");
        let files = scanned.files();
        let shards =
            scanned.shards.iter().map(|(shard, index)| (*shard, index.mark(*shard))).collect_tree();
        let spares =
            Spares::new(disk.clone(), dir.into(), options.segment_bytes, active, scanned.spares);
        let log = Log {
            uuid,
            spares: Arc::new(spares),
            files: Arc::new(files),
            segments: scanned.segments,
            active,
            append_at: scanned.append_at,
            pending: Vec::new(),
            unsynced: Vec::new(),
            sequence: scanned.sequence,
            synced: SyncedMark { sequence: scanned.sequence, segment: active },
            synced_file: scanned.synced_file,
            shards,
            failed: None,
        };
        Ok((log, scanned.shards))
    }

    /// Encodes a record. It is not durable before [`Log::sync`].
    ///
    /// # Errors
    ///
    /// Fails if the log has failed, or if it cannot roll over to the next segment.
    pub fn record(&mut self, shard: ShardId, record: &LogRecord) -> io::Result<()> {
        self.place(shard, record).map(|_| ())
    }

    /// Like [`Log::record`], but returns each entry's location.
    pub(super) fn place(
        &mut self,
        shard: ShardId,
        record: &LogRecord,
    ) -> io::Result<Vec<FrameLocation>> {
        self.or_poison(|log| {
            let header =
                |kind, position| LogFrameHeader { kind, shard, position, ..Default::default() };
            let mut locations = Vec::new();
            match record {
                LogRecord::Entries(entries) => {
                    for LogEntry { position, payload } in entries {
                        locations.push(log.push(header(FrameKind::Entry, *position), payload)?);
                        log.mark(shard).append(position.index.0);
                        let active = log.segments.get_mut(&log.active).expect("it is in use");
                        active.note_entry(shard, position.index.0);
                    }
                }
                LogRecord::Vote(vote) => {
                    log.push(header(FrameKind::Vote, LogPosition::default()), vote)?;
                    log.mark(shard).vote = Some(vote.clone());
                }
                LogRecord::TruncateAfter(after) => {
                    let first_removed = first_removed(*after);
                    let position =
                        LogPosition { index: LogIndex(first_removed), ..LogPosition::default() };
                    log.push(header(FrameKind::Truncate, position), &[])?;
                    log.mark(shard).truncate(first_removed);
                    for segment in log.segments.values_mut() {
                        segment.truncate(shard, first_removed);
                    }
                }
                LogRecord::Purge(upto) => {
                    log.push(header(FrameKind::Purge, *upto), &[])?;
                    log.mark(shard).purge(*upto);
                }
            }
            Ok(locations)
        })
    }

    /// Prepares the new segments that `record` needs. Call this before encoding the record.
    ///
    /// # Errors
    ///
    /// Any disk error. The log stays usable, so the call can be retried after a full disk.
    pub(crate) fn prepare_for(&self, record: &LogRecord) -> io::Result<()> {
        self.spares.ensure(self.segments_needed(record)?)
    }

    /// Returns whether `record` fits in the active segment. Runs for every record and must be
    /// cheap.
    pub(super) fn fits(&self, record: &LogRecord) -> bool {
        record.frame_sizes().sum::<u64>() <= self.left()
    }

    /// Returns the free bytes of the active segment.
    fn left(&self) -> u64 {
        let room = self.segments.get(&self.active).map_or(0, |segment| segment.bytes);
        room.saturating_sub(self.append_at + self.pending.len() as u64)
    }

    /// Counts the new segments that `record` needs.
    fn segments_needed(&self, record: &LogRecord) -> io::Result<u64> {
        if self.fits(record) {
            return Ok(0);
        }
        let size = self.spares.segment_bytes;
        let start = codec::encode(&self.start_of(size)).map_err(io::Error::other)?;
        let start = frame_bytes(start.len()) as u64;
        let mut needed = 0;
        let mut left = self.left();
        for frame in record.frame_sizes() {
            if frame > left {
                needed += 1;
                left = size.saturating_sub(start);
            }
            left = left.saturating_sub(frame);
        }
        Ok(needed)
    }

    /// Builds the start record for a new segment of this size.
    fn start_of(&self, segment_bytes: u64) -> SegmentStart {
        let shards = self.shards.values().cloned().collect();
        SegmentStart { uuid: self.uuid, segment_bytes, shards }
    }

    /// Writes the encoded frames without syncing.
    ///
    /// # Errors
    ///
    /// Fails if the log has failed. A write error fails the log permanently.
    pub fn write(&mut self) -> io::Result<()> {
        self.or_poison(Log::flush)
    }

    /// Writes and syncs the encoded frames and updates the sync mark. They may then be
    /// acknowledged. Costs one fdatasync per segment written, and none if nothing is new.
    ///
    /// # Errors
    ///
    /// Fails if the log has failed. A write or sync error fails the log permanently.
    pub fn sync(&mut self) -> io::Result<()> {
        self.or_poison(|log| {
            log.flush()?;
            if log.unsynced.is_empty() {
                return Ok(());
            }
            for number in std::mem::take(&mut log.unsynced) {
                let segment = log.segments.get(&number).expect("an unsynced segment is in use");
                segment.file.sync_data()?;
            }
            let mark = SyncedMark { sequence: log.sequence, segment: log.active };
            log.synced_file.write(mark)?;
            log.synced = mark;
            Ok(())
        })
    }

    /// Makes the sync mark durable, so that damage while the node is down cannot pass for a torn
    /// tail.
    ///
    /// # Errors
    ///
    /// Fails if the log has failed. A sync error fails the log permanently.
    pub fn sync_mark(&mut self) -> io::Result<()> {
        self.or_poison(|log| log.synced_file.sync())
    }

    /// Takes dead segments out of use, oldest first, and returns their paths for [`Log::remove`]. A
    /// segment is dead once every shard has durably purged its entries in it. The next segment's
    /// start preserves the votes and purge marks.
    pub fn take_dead_segments(&mut self) -> Vec<PathBuf> {
        let mut dead = Vec::new();
        // Both the purge and the next segment's start must be durable.
        if self.synced.sequence != self.sequence || self.failed.is_some() {
            return dead;
        }
        while let Some((number, segment)) = self.segments.first_key_value() {
            let number = *number;
            let needed = segment.last_index.iter().any(|(shard, last_index)| {
                let purged = self.shards.get(shard).and_then(|mark| mark.purged);
                purged.is_none_or(|purged| purged.index.0 < *last_index)
            });
            if needed || number == self.active {
                break;
            }
            self.segments.remove(&number);
            self.files.lock().remove(&number);
            dead.push(segment_path(&self.spares.dir, number));
        }
        dead
    }

    /// Removes dead segments. May run on any thread.
    ///
    /// # Errors
    ///
    /// Any disk error. The remaining segments are removed after the next open.
    pub fn remove(disk: &dyn Disk, dir: &Path, dead: &[PathBuf]) -> io::Result<()> {
        for path in dead {
            disk.remove(path)?;
        }
        if dead.is_empty() { Ok(()) } else { disk.sync_dir(dir) }
    }

    /// Prepares the segment that is needed next, unless it is ready. Never fails the log.
    pub fn prepare_next(&self) {
        self.spares.prepare_next();
    }

    /// Reads entries as [`super::ShardLog::read`] does.
    ///
    /// # Errors
    ///
    /// Any disk error, or `InvalidData` for a damaged frame.
    pub fn read(
        &self,
        shard: ShardId,
        index: &ShardIndex,
        range: std::ops::Range<u64>,
        payload_bytes_max: usize,
    ) -> io::Result<Vec<LogEntry>> {
        index.plan(shard, range, payload_bytes_max, &self.files)?.execute()
    }

    /// Returns the number of frames since the log was created.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns why the log has failed, or `None`.
    pub fn failed(&self) -> Option<&str> {
        self.failed.as_deref()
    }

    pub(super) fn open_files(&self) -> OpenLogFiles {
        OpenLogFiles {
            disk: Arc::clone(&self.spares.disk),
            dir: self.spares.dir.clone(),
            segments: Arc::clone(&self.files),
            side_file: Arc::clone(&self.synced_file.file),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.segments.values().map(|segment| segment.bytes).sum()
    }

    fn mark(&mut self, shard: ShardId) -> &mut ShardMark {
        self.shards.entry(shard).or_insert_with(|| ShardMark::new(shard))
    }

    /// Runs a step that poisons the log when it fails.
    fn or_poison<T>(&mut self, step: impl FnOnce(&mut Log) -> io::Result<T>) -> io::Result<T> {
        if let Some(why) = &self.failed {
            return Err(log_failed(why));
        }
        step(self).inspect_err(|error| self.failed = Some(error.to_string()))
    }

    /// Encodes one frame, in the next segment when it does not fit into this one.
    fn push(&mut self, header: LogFrameHeader, payload: &[u8]) -> io::Result<FrameLocation> {
        let bytes = frame_bytes(payload.len()) as u64;
        if bytes > self.left() {
            self.roll(bytes)?;
        }
        let location = FrameLocation {
            segment: self.active,
            offset: self.append_at + self.pending.len() as u64,
            payload_bytes: u32::try_from(payload.len()).map_err(io::Error::other)?,
        };
        self.sequence += 1;
        let header = LogFrameHeader {
            tag: uuid_tag(&self.uuid),
            sequence: self.sequence,
            synced_upto: self.synced.sequence,
            segment: self.active,
            ..header
        };
        push_frame(&mut self.pending, header, payload);
        Ok(location)
    }

    /// Finishes the active segment and begins the next, which must hold a frame of `bytes`.
    fn roll(&mut self, bytes: u64) -> io::Result<()> {
        self.flush()?;
        let number = self.active + 1;
        let file = self.spares.take(number)?;
        let size = file.length()?;
        let start = self.start_of(size);
        let begin = self.sequence + 1;
        push_start(&mut self.pending, &start, number, begin, self.synced.sequence)?;
        if self.pending.len() as u64 + bytes > size {
            let message = format!("a frame of {bytes} bytes does not fit into a segment of {size}");
            return Err(invalid(message));
        }
        self.sequence = begin;
        self.files.lock().insert(number, file.clone());
        self.segments.insert(number, Segment { file, bytes: size, last_index: BTreeMap::new() });
        self.active = number;
        self.append_at = 0;
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        if self.unsynced.last() != Some(&self.active) {
            self.unsynced.push(self.active);
        }
        let segment = self.segments.get(&self.active).expect("the active segment is in use");
        segment.file.write_at(self.append_at, &self.pending)?;
        self.append_at += self.pending.len() as u64;
        self.pending.clear();
        Ok(())
    }
}

fn push_start(
    buffer: &mut Vec<u8>,
    start: &SegmentStart,
    number: u64,
    sequence: u64,
    synced_upto: u64,
) -> io::Result<()> {
    let payload = codec::encode(start).map_err(io::Error::other)?;
    let header = LogFrameHeader {
        tag: uuid_tag(&start.uuid),
        sequence,
        synced_upto,
        segment: number,
        kind: FrameKind::Start,
        ..LogFrameHeader::default()
    };
    push_frame(buffer, header, &payload);
    Ok(())
}

/// Returns whether `dir` holds more than an interrupted creation can leave, which is a first
/// segment with only its start frame.
fn is_in_use(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    for name in disk.list(dir)? {
        match segment_number(&name) {
            None if name == FILE_NAME => return Ok(true),
            None => {}
            Some(1) => {
                let bytes = read_whole(&*disk.open(&segment_path(dir, 1))?)?;
                let used = match LogFrameHeader::read_frame(&bytes) {
                    Ok((header, _)) => usize::try_from(header.frame_bytes()).unwrap_or(usize::MAX),
                    Err(_) => 0,
                };
                if bytes.iter().skip(used).any(|byte| *byte != 0) {
                    return Ok(true);
                }
            }
            Some(_) => return Ok(true),
        }
    }
    Ok(false)
}

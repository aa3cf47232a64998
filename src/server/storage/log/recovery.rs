//! Scans a log and classifies it as intact, torn, damaged or lost.
//!
//! [`scan`] never writes, so a refused log stays unchanged. The parent module explains why the
//! classification is sound.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_client::collect::CollectTree;
use holdfast_ledger::ShardId;
use holdfast_ledger::format::codec;

use super::frame::{FrameKind, LogFrameHeader, uuid_tag};
use super::index::ShardIndex;
use super::segment::{
    FrameLocation, SegmentFiles, SegmentStart, ShardMark, segment_number, segment_path,
};
use super::synced::{FILE_NAME, SyncedFile, SyncedMark};
use super::{LogEntry, LogError, LogOptions};
use crate::storage::disk::{Disk, DiskFile, ZERO_CHUNK_BYTES, read_if_exists};

/// A segment in use.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) bytes: u64,
    /// The highest entry index of each shard in this segment.
    pub(super) last_index: BTreeMap<ShardId, u64>,
}

impl Segment {
    pub(super) fn note_entry(&mut self, shard: ShardId, index: u64) {
        self.last_index.entry(shard).and_modify(|last| *last = index.max(*last)).or_insert(index);
    }

    /// Forgets a shard's truncated entries, so that they do not keep the segment alive.
    pub(super) fn truncate(&mut self, shard: ShardId, first_removed: u64) {
        let Some(last) = first_removed.checked_sub(1) else {
            self.last_index.remove(&shard);
            return;
        };
        if let Some(last_index) = self.last_index.get_mut(&shard) {
            *last_index = last.min(*last_index);
        }
    }
}

#[derive(Debug)]
pub(super) struct ScannedLog {
    pub(super) segments: BTreeMap<u64, Segment>,
    /// The offset after the last intact frame, in the last of `segments`.
    pub(super) append_at: u64,
    /// The number of the last intact frame.
    pub(super) sequence: u64,
    pub(super) shards: BTreeMap<ShardId, ShardIndex>,
    pub(super) synced_file: SyncedFile,
    pub(super) mark: SyncedMark,
    /// The segment and offset of the first intact frame that is not known to be synced.
    pub(super) unsynced_from: Option<(u64, u64)>,
    /// Trailing segments of the right size. The repair zeroes any torn writes in them.
    pub(super) spares: BTreeMap<u64, Arc<dyn DiskFile>>,
    /// Obsolete files to remove.
    pub(super) leftovers: Vec<PathBuf>,
    /// Trailing segments that cannot be spares, in the required order of removal.
    pub(super) unusable: Vec<PathBuf>,
}

impl ScannedLog {
    pub(super) fn files(&self) -> SegmentFiles {
        let files = self.segments.iter().map(|(number, segment)| (*number, segment.file.clone()));
        SegmentFiles::new(files.collect_tree())
    }
}

struct LogScanner<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    uuid: [u8; 16],
    options: &'a LogOptions,
    /// The highest frame number that any mark records as synced.
    known_synced: u64,
    log: ScannedLog,
}

/// The end of the intact frames, and the reason that the scan stopped.
struct ScanEnd {
    segment: u64,
    offset: u64,
    why: &'static str,
}

/// The response of a scan to synced frames that are damaged or missing.
#[derive(PartialEq)]
pub(super) enum OnDamage {
    Refuse,
    /// Returns the intact prefix. Only for disaster recovery: acknowledged writes may be missing.
    KeepPrefix,
}

/// Reads the log in `dir` without changing anything.
pub(super) fn scan(
    disk: &dyn Disk,
    dir: &Path,
    uuid: [u8; 16],
    options: &LogOptions,
    on_damage: OnDamage,
) -> Result<ScannedLog, LogError> {
    let names = disk.list(dir).map_err(|error| LogError::opening(dir, error))?;
    let numbers: Vec<u64> = names.iter().filter_map(|name| segment_number(name)).collect();
    let Some((leftovers, run)) = newest_run(&numbers) else {
        return Err(LogError::Lost { what: format!("{} has no segment", dir.display()) });
    };
    let (synced_file, mark) = match SyncedFile::open(disk, &dir.join(FILE_NAME), uuid) {
        Err(error @ (LogError::Damaged { .. } | LogError::Lost { .. })) => {
            let foreign = segment_uuid(disk, dir, run[0]).filter(|found| *found != uuid);
            return Err(foreign.map_or(error, |found| LogError::Foreign { expected: uuid, found }));
        }
        outcome => outcome?,
    };
    let dead = leftovers.iter().map(|number| segment_path(dir, *number));
    let temporary = names.iter().filter(|name| name.ends_with(".tmp")).map(|name| dir.join(name));
    let log = ScannedLog {
        segments: BTreeMap::new(),
        append_at: 0,
        sequence: 0,
        shards: BTreeMap::new(),
        synced_file,
        mark,
        unsynced_from: None,
        spares: BTreeMap::new(),
        leftovers: dead.chain(temporary).collect(),
        unusable: Vec::new(),
    };
    let known_synced = mark.sequence;
    let mut scan = LogScanner { disk, dir, uuid, options, known_synced, log };
    let stop = scan.follow(run)?;
    if on_damage == OnDamage::Refuse {
        scan.check_complete(&stop)?;
    }
    Ok(ScannedLog { append_at: stop.offset, ..scan.log })
}

/// Splits sorted segment numbers at the last gap. Segments before the gap remain when a power cut
/// undoes their removal. The scan later checks that no live entry is missing.
fn newest_run(numbers: &[u64]) -> Option<(&[u64], &[u64])> {
    if numbers.is_empty() {
        return None;
    }
    let gap = numbers.windows(2).rposition(|pair| pair[1] != pair[0] + 1);
    Some(numbers.split_at(gap.map_or(0, |at| at + 1)))
}

/// Returns the log uuid in a segment's start frame, if that frame is intact.
pub(super) fn segment_uuid(disk: &dyn Disk, dir: &Path, number: u64) -> Option<[u8; 16]> {
    let bytes =
        read_if_exists(disk, &segment_path(dir, number), ZERO_CHUNK_BYTES as u64).ok()??;
    let (header, payload) = LogFrameHeader::read_frame(&bytes).ok()?;
    let start: SegmentStart = codec::decode(payload).ok()?;
    (header.kind == FrameKind::Start).then_some(start.uuid)
}

pub(super) fn read_whole(file: &dyn DiskFile) -> io::Result<Vec<u8>> {
    let length = usize::try_from(file.length()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; length];
    file.read_exact_at(0, &mut bytes)?;
    Ok(bytes)
}

impl LogScanner<'_> {
    /// Replays all intact frames and returns their end. Sorts the segments after that end into
    /// spare and unusable ones.
    fn follow(&mut self, run: &[u64]) -> Result<ScanEnd, LogError> {
        let mut stop: Option<ScanEnd> = None;
        for (place, number) in run.iter().copied().enumerate() {
            let path = segment_path(self.dir, number);
            let io_error = |error| LogError::io(&path, error);
            let file = self.disk.open(&path).map_err(io_error)?;
            let bytes = read_whole(&*file).map_err(io_error)?;
            let begun = self.segment_begins(number, &bytes, place == 0)?;
            // A segment that continues the sequence proves that the one before it was finished.
            if begun && self.log.spares.is_empty() && self.log.unusable.is_empty() {
                let segment =
                    Segment { file, bytes: bytes.len() as u64, last_index: BTreeMap::new() };
                self.log.segments.insert(number, segment);
                stop = Some(self.read_segment(number, &bytes)?);
                continue;
            }
            self.scan_for_sync_marks(&bytes, 0);
            // A spare after a removed segment would look like the start of a new run.
            if bytes.len() as u64 == self.options.segment_bytes && self.log.unusable.is_empty() {
                self.log.spares.insert(number, file);
            } else {
                self.log.unusable.insert(0, path);
            }
        }
        Ok(stop.expect("the first segment of the run has begun, or was refused"))
    }

    /// Returns whether segment `number` starts with the next frame of the sequence.
    fn segment_begins(&self, number: u64, bytes: &[u8], first: bool) -> Result<bool, LogError> {
        let path = segment_path(self.dir, number);
        let (header, payload) = match LogFrameHeader::read_frame(bytes) {
            Ok(frame) => frame,
            Err(what) if first => return Err(LogError::damaged(&path, 0, what)),
            Err(_) => return Ok(false),
        };
        let start: Result<SegmentStart, _> = codec::decode(payload);
        let (FrameKind::Start, Ok(start)) = (header.kind, start) else {
            return Err(LogError::damaged(&path, 0, "the first frame is not a segment's start"));
        };
        if start.uuid != self.uuid {
            return Err(LogError::Foreign { expected: self.uuid, found: start.uuid });
        }
        let due = first || self.is_next(header.sequence);
        if due && (header.segment != number || start.segment_bytes != bytes.len() as u64) {
            let what = "the segment's number or size differs from its first frame";
            return Err(LogError::damaged(&path, bytes.len() as u64, what));
        }
        Ok(due)
    }

    /// Returns whether `sequence` is the next frame number and can have a successor.
    fn is_next(&self, sequence: u64) -> bool {
        sequence < u64::MAX && self.log.sequence.checked_add(1) == Some(sequence)
    }

    /// Replays the intact frames of a segment and returns their end.
    fn read_segment(&mut self, number: u64, bytes: &[u8]) -> Result<ScanEnd, LogError> {
        let tag = uuid_tag(&self.uuid);
        let mut at = 0_usize;
        let why = loop {
            let (header, payload) = match LogFrameHeader::read_frame(&bytes[at..]) {
                Ok(frame) => frame,
                Err(why) => break why,
            };
            let due = (at == 0 && self.log.segments.len() == 1) || self.is_next(header.sequence);
            if header.tag != tag || header.segment != number || !due {
                break "a frame of another log, segment or place in the sequence";
            }
            if (header.kind == FrameKind::Start) != (at == 0) {
                break "a segment's start in the middle of a segment";
            }
            let offset = at as u64;
            self.replay(&header, payload, number, offset)
                .map_err(|what| LogError::damaged(&segment_path(self.dir, number), offset, what))?;
            self.log.sequence = header.sequence;
            self.learn_synced(&header);
            if header.sequence > self.log.mark.sequence && self.log.unsynced_from.is_none() {
                self.log.unsynced_from = Some((number, offset));
            }
            at += usize::try_from(header.frame_bytes()).expect("the frame lies in memory");
        };
        self.scan_for_sync_marks(bytes, at);
        Ok(ScanEnd { segment: number, offset: at as u64, why })
    }

    fn replay(
        &mut self,
        header: &LogFrameHeader,
        payload: &[u8],
        number: u64,
        offset: u64,
    ) -> Result<(), &'static str> {
        let tail_bytes_max = self.options.tail_bytes_max;
        if header.kind == FrameKind::Start {
            let start: SegmentStart =
                codec::decode(payload).map_err(|_| "an unreadable start frame")?;
            if header.sequence == u64::MAX || !start.shards.iter().all(ShardMark::is_consistent) {
                return Err("an inconsistent start frame");
            }
            if self.log.segments.len() == 1 {
                let index = |mark: &ShardMark| (mark.shard, ShardIndex::new(mark, tail_bytes_max));
                self.log.shards = start.shards.iter().map(index).collect_tree();
            }
            return Ok(());
        }
        let empty = || ShardIndex::new(&ShardMark::new(header.shard), tail_bytes_max);
        let index = self.log.shards.entry(header.shard).or_insert_with(empty);
        match header.kind {
            FrameKind::Start => {}
            FrameKind::Entry => {
                let at = header.position.index.0;
                if !index.may_append(at) {
                    return Err("an entry that does not follow the one before it");
                }
                let payload = Bytes::copy_from_slice(payload);
                let location =
                    FrameLocation { segment: number, offset, payload_bytes: header.payload_bytes };
                index.push(LogEntry { position: header.position, payload }, 0, Some(location));
                let segment = self.log.segments.get_mut(&number).expect("it was just begun");
                segment.note_entry(header.shard, at);
            }
            FrameKind::Vote => index.save_vote(Bytes::copy_from_slice(payload)),
            FrameKind::Truncate => {
                let first_removed = header.position.index.0;
                index.truncate(first_removed);
                for segment in self.log.segments.values_mut() {
                    segment.truncate(header.shard, first_removed);
                }
            }
            FrameKind::Purge if header.position.index.0 == u64::MAX => {
                return Err("a purge up to the maximum index");
            }
            FrameKind::Purge => index.purge(header.position),
        }
        Ok(())
    }

    fn learn_synced(&mut self, header: &LogFrameHeader) {
        self.known_synced = self.known_synced.max(header.synced_upto);
    }

    /// Collects the sync marks of all valid frame headers from offset `from` onwards.
    fn scan_for_sync_marks(&mut self, bytes: &[u8], from: usize) {
        let tag = uuid_tag(&self.uuid);
        let rest = bytes.get(from..).unwrap_or_default();
        for header in LogFrameHeader::find_all(rest).filter(|header| header.tag == tag) {
            self.learn_synced(&header);
        }
    }

    /// Fails if a synced frame or a live entry is missing. A torn tail passes.
    fn check_complete(&self, stop: &ScanEnd) -> Result<(), LogError> {
        let path = segment_path(self.dir, stop.segment);
        if self.log.sequence < self.known_synced {
            let missing = self.known_synced - self.log.sequence;
            let what = format!("{}; {missing} frames from here on were synced", stop.why);
            return Err(LogError::Damaged { file: path, offset: stop.offset, what });
        }
        let absent = self.log.shards.iter().find(|(_, index)| index.absent() > 0);
        if let Some((shard, index)) = absent {
            let oldest = *self.log.segments.keys().next().expect("one has begun");
            let missing = index.absent();
            let what = format!("{missing} entries of shard {shard} are missing with this segment");
            let file = segment_path(self.dir, oldest.saturating_sub(1));
            return Err(LogError::Damaged { file, offset: 0, what });
        }
        Ok(())
    }
}

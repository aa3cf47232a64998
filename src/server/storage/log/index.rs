//! The in-memory index of one shard's log: vote, purge mark, entry locations, and a cache of the
//! newest payloads (the *tail*).
//!
//! A payload stays in memory until its frame is synced, even if the tail then exceeds its limit.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::{LeaderId, LogIndex, ShardId};

use super::frame::{FrameKind, LogFrameHeader, frame_bytes};
use super::segment::{FrameLocation, SegmentFiles, ShardMark};
use super::{LogEntry, LogPosition, ShardLogState};
use crate::storage::disk::DiskFile;

/// The in-memory index of one shard's log.
///
/// Invariant: the live indexes are `live_from .. first + slots.len()`. After recovery, `live_from
/// == first`. During recovery, entries below `first` may be in removed segments.
#[derive(Debug)]
pub struct ShardIndex {
    vote: Option<Bytes>,
    purged: Option<LogPosition>,
    live_from: u64,
    /// The index of `slots[0]`.
    first: u64,
    slots: VecDeque<IndexEntry>,
    /// Below this index no payload is in memory.
    tail_from: u64,
    tail_bytes: usize,
    tail_bytes_max: usize,
}

#[derive(Debug)]
struct IndexEntry {
    leader: LeaderId,
    /// Identifies the append. An index may be truncated and appended again before the first
    /// append's sync completes.
    ticket: u64,
    /// `None` until its frame is synced.
    location: Option<FrameLocation>,
    payload: Option<Bytes>,
}

#[derive(Debug)]
enum PayloadSource {
    Memory(Bytes),
    File(Arc<dyn DiskFile>, FrameLocation),
}

/// A read that is planned under the index's lock and executed without it.
#[derive(Debug)]
pub(super) struct ReadPlan {
    shard: ShardId,
    wanted: Vec<(LogPosition, PayloadSource)>,
}

pub(super) fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, what)
}

impl ShardIndex {
    pub(super) fn new(mark: &ShardMark, tail_bytes_max: usize) -> ShardIndex {
        ShardIndex {
            vote: mark.vote.clone(),
            purged: mark.purged,
            live_from: mark.first,
            first: mark.next,
            slots: VecDeque::new(),
            tail_from: mark.next,
            tail_bytes: 0,
            tail_bytes_max,
        }
    }

    pub(super) fn mark(&self, shard: ShardId) -> ShardMark {
        ShardMark {
            shard,
            vote: self.vote.clone(),
            purged: self.purged,
            first: self.live_from,
            next: self.next(),
        }
    }

    /// Returns vote, purge mark and last position.
    pub fn state(&self) -> ShardLogState {
        let leader = self.slots.back().map(|slot| slot.leader);
        let last = leader.map(|leader| LogPosition { leader, index: LogIndex(self.next() - 1) });
        ShardLogState { vote: self.vote.clone(), purged: self.purged, last: last.or(self.purged) }
    }

    /// Returns the number of live entries in missing segments. Nonzero only during recovery.
    pub(super) fn absent(&self) -> u64 {
        self.first - self.live_from
    }

    /// Returns the segment of the oldest entry that is not purged, once that entry is synced.
    pub(super) fn oldest_segment(&self) -> Option<u64> {
        Some(self.slots.front()?.location?.segment)
    }

    fn next(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// Returns whether an entry with this index may come next.
    pub(super) fn may_append(&self, index: u64) -> bool {
        let is_fresh = self.live_from == self.next() && self.purged.is_none();
        index < u64::MAX && (is_fresh || index == self.next())
    }

    /// Checks that these entries continue the log without a gap.
    pub(super) fn check_append(&self, entries: &[LogEntry]) -> io::Result<()> {
        let Some(first) = entries.first() else { return Ok(()) };
        let begin = first.position.index.0;
        if !self.may_append(begin) {
            let next = self.next();
            return Err(invalid(format!("entry {begin} cannot follow: {next} comes next")));
        }
        for (entry, index) in entries.iter().zip(begin..) {
            if entry.position.index.0 != index || index == u64::MAX {
                return Err(invalid(format!("the entries to append have a gap at {index}")));
            }
        }
        Ok(())
    }

    /// Adds an entry that [`ShardIndex::may_append`] allows.
    pub(super) fn push(&mut self, entry: LogEntry, ticket: u64, location: Option<FrameLocation>) {
        if self.live_from == self.next() {
            self.live_from = entry.position.index.0;
            self.first = self.live_from;
            self.tail_from = self.live_from;
        }
        self.tail_bytes += entry.payload.len();
        let leader = entry.position.leader;
        let payload = Some(entry.payload);
        self.slots.push_back(IndexEntry { leader, ticket, location, payload });
        self.evict();
    }

    /// Records an entry's location once its frame is synced.
    pub(super) fn mark_synced(&mut self, index: u64, ticket: u64, location: FrameLocation) {
        let Some(at) = index.checked_sub(self.first).and_then(|at| usize::try_from(at).ok()) else {
            return;
        };
        if let Some(slot) = self.slots.get_mut(at)
            && slot.ticket == ticket
        {
            slot.location = Some(location);
        }
    }

    /// Evicts the oldest synced payloads until the tail is within its limit.
    pub(super) fn evict(&mut self) {
        while self.tail_bytes > self.tail_bytes_max && self.tail_from < self.next() {
            let at =
                usize::try_from(self.tail_from - self.first).expect("the offset fits in memory");
            let slot = &mut self.slots[at];
            if slot.location.is_none() {
                return;
            }
            let payload = slot.payload.take();
            self.tail_bytes -= payload.map_or(0, |payload| payload.len());
            self.tail_from += 1;
        }
    }

    pub(super) fn save_vote(&mut self, vote: Bytes) {
        self.vote = Some(vote);
    }

    /// Refuses a truncation that reaches into the purged range.
    pub(super) fn check_truncate(&self, first_removed: u64) -> io::Result<()> {
        match self.purged {
            Some(purged) if first_removed <= purged.index.0 && first_removed > 0 => {
                Err(invalid(format!("cannot truncate from {first_removed}: purged to {purged:?}")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Drops the entries from `first_removed` onwards.
    pub(super) fn truncate(&mut self, first_removed: u64) {
        if first_removed >= self.next() {
            return;
        }
        let kept = first_removed.max(self.live_from);
        let keep =
            usize::try_from(kept.saturating_sub(self.first)).expect("below the slots' count");
        for slot in self.slots.drain(keep..) {
            self.tail_bytes -= slot.payload.map_or(0, |payload| payload.len());
        }
        self.first = self.first.min(kept);
        self.tail_from = self.tail_from.min(self.next());
    }

    /// Drops the entries up to and including `upto`. If `upto` is past the last entry, the log
    /// becomes empty and continues after it.
    pub(super) fn purge(&mut self, upto: LogPosition) {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        self.purged = Some(upto);
        let begin = upto.index.0.saturating_add(1);
        while self.first < begin && !self.slots.is_empty() {
            let slot = self.slots.pop_front();
            self.tail_bytes -= slot.and_then(|slot| slot.payload).map_or(0, |bytes| bytes.len());
            self.first += 1;
        }
        self.live_from = self.live_from.max(begin);
        self.first = self.first.max(begin);
        self.tail_from = self.tail_from.max(self.first);
        if self.slots.capacity() > 1024 && self.slots.len() < self.slots.capacity() / 4 {
            self.slots.shrink_to(self.slots.len() * 2);
        }
    }

    /// Plans a read of the consecutive entries in `range`, up to `payload_bytes_max` bytes of
    /// payload. The first entry is included regardless of its size.
    pub(super) fn plan(
        &self,
        shard: ShardId,
        range: Range<u64>,
        payload_bytes_max: usize,
        files: &SegmentFiles,
    ) -> io::Result<ReadPlan> {
        let mut wanted = Vec::new();
        let mut bytes = 0_usize;
        for index in range.start.max(self.first)..range.end.min(self.next()) {
            let at = usize::try_from(index - self.first).expect("the offset fits in memory");
            let slot = &self.slots[at];
            let (length, source) = match (&slot.payload, slot.location) {
                (Some(payload), _) => (payload.len(), PayloadSource::Memory(payload.clone())),
                (None, Some(location)) => {
                    let Some(file) = files.lock().get(&location.segment).cloned() else {
                        return Err(io::Error::other(format!("entry {index} lost its segment")));
                    };
                    (location.payload_bytes as usize, PayloadSource::File(file, location))
                }
                (None, None) => unreachable!("a payload is evicted only once its frame is synced"),
            };
            if !wanted.is_empty() && bytes + length > payload_bytes_max {
                break;
            }
            bytes += length;
            let position = LogPosition { leader: slot.leader, index: LogIndex(index) };
            wanted.push((position, source));
        }
        Ok(ReadPlan { shard, wanted })
    }
}

impl ReadPlan {
    /// Reads the entries, verifying each frame that comes from a file.
    pub(super) fn execute(self) -> io::Result<Vec<LogEntry>> {
        let mut entries = Vec::with_capacity(self.wanted.len());
        for (position, source) in self.wanted {
            let payload = match source {
                PayloadSource::Memory(payload) => payload,
                PayloadSource::File(file, at) => read_entry(&*file, self.shard, position, at)?,
            };
            entries.push(LogEntry { position, payload });
        }
        Ok(entries)
    }
}

fn read_entry(
    file: &dyn DiskFile,
    shard: ShardId,
    position: LogPosition,
    location: FrameLocation,
) -> io::Result<Bytes> {
    let mut frame = vec![0; frame_bytes(location.payload_bytes as usize)];
    file.read_exact_at(location.offset, &mut frame)?;
    let bad = |what: &str| {
        let message = format!("segment {} at byte {}: {what}", location.segment, location.offset);
        io::Error::new(io::ErrorKind::InvalidData, message)
    };
    let (header, payload) = LogFrameHeader::read_frame(&frame).map_err(bad)?;
    let same =
        header.kind == FrameKind::Entry && header.shard == shard && header.position == position;
    if !same {
        return Err(bad("the frame does not match the log's index"));
    }
    Ok(Bytes::copy_from_slice(payload))
}

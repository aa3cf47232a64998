//! One stream of frames. A frame is read only when the reader has taken the previous one.
//!
//! A node keeps about a minute of its log, and a base may take longer. The stream therefore retains
//! the log after the last entry that it has sent. A full disk, a reader that pauses and a reader
//! that loses ground each end the stream, so no reader retains the log without bound.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ledger::{LogIndex, PageKey};
use tokio::sync::OwnedSemaphorePermit;

use super::marks::MarkMaker;
use super::volumes::BaseVolumes;
use super::{BackupError, BackupFrame, BackupHead, BackupMark, BackupSource, ShardEnd};
use crate::raft::LogPin;
use crate::runtime::{self, Instant};
use crate::storage::PinnedCheckpoint;

/// The longest time for which a reader may take nothing, or lag without gaining ground.
pub(crate) const READER_PAUSE_MAX: Duration = Duration::from_secs(60);
const MARK_INTERVAL: Duration = Duration::from_secs(1);
/// The usual size of a frame, in bytes. An HTTP thread encodes it in a fraction of a millisecond.
const FRAME_BYTES: usize = 256 << 10;
/// The most entries in a frame. An idle shard's entries are smaller than their positions.
const FRAME_ENTRIES_MAX: u64 = 4_096;
/// The attempts to end a base with a mark that every shard's leader has confirmed.
const BASE_MARK_ATTEMPTS: u32 = 5;

/// The next step of a stream.
enum StreamStage {
    Head(BackupHead),
    /// Pin the checkpoint of the next shard.
    Checkpoint,
    /// Send the pages of the last pinned checkpoint, after this key.
    Pages(PinnedCheckpoint, Option<PageKey>),
    /// Send the volumes that the pages have listed.
    Volumes,
    MakeMark,
    /// Send the entries up to this mark, and then the mark.
    Entries(BackupMark),
    Ended,
}

/// The frames for one reader.
pub(crate) struct BackupStream {
    source: Arc<BackupSource>,
    stage: StreamStage,
    marks: MarkMaker,
    volumes: BaseVolumes,
    /// The last index that the reader has of each shard, and the pin that retains the log after it.
    /// During a base, only the shards whose pages have begun have these.
    sent: Vec<LogIndex>,
    pins: Vec<LogPin>,
    follows: bool,
    /// The start of the last mark, and the time since the start of the one before it.
    last_round: Option<(Instant, Duration)>,
    /// Held until the base is complete.
    base_permit: Option<OwnedSemaphorePermit>,
    _permit: OwnedSemaphorePermit,
}

impl BackupStream {
    pub(super) fn new(
        source: Arc<BackupSource>,
        head: BackupHead,
        marks: MarkMaker,
        pins: Vec<LogPin>,
        (_permit, base_permit): (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
        follows: bool,
    ) -> BackupStream {
        let sent = head.after.clone().unwrap_or_default();
        let stage = StreamStage::Head(head);
        let last_round = None;
        let volumes = BaseVolumes::default();
        BackupStream {
            source,
            stage,
            marks,
            volumes,
            sent,
            pins,
            follows,
            last_round,
            base_permit,
            _permit,
        }
    }

    /// Returns the next frame, or `None` after the last. An error ends the stream.
    pub(crate) async fn next_frame(&mut self) -> Result<Option<BackupFrame>, BackupError> {
        loop {
            let (stage, frame) = match std::mem::replace(&mut self.stage, StreamStage::Ended) {
                StreamStage::Head(head) => (StreamStage::Checkpoint, Some(BackupFrame::Head(head))),
                StreamStage::Checkpoint => self.pin_checkpoint().await?,
                StreamStage::Pages(pinned, after) => self.read_pages(pinned, after).await?,
                StreamStage::Volumes => match self.volumes.next_frame(&self.source).await {
                    None => (StreamStage::MakeMark, None),
                    volume => (StreamStage::Volumes, volume),
                },
                StreamStage::MakeMark => (StreamStage::Entries(self.make_mark().await?), None),
                StreamStage::Entries(mark) => match self.read_entries(&mark).await? {
                    Some(entries) => (StreamStage::Entries(mark), Some(entries)),
                    None => self.send_mark(mark),
                },
                StreamStage::Ended => return Ok(None),
            };
            self.stage = stage;
            if frame.is_some() {
                return Ok(frame);
            }
        }
    }

    async fn pin_checkpoint(&mut self) -> Result<(StreamStage, Option<BackupFrame>), BackupError> {
        let Some(handle) = self.source.shards().get(self.sent.len()) else {
            return Ok((StreamStage::Volumes, None));
        };
        self.source.require_room(handle).await?;
        let group = handle.group();
        let shard = handle.shard();
        let pinned = group.checkpoints().pin_current();
        let position = pinned.as_ref().and_then(|pinned| pinned.header().state.position);
        // Entry 0 only names the first members, so an empty ledger is the state after it.
        let index = position.map_or(LogIndex(0), |at| at.index);
        self.pins.push(group.retain_log(index).ok_or(BackupError::TooOld(shard))?);
        self.sent.push(index);
        let Some((pinned, position)) = pinned.zip(position) else {
            return Ok((StreamStage::Checkpoint, None));
        };
        let end = ShardEnd { position, digest: pinned.header().state.digest };
        let frame = BackupFrame::Checkpoint { shard, end, pages: pinned.header().page_count };
        Ok((StreamStage::Pages(pinned, None), Some(frame)))
    }

    async fn read_pages(
        &mut self,
        pinned: PinnedCheckpoint,
        after: Option<PageKey>,
    ) -> Result<(StreamStage, Option<BackupFrame>), BackupError> {
        let handle = &self.source.shards()[self.sent.len() - 1];
        let pages = handle.group().throttled(pinned.read_chunk(after, FRAME_BYTES)).await;
        let pages = pages.map_err(io::Error::from)?;
        pages.iter().for_each(|(key, page)| self.volumes.see(handle.shard(), key, page));
        let Some((last, _)) = pages.last() else { return Ok((StreamStage::Checkpoint, None)) };
        let stage = StreamStage::Pages(pinned, Some(last.clone()));
        let pages = pages.into_iter().map(|(key, page)| (key.0.into(), page.into()));
        Ok((stage, Some(BackupFrame::Pages(pages.collect()))))
    }

    async fn make_mark(&mut self) -> Result<BackupMark, BackupError> {
        let mut round = Duration::MAX;
        if let Some((began, previous)) = self.last_round {
            runtime::sleep_until(began + MARK_INTERVAL).await;
            round = runtime::now() - began;
            if round > READER_PAUSE_MAX && round >= previous {
                return Err(BackupError::SlowReader);
            }
        }
        self.last_round = Some((runtime::now(), round));
        let missing = self.volumes.take_missing(&self.source);
        let mut attempts = if self.base_permit.is_some() { BASE_MARK_ATTEMPTS } else { 1 };
        loop {
            let mark = self.marks.make(&self.source, &self.sent).await?;
            attempts -= 1;
            if mark.unconfirmed.is_empty() || attempts == 0 {
                return Ok(BackupMark { missing, ..mark });
            }
        }
    }

    /// Returns the next entries up to `mark`, or `None` if the reader has all of them.
    async fn read_entries(
        &mut self,
        mark: &BackupMark,
    ) -> Result<Option<BackupFrame>, BackupError> {
        let is_missing = |at: &usize| self.sent[*at] < mark.shards[*at].position.index;
        let Some(at) = (0..self.sent.len()).find(is_missing) else { return Ok(None) };
        let handle = &self.source.shards()[at];
        let end = mark.shards[at].position;
        let shard = handle.shard();
        let log = handle.group().log();
        let next = self.sent[at].0 + 1;
        let range = next..(end.index.0 + 1).min(next + FRAME_ENTRIES_MAX);
        let entries = self.source.worker.run(move || log.read(range, FRAME_BYTES)).await??;
        let ends = entries.first().zip(entries.last());
        // While a replica installs a peer's checkpoint, its log may still have entries that were
        // never committed. A log that has the mark's last entry has all the right ones before it.
        let ends = ends.filter(|(first, last)| {
            first.position.index.0 == next
                && (last.position.index < end.index || last.position == end)
        });
        self.sent[at] = ends.ok_or(BackupError::TooOld(shard))?.1.position.index;
        if let Some(pin) = self.pins.get(at) {
            pin.advance(self.sent[at]);
        }
        let entries = entries.into_iter().map(|entry| (entry.position, entry.payload)).collect();
        Ok(Some(BackupFrame::Entries { shard, entries }))
    }

    fn send_mark(&mut self, mark: BackupMark) -> (StreamStage, Option<BackupFrame>) {
        let ends_base = self.base_permit.take().is_some();
        match self.follows {
            true if ends_base => (StreamStage::MakeMark, Some(BackupFrame::End(mark))),
            true => (StreamStage::MakeMark, Some(BackupFrame::Mark(mark))),
            false => (StreamStage::Ended, Some(BackupFrame::End(mark))),
        }
    }
}

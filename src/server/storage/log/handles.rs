//! Handles to the log: [`NodeLog`] for its owner and a [`ShardLog`] for each shard.
//!
//! As openraft requires, entries are readable when `append` returns, a vote is durable before
//! `save_vote` returns, and operations complete in call order.

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::{LogIndex, ShardId};
use tokio::sync::oneshot;

use super::driver::{self, LogShared, ShardCell};
use super::index::{ShardIndex, invalid};
use super::queue::{LogQueue, LogRequest, SubmitError, SyncCallback};
use super::segment::ShardMark;
use super::stream::first_removed;
use super::{
    Log, LogEntry, LogError, LogHealth, LogOptions, LogPosition, LogRecord, OpenLogFiles,
    ShardLogState, VOTE_BYTES_MAX,
};
use crate::runtime::Instant;
use crate::storage::disk::Disk;

/// A node's write-ahead log with its running driver. After a drop, the driver finishes its queue in
/// the background. Use [`NodeLog::close`] if the log will be reopened.
pub struct NodeLog {
    shared: Arc<LogShared>,
    end: oneshot::Receiver<io::Result<()>>,
    options: LogOptions,
    files: Box<OpenLogFiles>,
}

impl fmt::Debug for NodeLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeLog").field("health", &self.health()).finish_non_exhaustive()
    }
}

impl NodeLog {
    /// Creates an empty log in `dir` and opens it. The caller records the random `uuid` in the
    /// node's identity before the first vote. Only `cluster init` and `join` may create a log.
    ///
    /// # Errors
    ///
    /// [`LogError::Exists`], [`LogError::Options`] or [`LogError::Io`].
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        uuid: [u8; 16],
        options: LogOptions,
    ) -> Result<NodeLog, LogError> {
        Log::create(&disk, dir, uuid, &options)?;
        NodeLog::open(disk, dir, uuid, options)
    }

    /// Opens the log in `dir`, which must be the one with this uuid, and starts its driver. Reads
    /// the whole log before it returns. In a simulated build it must be called inside the runtime.
    ///
    /// # Errors
    ///
    /// As [`Log::open`].
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        uuid: [u8; 16],
        options: LogOptions,
    ) -> Result<NodeLog, LogError> {
        let (log, shards) = Log::open(&disk, dir, uuid, &options)?;
        let queue = LogQueue::new(options.queue_bytes_max, options.queue_requests_max);
        let files = Box::new(log.open_files());
        let (shared, end) =
            driver::start(log, shards, queue).map_err(|error| LogError::io(dir, error))?;
        Ok(NodeLog { shared, end, options, files })
    }

    /// Returns one shard's view, which is empty for a new shard.
    pub fn shard(&self, shard: ShardId) -> ShardLog {
        let LogOptions { tail_bytes_max, payload_bytes_max, .. } = self.options;
        let empty = || Arc::new(ShardIndex::new(&ShardMark::new(shard), tail_bytes_max).into());
        let index = self.shared.shards.lock().entry(shard).or_insert_with(empty).clone();
        ShardLog { shard, shared: self.shared.clone(), index, payload_bytes_max }
    }

    /// Returns the log's health without waiting for the disk.
    pub fn health(&self) -> LogHealth {
        self.shared.health()
    }

    pub(crate) fn open_files(&self) -> OpenLogFiles {
        OpenLogFiles::clone(&self.files)
    }

    /// Returns the syncs since the start, counted by duration.
    pub(crate) fn sync_buckets(&self) -> super::SyncBuckets {
        self.shared.stats.lock().sync_us.buckets
    }

    /// Refuses new requests, completes the queued ones and stops the driver. Use a timeout: a hung
    /// disk blocks this call.
    ///
    /// # Errors
    ///
    /// The error that stopped the log, if any.
    pub async fn close(mut self) -> io::Result<()> {
        self.shared.queue.close();
        let ended = (&mut self.end).await;
        ended.unwrap_or_else(|_| Err(io::Error::other("the log's driver ended unexpectedly")))
    }
}

impl Drop for NodeLog {
    fn drop(&mut self) {
        self.shared.queue.close();
    }
}

/// One shard's log. Clones share their state.
#[derive(Clone)]
pub struct ShardLog {
    shard: ShardId,
    shared: Arc<LogShared>,
    index: Arc<ShardCell>,
    payload_bytes_max: usize,
}

impl fmt::Debug for ShardLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardLog").field("shard", &self.shard).finish_non_exhaustive()
    }
}

impl ShardLog {
    /// Returns the vote, purge mark and last position, including changes that are not yet durable.
    pub fn state(&self) -> ShardLogState {
        self.index.lock().state()
    }

    /// Returns the number of frames that all shards have written since the log was created.
    pub(crate) fn frames_of_node(&self) -> u64 {
        self.shared.stats.lock().frames
    }

    /// Returns when the node's oldest request that awaits its sync arrived.
    pub(crate) fn unsynced_since(&self) -> Option<Instant> {
        self.shared.queue.status().0
    }

    /// Returns the number of segments in the node's log, which all shards share.
    pub(crate) fn segments_of_node(&self) -> usize {
        self.shared.files.lock().len()
    }

    /// Returns the number of segments that the node keeps for this shard: the one with its oldest
    /// entry, and all later ones.
    pub(crate) fn segments_kept(&self) -> usize {
        let oldest = self.index.lock().oldest_segment();
        oldest.map_or(0, |oldest| self.shared.files.lock().range(oldest..).count())
    }

    /// Returns the latest vote, which may not yet be durable.
    pub fn vote(&self) -> Option<Bytes> {
        self.index.lock().state().vote
    }

    /// Appends entries without waiting. They are readable on return, and `done` receives the result
    /// of their sync.
    ///
    /// # Errors
    ///
    /// `InvalidInput` if the entries leave a gap or are too large. `WouldBlock` if the queue is
    /// full; [`ShardLog::append_when_room`] waits instead. Any other kind if the log has failed or
    /// closed. After an error, nothing was appended and `done` is never called.
    pub fn append(&self, entries: Vec<LogEntry>, done: SyncCallback) -> io::Result<()> {
        match self.try_submit(self.append_request(entries, done)?) {
            Ok(()) => Ok(()),
            Err(SubmitError::Rejected(error)) => Err(error),
            Err(SubmitError::Full(_)) => {
                Err(io::Error::new(io::ErrorKind::WouldBlock, "the log's queue is full"))
            }
        }
    }

    /// Like [`ShardLog::append`], but waits while the queue is full.
    ///
    /// # Errors
    ///
    /// As [`ShardLog::append`], except `WouldBlock`.
    pub async fn append_when_room(
        &self,
        entries: Vec<LogEntry>,
        done: SyncCallback,
    ) -> io::Result<()> {
        self.submit(self.append_request(entries, done)?).await
    }

    /// Checks the sizes of the entries and builds their request.
    fn append_request(&self, entries: Vec<LogEntry>, done: SyncCallback) -> io::Result<LogRequest> {
        let bytes = entries.iter().map(|entry| entry.payload.len()).sum();
        if let Some(long) = entries.iter().find(|e| e.payload.len() > self.payload_bytes_max) {
            let has = long.payload.len();
            let max = self.payload_bytes_max;
            return Err(invalid(format!("an entry of {has} bytes; {max} at most")));
        }
        Ok(LogRequest { shard: self.shard, record: LogRecord::Entries(entries), done, bytes })
    }

    /// Checks a request, queues it and updates the index, all under the index's lock.
    fn try_submit(&self, request: LogRequest) -> Result<(), SubmitError> {
        let mut index = self.index.lock();
        let checked = match &request.record {
            LogRecord::Entries(entries) => index.check_append(entries),
            LogRecord::TruncateAfter(last) => index.check_truncate(first_removed(*last)),
            LogRecord::Vote(_) | LogRecord::Purge(_) => Ok(()),
        };
        checked.map_err(SubmitError::Rejected)?;
        let record = request.record.clone();
        let ticket = self.shared.queue.submit(request)?;
        match record {
            LogRecord::Entries(kept) => kept.into_iter().for_each(|e| index.push(e, ticket, None)),
            LogRecord::Vote(vote) => index.save_vote(vote),
            LogRecord::TruncateAfter(last) => index.truncate(first_removed(last)),
            LogRecord::Purge(upto) => index.purge(upto),
        }
        Ok(())
    }

    /// Submits a request as soon as the queue has room.
    async fn submit(&self, mut request: LogRequest) -> io::Result<()> {
        loop {
            let room = self.shared.queue.room.notified();
            match self.try_submit(request) {
                Ok(()) => return Ok(()),
                Err(SubmitError::Rejected(error)) => return Err(error),
                Err(SubmitError::Full(again)) => request = again,
            }
            room.await;
        }
    }

    /// Saves the vote and waits until it is durable.
    ///
    /// # Errors
    ///
    /// `InvalidInput` if the vote exceeds [`VOTE_BYTES_MAX`]. Any other kind if the log has failed
    /// or closed; the vote may then still have been saved.
    pub async fn save_vote(&self, vote: Bytes) -> io::Result<()> {
        if vote.len() > VOTE_BYTES_MAX {
            return Err(invalid(format!("a vote of {} bytes", vote.len())));
        }
        self.submit_and_sync(LogRecord::Vote(vote)).await
    }

    /// Drops the entries after `last`, or all for `None`, and waits until that is durable. Readers
    /// see the change immediately.
    ///
    /// # Errors
    ///
    /// `InvalidInput` if `last` is below the purge mark. Any other kind if the log has failed or
    /// closed.
    pub async fn truncate_after(&self, last: Option<LogIndex>) -> io::Result<()> {
        self.submit_and_sync(LogRecord::TruncateAfter(last)).await
    }

    /// Drops the entries up to and including `upto`, and waits until that is durable. Readers see
    /// the change immediately. If `upto` is past the last entry, the log continues after `upto`.
    ///
    /// # Errors
    ///
    /// Fails if the log has failed or closed.
    pub async fn purge(&self, upto: LogPosition) -> io::Result<()> {
        if upto.index.0 == u64::MAX {
            return Err(invalid("cannot purge up to the maximum index".into()));
        }
        self.submit_and_sync(LogRecord::Purge(upto)).await
    }

    async fn submit_and_sync(&self, record: LogRecord) -> io::Result<()> {
        let (sender, synced) = oneshot::channel();
        let done: SyncCallback = Box::new(move |outcome| {
            // The record takes effect even if the caller was dropped.
            let _ = sender.send(outcome);
        });
        self.submit(LogRequest { shard: self.shard, record, done, bytes: VOTE_BYTES_MAX }).await?;
        let outcome = synced.await;
        outcome.unwrap_or_else(|_| Err(io::Error::other("the log's driver is gone")))
    }

    /// Reads consecutive entries in `range`, up to `payload_bytes_max` bytes of payload. The first
    /// entry is returned regardless of its size. Blocks on the disk for entries not in memory.
    ///
    /// # Errors
    ///
    /// Fails if the log has failed, the disk fails, or a frame is damaged (`InvalidData`).
    pub fn read(&self, range: Range<u64>, payload_bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        self.shared.queue.check()?;
        let plan =
            self.index.lock().plan(self.shard, range, payload_bytes_max, &self.shared.files)?;
        plan.execute()
    }
}

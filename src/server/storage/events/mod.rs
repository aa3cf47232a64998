//! A node's record of the events that its replicas applied. It is not replicated.
//!
//! Applying an entry appends to a block in memory, where readers see it at once. A thread writes
//! full blocks to `events/`. No commit waits for a sync: after a crash, the log yields the events
//! since the checkpoint again, so only a checkpoint syncs the events before it.
//!
//! A failure here never stops a node. It leaves a *hole*: entries whose events this node lacks.
//! Every block names the entries that it covers, so a reader cannot pass a hole unnoticed.

mod block;
mod file;
mod losses;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use holdfast_ledger::ShardId;
use holdfast_ledger::events::NOTES_VERSION;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use self::block::{EntrySpan, EventBlock};
use self::file::{BlockReader, EventFile};
use self::losses::EventLosses;
use self::tail::EventTail;
use self::writer::OpenFile;
use super::disk::if_exists;
use super::{Disk, PageWorker};

/// The folder of the event files in a data directory.
pub(crate) const EVENTS_DIR: &str = "events";
/// The size at which a file is closed. The simulator's short runs need small ones.
const FILE_BYTES_MAX: u64 = if cfg!(feature = "sim") { 16 << 10 } else { 8 << 20 };
/// The size at which a block is written.
const BLOCK_BYTES_MAX: u64 = 128 << 10;
/// The most bytes of all shards that wait for a slow or full disk.
const UNWRITTEN_BYTES_MAX: usize = 64 << 20;

/// The location and limits of the event files.
#[derive(Debug)]
pub(crate) struct EventStoreOptions {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) cluster_id: [u8; 16],
    pub(crate) shards: u16,
    /// The most bytes in all files. With 0, nothing is recorded.
    pub(crate) bytes_max: u64,
    /// The disk space that the files leave free, in bytes.
    pub(crate) free_bytes_min: u64,
}

/// The events of all shards of a node.
#[derive(Debug)]
pub(crate) struct EventStore {
    options: EventStoreOptions,
    file_bytes: u64,
    shards: Vec<ShardRecord>,
    /// Makes every change to the files.
    writer: PageWorker,
    /// Notified after each entry that has events.
    pub(crate) appended: Notify,
}

#[derive(Debug, Default)]
struct ShardRecord {
    /// Applying takes this lock, so it is never held during I/O. A block leaves the tail only after
    /// it is listed in `files`; readers therefore look here first.
    tail: Mutex<EventTail>,
    /// Ordered by index. Never held during I/O.
    files: Mutex<Vec<EventFile>>,
    /// Held while a listed file is renamed, removed or opened for reading.
    names: Mutex<()>,
    /// The last of `files`, while it is being written.
    open: Mutex<Option<OpenFile>>,
    /// Never held during I/O.
    losses: Mutex<EventLosses>,
    is_write_queued: AtomicBool,
    is_failing: AtomicBool,
    holes: AtomicU64,
    discards: AtomicU64,
    write_failures: AtomicU64,
}

/// One shard's figures for metrics. Counts are since the start.
#[derive(Debug, Default)]
pub(crate) struct EventFigures {
    pub(crate) shard: usize,
    pub(crate) file_bytes: u64,
    pub(crate) memory_bytes: u64,
    /// The number of newest entries whose events this node has without a hole.
    pub(crate) entries: u64,
    pub(crate) holes: u64,
    pub(crate) discards: u64,
    pub(crate) write_failures: u64,
}

impl EventStore {
    /// Starts the writer. Each shard must call [`ShardEvents::load`] before it applies an entry.
    pub(crate) fn start(options: EventStoreOptions) -> io::Result<Arc<EventStore>> {
        // Files are deleted whole, so each is a small part of its shard's share.
        let file_bytes = options.bytes_max / 8 / u64::from(options.shards.max(1));
        Ok(Arc::new(EventStore {
            file_bytes: file_bytes.clamp(4 << 10, FILE_BYTES_MAX),
            shards: (0..options.shards).map(|_| ShardRecord::default()).collect(),
            options,
            writer: PageWorker::named("events-write")?,
            appended: Notify::new(),
        }))
    }

    pub(crate) fn is_on(&self) -> bool {
        self.options.bytes_max > 0
    }

    pub(crate) fn shard(self: &Arc<Self>, shard: ShardId) -> ShardEvents {
        ShardEvents { store: Arc::clone(self), at: shard.0.into() }
    }

    pub(crate) fn shards(self: &Arc<Self>) -> impl Iterator<Item = ShardEvents> {
        (0..self.options.shards).map(|shard| self.shard(ShardId(shard)))
    }

    /// Deletes files until `extra` bytes more than the minimum are free, given that `free` bytes
    /// are free now. Returns whether it deleted any.
    pub(crate) async fn give_way(self: &Arc<Self>, free: u64, extra: u64) -> bool {
        let lacking = self.options.free_bytes_min.saturating_add(extra).saturating_sub(free);
        if lacking == 0 || self.bytes_on_disk() == 0 {
            return false;
        }
        let store = Arc::clone(self);
        self.writer.run(move || store.delete_oldest(lacking)).await.is_ok_and(|bytes| bytes > 0)
    }

    fn bytes_on_disk(&self) -> u64 {
        self.shards.iter().map(ShardRecord::bytes_on_disk).sum()
    }
}

impl ShardRecord {
    fn bytes_on_disk(&self) -> u64 {
        self.files.lock().iter().map(|file| file.bytes).sum()
    }
}

#[derive(Debug, Clone)]
pub(crate) struct ShardEvents {
    store: Arc<EventStore>,
    at: usize,
}

impl ShardEvents {
    /// Finds the files that lead up to the loaded checkpoint. `quiet` ends at that checkpoint, and
    /// its entries have no events. Returns whether events are recorded.
    pub(crate) async fn load(&self, quiet: EntrySpan) -> bool {
        self.record().tail.lock().restart_at(quiet.through);
        let kept = if self.store.is_on() { quiet.through } else { 0 };
        self.on_writer(move |shard| shard.load_files(kept)).await;
        let reached = self.record().files.lock().last().map(|file| file.span.through);
        if self.store.is_on() {
            self.record().tail.lock().restart_with(quiet.beyond(reached.unwrap_or(0)));
        }
        if reached.is_some_and(|reached| reached < quiet.after) {
            self.note_hole("the event files end before the checkpoint");
        }
        self.store.is_on()
    }

    /// Records that an entry was applied. `notes` appends its notes, if it has any.
    pub(crate) fn append(&self, index: u64, notes: impl FnOnce(&mut Vec<u8>)) {
        let mut tail = self.record().tail.lock();
        if !tail.push(index, notes) {
            return;
        }
        let is_full = tail.open_bytes() as u64 >= (self.store.file_bytes / 4).min(BLOCK_BYTES_MAX);
        drop(tail);
        if is_full {
            self.seal();
            self.queue_write();
        }
        self.store.appended.notify_waiters();
    }

    /// Continues with a ledger that was installed or rebuilt at the end of `quiet`, whose entries
    /// have no events.
    pub(crate) fn continue_after(&self, quiet: EntrySpan) {
        self.seal();
        let mut tail = self.record().tail.lock();
        let has_skipped = quiet.through > tail.end;
        let unrecorded = quiet.beyond(tail.end);
        tail.restart_with(unrecorded);
        tail.valid_after = tail.valid_after.min(unrecorded.after);
        drop(tail);
        if has_skipped {
            self.note_hole("a checkpoint of a peer was installed");
        }
        self.queue_write();
        self.store.appended.notify_waiters();
    }

    /// Makes all events so far durable. A failure is only reported: a full disk needs its
    /// checkpoint more than its events.
    pub(crate) async fn sync(&self) {
        self.seal();
        self.on_writer(|shard| shard.write_sealed().and_then(|()| shard.sync_open())).await;
    }

    /// Durably drops all events, and records none until [`ShardEvents::continue_after`].
    pub(crate) async fn discard(&self) {
        {
            let mut tail = self.record().tail.lock();
            let end = tail.end;
            tail.restart_at(end);
            tail.sealed.clear();
            if std::mem::replace(&mut tail.valid_after, u64::MAX) != u64::MAX {
                self.record().discards.fetch_add(1, Ordering::Relaxed);
            }
        }
        crate::error!(
            shard = self.at,
            "this replica may have served wrong events: its consumers should take a snapshot"
        );
        self.on_writer(|shard| shard.load_files(0)).await;
    }

    /// Returns the newest entries, none of which has events. The span ends at the applied index.
    pub(crate) fn quiet_span(&self) -> EntrySpan {
        let tail = self.record().tail.lock();
        EntrySpan { after: tail.quiet_after, through: tail.end }
    }

    /// Returns the entries whose events this node has. The last span ends at the applied index.
    pub(crate) fn spans(&self) -> Vec<EntrySpan> {
        let tail = self.record().tail.lock();
        let mut spans = tail.spans();
        let valid_after = tail.valid_after;
        drop(tail);
        let files = self.record().files.lock();
        spans.extend(files.iter().map(|file| file.span).filter(|span| span.after >= valid_after));
        EntrySpan::merged(spans)
    }

    /// Returns the block with the entry after `index`, or `None` in a hole and at the end. Blocks
    /// on the disk.
    pub(crate) fn block_after(&self, index: u64) -> io::Result<Option<EventBlock>> {
        let record = self.record();
        {
            let tail = record.tail.lock();
            let block = tail.block_after(index);
            if block.is_some() || index < tail.valid_after {
                return Ok(block);
            }
        }
        let names = record.names.lock();
        let listed = record.files.lock().iter().find(|file| file.span.continues(index)).copied();
        let Some(listed) = listed else { return Ok(None) };
        let file = if_exists(self.disk().open(&self.path(&listed)))?;
        drop(names);
        let mut reached = listed.span.after;
        if let Some(file) = file {
            let mut reader = BlockReader::new(file, reached, self.seed());
            if let Some(mut block) = reader.block_after(index)? {
                block.span.through = block.span.through.min(listed.span.through);
                return Ok(Some(block));
            }
            reached = reader.reached;
        }
        for file in record.files.lock().iter_mut().filter(|it| it.span.after == listed.span.after) {
            file.span.through = reached;
        }
        self.note_hole("an event file is damaged or missing");
        Ok(None)
    }

    /// Returns the whole block with the entry at `index`, or `None` in a hole. Blocks on the disk.
    pub(crate) fn block_with(&self, index: u64) -> io::Result<Option<EventBlock>> {
        let open = self.record().tail.lock().open_span();
        let before = index.saturating_sub(1);
        // Of the open block, only the entries after the given index are copied.
        let block = self.block_after(if open.continues(before) { open.after } else { before })?;
        Ok(block.filter(|block| block.span.continues(before)))
    }

    pub(crate) fn figures(&self) -> EventFigures {
        let record = self.record();
        let memory_bytes = record.tail.lock().bytes() as u64;
        EventFigures {
            shard: self.at,
            file_bytes: record.bytes_on_disk(),
            memory_bytes,
            entries: self.spans().last().map_or(0, |span| span.through - span.after),
            holes: record.holes.load(Ordering::Relaxed),
            discards: record.discards.load(Ordering::Relaxed),
            write_failures: record.write_failures.load(Ordering::Relaxed),
        }
    }

    /// Ends the open block. If too much waits for the disk, drops the older half.
    fn seal(&self) {
        let mut tail = self.record().tail.lock();
        tail.seal();
        let half = tail.sealed.len() / 2;
        if half > 0 && tail.bytes() > UNWRITTEN_BYTES_MAX / self.store.shards.len() {
            tail.sealed.drain(..half);
            drop(tail);
            self.note_hole("the disk is too slow or too full");
        }
    }

    fn queue_write(&self) {
        if !self.record().is_write_queued.swap(true, Ordering::AcqRel) {
            let shard = self.clone();
            self.store.writer.post(move || {
                shard.record().is_write_queued.store(false, Ordering::Release);
                shard.report(shard.write_sealed());
            });
        }
    }

    async fn on_writer(&self, job: impl FnOnce(&ShardEvents) -> io::Result<()> + Send + 'static) {
        let shard = self.clone();
        self.report(self.store.writer.run(move || job(&shard)).await.flatten());
    }

    /// Counts a failure, and logs the first of a series.
    fn report(&self, written: io::Result<()>) {
        let was_failing = self.record().is_failing.swap(written.is_err(), Ordering::Relaxed);
        let Err(error) = written else { return };
        self.record().write_failures.fetch_add(1, Ordering::Relaxed);
        if !was_failing {
            crate::warn!(shard = self.at, %error, "cannot write events; they wait in memory");
        }
    }

    fn note_hole(&self, cause: &str) {
        self.record().holes.fetch_add(1, Ordering::Relaxed);
        crate::info!(shard = self.at, cause, "this node lacks some events and will ask its peers");
    }

    fn record(&self) -> &ShardRecord {
        &self.store.shards[self.at]
    }

    fn disk(&self) -> &dyn Disk {
        self.store.options.disk.as_ref()
    }

    fn path(&self, file: &EventFile) -> PathBuf {
        self.store.options.dir.join(file.name(self.at))
    }

    fn seed(&self) -> u32 {
        let cluster = &self.store.options.cluster_id;
        crc32fast::hash(&[&cluster[..], &[self.at as u8, NOTES_VERSION]].concat())
    }
}

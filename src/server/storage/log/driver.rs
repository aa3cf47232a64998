//! Group commit: drains the queue, writes all its records and syncs once.
//!
//! A real build has one thread for writing and one for housekeeping. In the simulator one task does
//! both and sleeps for the disk's latency. Requests complete in order of submission, across all
//! shards.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

#[cfg(not(feature = "sim"))]
use futures_util::FutureExt;
use holdfast_ledger::ShardId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::full_disk::FULL_DISK_POLL;
use super::health::LogStats;
#[cfg(not(feature = "sim"))]
use super::housekeeping::Housekeeping;
use super::index::ShardIndex;
use super::queue::{LogQueue, QueuedRequest, log_failed};
use super::segment::{FrameLocation, SegmentFiles, Spares};
use super::{Log, LogRecord};
use crate::runtime;

/// One shard's log in memory, shared by its [`super::ShardLog`]s and the driver.
pub(super) type ShardCell = Mutex<ShardIndex>;

/// State shared by the driver and the log's handles.
pub(super) struct LogShared {
    pub(super) queue: LogQueue,
    pub(super) shards: Mutex<BTreeMap<ShardId, Arc<ShardCell>>>,
    pub(super) files: Arc<SegmentFiles>,
    pub(super) spares: Arc<Spares>,
    pub(super) stats: Mutex<LogStats>,
    #[cfg(not(feature = "sim"))]
    pub(super) housekeeping: Housekeeping,
}

/// Owns the log while it is open.
pub(super) struct LogDriver {
    pub(super) log: Log,
    pub(super) shared: Arc<LogShared>,
    /// The earliest retry of a failed segment preparation.
    pub(super) prepare_after: Option<runtime::Instant>,
}

/// Starts the driver of an open log. The receiver yields its final result.
pub(super) fn start(
    log: Log,
    shards: BTreeMap<ShardId, ShardIndex>,
    queue: LogQueue,
) -> io::Result<(Arc<LogShared>, oneshot::Receiver<io::Result<()>>)> {
    let cells = shards.into_iter().map(|(shard, index)| (shard, Arc::new(Mutex::new(index))));
    let stats = LogStats { bytes: log.bytes(), frames: log.sequence(), ..LogStats::default() };
    let shared = Arc::new(LogShared {
        queue,
        shards: Mutex::new(cells.collect()),
        files: log.files.clone(),
        spares: log.spares.clone(),
        stats: Mutex::new(stats),
        #[cfg(not(feature = "sim"))]
        housekeeping: Housekeeping::default(),
    });
    let driver = LogDriver { log, shared: shared.clone(), prepare_after: None };
    let (ended, end) = oneshot::channel();
    driver.spawn(ended)?;
    Ok((shared, end))
}

impl LogDriver {
    #[cfg(not(feature = "sim"))]
    fn spawn(self, ended: oneshot::Sender<io::Result<()>>) -> io::Result<()> {
        let shared = self.shared.clone();
        let housekeeper =
            std::thread::Builder::new().name("log-prepare".into()).spawn(move || {
                while let Some((dead, prepare)) = shared.housekeeping.take() {
                    shared.run_housekeeping(&dead, prepare);
                }
            })?;
        let shared = self.shared.clone();
        let started = std::thread::Builder::new().name("log-write".into()).spawn(move || {
            let outcome = self.run().now_or_never().expect("the driver blocks and never yields");
            // Housekeeping must end before the log can be reopened.
            let joined = housekeeper.join();
            let outcome = outcome.and_then(|()| {
                joined.map_err(|_| io::Error::other("the log's housekeeping panicked"))
            });
            // The owner may have dropped the log without closing it.
            let _ = ended.send(outcome);
        });
        if started.is_err() {
            shared.housekeeping.close();
        }
        started.map(|_| ())
    }

    #[cfg(feature = "sim")]
    fn spawn(self, ended: oneshot::Sender<io::Result<()>>) -> io::Result<()> {
        drop(runtime::spawn(async move {
            let outcome = self.run().await;
            // The owner may have dropped the log without closing it.
            let _ = ended.send(outcome);
        }));
        Ok(())
    }

    /// Commits groups until the queue closes or the log fails. Yields only in the simulator.
    async fn run(mut self) -> io::Result<()> {
        self.schedule_housekeeping(Vec::new());
        let mut outcome = Ok(());
        while outcome.is_ok()
            && let Some(mut group) = self.shared.queue.drain().await
        {
            let synced = self.commit(&mut group).await;
            outcome = self.complete(group, synced);
        }
        let outcome = outcome.and_then(|()| self.log.sync_mark());
        #[cfg(not(feature = "sim"))]
        self.shared.housekeeping.close();
        outcome
    }

    /// Writes and syncs a group. Returns the locations of each request's entries.
    async fn commit(&mut self, group: &mut [QueuedRequest]) -> io::Result<Vec<Vec<FrameLocation>>> {
        let mut locations = Vec::with_capacity(group.len());
        // A request is not `Sync`, so only a mutable borrow can cross an await.
        for QueuedRequest { request, .. } in group {
            while !self.try_reserve(&request.record)? {
                #[cfg(not(feature = "sim"))]
                #[expect(clippy::disallowed_methods, reason = "the log has its own thread")]
                std::thread::sleep(FULL_DISK_POLL);
                #[cfg(feature = "sim")]
                runtime::sleep(FULL_DISK_POLL).await;
            }
            locations.push(self.log.place(request.shard, &request.record)?);
        }
        self.log.write()?;

        let started = runtime::now();
        #[cfg(feature = "sim")]
        {
            runtime::sleep(self.log.spares.disk.sync_delay()).await;
            while self.log.spares.disk.is_hung() {
                runtime::sleep(std::time::Duration::from_millis(1)).await;
            }
        }
        self.log.sync()?;
        let took = u64::try_from((runtime::now() - started).as_micros()).unwrap_or(u64::MAX);
        let mut stats = self.shared.stats.lock();
        stats.syncs += 1;
        stats.sync_us.record(took);
        stats.frames = self.log.sequence();
        Ok(locations)
    }

    /// Reports the result to each request of the group, in order. A failure also fails all queued
    /// requests.
    fn complete(
        &mut self,
        group: Vec<QueuedRequest>,
        synced: io::Result<Vec<Vec<FrameLocation>>>,
    ) -> io::Result<()> {
        let requests = group.len();
        let bytes = group.iter().map(|queued| queued.request.bytes).sum();
        match synced {
            Ok(locations) => {
                for (queued, locations) in group.iter().zip(&locations) {
                    self.mark_synced(queued, locations);
                }
                self.shared.queue.completed(requests, bytes);
                for queued in group {
                    (queued.request.done)(Ok(()));
                }
                let dead = self.log.take_dead_segments();
                self.shared.stats.lock().bytes = self.log.bytes();
                self.schedule_housekeeping(dead);
                Ok(())
            }
            Err(error) => {
                crate::error!(%error, "the write-ahead log has failed and refuses writes");
                let why = error.to_string();
                let waiting = self.shared.queue.fail(&why);
                self.shared.queue.completed(requests, bytes);
                for queued in group.into_iter().chain(waiting) {
                    (queued.request.done)(Err(log_failed(&why)));
                }
                Err(error)
            }
        }
    }

    fn mark_synced(&self, queued: &QueuedRequest, locations: &[FrameLocation]) {
        let LogRecord::Entries(entries) = &queued.request.record else { return };
        let cell = self.shared.shards.lock().get(&queued.request.shard).cloned();
        let Some(cell) = cell else { return };
        let mut index = cell.lock();
        for (entry, location) in entries.iter().zip(locations) {
            index.mark_synced(entry.position.index.0, queued.ticket, *location);
        }
        index.evict();
    }
}

//! The bounded queue of records that wait for the log's driver.

use std::collections::VecDeque;
use std::io;

use holdfast_ledger::ShardId;
#[cfg(not(feature = "sim"))]
use parking_lot::Condvar;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::LogRecord;
use crate::runtime::{self, Instant};

/// Called once with the result of a record's sync. Runs on the log's thread and must not block.
pub type SyncCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

pub(super) struct LogRequest {
    pub(super) shard: ShardId,
    pub(super) record: LogRecord,
    pub(super) done: SyncCallback,
    pub(super) bytes: usize,
}

pub(super) struct QueuedRequest {
    pub(super) request: LogRequest,
    pub(super) ticket: u64,
    since: Instant,
}

/// The reason that a request was not queued.
pub(super) enum SubmitError {
    /// The queue is full. Returns the request for a retry.
    Full(LogRequest),
    /// The request is invalid, or the log has failed or closed.
    Rejected(io::Error),
}

#[derive(Default)]
struct QueueState {
    waiting: VecDeque<QueuedRequest>,
    /// Payload bytes that are queued or being synced.
    bytes: usize,
    /// Requests that are queued or being synced.
    requests: usize,
    last_ticket: u64,
    /// The arrival time of the oldest request that is being synced.
    in_flight_since: Option<Instant>,
    closed: bool,
    failed: Option<String>,
}

/// The bounded queue between the shards and the disk.
#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<QueueState>,
    #[cfg(not(feature = "sim"))]
    ready: Condvar,
    #[cfg(feature = "sim")]
    ready: Notify,
    /// Wakes the submitters that found the queue full.
    pub(super) room: Notify,
    bytes_max: usize,
    requests_max: usize,
}

pub(super) fn log_failed(why: &str) -> io::Error {
    io::Error::other(format!("the log has failed: {why}"))
}

impl LogQueue {
    pub(super) fn new(bytes_max: usize, requests_max: usize) -> LogQueue {
        LogQueue { bytes_max, requests_max, ..LogQueue::default() }
    }

    /// Queues a request and returns its ticket. Tickets count up from 1.
    pub(super) fn submit(&self, request: LogRequest) -> Result<u64, SubmitError> {
        let mut state = self.state.lock();
        if let Some(why) = &state.failed {
            return Err(SubmitError::Rejected(log_failed(why)));
        }
        if state.closed {
            let closed = io::Error::new(io::ErrorKind::BrokenPipe, "the log was closed");
            return Err(SubmitError::Rejected(closed));
        }
        if state.requests >= self.requests_max || state.bytes >= self.bytes_max {
            return Err(SubmitError::Full(request));
        }
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        state.requests += 1;
        state.bytes += request.bytes;
        state.waiting.push_back(QueuedRequest { request, ticket, since: runtime::now() });
        drop(state);
        self.ready.notify_one();
        Ok(ticket)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Returns an error if the log has failed.
    pub(super) fn check(&self) -> io::Result<()> {
        match &self.state.lock().failed {
            Some(why) => Err(log_failed(why)),
            None => Ok(()),
        }
    }

    /// Refuses further requests. The driver exits after completing the queued ones.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.ready.notify_one();
        self.room.notify_waiters();
    }

    /// Blocks the thread until requests arrive, and takes them all. Returns `None` once the queue
    /// is closed and empty. Async only to match the simulator's version.
    #[cfg(not(feature = "sim"))]
    pub(super) async fn drain(&self) -> Option<Vec<QueuedRequest>> {
        let mut state = self.state.lock();
        while state.waiting.is_empty() && !state.closed {
            self.ready.wait(&mut state);
        }
        state.drain()
    }

    /// Waits for requests and takes them all. Returns `None` once the queue is closed and empty.
    #[cfg(feature = "sim")]
    pub(super) async fn drain(&self) -> Option<Vec<QueuedRequest>> {
        loop {
            let ready = self.ready.notified();
            {
                let mut state = self.state.lock();
                if !state.waiting.is_empty() || state.closed {
                    return state.drain();
                }
            }
            ready.await;
        }
    }

    /// Returns when the oldest unsynced request arrived, how many wait, and why the log failed.
    pub(super) fn status(&self) -> (Option<Instant>, usize, Option<String>) {
        let state = self.state.lock();
        let waiting = state.waiting.front().map(|oldest| oldest.since);
        (state.in_flight_since.or(waiting), state.waiting.len(), state.failed.clone())
    }

    pub(super) fn completed(&self, requests: usize, bytes: usize) {
        let mut state = self.state.lock();
        state.requests -= requests;
        state.bytes -= bytes;
        state.in_flight_since = None;
        drop(state);
        self.room.notify_waiters();
    }

    /// Marks the log as failed and returns the queued requests.
    pub(super) fn fail(&self, why: &str) -> Vec<QueuedRequest> {
        let mut state = self.state.lock();
        state.failed = Some(why.into());
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        self.room.notify_waiters();
        waiting.into()
    }
}

impl QueueState {
    fn drain(&mut self) -> Option<Vec<QueuedRequest>> {
        let group: Vec<QueuedRequest> = self.waiting.drain(..).collect();
        self.in_flight_since = group.first().map(|oldest| oldest.since);
        (!group.is_empty()).then_some(group)
    }
}

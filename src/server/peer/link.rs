//! The calling side of one (peer, shard, lane): a queue of calls, and a driver that maintains one
//! connection and enforces deadlines.
//!
//! Calls leave the queue in order of arrival, and each completes exactly once. A call that is still
//! queued has never been sent.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use holdfast_ledger::ShardId;
use parking_lot::Mutex;

use super::NetworkShared;
use super::call::{Call, PeerError, Pending};
use super::counters::add;
use super::greeting::Greeting;
use super::handshake::{self, DialError};
use super::hello::{Address, Lane};
use super::outbound::OutboundConnection;
use super::timer::{DeadlineTimer, earlier};
use super::transport::Socket;
use crate::runtime::{self, Instant};

/// The calling side of one (peer, shard, lane). Clones share one connection; when the last is
/// dropped, the link closes.
#[derive(Clone)]
pub struct Link {
    handle: Arc<LinkHandle>,
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LinkShared { to, shard, lane, .. } = &*self.handle.shared;
        f.debug_struct("Link").field("to", to).field("shard", shard).field("lane", lane).finish()
    }
}

struct LinkHandle {
    shared: Arc<LinkShared>,
}

impl Drop for LinkHandle {
    fn drop(&mut self) {
        self.shared.close();
    }
}

/// The address that a link dials.
#[derive(Debug, Clone, Copy)]
pub(super) enum Dialling {
    /// The member's present address, if the address book has it.
    FollowsMember,
    /// The address with which the link was made.
    Exact,
}

pub(super) struct LinkShared {
    pub(super) network: Arc<NetworkShared>,
    pub(super) to: Address,
    pub(super) shard: Option<ShardId>,
    pub(super) lane: Lane,
    dialling: Dialling,
    pub(super) greeting: Option<Arc<dyn Greeting>>,
    queue: Mutex<CallQueue>,
    pub(super) waker: AtomicWaker,
}

#[derive(Default)]
struct CallQueue {
    calls: VecDeque<Call>,
    bytes: usize,
    /// No later than the earliest deadline in `calls`.
    earliest: Option<Instant>,
    has_driver: bool,
    closed: bool,
    /// The end of the backoff after a failed dial.
    down_until: Option<Instant>,
}

impl Link {
    /// Makes a link that has not dialled yet.
    pub(super) fn new(
        network: Arc<NetworkShared>,
        to: Address,
        shard: Option<ShardId>,
        lane: Lane,
        dialling: Dialling,
        greeting: Option<Arc<dyn Greeting>>,
    ) -> Link {
        let queue = Mutex::default();
        let waker = AtomicWaker::new();
        let shared = LinkShared { network, to, shard, lane, dialling, greeting, queue, waker };
        Link { handle: Arc::new(LinkHandle { shared: Arc::new(shared) }) }
    }

    /// Queues a call and returns its future answer.
    ///
    /// The first call starts the link's I/O on the current runtime, where it stays. Calls queued in
    /// one turn of that runtime share one write. While the peer is unreachable, a call fails with
    /// the next failed dial or at its deadline.
    ///
    /// # Errors
    ///
    /// The future yields a [`PeerError`]; see [`PeerError::is_definite`].
    ///
    /// # Panics
    ///
    /// If called outside a runtime.
    pub fn send(&self, kind: u16, body: Bytes, deadline: Instant) -> Pending {
        let shared = &self.handle.shared;
        let limits = &shared.network.limits;
        let limit = limits.frame_bytes_max.of(shared.lane);
        if body.len() > limit {
            return Pending::failed(PeerError::TooLarge { bytes: body.len(), limit });
        }
        if deadline <= runtime::now() {
            add(&shared.network.counters.deadlines, 1);
            return Pending::failed(PeerError::Deadline { sent: false });
        }
        let (answer, pending) = Pending::new();
        let start = {
            let mut queue = shared.queue.lock();
            if queue.closed {
                return Pending::failed(PeerError::NotSent("the link is closed".to_owned()));
            }
            // An entry of another leader may be longer than this node's whole queue.
            let lacks_room = queue.bytes.saturating_add(body.len()) > limits.queue_bytes_max;
            if queue.calls.len() >= limits.queue_max || (lacks_room && !queue.calls.is_empty()) {
                return Pending::failed(PeerError::NotSent("the link's queue is full".to_owned()));
            }
            queue.bytes += body.len();
            queue.earliest = earlier(queue.earliest, Some(deadline));
            queue.calls.push_back(Call { kind, body, deadline, answer });
            !std::mem::replace(&mut queue.has_driver, true)
        };
        if start {
            let driver = LinkDriver::new(Arc::clone(shared));
            drop(runtime::spawn(runtime::vital::task("a link to a peer", driver.run())));
        } else {
            shared.waker.wake();
        }
        pending
    }

    /// Closes the link. Queued calls fail as not sent, and sent calls as unknown.
    pub fn close(&self) {
        self.handle.shared.close();
    }

    /// Returns whether the link is backing off after a failed dial. A new call would wait for the
    /// next dial and probably fail.
    pub fn is_down(&self) -> bool {
        let down_until = self.handle.shared.queue.lock().down_until;
        down_until.is_some_and(|until| runtime::now() < until)
    }

    /// Returns the peer that this link is for.
    pub fn to(&self) -> &Address {
        &self.handle.shared.to
    }
}

impl LinkShared {
    /// Returns the address of the next dial.
    pub(super) fn addr(&self) -> String {
        match self.dialling {
            Dialling::FollowsMember => self.network.addresses.resolve(&self.to),
            Dialling::Exact => self.to.addr.clone(),
        }
    }

    fn close(&self) {
        self.queue.lock().closed = true;
        self.fail_queue(&PeerError::NotSent("the link is closed".to_owned()));
        self.waker.wake();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.queue.lock().closed
    }

    /// Fails every call that was not sent.
    pub(super) fn fail_queue(&self, error: &PeerError) {
        let calls = {
            let mut queue = self.queue.lock();
            queue.bytes = 0;
            queue.earliest = None;
            std::mem::take(&mut queue.calls)
        };
        for call in calls {
            call.complete(Err(error.clone()));
        }
    }

    /// Passes queued calls to `take`, oldest first, until it returns `false`.
    pub(super) fn take_calls(&self, mut take: impl FnMut(Call) -> bool) {
        let mut queue = self.queue.lock();
        while let Some(call) = queue.calls.pop_front() {
            queue.bytes -= call.body.len();
            if !take(call) {
                break;
            }
        }
        if queue.calls.is_empty() {
            queue.earliest = None;
        }
    }

    /// Returns a lower bound on the deadlines of the queued calls.
    pub(super) fn earliest(&self) -> Option<Instant> {
        self.queue.lock().earliest
    }

    /// Fails the queued calls whose deadline has passed.
    pub(super) fn expire_queue(&self, now: Instant) {
        let mut queue = self.queue.lock();
        if queue.earliest.is_none_or(|earliest| earliest > now) {
            return;
        }
        let (due, kept): (VecDeque<_>, _) =
            queue.calls.drain(..).partition(|call| call.deadline <= now);
        queue.bytes -= due.iter().map(|call| call.body.len()).sum::<usize>();
        queue.earliest = kept.iter().map(|call| call.deadline).min();
        queue.calls = kept;
        drop(queue);
        add(&self.network.counters.deadlines, due.len() as u64);
        for call in due {
            call.complete(Err(PeerError::Deadline { sent: false }));
        }
    }
}

/// Dials on demand and runs one connection at a time.
struct LinkDriver {
    shared: Arc<LinkShared>,
    timer: DeadlineTimer,
    /// The pause after the last dial, if it failed; zero otherwise.
    pause: Duration,
    /// When the next dial may be made, if the last one failed.
    not_before: Option<Instant>,
    /// The last refusal reason, kept to avoid logging it at every attempt.
    refused: Option<String>,
}

impl Drop for LinkDriver {
    /// Fails the queued calls, even when the runtime shuts down.
    fn drop(&mut self) {
        self.shared.queue.lock().has_driver = false;
        self.shared.fail_queue(&PeerError::NotSent("the link's runtime has ended".to_owned()));
    }
}

impl LinkDriver {
    fn new(shared: Arc<LinkShared>) -> LinkDriver {
        LinkDriver {
            shared,
            timer: DeadlineTimer::default(),
            pause: Duration::ZERO,
            not_before: None,
            refused: None,
        }
    }

    async fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        while self.wait_for_call().await {
            if let Some(moment) = self.not_before.take() {
                if self.with_deadlines(runtime::sleep_until(moment)).await.is_none() {
                    return;
                }
                // The queued calls may have expired during the backoff.
                continue;
            }
            let started = runtime::now();
            let limit = shared.network.limits.connect_timeout;
            let dialling = runtime::timeout(limit, handshake::dial(&shared));
            let Some(dialled) = self.with_deadlines(Box::pin(dialling)).await else {
                return;
            };
            let outcome = dialled.unwrap_or_else(|_| {
                Err(DialError::Failed(format!("{}: no welcome in {limit:?}", shared.addr())))
            });
            match outcome {
                Ok(socket) => self.run_connection(socket).await,
                Err(error) => self.fail_dial(started, error),
            }
        }
    }

    async fn run_connection(&mut self, socket: Socket) {
        add(&self.shared.network.counters.dialled, 1);
        let connection = OutboundConnection::new(&self.shared, socket);
        if connection.run().await {
            self.pause = Duration::ZERO;
            self.refused = None;
        } else {
            // A connection that never answered counts as a failed dial.
            self.back_off(runtime::now());
        }
    }

    fn fail_dial(&mut self, started: Instant, error: DialError) {
        let LinkShared { network, to, shard, lane, .. } = &*self.shared;
        let error = match error {
            DialError::Failed(reason) => {
                add(&network.counters.dial_failures, 1);
                network.addresses.note_failed_dial(to.node);
                crate::debug!(peer = %to.node, ?shard, ?lane, %reason, "a dial failed");
                PeerError::NotSent(reason)
            }
            DialError::Refused(reason) => {
                add(&network.counters.dial_refusals, 1);
                if self.refused.as_ref() != Some(&reason) {
                    let peer = to.node;
                    crate::warn!(%peer, ?shard, ?lane, %reason, "a peer refused this node");
                    self.refused = Some(reason.clone());
                }
                PeerError::Refused(reason)
            }
        };
        // Measure from the start of the dial: one that timed out has waited long enough.
        self.back_off(started);
        self.shared.fail_queue(&error);
    }

    fn back_off(&mut self, started: Instant) {
        let limits = &self.shared.network.limits;
        let longer = (self.pause * 2).max(limits.redial_pause_min);
        self.pause = longer.min(limits.redial_pause_max);
        let next = started + self.pause;
        self.not_before = Some(next);
        self.shared.queue.lock().down_until = Some(next);
    }

    /// Waits for a queued call. Returns `false` if the link closes.
    async fn wait_for_call(&mut self) -> bool {
        poll_fn(|cx| {
            self.shared.waker.register(cx.waker());
            let queue = self.shared.queue.lock();
            if queue.closed {
                return Poll::Ready(false);
            }
            if queue.calls.is_empty() { Poll::Pending } else { Poll::Ready(true) }
        })
        .await
    }

    /// Runs `future` while expiring queued calls. Returns `None` if the link closes first.
    async fn with_deadlines<F: Future>(&mut self, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        poll_fn(|cx| {
            self.shared.waker.register(cx.waker());
            if self.shared.is_closed() {
                return Poll::Ready(None);
            }
            while self.timer.poll_due(cx, self.shared.earliest()).is_ready() {
                self.shared.expire_queue(runtime::now());
            }
            future.as_mut().poll(cx).map(Some)
        })
        .await
    }
}

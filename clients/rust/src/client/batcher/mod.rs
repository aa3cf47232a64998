//! Collects concurrent calls into one `holds:batch` request.
//!
//! Only a call's first attempt is batched. The caller receives the response that its own request
//! would have had, so retries, voids and unknown outcomes work as they do without batching.
//!
//! A batch leaves as soon as no runnable task adds to it. It waits only if [`WINDOW`] requests are
//! in flight, and then for at most [`LINGER_MAX`]. A large batch that would be the only one leaves
//! in halves. Its callers would otherwise take turns with the cluster, each idle meanwhile.
//!
//! A node answers a batch only with its slowest operation. A batch of several subjects therefore
//! gets a short deadline, and a stalled subject gets batches of its own.
//!
//! Urgent calls never share a batch with new placements, which a node or a balancer may shed.

mod operation;
#[cfg(not(feature = "sim"))]
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

pub(super) use self::operation::BatchOperation;
use self::operation::CallClass;
use super::request::ClientRequest;
use super::retry::{AttemptDeadline, GRACE};
use super::urgency::Urgency;
use super::{Client, Failure, Incoming, Problem};
use crate::api::BATCH_OPERATIONS_MAX;
use crate::runtime::{Instant, now, spawn, timeout, timeout_at, yield_now};

/// With this many requests in flight, a batch waits for one of them and grows meanwhile.
const WINDOW: usize = 8;
/// The longest such wait, so that a stalled node does not hold up other calls.
const LINGER_MAX: Duration = Duration::from_millis(1);
/// The fewest calls in half of a batch. Smaller ones would cost the cluster more than they save.
const HALF_MIN: usize = 32;
/// The most scheduler turns that a growing batch stays open.
const TURNS_MAX: usize = 16;
/// The size limit of a batch's operations: a quarter of a node's default body limit.
const BYTES_MAX: usize = 256 << 10;
/// An attempt with less time than this cannot afford to wait for others.
const TIME_LEFT_MIN: Duration = Duration::from_millis(20);
/// How long calls go alone after a node or a proxy rejected a whole batch.
const SUSPENSION: Duration = Duration::from_secs(10);
/// The least deadline of a batch of several subjects. It exceeds a bucket's default wait for stock.
const MIXED_WITHIN_MIN: Duration = Duration::from_millis(300);
/// That deadline grows by this for each subject, so that a large batch has the default attempt.
const TIME_PER_SUBJECT: Duration = Duration::from_millis(4);
/// On a slow cluster, that deadline grows by this multiple of the latency of recent changes.
const LATENCY_FACTOR: u32 = 4;
/// The least of this many counts, because a paused shard also slows some changes that succeed.
const LATENCIES_KEPT: usize = 16;

/// The batches that a client and its clones are collecting.
pub(super) struct CallBatcher {
    queue: Mutex<BatchQueue>,
    window: Arc<Semaphore>,
    /// The times that the latest decided changes of items and holds have taken.
    latencies: Mutex<VecDeque<Duration>>,
}

#[derive(Default)]
struct BatchQueue {
    open: Vec<OpenBatch>,
    next_id: u64,
    /// Whether the last batch had several calls. Their callers are likely to return together.
    was_shared: bool,
    suspended_until: Option<Instant>,
}

struct OpenBatch {
    id: u64,
    node: String,
    class: CallClass,
    urgency: Urgency,
    /// The subject of all calls, if it is stalled.
    stalled: Option<String>,
    /// The attempt deadlines that may join. The batch gets the earliest, so they must be close.
    deadlines: std::ops::RangeInclusive<Instant>,
    bytes: usize,
    calls: Vec<QueuedCall>,
}

struct QueuedCall {
    operation: BatchOperation,
    urgency: Urgency,
    route: Option<String>,
    subject: String,
    deadline: AttemptDeadline,
    reply: oneshot::Sender<Batched>,
}

pub(super) enum Batched {
    /// The attempt went out in a batch, with this result.
    Sent(Result<Incoming, Failure>),
    /// The attempt has had no effect. The caller sends it, and keeps the permit meanwhile.
    Alone(Option<OwnedSemaphorePermit>),
}

impl CallBatcher {
    pub(super) fn new() -> CallBatcher {
        let window = Arc::new(Semaphore::new(WINDOW));
        CallBatcher { queue: Mutex::default(), window, latencies: Mutex::default() }
    }

    pub(super) fn record_latency(&self, latency: Duration) {
        let mut latencies = self.latencies.lock();
        latencies.truncate(LATENCIES_KEPT - 1);
        latencies.push_front(latency);
    }

    /// Returns the node's deadline for a batch of these calls, if they have several subjects.
    fn answer_within(&self, calls: &[QueuedCall]) -> Option<Duration> {
        let mut subjects = Vec::from_iter(calls.iter().map(|call| call.subject.as_str()));
        subjects.sort_unstable();
        subjects.dedup();
        let count = u32::try_from(subjects.len()).ok().filter(|count| *count > 1)?;
        let latency = self.latencies.lock().iter().min().copied().unwrap_or_default();
        Some(MIXED_WITHIN_MIN + TIME_PER_SUBJECT * count + latency * LATENCY_FACTOR)
    }

    fn suspend(&self) {
        self.queue.lock().suspended_until = Some(now() + SUSPENSION);
    }
}

impl BatchQueue {
    /// Adds a call to a suitable batch. Returns the batch's id if it is new.
    fn add(&mut self, node: &str, call: QueuedCall, is_stalled: bool, at: Instant) -> Option<u64> {
        let until = call.deadline.attempt;
        let bytes = call.operation.json.len();
        let class = call.operation.class;
        let urgency = call.urgency;
        let stalled = is_stalled.then(|| call.subject.clone());
        let suitable = self.open.iter_mut().rev().find(|batch| {
            batch.node == node
                && batch.class == class
                && batch.urgency == urgency
                && batch.stalled == stalled
                && batch.deadlines.contains(&until)
                && batch.calls.len() < BATCH_OPERATIONS_MAX
                && batch.bytes + bytes <= BYTES_MAX
        });
        if let Some(batch) = suitable {
            batch.bytes += bytes;
            batch.calls.push(call);
            return None;
        }
        self.next_id += 1;
        let id = self.next_id;
        let node = node.to_owned();
        let slack = (until - at) / 16;
        let deadlines = until - slack..=until + slack;
        let calls = vec![call];
        self.open.push(OpenBatch { id, node, class, urgency, stalled, deadlines, bytes, calls });
        Some(id)
    }
}

impl Client {
    /// Sends an attempt together with concurrent ones, if there are any.
    pub(super) async fn offer(
        &self,
        request: &ClientRequest,
        operation: BatchOperation,
        node: &str,
        deadline: AttemptDeadline,
    ) -> Batched {
        let batcher = &self.shared.batcher;
        let at = now();
        if deadline.attempt < at + TIME_LEFT_MIN {
            return Batched::Alone(None);
        }
        let (reply, result) = oneshot::channel();
        let route = request.route.clone();
        let subject = request.subject().to_owned();
        let is_stalled = self.shared.stalls.contains(&subject);
        let urgency = request.urgency();
        let call = QueuedCall { operation, urgency, route, subject, deadline, reply };
        let opened = {
            let mut queue = batcher.queue.lock();
            let is_idle = queue.open.is_empty() && batcher.window.available_permits() == WINDOW;
            if (is_idle && !queue.was_shared) || queue.suspended_until.is_some_and(|end| at < end) {
                return Batched::Alone(Arc::clone(&batcher.window).try_acquire_owned().ok());
            }
            queue.add(node, call, is_stalled, at)
        };
        if let Some(id) = opened {
            // The batch has its own task, so that it survives the cancellation of any caller.
            drop(spawn(BatchTask { client: self.clone(), id }.run()));
        }
        // That task may belong to another runtime, which can stop. Its own timeout must come
        // first, because only it knows that a batch has never left.
        let lost = match timeout_at(deadline.attempt + 2 * GRACE, result).await {
            Ok(Ok(batched)) => return batched,
            Ok(Err(_)) => "the runtime that carried the batch has stopped".to_owned(),
            Err(elapsed) => elapsed.to_string(),
        };
        Batched::Sent(Err(Failure::Unanswered(lost)))
    }

    /// Sends the calls in one request, and returns a result for each.
    async fn send_batch(&self, node: &str, calls: &[QueuedCall]) -> Vec<Batched> {
        let all_alone = || calls.iter().map(|_| Batched::Alone(None)).collect();
        let body = operation::batch_body(calls.iter().map(|call| &call.operation));
        let request = ClientRequest::new(Method::POST, "/v1/holds:batch", None, body);
        let answer_within = self.shared.batcher.answer_within(calls);
        let is_marked_urgent = calls.iter().all(|call| call.urgency == Urgency::Urgent);
        let request = ClientRequest { answer_within, is_marked_urgent, ..request };
        let sent_at = now();
        let earliest = calls.iter().map(|call| call.deadline).reduce(AttemptDeadline::earliest);
        let Some(deadline) = earliest else { return Vec::new() };
        let Ok(sending) = self.transmit(&request, node, deadline) else { return all_alone() };
        let shared_result = match sending.await {
            Ok(answer) if answer.status.is_success() => {
                match self.split(node, &answer, calls, sent_at) {
                    Some(results) => return results,
                    None => {
                        self.shared.batcher.suspend();
                        Err(Failure::Unanswered("the response does not match the batch".into()))
                    }
                }
            }
            // A body limit, a rate limit or a proxy's list of routes may let single calls pass.
            Ok(answer)
                if answer.status != StatusCode::SERVICE_UNAVAILABLE
                    && !Problem::read(&answer).outcome_unknown() =>
            {
                self.shared.batcher.suspend();
                return all_alone();
            }
            failed => failed,
        };
        calls.iter().map(|_| Batched::Sent(shared_result.clone())).collect()
    }

    /// Splits the response of `node`, and learns other leaders. Returns `None` if it is malformed.
    fn split(
        &self,
        node: &str,
        answer: &Incoming,
        calls: &[QueuedCall],
        sent_at: Instant,
    ) -> Option<Vec<Batched>> {
        let results = operation::results(&answer.body).filter(|all| all.len() == calls.len())?;
        if results.iter().all(operation::RawResult::is_decided) {
            self.shared.batcher.record_latency(now() - sent_at);
        }
        let addresses = &self.shared.addresses;
        let own = addresses.id_of(node);
        let mut learned = None;
        let is_other = |leader: &&str| own.is_none_or(|own| leader.parse() != Ok(own));
        let each = results.iter().zip(calls).map(|(result, call)| {
            let route = call.route.as_deref();
            if route != learned
                && let Some(leader) = result.leader().filter(is_other)
            {
                addresses.learn(route, leader);
                learned = route;
            }
            result.to_batched(&answer.body)
        });
        each.collect()
    }
}

/// Closes and sends one batch. If it is dropped early, the batch's callers retry.
struct BatchTask {
    client: Client,
    id: u64,
}

impl BatchTask {
    async fn run(self) {
        let window = Arc::clone(&self.client.shared.batcher.window);
        let permit = timeout(LINGER_MAX, Arc::clone(&window).acquire_owned()).await;
        let permit = permit.ok().and_then(Result::ok);
        for _ in 0..TURNS_MAX {
            let before = self.call_count();
            yield_now().await;
            if self.call_count() == before {
                break;
            }
        }
        let Some(OpenBatch { node, mut calls, .. }) = self.close() else { return };
        calls.retain(|call| !call.reply.is_closed());
        let is_only = window.available_permits() + 1 >= WINDOW
            && self.client.shared.batcher.queue.lock().open.is_empty();
        if is_only && calls.len() >= 2 * HALF_MIN {
            let half = calls.split_off(calls.len() / 2);
            let second = self.send(&node, half, window.try_acquire_owned().ok());
            join(self.send(&node, calls, permit), second).await;
        } else {
            self.send(&node, calls, permit).await;
        }
    }

    /// Sends calls in one request, and hands each its result.
    async fn send(&self, node: &str, calls: Vec<QueuedCall>, permit: Option<OwnedSemaphorePermit>) {
        let results = if calls.len() == 1 {
            vec![Batched::Alone(permit)]
        } else {
            self.client.send_batch(node, &calls).await
        };
        for (call, result) in calls.into_iter().zip(results) {
            // The receiver is gone if the call was cancelled.
            drop(call.reply.send(result));
        }
    }

    fn call_count(&self) -> usize {
        let queue = self.client.shared.batcher.queue.lock();
        queue.open.iter().find(|batch| batch.id == self.id).map_or(0, |batch| batch.calls.len())
    }

    fn close(&self) -> Option<OpenBatch> {
        let mut queue = self.client.shared.batcher.queue.lock();
        let at = queue.open.iter().position(|batch| batch.id == self.id)?;
        let batch = queue.open.remove(at);
        queue.was_shared = batch.calls.len() > 1;
        Some(batch)
    }
}

impl Drop for BatchTask {
    fn drop(&mut self) {
        self.close();
    }
}

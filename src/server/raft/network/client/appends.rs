//! Streams log entries to one peer.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use holdfast_ledger::LeaderId;
use openraft::errors::RPCError;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};

use super::{
    APPEND_ENTRIES_MAX, APPEND_TIMEOUT_MIN, RaftClient, RpcResult, decode, encode, rpc_error,
    withheld,
};
use crate::peer::{Link, PeerError, Pending, transmission_time};
use crate::raft::acknowledged::{Acknowledged, Acknowledgements};
use crate::raft::checkpoint::throttle::{CatchUpProgress, Throttle, ThrottledStep};
use crate::raft::entry::{TypeConfig, leader_of, position_of};
use crate::raft::log::end::LogEnd;
use crate::raft::network::kind;
use crate::raft::network::pacing::StreamPacer;
use crate::raft::network::silence::Silence;
use crate::raft::network::wire::WireAppendResult;
use crate::raft::replica::Replica;
use crate::runtime;
use crate::storage::LogPosition;

/// An append of this size, or of [`APPEND_ENTRIES_MAX`], shows that the peer is catching up.
const FULL_BYTES: usize = 512 << 10;
/// Appends of this size gain nothing from being joined.
const PACED_BYTES_MAX: usize = 64 << 10;

const APPENDS_IN_FLIGHT: usize = 16;
/// Bytes in flight on one connection at which sending pauses: further appends would only queue.
const BYTES_IN_FLIGHT: usize = 4 << 20;

/// The pipelined stream of appends to one peer. Results are returned in request order. While
/// requests are in flight, another is sent only if it carries entries; a bare commit can wait.
///
/// A learner that is far behind gets one full request at a time, throttled.
pub(super) struct AppendStream<S> {
    link: Link,
    appended: LogEnd,
    replica: Arc<Replica>,
    throttle: Throttle,
    pacer: StreamPacer,
    silence: Silence,
    acknowledgements: Acknowledgements,
    /// The peer's acknowledgements before this stream, or in it. An acknowledgement over another
    /// connection may be later than a conflict that is still under way.
    acknowledged: Acknowledged,
    /// The leadership of the requests, and the last entry that they have called committed.
    leadership: LeaderId,
    committed: Option<LogPosition>,
    /// The last index of the latest request.
    last_sent: u64,
    /// The full request in flight to a learner, and its last index.
    step: Option<(ThrottledStep, u64)>,
    catch_up: CatchUpProgress,
    pause: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    timeout: Duration,
    input: Option<S>,
    sent: VecDeque<SentAppend<Pending>>,
    ended: bool,
}

/// A request in flight.
pub(super) struct SentAppend<A> {
    pub(super) bytes: usize,
    pub(super) answer: A,
}

/// Polls the response to the oldest request.
pub(super) fn poll_sent<A>(
    sent: &mut VecDeque<SentAppend<A>>,
    cx: &mut Context<'_>,
) -> Poll<RpcResult<AppendResult<TypeConfig>>>
where
    A: Future<Output = Result<Bytes, PeerError>> + Unpin,
{
    let Some(oldest) = sent.front_mut() else { return Poll::Pending };
    let answer = std::task::ready!(Pin::new(&mut oldest.answer).poll(cx));
    sent.pop_front();
    let result = answer.map_err(rpc_error).and_then(|bytes| decode(&bytes));
    Poll::Ready(result.map(WireAppendResult::into_raft))
}

impl<S> AppendStream<S> {
    pub(super) fn new(client: &RaftClient, input: S, option: &RPCOption) -> AppendStream<S> {
        AppendStream {
            link: client.appends.clone(),
            appended: client.appended.clone(),
            replica: Arc::clone(&client.replica),
            throttle: client.throttle.clone(),
            pacer: client.pacing.stream(client.appends.to().node.0),
            silence: client.silence.clone(),
            acknowledgements: client.acknowledgements.clone(),
            acknowledged: client.acknowledgements.of(client.appends.to().node).unwrap_or_default(),
            leadership: LeaderId::default(),
            committed: None,
            last_sent: 0,
            step: None,
            catch_up: CatchUpProgress::default(),
            pause: None,
            timeout: option.hard_ttl().max(APPEND_TIMEOUT_MIN),
            input: Some(input),
            sent: VecDeque::new(),
            ended: false,
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> RpcResult<()> {
        self.leadership = leader_of(request.vote.leader_id());
        self.committed = request.leader_commit.as_ref().map(position_of);
        if self.silence.covers(self.leadership) {
            return Err(withheld("this leader is silent"));
        }
        let body = encode(request)?;
        let bytes = body.len();
        // Acknowledgements are dated by their requests, so a late one cannot extend a lease.
        let deadline =
            runtime::now() + self.timeout + transmission_time(self.bytes_in_flight() + bytes);
        let is_full =
            request.entries.len() >= usize::from(APPEND_ENTRIES_MAX) || body.len() >= FULL_BYTES;
        let is_throttled = is_full && self.throttle.is_learner(self.link.to().node.0);
        let step = is_throttled.then(|| self.throttle.begin());
        let answer = self.link.send(kind::APPEND, body, deadline);
        let last = request.last_log_id().map_or(0, |last| last.index());
        self.step = step.map(|step| (step, last));
        self.last_sent = last;
        let may_wait = bytes < PACED_BYTES_MAX && self.appended.beyond(last) == 0;
        self.pacer.sent(self.pacer.followers_needed(&self.replica).filter(|_| may_wait));
        self.sent.push_back(SentAppend { bytes, answer });
        Ok(())
    }

    /// Records an acknowledgement, and keeps a later denial of it from openraft. That would fail an
    /// assertion there, or count as a heartbeat of a voter that must be barred.
    fn witness(&mut self, result: AppendResult<TypeConfig>) -> RpcResult<AppendResult<TypeConfig>> {
        let peer = self.link.to().node;
        match &result {
            Ok(matching) => {
                let matched = matching.as_ref().map(position_of);
                let committed = self.committed.min(matched);
                self.acknowledged.merge(Acknowledged {
                    leadership: self.leadership,
                    matched,
                    committed,
                });
                self.acknowledgements.note(peer, self.acknowledged);
            }
            Err(AppendError::Conflict { log_id, .. })
                if self.acknowledged.covers(self.leadership, position_of(log_id)) =>
            {
                self.acknowledgements.note_denial(self.replica.shard(), peer);
                return Err(withheld("the peer has lost entries that it acknowledged"));
            }
            Err(AppendError::Conflict { .. } | AppendError::HigherVote(_)) => {}
        }
        Ok(result)
    }

    fn bytes_in_flight(&self) -> usize {
        self.sent.iter().map(|sent| sent.bytes).sum()
    }

    /// Returns whether another request may be sent. If not, `cx` is woken when that changes.
    fn takes_more(&mut self, cx: &mut Context<'_>) -> bool {
        if self.is_paused(cx) {
            return false;
        }
        let target = self.link.to().node.0;
        let has_entries = self.appended.is_beyond(self.last_sent, target, cx.waker());
        if self.pacer.holds(has_entries, cx) {
            return false;
        }
        if self.sent.is_empty() {
            return true;
        }
        self.sent.len() < APPENDS_IN_FLIGHT
            && self.bytes_in_flight() < BYTES_IN_FLIGHT
            && has_entries
    }

    /// Returns whether a throttled request is in flight or its pause is running. `cx` is woken when
    /// the pause ends.
    fn is_paused(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some((step, reached)) = self.step {
            if !self.sent.is_empty() {
                return true;
            }
            self.step = None;
            let pause = self.throttle.pause_after(step);
            if self.catch_up.has_improved(self.appended.beyond(reached)) && !pause.is_zero() {
                self.pause = Some(Box::pin(runtime::sleep(pause)));
            }
        }
        if self.pause.as_mut().is_some_and(|pause| pause.as_mut().poll(cx).is_pending()) {
            return true;
        }
        self.pause = None;
        false
    }
}

impl<S> Stream for AppendStream<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    type Item = RpcResult<AppendResult<TypeConfig>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if this.ended {
            return Poll::Ready(None);
        }
        while this.takes_more(cx) {
            let Some(input) = &mut this.input else { break };
            match Pin::new(input).poll_next(cx) {
                Poll::Ready(Some(request)) => {
                    if let Err(error) = this.send(&request) {
                        this.ended = true;
                        return Poll::Ready(Some(Err(error)));
                    }
                }
                Poll::Ready(None) => this.input = None,
                Poll::Pending => break,
            }
        }
        if this.sent.is_empty() {
            // With nothing in flight, the input, the pause or the pacer has registered the waker.
            return if this.input.is_none() { Poll::Ready(None) } else { Poll::Pending };
        }
        let Poll::Ready(result) = poll_sent(&mut this.sent, cx) else { return Poll::Pending };
        let result = result.and_then(|result| this.witness(result));
        if let Ok(Ok(Some(matching))) = &result {
            this.pacer.acknowledged(matching.index());
        }
        if matches!(result, Err(RPCError::Network(_))) {
            this.silence.note_unanswered();
        }
        this.ended = !matches!(result, Ok(Ok(_)));
        Poll::Ready(Some(result))
    }
}

//! openraft's way to the peers: votes and heartbeats, appends and checkpoints on lanes of their
//! own.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::network::v2::RaftNetworkV2;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::VoteOf;
use openraft::{OptionalSend, RaftNetworkFactory};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::directory::address;
use super::kind;
use super::wire::{WireAppendResult, WireVoteRequest, WireVoteResponse};
use crate::codec;
use crate::ledger::{LogIndex, NodeId, ShardId};
use crate::peer::{Lane, Link, Network, PeerError, Pending};
use crate::raft::checkpoint::snapshot::{
    DATABASE_TIMEOUT, Snapshot, SnapshotHandle, WirePage, chunk_bytes, to_wire,
};
use crate::raft::checkpoint::throttle::{CatchUpProgress, Throttle, ThrottledStep};
use crate::raft::entry::{Member, TypeConfig};
use crate::raft::log::end::LogEnd;
use crate::runtime;
use crate::storage::{CheckpointError, PinnedCheckpoint};

/// The most entries of one append. One with so many, or with so many bytes, is one of many that a
/// peer is behind.
pub(crate) const APPEND_ENTRIES_MAX: u16 = 300;
const FULL_BYTES: usize = 512 << 10;

/// How long a member is waited for before a checkpoint is prepared for it.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Appends under way on one connection.
const APPENDS_IN_FLIGHT: usize = 16;
/// With so many bytes under way on one connection no further append is asked for: what waits behind
/// them would only grow old.
const BYTES_IN_FLIGHT: usize = 4 << 20;

/// Makes connections for one shard.
#[derive(Clone)]
pub(crate) struct RaftClientFactory {
    network: Network,
    shard: ShardId,
    appended: LogEnd,
    throttle: Throttle,
}

impl RaftClientFactory {
    pub(crate) fn new(
        network: Network,
        shard: ShardId,
        appended: LogEnd,
        throttle: Throttle,
    ) -> RaftClientFactory {
        RaftClientFactory { network, shard, appended, throttle }
    }

    fn client(&self, target: u64, member: &Member, appends: Lane) -> RaftClient {
        let link =
            |lane| self.network.link(address(NodeId(target), member), Some(self.shard), lane);
        RaftClient {
            votes: link(Lane::Vote),
            appends: link(appends),
            snapshots: link(Lane::Snapshot),
            chunk_bytes: chunk_bytes(self.network.limits()),
            in_flight: None,
            appended: self.appended.clone(),
            throttle: self.throttle.clone(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for RaftClientFactory {
    type Network = RaftClient;

    async fn new_client(&mut self, target: u64, node: &Member) -> RaftClient {
        self.client(target, node, Lane::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> RaftClient {
        self.client(target, node, Lane::Vote)
    }
}

/// One peer of one shard. Its connections are dialled on first use.
pub(crate) struct RaftClient {
    votes: Link,
    appends: Link,
    snapshots: Link,
    /// The most bytes of pages in one message.
    chunk_bytes: usize,
    /// The checkpoint that is being sent. Its private copy stays while it is held here: the next
    /// attempt need not make it again.
    in_flight: Option<PinnedCheckpoint>,
    appended: LogEnd,
    throttle: Throttle,
}

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

fn rpc_error(error: PeerError) -> RPCError<TypeConfig> {
    match error {
        PeerError::NotSent(_) | PeerError::Refused(_) => {
            RPCError::Unreachable(Unreachable::from_string(error))
        }
        PeerError::Unknown(_) | PeerError::TooLarge { .. } | PeerError::Deadline { .. } => {
            RPCError::Network(NetworkError::from_string(error))
        }
    }
}

fn invalid(error: impl std::fmt::Display) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string(error))
}

fn streaming(error: RPCError<TypeConfig>) -> StreamingError<TypeConfig> {
    match error {
        RPCError::Unreachable(error) => StreamingError::Unreachable(error),
        RPCError::Timeout(error) => StreamingError::Timeout(error),
        other @ (RPCError::Network(_) | RPCError::RemoteError(_)) => {
            StreamingError::Network(NetworkError::from_string(other))
        }
    }
}

fn encode<T: Serialize>(value: &T) -> RpcResult<Bytes> {
    codec::encode(value).map(Bytes::from).map_err(invalid)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> RpcResult<T> {
    codec::decode(bytes).map_err(invalid)
}

/// Returns how much longer a message may take for the bytes that go before its answer: a
/// microsecond each, as on a line of 8 Mbit/s. With the time of a heartbeat alone a peer that is
/// behind would be sent the same entries for ever, if its line does not carry them in that time.
fn transmission_time(bytes: usize) -> Duration {
    Duration::from_micros(u64::try_from(bytes).unwrap_or(u64::MAX))
}

async fn call<Q: Serialize, A: DeserializeOwned>(
    link: &Link,
    kind: u16,
    question: &Q,
    limit: Duration,
) -> RpcResult<A> {
    let body = encode(question)?;
    let deadline = runtime::now() + limit + transmission_time(body.len());
    let answer = link.send(kind, body, deadline).await.map_err(rpc_error)?;
    decode(&answer)
}

impl RaftNetworkV2<TypeConfig> for RaftClient {
    type SnapshotData = SnapshotHandle;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<TypeConfig>> {
        let result: WireAppendResult =
            call(&self.appends, kind::APPEND, &rpc, option.hard_ttl()).await?;
        Ok(result.into_raft().into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<StreamAppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let appends = AppendStream {
            link: self.appends.clone(),
            appended: self.appended.clone(),
            throttle: self.throttle.clone(),
            step: None,
            catch_up: CatchUpProgress::default(),
            pause: None,
            option,
            input: Some(input),
            sent: VecDeque::new(),
            ended: false,
        };
        let stream: BoxStream<'s, _> = Box::pin(appends);
        Box::pin(std::future::ready(Ok(stream)))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.request_vote(kind::VOTE, rpc, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.request_vote(kind::PRE_VOTE, rpc, option.hard_ttl()).await
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        call(&self.votes, kind::TRANSFER, &req, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let pinned = match snapshot.snapshot {
            SnapshotHandle::Current(pinned) => pinned,
            SnapshotHandle::Received(_) => {
                let message = "a received checkpoint is not sent on";
                return Err(StreamingError::Network(NetworkError::from_string(message)));
            }
            SnapshotHandle::Absent => {
                self.in_flight = None;
                let message = "no checkpoint is good now: the next one is sent";
                return Err(StreamingError::Unreachable(Unreachable::from_string(message)));
            }
        };
        // Nobody copies a database for a node that is down, nor keeps the copy for it.
        let hello = encode(&LogIndex::default()).map_err(streaming)?;
        let answered = self.votes.send(kind::DIGEST, hello, runtime::now() + PROBE_TIMEOUT).await;
        if let Err(error) = answered {
            self.in_flight = None;
            return Err(StreamingError::Unreachable(Unreachable::from_string(error)));
        }
        self.in_flight = Some(pinned.clone());
        let send = self.send_checkpoint(vote, &pinned, option.hard_ttl());
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => sent,
        }
    }
}

impl RaftClient {
    async fn request_vote(
        &self,
        kind: u16,
        request: VoteRequest<TypeConfig>,
        limit: Duration,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let request = WireVoteRequest::from(request);
        let response: WireVoteResponse = call(&self.votes, kind, &request, limit).await?;
        Ok(response.into())
    }

    /// Sends a checkpoint page by page, each message within the lane's bound, while it is pinned,
    /// and rests in between. A message of pages may take as long as `limit`.
    async fn send_checkpoint(
        &self,
        vote: VoteOf<TypeConfig>,
        pinned: &PinnedCheckpoint,
        limit: Duration,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // With a rest before the next attempt: each may copy the whole database.
        let unread =
            |error: CheckpointError| StreamingError::Unreachable(Unreachable::from_string(error));
        let (link, header) = (&self.snapshots, pinned.header());
        let end = header.state.position.map(|at| at.index).unwrap_or_default();
        let _pin = self.throttle.pin_log(link.to().node.0, end);
        let mut step = self.throttle.begin();
        // The first reading copies the whole database. A receiver that was told before would have
        // given up meanwhile.
        let mut pages = pinned.read_chunk(None, self.chunk_bytes).await.map_err(unread)?;
        let begin = (vote, header.as_ref());
        let () = call(link, kind::SNAPSHOT_BEGIN, &begin, limit.max(DATABASE_TIMEOUT))
            .await
            .map_err(streaming)?;
        while let Some((last, _)) = pages.last() {
            let after = Some(last.clone());
            let wire: Vec<WirePage> = to_wire(pages);
            let () = call(link, kind::SNAPSHOT_PAGES, &wire, limit).await.map_err(streaming)?;
            runtime::sleep(self.throttle.pause_after(step)).await;
            step = self.throttle.begin();
            pages = pinned.read_chunk(after, self.chunk_bytes).await.map_err(unread)?;
        }
        // It loads the ledger, closes the database and installs both before it answers.
        call(link, kind::SNAPSHOT_END, &(), limit.max(DATABASE_TIMEOUT)).await.map_err(streaming)
    }
}

/// The pipelined stream of appends to one peer: requests go out in order as they come, and results
/// come back in the same order. While some are unanswered the next one is asked for only when it
/// brings entries: what else it would tell, a commit, can wait for them.
///
/// A result waits until every request up to the same index is answered. openraft dates an
/// acknowledgement by the last such request that it made, also when an earlier one was answered,
/// and trusts that date when it answers from memory: it must be a date that the peer has seen.
///
/// A learner that is far behind is sent one full request at a time, at the shard's pace.
struct AppendStream<S> {
    link: Link,
    appended: LogEnd,
    throttle: Throttle,
    /// The full request to a learner that is under way, and the index that it goes up to.
    step: Option<(ThrottledStep, u64)>,
    catch_up: CatchUpProgress,
    pause: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    option: RPCOption,
    input: Option<S>,
    sent: VecDeque<SentAppend<Pending>>,
    ended: bool,
}

/// A request under way, or answered and waiting for those up to the same index.
struct SentAppend<A> {
    /// The index that the request went up to.
    last: u64,
    bytes: usize,
    answer: A,
    result: Option<StreamAppendResult<TypeConfig>>,
}

/// Takes the answers that have come, in order, and returns the first result that may be given out.
/// After an error nothing is: what was answered before it is known again by the next stream.
fn poll_sent<A>(
    sent: &mut VecDeque<SentAppend<A>>,
    cx: &mut Context<'_>,
) -> Poll<RpcResult<StreamAppendResult<TypeConfig>>>
where
    A: Future<Output = Result<Bytes, PeerError>> + Unpin,
{
    let first = sent.front().map_or(0, |sent| sent.last);
    for request in sent.iter_mut().take_while(|request| request.last <= first) {
        if matches!(request.result, Some(Ok(_))) {
            continue;
        }
        let answer = std::task::ready!(Pin::new(&mut request.answer).poll(cx));
        let result = answer.map_err(rpc_error).and_then(|bytes| decode(&bytes));
        match result.map(WireAppendResult::into_raft) {
            Ok(Ok(matching)) => request.result = Some(Ok(matching)),
            ended => return Poll::Ready(ended),
        }
    }
    let result = sent.pop_front().and_then(|sent| sent.result);
    result.map_or(Poll::Pending, |result| Poll::Ready(Ok(result)))
}

impl<S> AppendStream<S> {
    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> RpcResult<()> {
        let body = encode(request)?;
        let bytes = body.len();
        // Acknowledgements are dated by when their requests were made: a late one renews no lease.
        let deadline = runtime::now()
            + self.option.hard_ttl()
            + transmission_time(self.bytes_in_flight() + bytes);
        let is_full =
            request.entries.len() >= usize::from(APPEND_ENTRIES_MAX) || body.len() >= FULL_BYTES;
        let is_throttled = is_full && self.throttle.is_learner(self.link.to().node.0);
        let step = is_throttled.then(|| self.throttle.begin());
        let answer = self.link.send(kind::APPEND, body, deadline);
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let last = last.map_or(0, |last| last.index());
        self.step = step.map(|step| (step, last));
        self.sent.push_back(SentAppend { last, bytes, answer, result: None });
        Ok(())
    }

    fn bytes_in_flight(&self) -> usize {
        self.sent.iter().map(|sent| sent.bytes).sum()
    }

    /// Tells whether the next request may be asked for; if not, `cx` is woken when it may.
    fn takes_more(&mut self, cx: &mut Context<'_>) -> bool {
        if self.is_paused(cx) {
            return false;
        }
        let Some(newest) = self.sent.back() else { return true };
        let is_held = self.sent.front().is_some_and(|first| first.result.is_some());
        self.sent.len() < APPENDS_IN_FLIGHT
            && self.bytes_in_flight() < BYTES_IN_FLIGHT
            && !is_held
            && self.appended.is_beyond(newest.last, self.link.to().node.0, cx.waker())
    }

    /// Tells whether a learner's full request is under way or its rest not over; if it rests, `cx`
    /// is woken when that is over.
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
    type Item = RpcResult<StreamAppendResult<TypeConfig>>;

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
            // Nothing is under way, so the input was asked.
            return if this.input.is_none() { Poll::Ready(None) } else { Poll::Pending };
        }
        let Poll::Ready(result) = poll_sent(&mut this.sent, cx) else { return Poll::Pending };
        this.ended = !matches!(result, Ok(Ok(_)));
        Poll::Ready(Some(result))
    }
}

#[cfg(test)]
mod tests;

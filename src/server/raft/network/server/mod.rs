//! Serves a shard's Raft connections, on the shard's runtime.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use holdfast_ledger::format::codec;
use holdfast_ledger::{LogIndex, NodeId, PageKey};
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest};
use openraft::type_config::alias::VoteOf;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use super::kind;
use super::wire::{WireAppendResult, WireVoteRequest, WireVoteResponse};
use crate::peer::{Conversation, ReplyTo};
use crate::raft::checkpoint::snapshot::{
    IncomingSnapshot, Snapshot, SnapshotHandle, WireEntry, WirePage, chunk_bytes, meta_of, to_wire,
};
use crate::raft::entry::{TypeConfig, index_of};
use crate::raft::group::{Group, Raft};
use crate::runtime::{self, suspend};
use crate::storage::{LogPosition, PageWorker, PinnedCheckpoint};

/// The most appends queued per connection.
const APPENDS_WAITING_MAX: usize = 256;
/// The most messages queued per snapshot connection. The sender keeps one in flight.
const SNAPSHOT_WAITING_MAX: usize = 4;
/// The idle timeout of a transfer. The peer may have to wait for another shard's page work.
const TRANSFER_IDLE_MAX: Duration = Duration::from_secs(60);
/// Time between checks that a silent sender is still the leader.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

type LeaderTransfer = TransferLeaderRequest<TypeConfig>;

/// Sends the value, or refuses the call with the error.
fn respond(reply: ReplyTo, result: Result<impl Serialize, impl ToString>) {
    match result.map(|value| codec::encode(&value)) {
        Ok(Ok(bytes)) => reply.send(Bytes::from(bytes)),
        Ok(Err(error)) => reply.refuse(error.to_string()),
        Err(error) => reply.refuse(error.to_string()),
    }
}

/// Passes the decoded request to `serve`, or refuses the call.
fn with_request<T: DeserializeOwned>(body: &[u8], reply: ReplyTo, serve: impl FnOnce(T, ReplyTo)) {
    match codec::decode(body) {
        Ok(request) => serve(request, reply),
        Err(error) => reply.refuse(error.to_string()),
    }
}

/// Serves a peer's votes, heartbeats or appends.
pub struct RaftConversation {
    group: Group,
    appends: Option<mpsc::Sender<(AppendEntriesRequest<TypeConfig>, ReplyTo)>>,
}

impl RaftConversation {
    /// Serves a peer of this group.
    pub fn new(group: &Group) -> RaftConversation {
        RaftConversation { group: group.clone(), appends: None }
    }

    fn append(&mut self, request: AppendEntriesRequest<TypeConfig>, reply: ReplyTo) {
        let appends = self.appends.get_or_insert_with(|| {
            let (sender, receiver) = mpsc::channel(APPENDS_WAITING_MAX);
            runtime::spawn(serve_appends(self.group.clone(), receiver));
            sender
        });
        if let Err(error) = appends.try_send((request, reply)) {
            error.into_inner().1.refuse("too many appends are queued");
        }
    }
}

/// Pipelines appends to the Raft core and responds in order.
async fn serve_appends(
    group: Group,
    mut requests: mpsc::Receiver<(AppendEntriesRequest<TypeConfig>, ReplyTo)>,
) {
    let mut in_flight = FuturesOrdered::new();
    loop {
        tokio::select! {
            biased;
            Some((result, reply)) = in_flight.next(), if !in_flight.is_empty() => {
                respond(reply, result);
            }
            request = requests.recv() => {
                let Some((request, reply)) = request else { return };
                let result = append(&group, request, suspend::now());
                in_flight.push_back(async move { (result.await, reply) });
            }
        }
    }
}

async fn append(
    group: &Group,
    request: AppendEntriesRequest<TypeConfig>,
    arrived_at: runtime::Instant,
) -> Result<WireAppendResult, String> {
    if group.is_forked_from(&request).await {
        return Err("it has applied entries that this leader lacks".to_owned());
    }
    let last = request.last_log_id();
    let committed = request.leader_commit;
    let is_heartbeat = request.entries.is_empty();
    let response = group.raft.append_entries(request).await.map_err(|error| error.to_string())?;
    // A message from a deposed leader does not count as contact.
    if !matches!(response, Err(AppendError::HigherVote(_))) {
        group.replica.leader_contact.note(arrived_at, index_of(last), index_of(committed));
        group.replica.note_commit(index_of(committed));
    }
    if is_heartbeat && response.is_ok() && is_log_stuck(group) {
        return Err("its log has not been synced for a whole lease".to_owned());
    }
    Ok(response.into())
}

/// Returns whether the shard has unsynced entries on a disk that has been silent for a lease.
///
/// openraft answers heartbeats without waiting for the disk. If a majority did that with full or
/// hung disks, the leader would not pause, and would append placements whose outcome stays unknown.
fn is_log_stuck(group: &Group) -> bool {
    let log = &group.context.log;
    let lease = group.context.options.election_max;
    let synced = || group.raft.watch_log_progress().get().and_then(|point| point.last_log_id);
    log.unsynced_since().is_some_and(|since| runtime::now() - since > lease)
        && log.state().last.is_some_and(|last| last.index > index_of(synced()))
}

impl Conversation for RaftConversation {
    fn frame(&mut self, kind: u16, body: Bytes, reply: ReplyTo) {
        let group = &self.group;
        match kind {
            kind::APPEND => with_request(&body, reply, |append, reply| self.append(append, reply)),
            kind::VOTE | kind::PRE_VOTE => {
                with_request(&body, reply, |vote: WireVoteRequest, reply| {
                    let group = group.clone();
                    runtime::spawn(async move {
                        let response = match kind {
                            kind::VOTE => group.raft.vote(vote.into()).await,
                            _ => group.raft.pre_vote(vote.into()).await,
                        };
                        respond(reply, response.map(WireVoteResponse::from));
                    });
                })
            }
            kind::TRANSFER => with_request(&body, reply, |request: LeaderTransfer, reply| {
                // openraft would stand immediately, even with elections disabled.
                if request.to_node_id() == &group.context.options.node.0 && !group.is_electable() {
                    return reply.refuse("this node does not stand for election now");
                }
                let raft = Raft::clone(&group.raft);
                runtime::spawn(async move {
                    respond(reply, raft.handle_transfer_leader(request).await);
                });
            }),
            kind::DIGEST => {
                respond(reply, codec::decode(&body).map(|index| group.digest_response(index)));
            }
            kind::ACCUSE => {
                respond(reply, codec::decode(&body).map(|mismatch| group.replica.accuse(mismatch)));
            }
            kind::LEASE => {
                let lease_ms = group.context.options.election_max.as_millis();
                respond(reply, u64::try_from(lease_ms));
            }
            kind::RELEASE => {
                respond(reply, codec::decode(&body).map(|NodeId(node)| group.pacing.release(node)));
            }
            unknown => reply.refuse(format!("frame kind {unknown} is not valid on this lane")),
        }
    }
}

type Message = (u16, Bytes, ReplyTo);

/// Serves a peer that sends or fetches a checkpoint, one message at a time.
pub struct SnapshotConversation {
    group: Group,
    page_worker: PageWorker,
    messages: Option<mpsc::Sender<Message>>,
}

impl SnapshotConversation {
    /// Serves a peer of this group.
    pub fn new(group: &Group, page_worker: PageWorker) -> SnapshotConversation {
        SnapshotConversation { group: group.clone(), page_worker, messages: None }
    }
}

impl Conversation for SnapshotConversation {
    fn frame(&mut self, kind: u16, body: Bytes, reply: ReplyTo) {
        let messages = self.messages.get_or_insert_with(|| {
            let (messages, receiver) = mpsc::channel(SNAPSHOT_WAITING_MAX);
            let group = self.group.clone();
            let page_worker = self.page_worker.clone();
            let server = SnapshotServer { group, page_worker, incoming: None, outgoing: None };
            runtime::spawn(server.run(receiver));
            messages
        });
        if let Err(error) = messages.try_send((kind, body, reply)) {
            error.into_inner().2.refuse("one message of a checkpoint at a time");
        }
    }
}

struct SnapshotServer {
    group: Group,
    page_worker: PageWorker,
    incoming: Option<(VoteOf<TypeConfig>, IncomingSnapshot)>,
    outgoing: Option<PinnedCheckpoint>,
}

impl SnapshotServer {
    async fn run(mut self, mut messages: mpsc::Receiver<Message>) {
        while let Some((kind, body, reply)) = self.next(&mut messages).await {
            match self.serve(kind, &body).await {
                Ok(bytes) => reply.send(bytes),
                Err(error) => {
                    crate::warn!(shard = %self.group.shard(), %error, "checkpoint transfer");
                    reply.refuse(error.to_string());
                }
            }
        }
    }

    /// Waits for the next message. Drops an abandoned transfer, because the next leader and local
    /// checkpoints need its database.
    async fn next(&mut self, messages: &mut mpsc::Receiver<Message>) -> Option<Message> {
        let since = runtime::now();
        while runtime::now() - since < TRANSFER_IDLE_MAX && !self.is_sender_superseded() {
            if let Ok(message) = runtime::timeout(POLL_INTERVAL, messages.recv()).await {
                return message;
            }
        }
        if self.incoming.take().is_some() {
            crate::warn!(shard = %self.group.shard(), "an incoming checkpoint was abandoned");
        }
        self.outgoing = None;
        messages.recv().await
    }

    /// Returns whether a later term than the sender's is known.
    fn is_sender_superseded(&self) -> bool {
        let term = self.incoming.as_ref().map(|(vote, _)| vote.leader_id().term);
        term.is_some_and(|term| self.group.state().term > term)
    }

    async fn serve(&mut self, kind: u16, body: &[u8]) -> std::io::Result<Bytes> {
        let invalid = |error: codec::CodecError| std::io::Error::other(error);
        let bytes_max = chunk_bytes(self.group.context.network.limits());
        let encoded = match kind {
            kind::SNAPSHOT_BEGIN => {
                let (vote, header) = codec::decode(body).map_err(invalid)?;
                self.incoming = None;
                let incoming = IncomingSnapshot::begin(&self.group.checkpoints, header).await?;
                self.incoming = Some((vote, incoming));
                codec::encode(&())
            }
            kind::SNAPSHOT_PAGES => {
                let pages: Vec<WirePage> = codec::decode(body).map_err(invalid)?;
                let (_, incoming) = self.incoming.as_mut().ok_or_else(out_of_order)?;
                incoming.write(pages).await?;
                codec::encode(&())
            }
            kind::SNAPSHOT_END => codec::encode(&self.install().await?),
            kind::FETCH_HEADER => {
                let reach: LogIndex = codec::decode(body).map_err(invalid)?;
                ensure_checkpoint(&self.group, reach).await;
                self.outgoing = self.group.checkpoints.pin_current();
                let header = self.outgoing.as_ref().map(PinnedCheckpoint::header);
                codec::encode(&header.map(Arc::as_ref))
            }
            kind::FETCH_PAGES => {
                let after: Option<Vec<u8>> = codec::decode(body).map_err(invalid)?;
                let outgoing = self.outgoing.clone().ok_or_else(out_of_order)?;
                let pages = outgoing.read_chunk(after.map(PageKey), bytes_max).await?;
                codec::encode(&to_wire(pages))
            }
            kind::FETCH_ENTRIES => {
                let (from, to): (LogIndex, LogIndex) = codec::decode(body).map_err(invalid)?;
                let entries =
                    self.group.context.log.read(from.0..to.0.saturating_add(1), bytes_max);
                let wire: Vec<WireEntry> =
                    entries?.into_iter().map(|entry| (entry.position, entry.payload)).collect();
                codec::encode(&wire)
            }
            unknown => {
                let message = format!("frame kind {unknown} is not valid on this lane");
                return Err(std::io::Error::other(message));
            }
        };
        encoded.map(Bytes::from).map_err(invalid)
    }

    /// Installs the received checkpoint. All disk work precedes the call to openraft, so a full
    /// disk fails only the transfer and not the shard.
    async fn install(&mut self) -> std::io::Result<openraft::raft::SnapshotResponse<TypeConfig>> {
        let (vote, incoming) = self.incoming.take().ok_or_else(out_of_order)?;
        let shard = self.group.shard();
        let settings = self.group.replica.settings();
        let verified = self.page_worker.run(move || incoming.finish(shard, settings)).await??;
        let meta = meta_of(&verified.header)?;
        let index = |at: Option<LogPosition>| at.map(|at| at.index);
        let applied = self.group.replica.read().applied;
        let snapshot = if index(verified.header.state.position) <= index(applied) {
            // openraft sees that the snapshot is already applied and reports that to the leader.
            SnapshotHandle::Absent
        } else {
            SnapshotHandle::Received(Box::new(verified.close().await?))
        };
        let snapshot = Snapshot { meta, snapshot };
        let installed = self.group.raft.install_full_snapshot(vote, snapshot).await;
        installed.map_err(std::io::Error::other)
    }
}

/// Creates a checkpoint if the current one ends before `wanted` and a new one would reach it.
async fn ensure_checkpoint(group: &Group, wanted: LogIndex) {
    let current = group.checkpoints.current().and_then(|(_, header)| header.state.position);
    let applied = group.replica.read().applied;
    let reaches = |at: Option<LogPosition>| at.is_some_and(|at| at.index >= wanted);
    // Any checkpoint is better than none, because the log can extend it.
    if reaches(current) || (current.is_some() && !reaches(applied)) {
        return;
    }
    if let Err(error) = group.checkpoint().await {
        crate::warn!(shard = %group.shard(), %error, "no checkpoint for a member");
    }
}

fn out_of_order() -> std::io::Error {
    std::io::Error::other("a checkpoint message arrived out of order: restart the transfer")
}

#[cfg(test)]
mod tests;

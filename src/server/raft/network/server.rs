//! Serves a shard's Raft connections, on the shard's runtime.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest};
use openraft::type_config::alias::VoteOf;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use super::kind;
use super::wire::{WireAppendResult, WireVoteRequest, WireVoteResponse};
use crate::server::codec;
use crate::server::ledger::{LogIndex, NodeId, PageKey};
use crate::server::peer::{Conversation, ReplyTo};
use crate::server::raft::checkpoint::snapshot::{
    IncomingSnapshot, Snapshot, SnapshotHandle, WireEntry, WirePage, chunk_bytes, meta_of, to_wire,
};
use crate::server::raft::entry::{TypeConfig, index_of};
use crate::server::raft::group::{Group, Raft};
use crate::server::runtime::{self, suspend};
use crate::server::storage::{LogPosition, PageWorker, PinnedCheckpoint};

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
// Released: its public shape is fixed.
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
    let (previous, committed) = (request.prev_log_id, request.leader_commit);
    let last = request.entries.last().map(|entry| entry.log_id).or(previous);
    let _accepting = group.accepting().await;
    let response = group.raft.append_entries(request).await.map_err(|error| error.to_string())?;
    // A message from a deposed leader does not count as contact.
    if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
        group.replica.leader_contact.note(arrived_at, index_of(last), index_of(committed));
    }
    Ok(response.into_stream_result(previous, last).into())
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
                            kind::VOTE => group.vote(vote.into()).await,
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
            kind::RELEASE => {
                respond(reply, codec::decode(&body).map(|NodeId(node)| group.pacing.release(node)));
            }
            unknown => reply.refuse(format!("frame kind {unknown} is not valid on this lane")),
        }
    }
}

type Message = (u16, Bytes, ReplyTo);

/// Serves a peer that sends or fetches a checkpoint, one message at a time.
// Released: its public shape is fixed.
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
            let (group, page_worker) = (self.group.clone(), self.page_worker.clone());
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
                    tracing::warn!(shard = %self.group.shard(), %error, "checkpoint transfer");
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
            tracing::warn!(shard = %self.group.shard(), "an incoming checkpoint was abandoned");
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
        let (shard, settings) = (self.group.shard(), self.group.replica.settings());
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
        let _accepting = self.group.accepting().await;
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
        tracing::warn!(shard = %group.shard(), %error, "no checkpoint for a member");
    }
}

fn out_of_order() -> std::io::Error {
    std::io::Error::other("a checkpoint message arrived out of order: restart the transfer")
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;
    use crate::server::ledger::NodeId;
    use crate::server::raft::PeerDirectory;
    use crate::server::raft::checkpoint::snapshot::CHUNK_BYTES;
    use crate::server::raft::fixtures::{Site, apply, checkpoint, entry, network, options, run};
    use crate::server::raft::group::start::start_group;
    use crate::server::storage::SimDisk;
    use crate::server::storage::pages::SimPages;

    /// A disk error inside openraft would stop the Raft core.
    #[test]
    fn full_disk_fails_a_checkpoint_transfer_and_not_the_shard() {
        run(async {
            let site = Site::simulated(NodeId(2), &SimDisk::new(), &SimPages::new(2));
            let there = site.open().await.expect("the site opens");
            let leader = there.empty_replica();
            for index in 0..=5 {
                apply(&leader, &entry(1, index));
            }
            let position = checkpoint(&there, &leader).await;
            let pinned = there.checkpoints.pin_current().expect("one was made");
            let pages = pinned.read_chunk(None, CHUNK_BYTES).await.expect("readable");
            let pages: Vec<WirePage> = to_wire(pages);
            let vote = VoteOf::<TypeConfig>::new_committed(7, 2);
            let begin = codec::encode(&(vote, pinned.header().as_ref())).expect("a header");
            let pages = codec::encode(&pages).expect("pages");

            let (node, disk) = (NodeId(1), SimPages::new(1));
            let here = Site::simulated(node, &SimDisk::new(), &disk);
            let here = here.open().await.expect("the site opens");
            let (log, page_worker) = (here.shard_log(), here.page_worker.clone());
            let options = options(node, PeerDirectory::default());
            let started =
                start_group(log, here.checkpoints, page_worker.clone(), network(node), options);
            let group = started.await.expect("it starts");
            let mut serving = SnapshotServer {
                group: group.clone(),
                page_worker,
                incoming: None,
                outgoing: None,
            };
            // The third round resends a checkpoint that is already installed.
            for is_full in [true, false, false] {
                serving.serve(kind::SNAPSHOT_BEGIN, &begin).await.expect("a free place");
                serving.serve(kind::SNAPSHOT_PAGES, &pages).await.expect("room for pages");
                if is_full {
                    disk.fail_after(0, ErrorKind::StorageFull);
                }
                let installed = serving.serve(kind::SNAPSHOT_END, &[]).await.map_err(|e| e.kind());
                let expected = if is_full { Some(ErrorKind::StorageFull) } else { None };
                assert_eq!(installed.err(), expected);
                assert_eq!(group.state().failed, None);
            }
            assert_eq!(group.replica().read().applied, Some(position));
            let (_, current) = group.checkpoints().current().expect("it is installed");
            assert_eq!(current.state.position, Some(position));
            group.shutdown().await;
        });
    }
}

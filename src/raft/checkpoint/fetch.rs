//! Fetching a checkpoint from a member, when a starting replica has none that reaches its log.
//!
//! Whatever is fetched is written whole beside what is there, compared with its digest, and current
//! before the caller touches its log. A fetch that ends in between leaves nothing behind.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::type_config::alias::{EntryOf, StoredMembershipOf};

use super::snapshot::{DATABASE_TIMEOUT, IncomingSnapshot, ReceivedSnapshot, WireEntry, WirePage};
use crate::codec::{self, CodecError};
use crate::ledger::LogIndex;
use crate::peer::{Lane, Link, Network};
use crate::raft::entry::{TypeConfig, from_log, position_of};
use crate::raft::group::start::{LoadedState, StartError, StartOptions, checked_membership};
use crate::raft::network::kind;
use crate::runtime;
use crate::storage::{CheckpointHeader, Checkpoints, LogEntry, LogPosition, PageWorker, is_full};

/// How long to wait before everybody is asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Fetches a checkpoint from any member that has one at or past the purge point.
pub(crate) async fn fetch(
    checkpoints: &Checkpoints,
    page_worker: &PageWorker,
    network: &Network,
    options: &StartOptions,
    purged: LogPosition,
) -> Result<LoadedState, StartError> {
    let shard = options.shard;
    let until = runtime::now() + options.fetch_max;
    loop {
        for peer in options.peers.others(options.node) {
            let node = peer.node;
            let link = network.link(peer, Some(shard), Lane::Snapshot);
            match fetch_up_to(&link, checkpoints, page_worker, options, purged).await {
                Ok(loaded) => {
                    let at = loaded.position;
                    tracing::info!(%shard, from = %node, ?at, "a checkpoint was fetched");
                    return Ok(loaded);
                }
                // Another member's would not fit either.
                Err(error) if is_full(&error) => return Err(StartError::io(shard, error)),
                Err(error) => tracing::warn!(%shard, from = %node, %error, "no checkpoint there"),
            }
        }
        if runtime::now() + RETRY_INTERVAL >= until {
            return Err(StartError::NoCheckpoint { shard, purged });
        }
        runtime::sleep(RETRY_INTERVAL).await;
    }
}

/// Fetches the checkpoint that this member has, or makes, at or past `reach`.
pub(crate) async fn fetch_from(
    link: &Link,
    checkpoints: &Checkpoints,
    page_worker: &PageWorker,
    options: &StartOptions,
    reach: LogIndex,
) -> io::Result<LoadedState> {
    let header = header_from(link, reach).await?;
    if header.state.position.map(|at| at.index) < Some(reach) {
        return Err(io::Error::other("that member's checkpoint ends before this log begins"));
    }
    download(link, checkpoints, page_worker, options, header).await
}

/// As [`fetch_from`], for a log that was purged up to `purged`; a checkpoint that ends before is
/// followed by that member's log.
///
/// That member may be unable to learn that these entries are committed, as it may need this node's
/// vote for it. But what was purged here was committed, and a member that has the same entry there
/// has the same ones before it.
async fn fetch_up_to(
    link: &Link,
    checkpoints: &Checkpoints,
    page_worker: &PageWorker,
    options: &StartOptions,
    purged: LogPosition,
) -> io::Result<LoadedState> {
    let header = header_from(link, purged.index).await?;
    if header.state.position.map(|at| at.index) < Some(purged.index) {
        let there = entries_from(link, purged.index, purged.index).await?;
        if there.first().map(|entry| entry.0) != Some(purged) {
            let message = "that member's checkpoint and log end before this log begins";
            return Err(io::Error::other(message));
        }
    }
    let mut loaded = download(link, checkpoints, page_worker, options, header).await?;
    while loaded.position.map(|at| at.index) < Some(purged.index) {
        let mut next = loaded.position.map_or(0, |at| at.index.0.saturating_add(1));
        let entries = entries_from(link, LogIndex(next), purged.index).await?;
        let last = entries.last().map(|(at, _)| at.index.0);
        if last.is_none_or(|last| last < next || last > purged.index.0) {
            return Err(io::Error::other("that member's log does not lead on from its checkpoint"));
        }
        for (position, payload) in entries {
            if position.index.0 != next {
                return Err(io::Error::other("that member's log has a hole"));
            }
            next = next.saturating_add(1);
            let entry = from_log(LogEntry { position, payload }).map_err(io::Error::other)?;
            loaded.apply(&entry).map_err(io::Error::other)?;
        }
    }
    Ok(loaded)
}

async fn request(link: &Link, kind: u16, body: Result<Vec<u8>, CodecError>) -> io::Result<Bytes> {
    // The first may make a checkpoint there and the second copies it; any may wait for others.
    let deadline = runtime::now() + DATABASE_TIMEOUT;
    let body = body.map_err(io::Error::other)?;
    link.send(kind, body.into(), deadline).await.map_err(io::Error::other)
}

async fn header_from(link: &Link, reach: LogIndex) -> io::Result<CheckpointHeader> {
    let header = request(link, kind::FETCH_HEADER, codec::encode(&reach)).await?;
    let header: Option<CheckpointHeader> = codec::decode(&header).map_err(io::Error::other)?;
    header.ok_or_else(|| io::Error::other("that member has no checkpoint"))
}

/// The first of a member's entries from one index to another, both included: as many as fit.
async fn entries_from(link: &Link, from: LogIndex, to: LogIndex) -> io::Result<Vec<WireEntry>> {
    let entries = request(link, kind::FETCH_ENTRIES, codec::encode(&(from, to))).await?;
    codec::decode(&entries).map_err(io::Error::other)
}

/// Takes the pages behind a header over, and makes them current here.
async fn download(
    link: &Link,
    checkpoints: &Checkpoints,
    page_worker: &PageWorker,
    options: &StartOptions,
    header: CheckpointHeader,
) -> io::Result<LoadedState> {
    let membership = checked_membership(&header)?;
    let mut incoming = IncomingSnapshot::begin(checkpoints, header).await?;
    let mut after: Option<Vec<u8>> = None;
    loop {
        let pages = request(link, kind::FETCH_PAGES, codec::encode(&after)).await?;
        let pages: Vec<WirePage> = codec::decode(&pages).map_err(io::Error::other)?;
        let Some((last, _)) = pages.last() else { break };
        after = Some(last.clone());
        incoming.write(pages).await?;
    }
    let (shard, settings) = (options.shard, options.settings.clone());
    let verified = page_worker.run(move || incoming.finish(shard, settings)).await??;
    let ReceivedSnapshot { checkpoint, ledger } = verified.close().await?;
    let header = checkpoint.make_current();
    Ok(LoadedState { ledger, position: header.state.position, membership })
}

impl LoadedState {
    /// Applies the next entry, for nobody who waits.
    fn apply(&mut self, entry: &EntryOf<TypeConfig>) -> Result<(), CodecError> {
        let position = position_of(&entry.log_id);
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(payload) => {
                self.ledger.apply_unanswered(position.index, &payload.batch()?);
            }
            EntryPayload::Membership(membership) => {
                let (id, membership) = (Some(entry.log_id), membership.clone());
                self.membership = StoredMembershipOf::<TypeConfig>::new(id, membership);
            }
        }
        self.position = Some(position);
        Ok(())
    }
}

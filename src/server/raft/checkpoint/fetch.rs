//! Fetches a checkpoint from another member when no local one reaches the start of the log.
//!
//! The checkpoint is written in full to the spare database, verified against its digest and made
//! current before the caller touches the log. An interrupted fetch has no effect.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use holdfast_ledger::LogIndex;
use holdfast_ledger::format::codec::{self, CodecError};
use openraft::EntryPayload;
use openraft::type_config::alias::{EntryOf, StoredMembershipOf};

use super::snapshot::{DATABASE_TIMEOUT, IncomingSnapshot, ReceivedSnapshot, WireEntry, WirePage};
use crate::peer::{Lane, Link, Network};
use crate::raft::entry::{TypeConfig, from_log, position_of};
use crate::raft::group::start::{LoadedState, StartError, StartOptions, checked_membership};
use crate::raft::network::kind;
use crate::runtime;
use crate::storage::{CheckpointHeader, Checkpoints, LogEntry, LogPosition, PageWorker, is_full};

/// Delay between rounds over all members.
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
                    crate::info!(%shard, from = %node, ?at, "a checkpoint was fetched");
                    return Ok(loaded);
                }
                // Another member's checkpoint would not fit either.
                Err(error) if is_full(&error) => return Err(StartError::io(shard, error)),
                Err(error) => crate::warn!(%shard, from = %node, %error, "fetch failed"),
            }
        }
        if runtime::now() + RETRY_INTERVAL >= until {
            return Err(StartError::NoCheckpoint { shard, purged });
        }
        runtime::sleep(RETRY_INTERVAL).await;
    }
}

/// Fetches a checkpoint at or past `reach`, which the member creates if necessary.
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

/// Like [`fetch_from`], but extends an older checkpoint up to `purged` from the member's log.
///
/// The member may need this node's vote to learn that those entries are committed. Applying them is
/// still safe: the purged entry was committed, and a log that contains it matches on all earlier
/// entries.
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
            return Err(io::Error::other(
                "that member's log does not continue from its checkpoint",
            ));
        }
        for (position, payload) in entries {
            if position.index.0 != next {
                return Err(io::Error::other("that member's log has a gap"));
            }
            next = next.saturating_add(1);
            let entry = from_log(LogEntry { position, payload }).map_err(io::Error::other)?;
            loaded.apply(&entry).map_err(io::Error::other)?;
        }
    }
    Ok(loaded)
}

async fn request(link: &Link, kind: u16, body: Result<Vec<u8>, CodecError>) -> io::Result<Bytes> {
    // A request may create or copy a whole checkpoint, or queue behind such work.
    let deadline = runtime::now() + DATABASE_TIMEOUT;
    let body = body.map_err(io::Error::other)?;
    link.send(kind, body.into(), deadline).await.map_err(io::Error::other)
}

async fn header_from(link: &Link, reach: LogIndex) -> io::Result<CheckpointHeader> {
    let header = request(link, kind::FETCH_HEADER, codec::encode(&reach)).await?;
    let header: Option<CheckpointHeader> = codec::decode(&header).map_err(io::Error::other)?;
    header.ok_or_else(|| io::Error::other("that member has no checkpoint"))
}

/// Fetches as many of the entries `from..=to` as fit in one message.
async fn entries_from(link: &Link, from: LogIndex, to: LogIndex) -> io::Result<Vec<WireEntry>> {
    let entries = request(link, kind::FETCH_ENTRIES, codec::encode(&(from, to))).await?;
    codec::decode(&entries).map_err(io::Error::other)
}

/// Downloads the pages of `header` and makes them the current checkpoint.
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
    let shard = options.shard;
    let settings = options.settings.clone();
    let verified = page_worker.run(move || incoming.finish(shard, settings)).await??;
    let ReceivedSnapshot { checkpoint, ledger } = verified.close().await?;
    let header = checkpoint.make_current();
    Ok(LoadedState { ledger, position: header.state.position, membership })
}

impl LoadedState {
    /// Applies the next entry without producing answers.
    fn apply(&mut self, entry: &EntryOf<TypeConfig>) -> Result<(), CodecError> {
        let position = position_of(&entry.log_id);
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(payload) => {
                self.ledger.apply_payload(position.index, &payload.decode()?, false);
            }
            EntryPayload::Membership(membership) => {
                let id = Some(entry.log_id);
                let membership = membership.clone();
                self.membership = StoredMembershipOf::<TypeConfig>::new(id, membership);
            }
        }
        self.position = Some(position);
        Ok(())
    }
}

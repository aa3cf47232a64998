//! Raft messages between nodes: the sending side, the serving side and the wire format.

pub(super) mod client;
pub(super) mod directory;
pub(super) mod leases;
pub(super) mod pacing;
pub(super) mod server;
pub(super) mod silence;
pub(super) mod wire;

use std::time::Duration;

use holdfast_ledger::LogIndex;
use holdfast_ledger::format::codec;

use crate::peer::{Link, PeerError};
use crate::runtime;

/// Checks that a peer answers within `limit`. Asks for a digest, which every release serves.
pub(super) async fn probe(link: &Link, limit: Duration) -> Result<(), PeerError> {
    let body = codec::encode(&LogIndex::default()).expect("a number can be encoded");
    link.send(kind::DIGEST, body.into(), runtime::now() + limit).await.map(drop)
}

/// Frame kinds of a Raft connection.
pub(crate) mod kind {
    pub(crate) const VOTE: u16 = 1;
    pub(crate) const PRE_VOTE: u16 = 2;
    pub(crate) const APPEND: u16 = 3;
    pub(crate) const TRANSFER: u16 = 4;
    pub(crate) const SNAPSHOT_BEGIN: u16 = 5;
    pub(crate) const SNAPSHOT_PAGES: u16 = 6;
    pub(crate) const SNAPSHOT_END: u16 = 7;
    pub(crate) const FETCH_HEADER: u16 = 8;
    pub(crate) const FETCH_PAGES: u16 = 9;
    pub(crate) const DIGEST: u16 = 10;
    pub(crate) const ACCUSE: u16 = 11;
    pub(crate) const FETCH_ENTRIES: u16 = 12;
    pub(crate) const RELEASE: u16 = 13;
    pub(crate) const LEASE: u16 = 14;
}

//! openraft's snapshots: handles to local or received checkpoints.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use holdfast_ledger::format::codec;
use holdfast_ledger::{Ledger, PageKey, Settings, ShardId};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};

use crate::peer::PeerLimits;
use crate::raft::entry::{TypeConfig, log_id_of};
use crate::storage::{
    CheckpointHeader, CheckpointReceiver, Checkpoints, LogPosition, PinnedCheckpoint,
    ReceivedCheckpoint,
};

/// The most bytes of pages in one message, keys included.
pub(crate) const CHUNK_BYTES: usize = 768 << 10;

/// Timeout of a message that makes a member copy, write or load a whole database. Allows for two
/// such jobs, because another shard's may run first.
pub(crate) const DATABASE_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns how many bytes of pages a node with these limits puts into one message.
pub(crate) fn chunk_bytes(limits: &PeerLimits) -> usize {
    CHUNK_BYTES.min(limits.chunk_bytes_max)
}

/// A checkpoint passed to or from openraft.
#[derive(Debug)]
pub(crate) enum SnapshotHandle {
    /// The current checkpoint of this node, pinned while it is sent.
    Current(PinnedCheckpoint),
    /// A checkpoint that a peer sent: closed and verified, not yet current.
    Received(Box<ReceivedSnapshot>),
    /// Metadata only: no checkpoint is usable, or its pages are not needed. Never sent or
    /// installed. It exists because openraft stops a leader that has no snapshot at all.
    Absent,
}

/// A fully received checkpoint whose ledger matches its digest.
#[derive(Debug)]
pub(crate) struct VerifiedSnapshot {
    receiver: CheckpointReceiver,
    pub(crate) header: CheckpointHeader,
    ledger: Ledger,
}

impl VerifiedSnapshot {
    /// Closes the database. Disk errors surface here, because inside openraft they would stop the
    /// core.
    pub(crate) async fn close(self) -> io::Result<ReceivedSnapshot> {
        let checkpoint = self.receiver.close(&self.header).await?;
        Ok(ReceivedSnapshot { checkpoint, ledger: self.ledger })
    }
}

/// A received checkpoint and its ledger, ready to install.
#[derive(Debug)]
pub(crate) struct ReceivedSnapshot {
    pub(crate) checkpoint: ReceivedCheckpoint,
    pub(crate) ledger: Ledger,
}

/// One page on the wire: its key and its bytes. serde copies `Bytes` at once, but a vector byte
/// by byte; the encoding is the same.
pub(crate) type WirePage = (Vec<u8>, Bytes);

/// One log entry on the wire: its position and payload.
pub(crate) type WireEntry = (LogPosition, Bytes);

/// Writes a checkpoint that arrives in chunks, and builds its ledger.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    receiver: CheckpointReceiver,
    header: CheckpointHeader,
    pages: Vec<(PageKey, Vec<u8>)>,
}

impl IncomingSnapshot {
    /// Begins to receive the checkpoint that `header` describes.
    pub(crate) async fn begin(
        checkpoints: &Checkpoints,
        header: CheckpointHeader,
    ) -> io::Result<IncomingSnapshot> {
        let receiver = checkpoints.begin_receive().await?;
        Ok(IncomingSnapshot { receiver, header, pages: Vec::new() })
    }

    /// Writes the next pages, in key order.
    pub(crate) async fn write(&mut self, pages: Vec<WirePage>) -> io::Result<()> {
        let pages: Vec<(PageKey, Vec<u8>)> =
            pages.into_iter().map(|(key, bytes)| (PageKey(key), bytes.into())).collect();
        self.receiver.write(pages.clone()).await?;
        self.pages.extend(pages);
        Ok(())
    }

    /// Builds the ledger and checks its digest against the header.
    pub(crate) fn finish(self, shard: ShardId, settings: Settings) -> io::Result<VerifiedSnapshot> {
        let ledger = Ledger::load(shard, settings, self.pages.into_iter())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let made = ledger.digest();
        let sent = self.header.state.digest;
        if made != sent {
            let message = format!("received pages have digest {made:032x}, not {sent:032x}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(VerifiedSnapshot { receiver: self.receiver, header: self.header, ledger })
    }
}

pub(crate) fn meta_of(header: &CheckpointHeader) -> io::Result<SnapshotMetaOf<TypeConfig>> {
    Ok(SnapshotMetaOf::<TypeConfig> {
        last_log_id: header.state.position.map(log_id_of),
        last_membership: membership_of(header)?,
    })
}

pub(crate) fn membership_of(
    header: &CheckpointHeader,
) -> io::Result<StoredMembershipOf<TypeConfig>> {
    codec::decode(&header.state.membership).map_err(io::Error::other)
}

/// Converts pages to their wire form.
pub(crate) fn to_wire(pages: Vec<(PageKey, Vec<u8>)>) -> Vec<WirePage> {
    pages.into_iter().map(|(key, page)| (key.0, page.into())).collect()
}

/// openraft's snapshot type with our handle as its data.
pub(crate) type Snapshot = SnapshotOf<TypeConfig, SnapshotHandle>;

#[cfg(test)]
mod tests {
    use holdfast_ledger::NodeId;

    use super::*;
    use crate::raft::fixtures::{SHARD, Site, apply, checkpoint, entry, run, settings};
    use crate::storage::SimDisk;
    use crate::storage::pages::SimPages;

    /// No other test fails if the digest check is removed.
    #[test]
    fn pages_that_do_not_make_the_ledger_that_their_header_promises_are_refused() {
        run(async {
            let site = Site::simulated(NodeId(1), &SimDisk::new(), &SimPages::new(3));
            let opened = site.open().await.expect("the site opens");
            let replica = opened.empty_replica();
            for index in 0..=5 {
                apply(&replica, &entry(1, index));
            }
            checkpoint(&opened, &replica).await;
            let pinned = opened.checkpoints.pin_current().expect("one was made");
            let pages = pinned.read_chunk(None, CHUNK_BYTES).await.expect("readable");
            let header = pinned.header().as_ref().clone();
            for lie in [0, 1] {
                let mut header = header.clone();
                header.state.digest = header.state.digest.wrapping_add(lie);
                let mut incoming = IncomingSnapshot::begin(&opened.checkpoints, header)
                    .await
                    .expect("a free place");
                let pages = pages.iter().map(|(key, page)| (key.0.clone(), page.clone().into()));
                incoming.write(pages.collect()).await.expect("a healthy store");
                let received = incoming.finish(SHARD, settings());
                assert_eq!(received.is_ok(), lie == 0, "{:?}", received.err());
            }
            drop(pinned);
            opened.close().await;
        });
    }
}

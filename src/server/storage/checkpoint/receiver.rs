//! Receives a checkpoint from a peer into the database that is not current.
//!
//! The database is recreated, never merged. Keys must increase strictly, and the page count and
//! size must match the header. The caller rebuilds the ledger and compares the digest before
//! [`CheckpointReceiver::close`]. An abandoned transfer leaves the database empty.

use std::sync::Arc;

use holdfast_ledger::PageKey;

use super::writer::OpenDatabase;
use super::{CheckpointError, CheckpointHeader, Checkpoints, Turn, other};
use crate::storage::pages::StoredPage;

impl Checkpoints {
    /// Starts receiving a checkpoint into the database that is not current.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Busy`], which changes nothing, or [`CheckpointError::Io`].
    pub async fn begin_receive(&self) -> Result<CheckpointReceiver, CheckpointError> {
        let turn = self.current().map_or(Turn::A, |(turn, _)| other(turn));
        let open = OpenDatabase::begin(&self.shared, turn, true, "received").await?;
        Ok(CheckpointReceiver { open, last: None, pages: 0, bytes: 0 })
    }
}

/// A checkpoint that is being received. Dropping it leaves its database empty.
#[derive(Debug)]
pub struct CheckpointReceiver {
    open: OpenDatabase,
    last: Option<PageKey>,
    pages: u64,
    bytes: u64,
}

impl CheckpointReceiver {
    /// Returns the target database.
    pub fn turn(&self) -> Turn {
        self.open.turn
    }

    /// Returns the last key received, after which a sender resumes.
    pub fn last(&self) -> Option<&PageKey> {
        self.last.as_ref()
    }

    /// Writes the next pages. Keys must increase within and across chunks.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Refused`] if a key is out of order or a page exceeds a limit. Only this
    /// chunk is then discarded. Any other error makes the receiver unusable.
    pub async fn write(&mut self, chunk: Vec<StoredPage>) -> Result<(), CheckpointError> {
        let mut last = self.last.as_ref();
        for (key, _) in &chunk {
            if last.is_some_and(|last| last >= key) {
                return Err(CheckpointError::Refused("its keys are not in increasing order"));
            }
            last = Some(key);
        }
        let last = last.cloned();
        let pages = chunk.len() as u64;
        let bytes: u64 = chunk.iter().map(|(key, page)| (key.0.len() + page.len()) as u64).sum();
        let changes: Vec<_> = chunk.into_iter().map(|(key, value)| (key, Some(value))).collect();
        self.open.write(changes).await?;
        self.last = last;
        self.pages += pages;
        self.bytes += bytes;
        Ok(())
    }

    /// Closes the database and makes it current at once: [`CheckpointReceiver::close`] and
    /// [`ReceivedCheckpoint::make_current`].
    ///
    /// # Errors
    ///
    /// As [`CheckpointReceiver::close`].
    pub async fn finish(
        self,
        header: &CheckpointHeader,
    ) -> Result<Arc<CheckpointHeader>, CheckpointError> {
        Ok(self.close(header).await?.make_current())
    }

    /// Closes and syncs the database with the sender's header and a local sequence number. The
    /// caller must have compared the digest.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Foreign`] or [`CheckpointError::Refused`] if the header belongs to
    /// another shard, does not match the pages or is older than the current checkpoint. The
    /// database is then empty, and the current one is unaffected.
    pub async fn close(
        mut self,
        header: &CheckpointHeader,
    ) -> Result<ReceivedCheckpoint, CheckpointError> {
        let shared = &self.open.shared;
        if let Some(reason) = shared.origin.differs(&header.origin) {
            let shard = shared.origin.shard.0;
            let turn = self.open.turn;
            return Err(CheckpointError::Foreign { shard, turn, reason });
        }
        if (self.pages, self.bytes) != (header.page_count, header.page_bytes) {
            return Err(CheckpointError::Refused("its page count or size differs from its header"));
        }
        let header = self.open.close(header.state.clone(), self.pages, self.bytes).await?;
        Ok(ReceivedCheckpoint { open: self.open, header })
    }
}

/// A received checkpoint that is durable but not yet current. Dropping it empties its database.
#[derive(Debug)]
pub struct ReceivedCheckpoint {
    open: OpenDatabase,
    header: Arc<CheckpointHeader>,
}

impl ReceivedCheckpoint {
    /// Returns the checkpoint's header.
    pub fn header(&self) -> &Arc<CheckpointHeader> {
        &self.header
    }

    /// Makes the checkpoint current, without I/O. The caller must replace its ledger to match.
    pub(crate) fn make_current(self) -> Arc<CheckpointHeader> {
        self.open.make_current(self.header, true)
    }
}

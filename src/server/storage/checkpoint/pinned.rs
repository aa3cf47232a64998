//! Reads a checkpoint, to load the ledger or to send it to a peer.
//!
//! A pin is cheap and blocks nothing. It copies its database on the first read, or just before the
//! next checkpoint overwrites that database, and is independent from then on. Pins of one
//! checkpoint share the copy, which is removed with the last pin.

use std::fmt;
use std::sync::Arc;

use holdfast_ledger::{PageKey, Turn};
use parking_lot::Mutex;

use super::{CheckpointError, CheckpointHeader, Checkpoints, CheckpointsShared};
use crate::storage::pages::{AtRest, PageError, PageReader, StoredPage};

const CHUNK_BYTES_MAX: usize = 8 << 20;

type SharedReader = Arc<Mutex<Option<Box<dyn PageReader>>>>;

impl Checkpoints {
    /// Pins the current checkpoint, if any, so that it stays readable during later writes. Does no
    /// I/O.
    pub fn pin_current(&self) -> Option<PinnedCheckpoint> {
        let mut state = self.shared.state.lock();
        let (turn, header) = state.current().map(|(turn, header)| (turn, Arc::clone(header)))?;
        if let Some(pin) = state.pins[turn as usize].upgrade()
            && pin.header.sequence == header.sequence
        {
            return Some(PinnedCheckpoint { pin });
        }
        let shared = Arc::clone(&self.shared);
        let pin = Arc::new(CheckpointPin { shared, turn, header, slot: SharedReader::default() });
        state.pins[turn as usize] = Arc::downgrade(&pin);
        Some(PinnedCheckpoint { pin })
    }
}

/// State shared by all pins of one checkpoint.
pub(super) struct CheckpointPin {
    shared: Arc<CheckpointsShared>,
    turn: Turn,
    header: Arc<CheckpointHeader>,
    /// The private copy, once it exists. Only worker jobs lock it.
    slot: SharedReader,
}

impl fmt::Debug for CheckpointPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pin").field("turn", &self.turn).finish_non_exhaustive()
    }
}

impl CheckpointPin {
    /// Creates the private copy unless it exists.
    pub(super) async fn copy(&self) -> Result<(), CheckpointError> {
        self.with_copy(|_| Ok(())).await
    }

    async fn with_copy<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn PageReader) -> Result<T, PageError> + Send + 'static,
    ) -> Result<T, CheckpointError> {
        let slot = Arc::clone(&self.slot);
        let turn = self.turn;
        let header = Arc::clone(&self.header);
        let done = self.shared.run(turn, move |store| {
            let mut slot = slot.lock();
            if slot.is_none()
                && let AtRest::Closed { header: found } = store.look(turn)?
                && CheckpointHeader::open(&found).is_ok_and(|found| found == *header)
            {
                *slot = Some(store.read(turn)?);
            }
            let Some(reader) = slot.as_mut() else { return Ok(None) };
            work(reader.as_mut()).map(Some)
        });
        done.await?.ok_or_else(|| self.shared.damaged(turn, "the pinned checkpoint is gone"))
    }
}

impl Drop for CheckpointPin {
    fn drop(&mut self) {
        let slot = Arc::clone(&self.slot);
        self.shared.worker.post(move || drop(slot.lock().take()));
    }
}

/// The checkpoint that was current when it was pinned. Clones share one private copy of it.
#[derive(Debug, Clone)]
pub struct PinnedCheckpoint {
    pin: Arc<CheckpointPin>,
}

impl PinnedCheckpoint {
    /// Returns the checkpoint's header.
    pub fn header(&self) -> &Arc<CheckpointHeader> {
        &self.pin.header
    }

    /// Returns the pages that follow `after`, in key order, up to `bytes_max` bytes (at most 8
    /// MiB). Returns at least one page unless none is left.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Damaged`] if verification fails, or [`CheckpointError::Io`].
    pub async fn read_chunk(
        &self,
        after: Option<PageKey>,
        bytes_max: usize,
    ) -> Result<Vec<StoredPage>, CheckpointError> {
        let bytes_max = bytes_max.min(CHUNK_BYTES_MAX);
        self.pin.with_copy(move |reader| reader.read(after.as_ref(), bytes_max)).await
    }
}

/// A verified private copy of one database, to load the ledger from.
#[derive(Debug)]
pub struct CheckpointReader {
    copy: PinnedCheckpoint,
}

impl CheckpointReader {
    pub(super) fn new(
        shared: Arc<CheckpointsShared>,
        turn: Turn,
        header: Arc<CheckpointHeader>,
        reader: Box<dyn PageReader>,
    ) -> CheckpointReader {
        let pin = CheckpointPin { shared, turn, header, slot: Arc::new(Mutex::new(Some(reader))) };
        CheckpointReader { copy: PinnedCheckpoint { pin: Arc::new(pin) } }
    }

    /// Returns the checkpoint's header.
    pub fn header(&self) -> &Arc<CheckpointHeader> {
        self.copy.header()
    }

    /// Returns pages as [`PinnedCheckpoint::read_chunk`] does.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Damaged`] or [`CheckpointError::Io`].
    pub async fn read_chunk(
        &self,
        after: Option<PageKey>,
        bytes_max: usize,
    ) -> Result<Vec<StoredPage>, CheckpointError> {
        self.copy.read_chunk(after, bytes_max).await
    }
}

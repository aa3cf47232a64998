//! A shard's checkpoints: tracks which of its two page databases is current, and guards both.
//!
//! A checkpoint goes into the database that is not current, header last. It becomes current only
//! after it is closed and synced. openraft's snapshot is the current checkpoint: the sender pins it
//! and reads it in chunks, and the receiver writes it in full into its other database.
//!
//! Guarantees:
//! - At most one writer exists, and it never has the current database.
//! - Both databases cover [`Checkpoints::purge_limit`], so the log can be replayed from either.
//! - An error affects only the database in which it occurs.
//! - An incremental write needs a database that this process last wrote or loaded, because only the
//!   ledger in memory knows the dirty pages ([`CheckpointError::NeedsWhole`]).
//! - Readers use a private, verified copy, so they neither change nor block a database.
//!
//! This module does not interpret pages. The loader compares the digest and calls
//! [`Checkpoints::mark_damaged`] on a mismatch.

mod header;
mod pinned;
mod receiver;
mod worker;
mod writer;

use std::fmt;
use std::io;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

pub use header::{CheckpointHeader, CheckpointOrigin, CheckpointState};
pub use pinned::{CheckpointReader, PinnedCheckpoint};
pub use receiver::{CheckpointReceiver, ReceivedCheckpoint};
pub use worker::PageWorker;
pub use writer::{CheckpointProgress, CheckpointWriter};

use holdfast_ledger::Turn;

use super::log::LogPosition;
use super::pages::{AtRest, NOT_CLOSED, PageError, PageStore, StoredPage};
use pinned::CheckpointPin;

/// A database is rewritten in full once its files exceed this multiple of its live bytes, plus
/// [`BLOAT_BYTES_MIN`]. sled collects its garbage late.
const BLOAT_RATIO: u64 = 4;
/// Bytes of files that a database may have beyond [`BLOAT_RATIO`] times its pages.
const BLOAT_BYTES_MIN: u64 = 64 << 20;
/// The size of one read while a database loads, in bytes.
const LOAD_CHUNK_BYTES: usize = 1 << 20;

/// A failure to write or read a checkpoint.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// Another checkpoint is being written or received. Nothing was done.
    #[error("another checkpoint is being {0}")]
    Busy(&'static str),
    /// This database needs a full write, not an incremental one. Nothing was done.
    #[error("database {0:?} needs a full write")]
    NeedsWhole(Turn),
    /// The requested database is current and must not be written. Nothing was done.
    #[error("database {0:?} is the current one")]
    IsCurrent(Turn),
    /// The database is damaged and will not be read again.
    #[error("database {turn:?} of shard {shard} is damaged: {reason}")]
    Damaged {
        /// The shard.
        shard: u16,
        /// The database.
        turn: Turn,
        /// The damage that was found.
        reason: String,
    },
    /// The database belongs to another cluster, shard or set of ledger settings, probably because
    /// data directories were mixed up. Nothing was changed.
    #[error("database {turn:?} of shard {shard} belongs elsewhere: {reason}")]
    Foreign {
        /// The shard that opened the database.
        shard: u16,
        /// The database.
        turn: Turn,
        /// The mismatch.
        reason: String,
    },
    /// The input breaks a size limit or an ordering rule. Each method documents its cases.
    #[error("invalid checkpoint: {0}")]
    Refused(&'static str),
    /// The disk failed, or is full ([`io::ErrorKind::StorageFull`]).
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<CheckpointError> for io::Error {
    fn from(error: CheckpointError) -> io::Error {
        match error {
            CheckpointError::Io(error) => error,
            CheckpointError::Busy(_) => io::Error::new(io::ErrorKind::ResourceBusy, error),
            CheckpointError::NeedsWhole(_)
            | CheckpointError::IsCurrent(_)
            | CheckpointError::Damaged { .. }
            | CheckpointError::Foreign { .. }
            | CheckpointError::Refused(_) => io::Error::new(io::ErrorKind::InvalidData, error),
        }
    }
}

/// The state of one of the two databases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DatabaseState {
    /// The database does not exist.
    Empty,
    /// A complete checkpoint. Its pages are verified when they are read.
    Good(Arc<CheckpointHeader>),
    /// The database is unusable, for this reason.
    Damaged(String),
}

impl DatabaseState {
    fn header(&self) -> Option<&Arc<CheckpointHeader>> {
        match self {
            DatabaseState::Good(header) => Some(header),
            DatabaseState::Empty | DatabaseState::Damaged(_) => None,
        }
    }
}

/// The two page databases of one shard. Clones share their state.
#[derive(Debug, Clone)]
pub struct Checkpoints {
    shared: Arc<CheckpointsShared>,
}

struct CheckpointsShared {
    store: Arc<dyn PageStore>,
    origin: CheckpointOrigin,
    worker: PageWorker,
    state: Mutex<PairState>,
}

#[derive(Debug)]
struct PairState {
    databases: [DatabaseState; 2],
    /// Whether the ledger in memory tracks the pages changed since each database was written.
    is_delta_base: [bool; 2],
    /// The database that is open for writing, and the activity to name in a `Busy` error.
    writing: Option<(Turn, &'static str)>,
    progress: Option<CheckpointProgress>,
    pins: [Weak<CheckpointPin>; 2],
    sequence: u64,
    /// Counts replacements of the ledger in memory. A checkpoint of a replaced ledger cannot be the
    /// base for changes to its successor.
    generation: u64,
}

fn other(turn: Turn) -> Turn {
    match turn {
        Turn::A => Turn::B,
        Turn::B => Turn::A,
    }
}

impl PairState {
    /// Returns the good database with the highest sequence number.
    fn current(&self) -> Option<(Turn, &Arc<CheckpointHeader>)> {
        let good = [Turn::A, Turn::B].into_iter();
        let good = good.filter_map(|turn| Some((turn, self.databases[turn as usize].header()?)));
        good.max_by_key(|(_, header)| header.sequence)
    }

    /// Returns the checkpoint in `turn` if the next one can be written as changes to it.
    fn delta_base(&self, turn: Turn) -> Option<&Arc<CheckpointHeader>> {
        self.databases[turn as usize].header().filter(|_| self.is_delta_base[turn as usize])
    }

    fn replace_ledger(&mut self) {
        self.generation += 1;
        self.is_delta_base = [false; 2];
    }

    fn set(&mut self, turn: Turn, place: DatabaseState) {
        if let DatabaseState::Good(header) = &place {
            self.sequence = self.sequence.max(header.sequence);
        } else {
            self.is_delta_base[turn as usize] = false;
        }
        self.databases[turn as usize] = place;
    }
}

impl fmt::Debug for CheckpointsShared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CheckpointsShared")
            .field("shard", &self.origin.shard)
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}

impl CheckpointsShared {
    /// Runs a job for the database `turn` on the worker. Records any damage that the job finds.
    async fn run<T: Send + 'static>(
        &self,
        turn: Turn,
        job: impl FnOnce(&dyn PageStore) -> Result<T, PageError> + Send + 'static,
    ) -> Result<T, CheckpointError> {
        let store = Arc::clone(&self.store);
        self.worker.run(move || job(&*store)).await?.map_err(|error| self.failed(turn, error))
    }

    fn damaged(&self, turn: Turn, reason: &str) -> CheckpointError {
        CheckpointError::Damaged { shard: self.origin.shard.0, turn, reason: reason.to_owned() }
    }

    /// Derives a database's state from its header, and checks that it belongs to this shard.
    fn classify(&self, turn: Turn, found: AtRest) -> Result<DatabaseState, CheckpointError> {
        let bytes = match found {
            AtRest::Empty => return Ok(DatabaseState::Empty),
            AtRest::Damaged(reason) => return Ok(DatabaseState::Damaged(reason)),
            AtRest::Closed { header } => header,
        };
        let header = match CheckpointHeader::open(&bytes) {
            Ok(header) => header,
            Err(error) => return Ok(DatabaseState::Damaged(format!("its header: {error}"))),
        };
        match self.origin.differs(&header.origin) {
            Some(reason) => {
                Err(CheckpointError::Foreign { shard: self.origin.shard.0, turn, reason })
            }
            None => Ok(DatabaseState::Good(Arc::new(header))),
        }
    }

    /// Converts a page store error for `turn`, and records any damage.
    fn failed(&self, turn: Turn, error: PageError) -> CheckpointError {
        match error {
            PageError::Io(error) => CheckpointError::Io(error),
            PageError::Bound(reason) => CheckpointError::Refused(reason),
            PageError::Damaged(reason) => {
                let shard = self.origin.shard.0;
                crate::error!(shard, ?turn, reason, "a page database is damaged");
                self.state.lock().set(turn, DatabaseState::Damaged(reason.clone()));
                CheckpointError::Damaged { shard, turn, reason }
            }
        }
    }
}

impl Checkpoints {
    /// Inspects both databases of a shard and removes the leftovers of a crash. Reads only headers
    /// and file lengths.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Foreign`] if a database belongs elsewhere, or [`CheckpointError::Io`].
    pub async fn open(
        store: Arc<dyn PageStore>,
        origin: CheckpointOrigin,
        worker: PageWorker,
    ) -> Result<Checkpoints, CheckpointError> {
        let state = PairState {
            databases: [DatabaseState::Empty, DatabaseState::Empty],
            is_delta_base: [false; 2],
            writing: None,
            progress: None,
            pins: [Weak::new(), Weak::new()],
            sequence: 0,
            generation: 0,
        };
        let shared = CheckpointsShared { store, origin, worker, state: Mutex::new(state) };
        let found = shared.run(Turn::A, |store| {
            store.tidy()?;
            Ok([store.look(Turn::A)?, store.look(Turn::B)?])
        });
        let found = found.await?;
        for (turn, found) in [Turn::A, Turn::B].into_iter().zip(found) {
            let place = shared.classify(turn, found)?;
            if let DatabaseState::Damaged(reason) = &place {
                let shard = shared.origin.shard.0;
                if reason.ends_with(NOT_CLOSED) {
                    crate::info!(shard, ?turn, "an unfinished checkpoint will be written again");
                } else {
                    crate::warn!(shard, ?turn, reason, "a page database is damaged");
                }
            }
            shared.state.lock().set(turn, place);
        }
        Ok(Checkpoints { shared: Arc::new(shared) })
    }

    /// Returns the state of a database.
    pub fn place(&self, turn: Turn) -> DatabaseState {
        self.shared.state.lock().databases[turn as usize].clone()
    }

    /// Returns the newest good checkpoint and its database.
    pub fn current(&self) -> Option<(Turn, Arc<CheckpointHeader>)> {
        let state = self.shared.state.lock();
        state.current().map(|(turn, header)| (turn, Arc::clone(header)))
    }

    /// Returns the good databases in the order to try at startup: newest first.
    pub fn candidates(&self) -> Vec<(Turn, Arc<CheckpointHeader>)> {
        let Some((turn, header)) = self.current() else { return Vec::new() };
        let mut candidates = vec![(turn, header)];
        if let DatabaseState::Good(older) = self.place(other(turn)) {
            candidates.push((other(turn), older));
        }
        candidates
    }

    /// Returns the last position that both databases cover, up to which the log may be purged.
    /// Returns `None` unless both are good.
    pub fn purge_limit(&self) -> Option<LogPosition> {
        let state = self.shared.state.lock();
        let a = state.databases[0].header()?.state.position?;
        let b = state.databases[1].header()?.state.position?;
        Some(if a.index <= b.index { a } else { b })
    }

    /// Returns the database for the next checkpoint, and whether it needs a full write. It does if
    /// it is empty, damaged or bloated, or if the ledger does not track changes against it.
    pub fn next_turn(&self) -> (Turn, bool) {
        let (turn, live) = {
            let state = self.shared.state.lock();
            let turn = state.current().map_or(Turn::A, |(turn, _)| other(turn));
            let Some(base) = state.delta_base(turn) else { return (turn, true) };
            (turn, base.page_bytes)
        };
        let bytes = self.shared.store.bytes_on_disk(turn).unwrap_or(u64::MAX);
        let bound = live.saturating_mul(BLOAT_RATIO).saturating_add(BLOAT_BYTES_MIN);
        (turn, bytes > bound)
    }

    /// Opens a verified copy of a database. The caller must replace the ledger in memory with its
    /// pages. Afterwards this database accepts incremental writes and the other needs a full one.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Damaged`] or [`CheckpointError::Io`].
    pub async fn reader(&self, turn: Turn) -> Result<CheckpointReader, CheckpointError> {
        let shared = &self.shared;
        let header = match self.place(turn) {
            DatabaseState::Good(header) => header,
            DatabaseState::Empty => return Err(shared.damaged(turn, "it is empty")),
            DatabaseState::Damaged(reason) => return Err(shared.damaged(turn, &reason)),
        };
        let reader = shared.run(turn, move |store| store.read(turn)).await?;
        let mut state = shared.state.lock();
        state.replace_ledger();
        state.is_delta_base[turn as usize] = true;
        drop(state);
        Ok(CheckpointReader::new(Arc::clone(shared), turn, header, reader))
    }

    /// Opens a database with [`Checkpoints::reader`] and reads all its pages.
    ///
    /// # Errors
    ///
    /// As [`Checkpoints::reader`]. A page count or size that differs from the header is damage.
    pub async fn load(
        &self,
        turn: Turn,
    ) -> Result<(Arc<CheckpointHeader>, Vec<StoredPage>), CheckpointError> {
        let mut pages = Vec::new();
        let header = self.stream(turn, |chunk| pages.extend(chunk)).await?;
        Ok((header, pages))
    }

    /// Like [`Checkpoints::load`], but passes the pages to `take` in chunks, in key order. The next
    /// chunk is read while `take` runs.
    pub(crate) async fn stream(
        &self,
        turn: Turn,
        mut take: impl FnMut(Vec<StoredPage>),
    ) -> Result<Arc<CheckpointHeader>, CheckpointError> {
        let reader = self.reader(turn).await?;
        let mut pages = 0;
        let mut bytes = 0;
        let mut chunk = reader.read_chunk(None, LOAD_CHUNK_BYTES).await?;
        while let Some((last, _)) = chunk.last() {
            pages += chunk.len() as u64;
            bytes += chunk.iter().map(|(key, page)| key.0.len() + page.len()).sum::<usize>() as u64;
            let next = reader.read_chunk(Some(last.clone()), LOAD_CHUNK_BYTES);
            chunk = futures_util::future::join(next, async { take(chunk) }).await.0?;
        }
        let header = Arc::clone(reader.header());
        if (pages, bytes) != (header.page_count, header.page_bytes) {
            let reason = format!("found {pages} pages, expected {}", header.page_count);
            self.mark_damaged(turn, &reason).await?;
            return Err(self.shared.damaged(turn, &reason));
        }
        Ok(header)
    }

    /// Checks every byte of a good database against its seal, and marks it damaged on a mismatch.
    ///
    /// # Errors
    ///
    /// As [`Checkpoints::reader`].
    pub async fn verify(&self, turn: Turn) -> Result<(), CheckpointError> {
        if !matches!(self.place(turn), DatabaseState::Good(_)) {
            return Err(self.shared.damaged(turn, "it holds no valid checkpoint"));
        }
        self.shared.run(turn, move |store| store.verify(turn)).await
    }

    /// Gives up the newest checkpoints whose files are gone or cut. Returns whether there were any.
    pub(crate) async fn give_up_removed(&self) -> bool {
        let mut has_lost = false;
        while let Some((turn, header)) = self.current() {
            let reason = match self.shared.run(turn, move |store| store.look(turn)).await {
                Ok(AtRest::Empty) => "it was removed while this node ran".to_owned(),
                Ok(AtRest::Damaged(reason)) => reason,
                Ok(AtRest::Closed { .. }) | Err(_) => break,
            };
            // A database that is no longer current may be open for writing.
            if self.current().is_some_and(|(_, now)| Arc::ptr_eq(&now, &header)) {
                self.shared.failed(turn, PageError::Damaged(reason));
                has_lost = true;
            }
        }
        has_lost
    }

    /// Durably marks a database as damaged, for example after a digest mismatch.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Busy`] while the database is being written. [`CheckpointError::Io`] if
    /// the mark cannot be stored; it then lasts only until the process ends.
    pub async fn mark_damaged(&self, turn: Turn, reason: &str) -> Result<(), CheckpointError> {
        let shared = &self.shared;
        {
            let mut state = shared.state.lock();
            match state.writing {
                Some((writing, what)) if writing == turn => {
                    return Err(CheckpointError::Busy(what));
                }
                Some(_) | None => state.set(turn, DatabaseState::Damaged(reason.to_owned())),
            }
        }
        let shard = shared.origin.shard.0;
        crate::error!(shard, ?turn, reason, "a page database was found damaged");
        shared.run(turn, move |store| store.condemn(turn)).await
    }

    /// Returns the progress of the checkpoint that is being written or received.
    pub fn progress(&self) -> Option<CheckpointProgress> {
        self.shared.state.lock().progress
    }

    /// Waits for pending cleanup. Call this before the same process reopens the databases.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Io`].
    pub async fn settle(&self) -> Result<(), CheckpointError> {
        Ok(self.shared.worker.run(|| ()).await?)
    }

    /// Returns how many bytes each of the two databases takes on the disk.
    ///
    /// # Errors
    ///
    /// [`CheckpointError::Io`].
    pub fn bytes_on_disk(&self) -> Result<[u64; 2], CheckpointError> {
        let bytes = |turn| {
            let bytes = self.shared.store.bytes_on_disk(turn);
            bytes.map_err(|error| self.shared.failed(turn, error))
        };
        Ok([bytes(Turn::A)?, bytes(Turn::B)?])
    }
}

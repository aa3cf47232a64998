//! The page store: a shard's two page databases, which checkpoints write alternately.
//!
//! A [`PageStore`] holds the databases [`Turn::A`] and [`Turn::B`]. At rest, each is *empty*,
//! *closed* (complete and synced, with its header) or *damaged*. The store determines that state
//! before it trusts any content. All operations block, so `checkpoint` runs them on its worker.
//!
//! Every implementation guarantees:
//! - A crash between [`PageStore::begin`] and the end of [`PageWriter::close`] never leaves an old
//!   header over new pages. An unfinished database is damaged or empty.
//! - Writing leaves the other database untouched, and [`PageStore::read`] works on a copy.
//! - A [`PageReader`] returns exactly the pages that were written with the header.
//!
//! Pages and headers are opaque to the store.

mod removal;
pub mod seal;
pub mod sim_store;
pub mod sled_store;

use std::fmt::Debug;
use std::io;

use holdfast_ledger::{PageKey, Turn};

pub use sim_store::SimPages;
pub use sled_store::SledPages;

/// The largest page, in bytes. sled stores much larger values in files that it never syncs.
pub const PAGE_BYTES_MAX: usize = 16 << 10;
/// The longest page key, in bytes.
pub const PAGE_KEY_BYTES_MAX: usize = 64;
/// The most pages that are written or deleted in one step. (A one-shot delete of many entries costs
/// sled gigabytes of memory.)
pub const STEP_PAGES_MAX: usize = 512;
/// The largest header, in bytes.
pub const HEADER_BYTES_MAX: usize = 1 << 20;

/// Ends the reason in [`AtRest::Damaged`] for a database without a seal. Every stop in the middle
/// of a checkpoint leaves one.
pub(crate) const NOT_CLOSED: &str = "it was not closed";

/// A page to put, or (`None`) to delete.
pub type PageChange = (PageKey, Option<Vec<u8>>);
/// A page as it is stored.
pub type StoredPage = (PageKey, Vec<u8>);

/// A failed operation on a page database.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    /// The disk or its file system failed, or is full ([`io::ErrorKind::StorageFull`]).
    #[error("page database: {0}")]
    Io(#[from] io::Error),
    /// The stored data is corrupt. The database needs a full write.
    #[error("the page database is damaged: {0}")]
    Damaged(String),
    /// The request exceeds a limit of this module. Nothing was done.
    #[error("invalid page: {0}")]
    Bound(&'static str),
}

/// The state of a database that is not open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AtRest {
    /// The database does not exist.
    Empty,
    /// The database was closed, and its files still have the same names and lengths.
    Closed {
        /// The header as it was given to [`PageWriter::close`].
        header: Vec<u8>,
    },
    /// The database is unusable, for this reason.
    Damaged(String),
}

/// The net effect of one write step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StepSum {
    /// The change in the number of pages.
    pub pages: i64,
    /// The change in the size of keys and values, in bytes.
    pub bytes: i64,
}

/// Storage for the two page databases of one shard.
pub trait PageStore: Debug + Send + Sync + 'static {
    /// Removes the leftovers of a crash: private copies and partly removed databases.
    ///
    /// # Errors
    ///
    /// [`PageError::Io`].
    fn tidy(&self) -> Result<(), PageError>;

    /// Returns a database's state, at a cost independent of its size.
    ///
    /// # Errors
    ///
    /// [`PageError::Io`].
    fn look(&self, turn: Turn) -> Result<AtRest, PageError>;

    /// Checks that no byte of a database has changed since it was closed.
    ///
    /// # Errors
    ///
    /// [`PageError::Damaged`] if the database differs or is not closed, or [`PageError::Io`].
    fn verify(&self, turn: Turn) -> Result<(), PageError>;

    /// Opens a database for writing, after which it no longer counts as closed. With `whole`,
    /// recreates it empty. Otherwise verifies it, so that the caller can write only the changes.
    ///
    /// # Errors
    ///
    /// [`PageError::Damaged`] if verification fails, which requires a full write, or
    /// [`PageError::Io`].
    fn begin(&self, turn: Turn, whole: bool) -> Result<Box<dyn PageWriter>, PageError>;

    /// Opens a verified copy of a closed database for reading.
    ///
    /// # Errors
    ///
    /// As [`PageStore::verify`].
    fn read(&self, turn: Turn) -> Result<Box<dyn PageReader>, PageError>;

    /// Durably marks a database as not closed.
    ///
    /// # Errors
    ///
    /// [`PageError::Io`].
    fn condemn(&self, turn: Turn) -> Result<(), PageError>;

    /// Removes a database.
    ///
    /// # Errors
    ///
    /// [`PageError::Io`].
    fn clear(&self, turn: Turn) -> Result<(), PageError>;

    /// Returns how many bytes one database takes on the disk.
    ///
    /// # Errors
    ///
    /// [`PageError::Io`].
    fn bytes_on_disk(&self, turn: Turn) -> Result<u64, PageError>;
}

/// A database that is being written. Dropping it leaves the database damaged or empty.
pub trait PageWriter: Debug + Send {
    /// Writes at most [`STEP_PAGES_MAX`] changes, in order.
    ///
    /// # Errors
    ///
    /// [`PageError::Bound`] before anything is written. Any other error makes the writer unusable.
    fn write(&mut self, changes: &[PageChange]) -> Result<StepSum, PageError>;

    /// Writes the header, then closes and syncs the database. It is durable on return.
    ///
    /// # Errors
    ///
    /// After any error, the database must not be used.
    fn close(self: Box<Self>, header: &[u8]) -> Result<(), PageError>;
}

/// A verified copy of a closed database.
pub trait PageReader: Debug + Send {
    /// Returns the pages that follow `after`, in key order, up to `bytes_max` bytes of keys and
    /// values. Returns at least one page unless none is left.
    ///
    /// # Errors
    ///
    /// [`PageError::Damaged`] or [`PageError::Io`].
    fn read(
        &mut self,
        after: Option<&PageKey>,
        bytes_max: usize,
    ) -> Result<Vec<StoredPage>, PageError>;
}

/// Checks the bounds of one step.
///
/// # Errors
///
/// [`PageError::Bound`] naming the bound.
pub fn check_changes(changes: &[PageChange]) -> Result<(), PageError> {
    if changes.len() > STEP_PAGES_MAX {
        return Err(PageError::Bound("more than 512 pages in one step"));
    }
    for (key, value) in changes {
        if key.0.is_empty() || key.0.len() > PAGE_KEY_BYTES_MAX {
            return Err(PageError::Bound("a page key has 1 to 64 bytes"));
        }
        if value.as_ref().is_some_and(|value| value.len() > PAGE_BYTES_MAX) {
            return Err(PageError::Bound("a page has at most 16 KiB"));
        }
    }
    Ok(())
}

/// Adds one change to `sum`. `old` and `new` are the page's sizes, including its key.
fn count_change(sum: &mut StepSum, old: Option<usize>, new: Option<usize>) {
    sum.pages += i64::from(new.is_some()) - i64::from(old.is_some());
    // Both are at most PAGE_KEY_BYTES_MAX + PAGE_BYTES_MAX.
    let bytes = |length: Option<usize>| i64::try_from(length.unwrap_or(0)).unwrap_or(i64::MAX);
    sum.bytes += bytes(new) - bytes(old);
}

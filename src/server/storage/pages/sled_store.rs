//! The page store on real files. `a/` and `b/` are sled 0.34.7 databases, and `a.seal` and `b.seal`
//! are their seals (see [`super::seal`]).
//!
//! Rules for using sled:
//! - Segments have 8 MiB, which can never change. Compression is off and the cache is small.
//! - Values have at most 16 KiB and `blobs/` stays empty, because sled never syncs blobs.
//! - Deletes happen in bounded steps.
//! - Only the blocking `flush()` is used, from one thread at a time. It does not sync everything,
//!   so this module syncs every file itself.
//! - Closing, and the release of sled's file lock, have a timeout.
//! - Panics are caught. The database is then leaked, because its drop may wait for a dead thread.
//! - Opening a database writes to it, so readers open a private copy, verified against the seal.
//!
//! A hard stop can leave an empty `snap.*` file, which prevents sled from opening. This module does
//! not repair that. A closed and synced database never has such a file, so it is ordinary damage,
//! and the state comes from the other database, the log or a peer.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::mem::ManuallyDrop;
use std::ops::Bound::{Excluded, Unbounded};
use std::os::unix::fs::DirBuilderExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_ledger::{PageKey, Turn};

use super::removal::remove_database;
use super::seal::{Seal, open_all, sync_parent, sync_together};
use super::{
    AtRest, HEADER_BYTES_MAX, NOT_CLOSED, PageChange, PageError, PageReader, PageStore, PageWriter,
    StepSum, StoredPage, check_changes, count_change,
};
use crate::storage::data_dir::create_private_dir;
use crate::storage::disk::{Disk, RealDisk, if_exists};

/// sled's segment size, in bytes. It is part of the file format and must never change.
const SEGMENT_BYTES: usize = 8 << 20;
/// sled's page cache of one open database, in bytes.
const CACHE_BYTES: u64 = 32 << 20;
/// How often sled's own thread rolls its buffer and rewrites pages out of sparse segments, in ms.
const FLUSH_EVERY_MS: u64 = 500;
/// A database that takes longer than this to close counts as damaged.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The tree that holds the pages; the default tree holds the header.
const PAGES_TREE: &[u8] = b"pages";
const HEADER_KEY: &[u8] = b"header";
/// The name prefix of private copies.
const COPY: &str = "copy";

/// With fewer free bytes than this, a sled failure on a verified copy is blamed on a full disk.
const COPY_ROOM_BYTES_MIN: u64 = 2 * SEGMENT_BYTES as u64;

/// The two page databases of one shard in a directory.
#[derive(Debug, Clone)]
pub struct SledPages {
    dir: PathBuf,
    /// The directory for private copies: `dir`, unless the store is read-only.
    scratch: PathBuf,
}

/// Numbers the private copies of this process.
static NEXT_TEMPORARY: AtomicU64 = AtomicU64::new(0);

impl SledPages {
    /// Returns the store in `dir`, which is created when it does not exist.
    ///
    /// # Errors
    ///
    /// [`PageError::Io`].
    pub fn new(dir: impl Into<PathBuf>) -> Result<SledPages, PageError> {
        let dir = std::path::absolute(dir.into())?;
        create_private_dir(&dir)?;
        sync_parent(&dir)?;
        Ok(SledPages { scratch: dir.clone(), dir })
    }

    /// Opens the store in `dir` for inspection. Private copies go to the existing directory
    /// `scratch`, so `look`, `verify` and `read` leave `dir` unchanged.
    pub(crate) fn to_look_at(dir: impl Into<PathBuf>, scratch: impl Into<PathBuf>) -> SledPages {
        SledPages { dir: dir.into(), scratch: scratch.into() }
    }

    /// Returns the directory of one database.
    pub fn database(&self, turn: Turn) -> PathBuf {
        self.dir.join(name(turn))
    }

    /// Returns the path of one database's seal.
    pub fn seal(&self, turn: Turn) -> PathBuf {
        self.dir.join(name(turn)).with_extension("seal")
    }

    fn temporary_path(&self, prefix: &str) -> PathBuf {
        let number = NEXT_TEMPORARY.fetch_add(1, Ordering::Relaxed);
        let dir = if prefix == COPY { &self.scratch } else { &self.dir };
        dir.join(format!("{prefix}-{}-{number}", std::process::id()))
    }

    fn sealed(&self, turn: Turn) -> Result<Seal, PageError> {
        let seal = Seal::read(&self.seal(turn))?;
        seal.ok_or_else(|| PageError::Damaged(NOT_CLOSED.into()))
    }

    fn unseal(&self, turn: Turn) -> Result<(), PageError> {
        remove_all(&self.seal(turn))?;
        sync_parent(&self.seal(turn))
    }
}

fn name(turn: Turn) -> &'static str {
    match turn {
        Turn::A => "a",
        Turn::B => "b",
    }
}

/// Removes a file or a directory tree, if it exists.
fn remove_all(path: &Path) -> Result<(), PageError> {
    let Some(meta) = if_exists(fs::symlink_metadata(path))? else { return Ok(()) };
    if_exists(if meta.is_dir() { remove_database(path) } else { fs::remove_file(path) })?;
    Ok(())
}

impl PageStore for SledPages {
    fn tidy(&self) -> Result<(), PageError> {
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let ours = ["copy-", "gone-"].iter().any(|prefix| name.starts_with(prefix));
            if ours || name.ends_with(".seal.tmp") {
                remove_all(&entry.path())?;
            }
        }
        Ok(())
    }

    fn look(&self, turn: Turn) -> Result<AtRest, PageError> {
        let database = self.database(turn);
        let found = match (Seal::read(&self.seal(turn)), database.exists()) {
            (Ok(None), false) => return Ok(AtRest::Empty),
            (Ok(None), true) => Err(PageError::Damaged(NOT_CLOSED.into())),
            (Ok(Some(_)), false) => Err(PageError::Damaged("its directory is missing".into())),
            (Ok(Some(seal)), true) => seal.compare_lengths(&database).map(|()| seal.header),
            (Err(error), _) => Err(error),
        };
        match found {
            Ok(header) => Ok(AtRest::Closed { header }),
            Err(PageError::Damaged(reason)) => {
                Ok(AtRest::Damaged(format!("{}: {reason}", database.display())))
            }
            Err(error @ (PageError::Io(_) | PageError::Bound(_))) => Err(error),
        }
    }

    fn verify(&self, turn: Turn) -> Result<(), PageError> {
        let compare = || self.sealed(turn)?.compare(&self.existing(turn)?, None);
        compare().map_err(|error| self.with_path(turn, error))
    }

    fn begin(&self, turn: Turn, whole: bool) -> Result<Box<dyn PageWriter>, PageError> {
        let database = self.database(turn);
        if whole {
            if !self.dir.exists() {
                fs::DirBuilder::new().mode(0o700).create(&self.dir)?;
                sync_parent(&self.dir)?;
            }
            self.clear(turn)?;
            fs::create_dir(&database)?;
        } else {
            self.verify(turn)?;
            self.unseal(turn)?;
        }
        let open = OpenPages::open(&database, Some(FLUSH_EVERY_MS))
            .map_err(|error| self.with_path(turn, error))?;
        let file = File::open(database.join("db"))?;
        Ok(Box::new(SledWriter { open, file, store: self.clone(), turn }))
    }

    fn read(&self, turn: Turn) -> Result<Box<dyn PageReader>, PageError> {
        let open_copy = || {
            let seal = self.sealed(turn)?;
            let from = self.existing(turn)?;
            let copy = PrivateCopy(self.temporary_path(COPY));
            // The scratch directory may be open to everybody.
            fs::DirBuilder::new().mode(0o700).create(&copy.0)?;
            seal.compare(&from, Some(&copy.0))?;
            // The copy is verified. sled writes while opening, and panics if the disk is full.
            let or_full = |error| self.or_full(error);
            let mut open = OpenPages::open(&copy.0, None).map_err(or_full)?;
            let header = open.call(|db, _| db.get(HEADER_KEY)).map_err(or_full)?;
            if header.as_deref() != Some(&seal.header[..]) {
                return Err(PageError::Damaged("its header differs from its seal".into()));
            }
            Ok(Box::new(SledReader { open, _copy: copy }) as Box<dyn PageReader>)
        };
        open_copy().map_err(|error| self.with_path(turn, error))
    }

    fn condemn(&self, turn: Turn) -> Result<(), PageError> {
        self.unseal(turn)
    }

    fn clear(&self, turn: Turn) -> Result<(), PageError> {
        // Remove the seal first, so that a partly removed database never looks closed.
        self.unseal(turn)?;
        let gone = self.temporary_path("gone");
        // The rename needs no sync: if a crash undoes it, the database still has no seal.
        if_exists(fs::rename(self.database(turn), &gone))?;
        remove_all(&gone)
    }

    fn bytes_on_disk(&self, turn: Turn) -> Result<u64, PageError> {
        use io::ErrorKind::{NotADirectory, NotFound};
        let entries = match fs::read_dir(self.database(turn)) {
            Ok(entries) => entries,
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => return Ok(0),
            Err(error) => return Err(error.into()),
        };
        let mut bytes = 0;
        for entry in entries {
            // sled removes old snapshots while it is open.
            let file = if_exists(entry?.metadata())?.filter(fs::Metadata::is_file);
            bytes += file.map_or(0, |file| file.len());
        }
        Ok(bytes)
    }
}

impl SledPages {
    /// Adds the database's path to a damage report.
    fn with_path(&self, turn: Turn, error: PageError) -> PageError {
        match error {
            PageError::Damaged(reason) => {
                PageError::Damaged(format!("{}: {reason}", self.database(turn).display()))
            }
            PageError::Io(_) | PageError::Bound(_) => error,
        }
    }

    /// Reclassifies damage to a verified copy as a full disk if little space is free.
    fn or_full(&self, error: PageError) -> PageError {
        let free = RealDisk.free_bytes(&self.scratch);
        match error {
            PageError::Damaged(reason) if free.is_ok_and(|free| free < COPY_ROOM_BYTES_MIN) => {
                PageError::Io(io::Error::new(io::ErrorKind::StorageFull, reason))
            }
            error @ (PageError::Damaged(_) | PageError::Io(_) | PageError::Bound(_)) => error,
        }
    }

    fn existing(&self, turn: Turn) -> Result<PathBuf, PageError> {
        let database = self.database(turn);
        if database.is_dir() {
            return Ok(database);
        }
        Err(PageError::Damaged("its directory is missing".into()))
    }
}

/// A sled database that is open, and the only code that calls sled.
struct OpenPages {
    dir: PathBuf,
    /// `None` once a call panicked or the database was closed.
    trees: Option<(sled::Db, sled::Tree)>,
}

impl fmt::Debug for OpenPages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenPages").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl OpenPages {
    fn open(dir: &Path, flush_every_ms: Option<u64>) -> Result<OpenPages, PageError> {
        let trees = catch_sled(|| {
            let db = sled::Config::new()
                .path(dir)
                .segment_size(SEGMENT_BYTES)
                .cache_capacity(CACHE_BYTES)
                .use_compression(false)
                .flush_every_ms(flush_every_ms)
                .open()?;
            let pages = db.open_tree(PAGES_TREE)?;
            Ok((db, pages))
        })?;
        Ok(OpenPages { dir: dir.to_path_buf(), trees: Some(trees) })
    }

    /// Calls sled. An error or a panic makes the database unusable. A failed database is never
    /// dropped on this thread, because sled's drop may wait for a dead thread.
    fn call<T>(
        &mut self,
        work: impl FnOnce(&sled::Db, &sled::Tree) -> sled::Result<T>,
    ) -> Result<T, PageError> {
        let Some((db, pages)) = &self.trees else {
            return Err(PageError::Damaged("it failed before".into()));
        };
        let done = catch_sled(|| work(db, pages));
        match &done {
            Ok(_) => {}
            Err(PageError::Io(_)) => drop_in_background(self.trees.take()),
            Err(PageError::Damaged(_) | PageError::Bound(_)) => std::mem::forget(self.trees.take()),
        }
        done
    }

    /// Drops the database and waits for sled to release its file lock. Until then, sled's threads
    /// may still write or truncate.
    #[expect(clippy::disallowed_methods, reason = "sled's threads run in real time")]
    fn close(&mut self) -> Result<(), PageError> {
        let Some(trees) = self.trees.take() else {
            return Ok(());
        };
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        let (done, closed) = std::sync::mpsc::sync_channel(1);
        std::thread::Builder::new().name("pages-close".into()).spawn(move || {
            let dropped = catch_unwind(AssertUnwindSafe(|| drop(trees)));
            // The receiver may have timed out.
            let _ = done.send(dropped.is_ok());
        })?;
        if closed.recv_timeout(CLOSE_TIMEOUT) != Ok(true) {
            return Err(PageError::Damaged("sled did not close it".into()));
        }
        let file = File::open(self.dir.join("db"))?;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(()),
                Err(fs::TryLockError::Error(error)) => return Err(error.into()),
                Err(fs::TryLockError::WouldBlock) if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(1));
                }
                Err(fs::TryLockError::WouldBlock) => {
                    return Err(PageError::Damaged("sled did not release its file lock".into()));
                }
            }
        }
    }
}

impl Drop for OpenPages {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            crate::warn!(dir = %self.dir.display(), %error, "a page database was not closed");
        }
    }
}

/// Releases the file, thread and buffers of a database after a disk error. A full disk fails one
/// checkpoint after another, and leaking each would use up the node's descriptors and memory.
fn drop_in_background(trees: Option<(sled::Db, sled::Tree)>) {
    let trees = ManuallyDrop::new(trees);
    let thread = std::thread::Builder::new().name("pages-close".into());
    if let Err(error) = thread.spawn(move || drop(ManuallyDrop::into_inner(trees))) {
        crate::warn!(%error, "a failed page database stays open");
    }
}

/// Runs sled code; a panic becomes damage, an error keeps its kind.
fn catch_sled<T>(work: impl FnOnce() -> sled::Result<T>) -> Result<T, PageError> {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(sled::Error::Io(error))) => Err(PageError::Io(error)),
        Ok(Err(error)) => Err(PageError::Damaged(format!("sled: {error}"))),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            Err(PageError::Damaged(format!("sled panicked: {}", text.unwrap_or("no reason"))))
        }
    }
}

#[derive(Debug)]
struct SledWriter {
    open: OpenPages,
    /// Open for the whole checkpoint. sled's background thread ignores a failed sync, and Linux
    /// reports that failure only to descriptors that were open at the time.
    file: File,
    store: SledPages,
    turn: Turn,
}

impl PageWriter for SledWriter {
    fn write(&mut self, changes: &[PageChange]) -> Result<StepSum, PageError> {
        check_changes(changes)?;
        self.open.call(|db, pages| {
            let mut sum = StepSum::default();
            for (key, value) in changes {
                // No sled batch: it would take a lock that all databases of the process share,
                // and nothing needs a step to be atomic before the seal is written.
                let old = match value {
                    Some(value) => pages.insert(&key.0, &value[..])?,
                    None => pages.remove(&key.0)?,
                };
                let length = |value: usize| key.0.len() + value;
                let new = value.as_ref().map(|value| length(value.len()));
                count_change(&mut sum, old.map(|old| length(old.len())), new);
            }
            db.flush()?;
            Ok(sum)
        })
    }

    fn close(mut self: Box<Self>, header: &[u8]) -> Result<(), PageError> {
        if header.len() > HEADER_BYTES_MAX {
            return Err(PageError::Bound("a header has at most 1 MiB"));
        }
        self.open.call(|db, _| {
            // Flush all pages before writing the header.
            db.flush()?;
            db.insert(HEADER_KEY, header)?;
            db.flush()
        })?;
        self.open.close()?;
        let database = self.store.database(self.turn);
        let mut files = open_all(&database)?;
        files.push(self.file);
        sync_together(&files)?;
        Seal::take(&database, header)?.write(&self.store.seal(self.turn))
    }
}

/// A directory that is removed on drop.
#[derive(Debug)]
struct PrivateCopy(PathBuf);

impl Drop for PrivateCopy {
    fn drop(&mut self) {
        if let Err(error) = remove_database(&self.0) {
            // The next start removes it.
            crate::warn!(dir = %self.0.display(), %error, "cannot remove a database copy");
        }
    }
}

/// Fields are dropped in this order: sled first, then its directory.
#[derive(Debug)]
struct SledReader {
    open: OpenPages,
    _copy: PrivateCopy,
}

impl PageReader for SledReader {
    fn read(
        &mut self,
        after: Option<&PageKey>,
        bytes_max: usize,
    ) -> Result<Vec<StoredPage>, PageError> {
        self.open.call(|_, pages| {
            let from = after.map_or(Unbounded, |key| Excluded(key.0.clone()));
            let mut chunk = Vec::new();
            let mut bytes = 0;
            for page in pages.range::<Vec<u8>, _>((from, Unbounded)) {
                let (key, value) = page?;
                bytes += key.len() + value.len();
                if bytes > bytes_max && !chunk.is_empty() {
                    break;
                }
                chunk.push((PageKey(key.to_vec()), value.to_vec()));
            }
            Ok(chunk)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn database_releases_its_file_after_a_disk_error() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut open = OpenPages::open(dir.path(), Some(FLUSH_EVERY_MS)).expect("it opens");
        let full = sled::Error::Io(io::ErrorKind::StorageFull.into());
        assert!(open.call::<()>(|_, _| Err(full)).is_err());
        let file = File::open(dir.path().join("db")).expect("sled's file");
        let (locked, released) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || locked.send(file.lock().is_ok()));
        assert_eq!(released.recv_timeout(CLOSE_TIMEOUT), Ok(true));
    }
}

//! The ballast: disk space held in reserve, and released when the disk is full.
//!
//! The file is either fully allocated (written zeros, synced) or absent. For the log's part in a
//! full disk, see `log/full_disk.rs`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk::{Disk, if_exists};

const BALLAST_FILE: &str = "ballast";

const BALLAST_TEMPORARY: &str = "ballast.tmp";

/// The extra space that a copy of a page database needs, because opening it writes.
const COPY_SLACK_BYTES: u64 = 16 << 20;

const ZEROS_BYTES: usize = 1 << 20;

/// A file of zeros that is deleted when the disk is full, so that one more checkpoint fits and the
/// log can be purged.
#[derive(Debug)]
pub struct Ballast {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    bytes: u64,
}

impl Ballast {
    /// Returns the ballast of a data directory; none is kept when `bytes` is zero.
    pub fn new(disk: Arc<dyn Disk>, dir: impl Into<PathBuf>, bytes: u64) -> Ballast {
        Ballast { disk, dir: dir.into(), bytes }
    }

    /// Returns whether the file exists at its full size.
    pub fn is_there(&self) -> bool {
        let file = self.disk.open(&self.dir.join(BALLAST_FILE));
        file.and_then(|file| file.length()).is_ok_and(|length| length == self.bytes)
    }

    /// Returns the free space on the ballast's disk, in bytes.
    ///
    /// # Errors
    ///
    /// Any disk error.
    pub fn free_bytes(&self) -> io::Result<u64> {
        self.disk.free_bytes(&self.dir)
    }

    /// As [`Disk::free_inodes`], for the ballast's disk.
    pub(crate) fn free_inodes(&self) -> io::Result<Option<u64>> {
        self.disk.free_inodes(&self.dir)
    }

    /// Deletes the file durably. Returns whether it existed.
    ///
    /// # Errors
    ///
    /// Any disk error.
    pub fn release(&self) -> io::Result<bool> {
        let existed = self.remove(BALLAST_FILE)?;
        self.remove(BALLAST_TEMPORARY)?;
        self.disk.sync_dir(&self.dir)?;
        Ok(existed)
    }

    /// Recreates the file if twice its size is free, so that the ballast never fills the disk
    /// itself. Returns whether the file now exists.
    ///
    /// # Errors
    ///
    /// Any disk error. A partial file is removed.
    pub fn restore(&self) -> io::Result<bool> {
        if self.bytes == 0 {
            self.release()?;
            return Ok(false);
        }
        if self.is_there() {
            return Ok(true);
        }
        self.release()?;
        if self.disk.free_bytes(&self.dir)? < self.bytes.saturating_mul(2) {
            return Ok(false);
        }
        if let Err(error) = self.write() {
            self.release()?;
            return Err(error);
        }
        Ok(true)
    }

    /// Releases the ballast if the free space is less than its size, or too small for the copy that
    /// loading the largest page database needs. Returns whether space was released.
    ///
    /// # Errors
    ///
    /// Any disk error.
    pub fn release_for_start(&self) -> io::Result<bool> {
        let free = self.free_bytes()?;
        let copy = self.largest_database()?.saturating_add(COPY_SLACK_BYTES);
        if free >= copy.max(self.bytes) {
            return Ok(false);
        }
        self.release()
    }

    /// Returns the bytes of the largest page database of any shard.
    fn largest_database(&self) -> io::Result<u64> {
        let list = |dir: &Path| if_exists(self.disk.list(dir)).map(Option::unwrap_or_default);
        let mut largest = 0;
        for shard in list(&self.dir)?.iter().filter(|name| name.starts_with("shard-")) {
            for database in ["a", "b"] {
                let dir = self.dir.join(shard).join(database);
                let mut bytes = 0u64;
                for name in list(&dir)? {
                    // Directories and files that have just been removed count as zero.
                    let length = self.disk.open(&dir.join(name)).and_then(|file| file.length());
                    bytes = bytes.saturating_add(length.unwrap_or(0));
                }
                largest = largest.max(bytes);
            }
        }
        Ok(largest)
    }

    fn write(&self) -> io::Result<()> {
        let temporary = self.dir.join(BALLAST_TEMPORARY);
        let file = self.disk.create(&temporary)?;
        let zeros = vec![0; ZEROS_BYTES];
        for at in (0..self.bytes).step_by(ZEROS_BYTES) {
            let step = zeros.len().min(usize::try_from(self.bytes - at).unwrap_or(usize::MAX));
            file.write_at(at, &zeros[..step])?;
        }
        file.sync_data()?;
        self.disk.rename(&temporary, &self.dir.join(BALLAST_FILE))?;
        self.disk.sync_dir(&self.dir)
    }

    fn remove(&self, name: &str) -> io::Result<bool> {
        Ok(if_exists(self.disk.remove(&self.dir.join(name)))?.is_some())
    }
}

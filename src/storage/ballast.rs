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

/// What a page database may take beyond the bytes that are copied of it: it is opened for writing.
const COPY_SLACK_BYTES: u64 = 16 << 20;

const ZEROS_BYTES: usize = 1 << 20;

/// A file of zeros that is given up when the disk is full, so that one more checkpoint fits and the
/// log can be purged behind it.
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

    /// Tells whether it is there in its full size.
    pub fn is_there(&self) -> bool {
        let file = self.disk.open(&self.dir.join(BALLAST_FILE));
        file.and_then(|file| file.length()).is_ok_and(|length| length == self.bytes)
    }

    /// Returns how many bytes may still be written beside it.
    ///
    /// # Errors
    ///
    /// What the disk says.
    pub fn free_bytes(&self) -> io::Result<u64> {
        self.disk.free_bytes(&self.dir)
    }

    /// Gives the room back, durably. Returns whether there was any to give.
    ///
    /// # Errors
    ///
    /// What the disk says.
    pub fn release(&self) -> io::Result<bool> {
        let existed = self.remove(BALLAST_FILE)?;
        self.remove(BALLAST_TEMPORARY)?;
        self.disk.sync_dir(&self.dir)?;
        Ok(existed)
    }

    /// Takes the room again if it is not held and the disk has it twice over: the ballast must not
    /// be what fills the disk. Returns whether it is there now.
    ///
    /// # Errors
    ///
    /// What the disk says; nothing of it stays then.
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

    /// Gives the room back if a start could do with it: when less is free than loading the largest
    /// page database takes, which is copied for it, or than the ballast itself. Returns whether it
    /// did.
    ///
    /// # Errors
    ///
    /// What the disk says.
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
                    // What is no file, or has just gone, takes nothing.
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

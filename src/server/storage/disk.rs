//! The file system interface for the write-ahead log and all other code that is tested with power
//! cuts. A [`Disk`] is a [`RealDisk`] or a [`SimDisk`](super::SimDisk).
//!
//! A write is volatile until [`DiskFile::sync_data`] returns. A creation, rename or removal is
//! volatile until [`Disk::sync_dir`] returns for its directory. A disk never retries a failed write
//! or syncs implicitly.

use std::fmt::Debug;
use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::data_dir::create_private_dir;
use crate::runtime;

/// Tells an open file from every other one, whatever their names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileId {
    pub(super) device: u64,
    pub(super) inode: u64,
}

/// A real or simulated file system. Methods return the file system's errors unchanged.
pub trait Disk: Debug + Send + Sync {
    /// Creates or truncates a file, and opens it for reading and writing. Only its owner can read a
    /// new file.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    ///
    /// `NotFound` if the file does not exist.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;

    /// Returns the sorted names of the files and directories in `dir`.
    ///
    /// # Errors
    ///
    /// `NotFound` if the directory does not exist.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Renames a file, replacing any file at `to`. Volatile until [`Disk::sync_dir`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Open handles can still read it. Volatile until [`Disk::sync_dir`].
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Creates a directory that only its owner can enter, and its missing parents. Each is volatile
    /// until [`Disk::sync_dir`] of its parent.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable.
    ///
    /// # Errors
    ///
    /// After an error, their durability is unknown.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns the space available to this process under `dir`, in bytes.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// Returns the size of the file system that holds `dir`, in bytes.
    fn total_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// Returns how many more files can be created under `dir`, or `None` if there is no such limit.
    fn free_inodes(&self, dir: &Path) -> io::Result<Option<u64>>;

    /// Returns the virtual time that the simulated log driver sleeps for a sync. Zero on a real
    /// disk.
    fn sync_delay(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns whether the paths are those of the machine, so that a library can use them too.
    /// Otherwise the index of history stays in memory.
    fn has_real_paths(&self) -> bool {
        false
    }

    /// Returns whether a sync would hang now. Always `false` on a real disk.
    fn is_hung(&self) -> bool {
        false
    }
}

/// An open file without a cursor, so that threads can share it. Offsets and lengths are in bytes.
/// Methods return the file system's errors unchanged.
pub trait DiskFile: Debug + Send + Sync {
    /// Reads up to `buffer.len()` bytes at `offset`. Returns zero at or past the end.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes` at `offset`, growing the file if needed.
    ///
    /// # Errors
    ///
    /// A failed write may have written some of the bytes.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes all earlier writes and the length durable (fdatasync).
    ///
    /// # Errors
    ///
    /// Never trust a retry after a failure: the kernel may have dropped the pages that it could not
    /// write.
    fn sync_data(&self) -> io::Result<()>;

    /// Truncates or extends the file to `length`.
    fn set_len(&self, length: u64) -> io::Result<()>;

    /// Returns the file's length.
    fn length(&self) -> io::Result<u64>;

    /// Returns the file's identity, which a removal or a rename does not change.
    fn id(&self) -> io::Result<FileId>;

    /// Fills `buffer` from `offset`.
    ///
    /// # Errors
    ///
    /// `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut done = 0;
        while done < buffer.len() {
            match self.read_at(offset + done as u64, &mut buffer[done..])? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => done += read,
            }
        }
        Ok(())
    }
}

/// The operator's message for a full disk at startup.
pub const DISK_FULL: &str = "the disk is full: free space and start again; nothing is lost";

/// Returns whether the error means a full disk or an exceeded quota.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Turns a `NotFound` error into `None`.
pub(crate) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Creates a directory and syncs all its ancestors, so that it survives a power cut even if another
/// process created them.
///
/// # Errors
///
/// Any disk error, except a denied permission to open an ancestor: this process added no entry to
/// such a directory.
pub fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.create_dir_all(dir)?;
    for parent in dir.ancestors().skip(1) {
        match disk.sync_dir(parent) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// Replaces a small file atomically and durably: writes `NAME.tmp`, syncs it, renames it and syncs
/// the directory.
///
/// # Errors
///
/// Any disk error. Either the old or the new file then exists in full.
pub fn write_durably(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = dir.join(format!("{name}.tmp"));
    let file = disk.create(&temporary)?;
    file.write_at(0, bytes)?;
    file.sync_data()?;
    disk.rename(&temporary, &dir.join(name))?;
    disk.sync_dir(dir)
}

/// Reads up to `bytes_max` bytes of a small file. Returns `None` if the file does not exist.
///
/// # Errors
///
/// Any other disk error.
pub fn read_if_exists(disk: &dyn Disk, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = if_exists(disk.open(path))? else { return Ok(None) };
    let mut bytes = vec![0; usize::try_from(file.length()?.min(bytes_max)).unwrap_or(0)];
    let mut read = 0;
    while read < bytes.len() {
        match file.read_at(read as u64, &mut bytes[read..])? {
            0 => break,
            more => read += more,
        }
    }
    bytes.truncate(read);
    Ok(Some(bytes))
}

/// The machine's file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

#[derive(Debug)]
pub(super) struct RealFile(pub(super) fs::File);

impl Disk for RealDisk {
    fn has_real_paths(&self) -> bool {
        true
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true).mode(0o600);
        Ok(Arc::new(RealFile(options.open(path)?)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(RealFile(fs::OpenOptions::new().read(true).write(true).open(path)?)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            // Holdfast's own names are UTF-8, so a lossy conversion affects only foreign files.
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        create_private_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = if dir.is_empty() { Path::new(".") } else { dir };
        fs::File::open(dir)?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn total_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }

    fn free_inodes(&self, dir: &Path) -> io::Result<Option<u64>> {
        let stat = rustix::fs::statvfs(dir)?;
        // btrfs, for example, has no table of inodes, and reports zero of zero.
        Ok((stat.f_files > 0).then_some(stat.f_favail))
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.0.read_at(buffer, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                outcome => return outcome,
            }
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn id(&self) -> io::Result<FileId> {
        let found = self.0.metadata()?;
        Ok(FileId { device: found.dev(), inode: found.ino() })
    }
}

/// The size of the chunks in which zeros are written, in bytes.
pub(crate) const ZERO_CHUNK_BYTES: usize = 256 << 10;

/// The source of every write of zeros.
pub(crate) static ZEROS: [u8; ZERO_CHUNK_BYTES] = [0; ZERO_CHUNK_BYTES];

/// Returns the offset and the length of each chunk of a range, in bytes.
pub(crate) fn chunks(range: std::ops::Range<u64>) -> impl Iterator<Item = (u64, usize)> {
    let end = range.end;
    let chunk = move |at: u64| (at, (end - at).min(ZERO_CHUNK_BYTES as u64) as usize);
    range.step_by(ZERO_CHUNK_BYTES).map(chunk)
}

/// Returns whether a long file should be synced after the write of these bytes. With one sync at
/// its end, the log's syncs would queue behind the whole file, and sales would stop for seconds.
pub(crate) fn ends_sync_step(written: std::ops::Range<u64>) -> bool {
    /// Takes a slow disk about 10 ms.
    const STEP_BYTES: u64 = 2 << 20;
    written.start / STEP_BYTES != written.end / STEP_BYTES
}

/// Creates a file of written zeros and syncs it. The caller syncs the directory.
///
/// Unwritten extents would cost a metadata commit at every fdatasync.
pub(crate) fn create_zeroed(
    disk: &dyn Disk,
    path: &Path,
    bytes: u64,
) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.create(path)?;
    for (at, length) in chunks(0..bytes) {
        file.write_at(at, &ZEROS[..length])?;
        let end = at + length as u64;
        if ends_sync_step(at..end) && end < bytes {
            file.sync_data()?;
        }
    }
    file.sync_data()?;
    Ok(file)
}

/// Times `count` sequential writes of 4 KiB to a preallocated temporary file, each with its
/// fdatasync, as the log would write. Returns the durations in order.
///
/// # Errors
///
/// Any disk error.
pub fn measure_sync(disk: &dyn Disk, dir: &Path, count: usize) -> io::Result<Vec<Duration>> {
    /// The size of one write, in bytes: a small batch of reservations.
    const WRITE_BYTES: usize = 4 << 10;
    /// The size of the file, in bytes. Writes wrap around.
    const FILE_BYTES: u64 = 4 << 20;
    let path = dir.join("measure-sync.tmp");
    let file = create_zeroed(disk, &path, FILE_BYTES)?;
    let page = [0x5a_u8; WRITE_BYTES];
    let measured = (0..count as u64)
        .map(|turn| {
            let begun = runtime::now();
            file.write_at(turn * WRITE_BYTES as u64 % FILE_BYTES, &page)?;
            file.sync_data()?;
            Ok(runtime::now() - begun)
        })
        .collect();
    disk.remove(&path)?;
    measured
}

#[cfg(test)]
mod tests {
    use super::ends_sync_step;

    #[test]
    fn long_file_is_synced_every_two_mebibytes_whatever_its_writes() {
        for size in [1_000, 256 << 10, 777_777_u64] {
            let writes = (0..(21 << 20) / size).map(|at| at * size..(at + 1) * size);
            assert_eq!(writes.filter(|it| ends_sync_step(it.clone())).count(), 10, "{size}");
        }
    }
}

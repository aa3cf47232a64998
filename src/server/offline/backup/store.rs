//! The place of a backup's files, a local directory or a bucket, with the keys for them.

use std::fs::File;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::encryption::AGE_MAGIC;
use super::{BackupKeys, FileFault};

/// The most files in one directory: 115 days of a log file every ten seconds.
const FILES_MAX: usize = 1_000_000;
/// The requests to a bucket that run at the same time.
pub(super) const REQUESTS_AT_ONCE: usize = 16;
/// The local files that are worth a thread of their own.
const FILES_PER_THREAD_MIN: usize = 64;
/// The bytes that one request reads from a large object.
const RANGE_BYTES: u64 = 16 << 20;

/// Writes the content of a new object.
pub type ObjectContent<'a> = &'a dyn Fn(&mut dyn Write) -> io::Result<()>;

/// The objects of a bucket, named by their whole URLs. Every call blocks, and retries by itself.
pub trait RemoteFiles: std::fmt::Debug + Send + Sync {
    /// Returns the names directly below `dir`, and may stop after `most`. A folder ends with `/`.
    fn list(&self, dir: &Path, most: usize) -> Result<Vec<String>, FileFault>;
    /// Returns the bytes of an object within a range that is not empty, and the object's size.
    fn read(&self, path: &Path, range: Range<u64>) -> Result<(Bytes, u64), FileFault>;
    /// Creates an object of about `bytes`. Returns its size once the bucket has all of it, or
    /// `None` if another object has that name.
    fn create(
        &self,
        path: &Path,
        bytes: u64,
        content: ObjectContent<'_>,
    ) -> Result<Option<u64>, FileFault>;
    fn delete(&self, path: &Path) -> Result<(), FileFault>;
}

#[derive(Debug, Clone)]
pub struct BackupStore {
    /// A directory or one base. In a bucket, this is a URL.
    pub path: PathBuf,
    pub bucket: Option<Arc<dyn RemoteFiles>>,
    pub keys: BackupKeys,
}

impl BackupStore {
    pub fn local(path: &Path) -> BackupStore {
        BackupStore { path: path.to_path_buf(), bucket: None, keys: BackupKeys::default() }
    }

    /// Returns whether the path names one file instead of a directory.
    pub fn is_one_file(&self) -> Result<bool, FileFault> {
        if self.bucket.is_some() {
            return Ok(self.path.to_string_lossy().trim_end_matches(".age").ends_with(".base"));
        }
        let kind = std::fs::metadata(&self.path)?;
        if !kind.is_file() && !kind.is_dir() {
            let cause = "a backup is read more than once, so save this stream in a file first";
            return Err(FileFault::Io(cause.to_owned()));
        }
        Ok(kind.is_file())
    }

    /// Returns the names that are not hidden, sorted. Copying on macOS leaves `._NAME` files.
    pub(super) fn names(&self) -> Result<Vec<String>, FileFault> {
        let mut names = match &self.bucket {
            Some(bucket) => bucket.list(&self.path, FILES_MAX + 1)?,
            None => {
                let entries = std::fs::read_dir(&self.path)?.take(FILES_MAX + 1);
                let names = entries.map(|it| Ok(it?.file_name().to_string_lossy().into_owned()));
                names.collect::<io::Result<_>>()?
            }
        };
        if names.len() > FILES_MAX {
            return Err(FileFault::Io(format!(
                "more than {FILES_MAX} files: move the oldest away"
            )));
        }
        names.retain(|name| !name.starts_with('.'));
        names.sort_unstable();
        Ok(names)
    }

    /// Opens a file. From a bucket, this also fetches its first `ahead` bytes.
    pub(super) fn open(&self, path: &Path, ahead: u64) -> Result<RawFile, FileFault> {
        let (bytes, source) = match self.bucket.clone() {
            Some(bucket) => {
                let (fetched, bytes) = bucket.read(path, 0..ahead)?;
                (bytes, RawSource::Object { bucket, path: path.to_path_buf(), at: 0, fetched })
            }
            None => {
                let file = File::open(path)?;
                (file.metadata()?.len(), RawSource::Local(Arc::new(file)))
            }
        };
        Ok(RawFile { source, bytes, position: 0 })
    }

    pub(super) fn size(&self, path: &Path) -> Result<u64, FileFault> {
        match &self.bucket {
            Some(bucket) => Ok(bucket.read(path, 0..1)?.1),
            None => Ok(std::fs::metadata(path)?.len()),
        }
    }

    pub(super) fn delete(&self, path: &Path) -> Result<(), FileFault> {
        match &self.bucket {
            Some(bucket) => bucket.delete(path),
            None => Ok(std::fs::remove_file(path)?),
        }
    }

    /// Returns all results, in order. Unlike in [`BackupStore::each`], no thread waits for another.
    pub(super) fn map_all<T: Sync, R: Send>(
        &self,
        inputs: &[T],
        work: impl Fn(&T) -> Result<R, FileFault> + Sync,
    ) -> Result<Vec<R>, FileFault> {
        let least = if self.bucket.is_some() { 1 } else { FILES_PER_THREAD_MIN };
        let shares = inputs.chunks(inputs.len().div_ceil(REQUESTS_AT_ONCE).max(least));
        let run = |share: &&[T]| share.iter().map(&work).collect::<Result<Vec<R>, FileFault>>();
        let mut results = Vec::with_capacity(inputs.len());
        for share in in_parallel(&Vec::from_iter(shares), &run) {
            results.extend(share?);
        }
        Ok(results)
    }

    /// Yields each input with its result, in order. For a bucket, several are worked ahead.
    pub(super) fn each<'a, T: Sync, R: Send>(
        &self,
        inputs: &'a [T],
        work: impl Fn(&T) -> R + Sync,
    ) -> impl Iterator<Item = (&'a T, R)> {
        let width = if self.bucket.is_some() { REQUESTS_AT_ONCE } else { 1 };
        inputs.iter().zip(inputs.chunks(width).flat_map(move |chunk| in_parallel(chunk, &work)))
    }
}

/// Works on each input in a thread of its own.
fn in_parallel<T: Sync, R: Send>(inputs: &[T], work: &(impl Fn(&T) -> R + Sync)) -> Vec<R> {
    if let [one] = inputs {
        return vec![work(one)];
    }
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(inputs.iter().map(|it| scope.spawn(move || work(it))));
        threads.into_iter().map(|it| it.join().expect("a request never panics")).collect()
    })
}

/// A file as it is stored, which may be encrypted.
#[derive(Clone)]
pub(super) struct RawFile {
    source: RawSource,
    pub(super) bytes: u64,
    position: u64,
}

#[derive(Clone)]
enum RawSource {
    Local(Arc<File>),
    /// `fetched` has the object's bytes from offset `at`.
    Object {
        bucket: Arc<dyn RemoteFiles>,
        path: PathBuf,
        at: u64,
        fetched: Bytes,
    },
}

impl RawFile {
    /// Returns the file's bytes within a range, and keeps the position.
    pub(super) fn part(&self, range: Range<u64>) -> Result<Bytes, FileFault> {
        let start = range.start.min(self.bytes);
        let end = range.end.min(self.bytes);
        match &self.source {
            RawSource::Local(file) => {
                let mut part = vec![0; (end - start) as usize];
                file.read_exact_at(&mut part, start)?;
                Ok(part.into())
            }
            RawSource::Object { at: 0, fetched, .. } if end <= fetched.len() as u64 => {
                Ok(fetched.slice(start as usize..end as usize))
            }
            RawSource::Object { bucket, path, .. } => Ok(bucket.read(path, start..end)?.0),
        }
    }

    pub(super) fn is_encrypted(&self) -> Result<bool, FileFault> {
        Ok(self.part(0..AGE_MAGIC.len() as u64)? == AGE_MAGIC)
    }
}

impl Read for RawFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let position = self.position;
        let count = match &mut self.source {
            RawSource::Local(file) => file.read_at(buffer, position)?,
            RawSource::Object { bucket, path, at, fetched } => {
                if position == *at + fetched.len() as u64 && position < self.bytes {
                    let next = bucket.read(path, position..position + RANGE_BYTES);
                    *fetched = next.map_err(io::Error::other)?.0;
                    *at = position;
                }
                (&fetched[(position - *at) as usize..]).read(buffer)?
            }
        };
        self.position += count as u64;
        Ok(count)
    }
}

//! Stores the frames of a stream as files.
//!
//! A file is written under a hidden name, synced and then renamed, so a kill or a full disk never
//! harms a finished one. The next job of the same kind overwrites the hidden file.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::chain::FileChain;
use super::directory::{covers, file_name};
use super::{BackupDirectory, BackupFileError, FileFault};
use crate::server::backup::{BackupFrame, BackupHead, BackupMark};
use crate::server::ledger::{LogIndex, UnixMs};
use crate::server::storage::identity::IDENTITY_FILE;
use crate::server::storage::{
    Disk, JobLock, RealDisk, create_dir_durably, ends_sync_step, is_full,
};

/// Marks are a second apart, give or take this much, in ms.
const MARK_JITTER_MS: u64 = 500;

/// The kinds of job. One of each may write to a directory at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupJob {
    /// Writes one base.
    Base,
    /// Writes a log file after each such time, and a base when the log does not continue.
    Follow(Duration),
}

impl BackupJob {
    fn hidden_file(self, dir: &Path, extension: &str) -> PathBuf {
        let kind = if self == BackupJob::Base { "base" } else { "follow" };
        dir.join(format!(".{kind}.{extension}"))
    }
}

/// A finished file.
#[derive(Debug, Clone)]
pub struct StoredFile {
    /// The file.
    pub path: PathBuf,
    /// Whether it is a base.
    pub is_base: bool,
    /// Its size, in bytes.
    pub bytes: u64,
    /// Its last mark.
    pub end: BackupMark,
}

/// The file that is being written.
#[derive(Debug)]
struct PartialFile {
    file: File,
    is_base: bool,
    bytes: u64,
    /// The time of the mark before the file's first, or else of its first.
    began: Option<UnixMs>,
    /// The last mark, and its offset.
    mark: Option<(BackupMark, u64)>,
}

/// One job's access to a directory.
#[derive(Debug)]
pub struct BackupWriter {
    directory: BackupDirectory,
    job: BackupJob,
    partial_path: PathBuf,
    /// The head of the next file, and the time of the last file's end.
    next: Option<(BackupHead, Option<UnixMs>)>,
    cluster_id: Option<[u8; 16]>,
    resume: Option<Vec<LogIndex>>,
    /// The files that a restore to `resume` reads.
    chain: FileChain,
    partial: Option<PartialFile>,
    /// The time in the newest log's name. Names keep their order if a clock goes back.
    last_named: Option<UnixMs>,
    /// The file system that had the directory at the start.
    device: u64,
    lock: Option<JobLock>,
}

impl BackupWriter {
    /// Creates the directory if necessary, locks it for this kind of job and lists its files.
    ///
    /// # Errors
    ///
    /// The directory cannot be written, is locked, or has files of two clusters.
    pub fn open(dir: &Path, job: BackupJob) -> Result<BackupWriter, BackupFileError> {
        let failed = |error| write_fault(error).at(dir);
        if dir.exists() && !dir.is_dir() {
            return Err(FileFault::Io("this is a file: name a directory".to_owned()).at(dir));
        }
        if dir.join(IDENTITY_FILE).exists() {
            let cause = "this is a node's data directory: keep backups on another disk";
            return Err(FileFault::Io(cause.to_owned()).at(dir));
        }
        let lock = create_and_lock(dir, job)?;
        let directory = BackupDirectory::read(dir)?;
        Ok(BackupWriter {
            job,
            partial_path: job.hidden_file(dir, "partial"),
            next: None,
            cluster_id: directory.cluster().map(|(id, _)| id),
            resume: directory.resume_point(),
            chain: FileChain::of(&directory),
            partial: None,
            last_named: directory.logs.last().and_then(|log| log.named_at),
            directory,
            device: device_of(dir).map_err(failed)?,
            lock: Some(lock),
        })
    }

    /// Returns the cluster of the directory's files, if it has any.
    pub fn cluster_id(&self) -> Option<[u8; 16]> {
        self.cluster_id
    }

    /// Returns each shard's last index, if a stream can continue the files.
    pub fn resume_point(&self) -> Option<&[LogIndex]> {
        self.resume.as_deref()
    }

    /// Lists the files again, because another job may have added a base.
    ///
    /// # Errors
    ///
    /// As [`BackupDirectory::read`].
    pub fn refresh(&mut self) -> Result<&BackupDirectory, BackupFileError> {
        self.directory = BackupDirectory::read(&self.directory.path)?;
        if self.next.is_none() {
            self.resume = self.directory.resume_point();
            self.chain = FileChain::of(&self.directory);
        }
        Ok(&self.directory)
    }

    /// Returns whether the files that lead to the last stored one are still there. If they are not,
    /// there is no resume point any more: only a new base makes the directory whole.
    ///
    /// # Errors
    ///
    /// As [`BackupDirectory::read`].
    pub fn check_chain(&mut self) -> Result<bool, BackupFileError> {
        if !self.chain.seems_whole() {
            // Another job may have deleted the files after it had stored a newer base.
            self.directory = BackupDirectory::read(&self.directory.path)?;
            self.chain = FileChain::of(&self.directory);
            let end = self.directory.resume_point();
            self.resume.take_if(|own| end.is_none_or(|end| !covers(&end, own)));
        }
        Ok(self.resume.is_some())
    }

    /// Prepares for a new base after files were lost, perhaps with the lock and the directory.
    ///
    /// # Errors
    ///
    /// The directory's volume is gone, it cannot be written, or another job has locked it.
    pub fn start_over(&mut self) -> Result<(), BackupFileError> {
        let dir = self.directory.path.clone();
        self.require_volume().map_err(|error| write_fault(error).at(&dir))?;
        (self.partial, self.next, self.resume, self.lock) = (None, None, None, None);
        self.lock = Some(create_and_lock(&dir, self.job)?);
        Ok(())
    }

    /// Refuses to write below the mount point of a volume that was unmounted.
    fn require_volume(&self) -> io::Result<()> {
        if device_of(&self.directory.path)? == self.device {
            return Ok(());
        }
        Err(io::Error::other(
            "the directory is no longer on its volume, although `holdfast status` still counts its \
             last file. Mount the volume, and start the job again",
        ))
    }

    /// Takes the next frame of a stream. Returns the file that it completes, if any.
    ///
    /// # Errors
    ///
    /// The disk fails or is full, or the stream is of another cluster than the directory.
    pub fn push(&mut self, frame: &BackupFrame) -> Result<Option<StoredFile>, BackupFileError> {
        if let BackupFrame::Head(head) = frame {
            if self.cluster_id.is_some_and(|id| id != head.cluster_id) {
                self.refresh()?.require_cluster(head.cluster_id, "the node")?;
            }
            self.cluster_id = Some(head.cluster_id);
            (self.partial, self.next) = (None, Some((head.clone(), None)));
            return Ok(None);
        }
        self.write(frame).map_err(|error| self.abandon(error))
    }

    /// Ends a stream that has broken off. Stores an unfinished log up to its last mark.
    ///
    /// # Errors
    ///
    /// The disk fails or is full.
    pub fn finish(&mut self) -> Result<Option<StoredFile>, BackupFileError> {
        let stored = self.store().map_err(|error| self.abandon(error))?;
        self.discard();
        Ok(stored)
    }

    fn write(&mut self, frame: &BackupFrame) -> io::Result<Option<StoredFile>> {
        let (mark, mut is_due) = match frame {
            BackupFrame::Head(_) | BackupFrame::Idle | BackupFrame::Failure(_) => return Ok(None),
            BackupFrame::Checkpoint { .. }
            | BackupFrame::Pages(_)
            | BackupFrame::Entries { .. } => (None, false),
            BackupFrame::Mark(mark) => (Some(mark), false),
            BackupFrame::End(mark) => (Some(mark), true),
        };
        let job = self.job;
        let partial = self.partial()?;
        if let Some(mark) = mark {
            let age_ms = mark.to.0.abs_diff(partial.began.get_or_insert(mark.to).0);
            let age = Duration::from_millis(age_ms + MARK_JITTER_MS);
            is_due |= matches!(job, BackupJob::Follow(every) if age >= every);
            partial.mark = Some((mark.clone(), partial.bytes));
        }
        if is_due { self.store() } else { partial.append(frame).map(|()| None) }
    }

    /// Returns the file that is being written, and begins one if there is none.
    fn partial(&mut self) -> io::Result<&mut PartialFile> {
        let partial = match (self.partial.take(), &self.next) {
            (Some(partial), _) => partial,
            (None, Some((head, began))) => {
                self.require_volume()?;
                let (file, is_base) = (private_file(&self.partial_path)?, head.after.is_none());
                let mut partial =
                    PartialFile { file, is_base, bytes: 0, began: *began, mark: None };
                partial.append(&BackupFrame::Head(head.clone()))?;
                partial
            }
            (None, None) => return Err(io::Error::other("the stream does not begin with a head")),
        };
        Ok(self.partial.insert(partial))
    }

    /// Ends the file at its last mark, and gives it its name. Does nothing without a mark.
    fn store(&mut self) -> io::Result<Option<StoredFile>> {
        let Some(mut partial) = self.partial.take() else { return Ok(None) };
        let Some((end, offset)) = partial.mark.take() else { return Ok(None) };
        partial.file.set_len(offset)?;
        partial.bytes = partial.file.seek(SeekFrom::Start(offset))?;
        partial.append(&BackupFrame::End(end.clone()))?;
        partial.file.sync_all()?;
        let PartialFile { is_base, bytes, .. } = partial;
        let floor = self.last_named.filter(|_| !is_base).map_or(0, |last| last.0 + 1);
        let dir = &self.directory.path;
        let names =
            (end.to.0.max(floor)..).map(|ms| (ms, dir.join(file_name(UnixMs(ms), is_base))));
        let (named, path) =
            names.into_iter().find(|(_, it)| !it.exists()).expect("names are endless");
        std::fs::rename(&self.partial_path, &path)?;
        RealDisk.sync_dir(dir)?;
        self.last_named = if is_base { self.last_named } else { Some(UnixMs(named)) };
        self.resume = Some(end.indexes());
        self.chain.push(&path, is_base, bytes);
        if let Some((head, began)) = &mut self.next {
            (head.after, head.page_bytes, *began) = (Some(end.indexes()), 0, Some(end.to));
        }
        Ok(Some(StoredFile { path, is_base, bytes, end }))
    }

    /// Frees the space of the unfinished file, and describes the error.
    fn abandon(&mut self, error: io::Error) -> BackupFileError {
        self.discard();
        write_fault(error).at(&self.directory.path)
    }

    fn discard(&mut self) {
        (self.partial, self.next) = (None, None);
        // There may be none, and the next job overwrites one that remains.
        if self.lock.is_some() {
            let _ = std::fs::remove_file(&self.partial_path);
        }
    }
}

impl PartialFile {
    fn append(&mut self, frame: &BackupFrame) -> io::Result<()> {
        let bytes = frame.encode().map_err(io::Error::other)?;
        self.file.write_all(&bytes)?;
        let written = self.bytes..self.bytes + bytes.len() as u64;
        self.bytes = written.end;
        if ends_sync_step(written) { self.file.sync_data() } else { Ok(()) }
    }
}

fn create_and_lock(dir: &Path, job: BackupJob) -> Result<JobLock, BackupFileError> {
    let failed = |error| write_fault(error).at(dir);
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed)?;
    create_dir_durably(&RealDisk, &std::path::absolute(dir).map_err(failed)?).map_err(failed)?;
    let lock = JobLock::take(&job.hidden_file(dir, "lock"), 0o600).map_err(failed)?;
    lock.ok_or_else(|| FileFault::Locked.at(dir))
}

/// Returns the file system that has a directory, or on which it would be created.
fn device_of(dir: &Path) -> io::Result<u64> {
    for path in std::path::absolute(dir)?.ancestors() {
        match path.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => return Ok(found?.dev()),
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

/// Creates or empties a file that only its owner can read: a backup has the cluster's key.
fn private_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

fn write_fault(error: io::Error) -> FileFault {
    if is_full(&error) { FileFault::Full } else { error.into() }
}

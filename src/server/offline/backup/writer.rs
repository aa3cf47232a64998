//! Stores the frames of a stream as files.
//!
//! A file is written under a hidden name, synced and then renamed, so a kill or a full disk never
//! harms a finished one. The next job of the same kind overwrites the hidden file.
//!
//! A bucket has no locks, and needs none: an object appears whole and never replaces another, and
//! the logs of two jobs only overlap.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_ledger::{LogIndex, UnixMs};

use super::chain::FileChain;
use super::cutter::{CutFile, FileCutter, spool_error, spool_file};
use super::directory::covers;
use super::file::FileSummary;
use super::listing::file_name;
use super::{
    BackupDirectory, BackupFileError, BackupStore, FileFault, ObjectContent, WantedLogs, checksum,
};
use crate::backup::{BackupFrame, BackupMark};
use crate::storage::identity::IDENTITY_FILE;
use crate::storage::{Disk, JobLock, Ownership, RealDisk, create_owned_dir, if_exists, is_full};

const NO_LOGS: WantedLogs = WantedLogs::ExpiredAt(UnixMs(0));

/// The kinds of job. One of each may write to a directory at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupJob {
    Base,
    /// Writes a log file after each such time, and a base when the log does not continue.
    Follow(Duration),
}

impl BackupJob {
    fn hidden_name(self, extension: &str) -> String {
        let kind = if self == BackupJob::Base { "base" } else { "follow" };
        format!(".{kind}.{extension}")
    }
}

#[derive(Debug, Clone)]
pub struct StoredFile {
    pub path: PathBuf,
    pub is_base: bool,
    pub bytes: u64,
    /// Its last mark.
    pub end: BackupMark,
}

/// One job's access to a directory.
#[derive(Debug)]
pub struct BackupWriter {
    directory: BackupDirectory,
    job: BackupJob,
    partial_path: PathBuf,
    cutter: FileCutter,
    cluster_id: Option<[u8; 16]>,
    resume: Option<Vec<LogIndex>>,
    /// The files that a restore to `resume` reads.
    chain: FileChain,
    /// The time in the newest log's name. Names keep their order if a clock goes back.
    last_named: Option<UnixMs>,
    /// A stored file whose last steps have failed, with its checksum. Repeating
    /// [`BackupWriter::add`] does not store it again.
    unfinished: Option<(StoredFile, String)>,
    /// The file system that had the directory at the start.
    device: u64,
    lock: Option<JobLock>,
}

impl BackupWriter {
    /// Creates the directory if necessary, locks it for this kind of job and lists its files.
    /// Refuses to add plain files to encrypted ones.
    ///
    /// # Errors
    ///
    /// The directory cannot be written, is locked, or has files of two clusters.
    pub fn open(store: &BackupStore, job: BackupJob) -> Result<Self, BackupFileError> {
        let dir = &store.path;
        let refuse = |cause: &str| Err(FileFault::Io(cause.to_owned()).at(dir));
        let mut lock = None;
        let mut device = 0;
        if store.is_one_file() == Ok(true) {
            return refuse("this is a file: name a directory");
        } else if store.bucket.is_none() {
            if dir.join(IDENTITY_FILE).exists() {
                return refuse("this is a node's data directory: keep backups on another disk");
            }
            lock = Some(create_and_lock(dir, job)?);
            device = device_of(dir).map_err(|error| write_fault(error).at(dir))?;
        }
        let wanted = if job == BackupJob::Base { NO_LOGS } else { WantedLogs::Newest };
        let directory = BackupDirectory::list(store, wanted)?;
        if !store.keys.encrypts() && directory.files().any(|file| !file.recipients.is_empty()) {
            return refuse("its files are encrypted: pass --encrypt-to, or name another place");
        }
        let mut writer = BackupWriter {
            job,
            partial_path: dir.join(job.hidden_name("partial")),
            cutter: FileCutter::default(),
            cluster_id: directory.cluster().map(|(id, _)| id),
            resume: None,
            chain: FileChain::default(),
            last_named: directory.logs.last().and_then(|log| log.named_at),
            unfinished: None,
            directory,
            device,
            lock,
        };
        writer.continue_listing();
        Ok(writer)
    }

    /// Continues the listed files, unless a restore would then need an older key too.
    fn continue_listing(&mut self) {
        self.resume = self.directory.resume_point().filter(|_| !self.has_new_keys());
        self.chain = FileChain::of(&self.directory);
    }

    /// Returns whether the newest base, or a log after it, has other keys than this job.
    pub fn has_new_keys(&self) -> bool {
        let BackupDirectory { store, bases, logs, .. } = &self.directory;
        let Some(base @ FileSummary { end: Ok(end), .. }) = bases.last() else { return false };
        let own = store.keys.recipients();
        let logs = logs.iter().filter(|log| log.adds_to(end));
        logs.chain([base]).any(|file| file.end.is_ok() && file.recipients != own)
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
        self.directory = BackupDirectory::list(&self.directory.store, WantedLogs::Newest)?;
        if !self.cutter.has_stream() {
            self.continue_listing();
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
        if !self.chain.seems_whole(&self.directory.store) {
            // Another job may have deleted the files after it had stored a newer base.
            self.directory = BackupDirectory::list(&self.directory.store, WantedLogs::Newest)?;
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
        let dir = self.directory.store.path.clone();
        require_volume(&dir, self.device).map_err(|error| write_fault(error).at(&dir))?;
        self.cutter = FileCutter::default();
        self.resume = None;
        self.lock = None;
        self.lock = Some(create_and_lock(&dir, self.job)?);
        Ok(())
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
        }
        let store = &self.directory.store;
        let cut = self.cutter.push(frame, self.job, || match store.keys.encrypts() {
            true => spool_file(),
            false => private_file(&self.partial_path, self.device),
        });
        self.store(cut)
    }

    /// Ends a stream that has broken off. Stores an unfinished log up to its last mark.
    ///
    /// # Errors
    ///
    /// The disk fails or is full.
    pub fn finish(&mut self) -> Result<Option<StoredFile>, BackupFileError> {
        let cut = self.cutter.cut();
        let stored = self.store(cut);
        self.discard();
        stored
    }

    /// Adds the cutter's file. After an error, frees the space of the unfinished one.
    fn store(
        &mut self,
        cut: io::Result<Option<CutFile>>,
    ) -> Result<Option<StoredFile>, BackupFileError> {
        let stored = match cut {
            Ok(cut) => cut.map(|cut| self.add(&cut)).transpose(),
            Err(error) if self.directory.store.keys.encrypts() => Err(spool_error(error)),
            Err(error) => Err(write_fault(error).at(&self.directory.store.path)),
        };
        stored.inspect_err(|_| self.discard())
    }

    /// Stores a file, and the checksum of an encrypted base.
    pub fn add(&mut self, cut: &CutFile) -> Result<StoredFile, BackupFileError> {
        let (file, sum) = match self.unfinished.take().filter(|(file, _)| file.end == cut.end) {
            Some(unfinished) => unfinished,
            None => self.create(cut).map_err(|fault| fault.at(&self.directory.store.path))?,
        };
        if file.is_base
            && let Err(error) = self.finish_base(&file.path, &sum)
        {
            self.unfinished = Some((file, sum));
            return Err(error);
        }
        self.cluster_id = Some(cut.start.cluster_id);
        self.resume = Some(cut.end.indexes());
        self.chain.push(&file.path, file.is_base, file.bytes);
        Ok(file)
    }

    /// Stores a file under the first free name from its time on. Also returns its checksum, which
    /// is empty unless the file needs one.
    fn create(&mut self, cut: &CutFile) -> Result<(StoredFile, String), FileFault> {
        let store = &self.directory.store;
        let is_base = cut.is_base();
        let end = cut.end.clone();
        let earliest = self.last_named.filter(|_| !is_base).map_or(0, |last| last.0 + 1);
        let mut named = UnixMs(end.to.0.max(earliest));
        let sum = Cell::default();
        let copy = |out: &mut dyn Write| cut.copy_to(&store.keys, out);
        // Each attempt encrypts with a new key, and the last one is stored.
        let content = |out: &mut dyn Write| match is_base && store.keys.encrypts() {
            true => checksum::write_through(out, copy).map(|last| sum.set(last)),
            false => copy(out),
        };
        let (path, bytes) = loop {
            let path = store.path.join(file_name(named, is_base, store.keys.encrypts()));
            // A plain local file is the hidden file already.
            let created = match store.bucket.is_some() || store.keys.encrypts() {
                true => self.write(&path, cut.bytes, &content)?,
                false => self.publish(&cut.file, &path).map_err(write_fault)?,
            };
            match created {
                Some(bytes) => break (path, bytes),
                None => named.0 += 1,
            }
        };
        self.last_named = if is_base { self.last_named } else { Some(named) };
        Ok((StoredFile { path, is_base, bytes, end }, sum.into_inner()))
    }

    fn finish_base(&self, base: &Path, sum: &str) -> Result<(), BackupFileError> {
        let store = &self.directory.store;
        if store.bucket.is_some() {
            yield_to_other_cluster(store, base)?;
        }
        let Some(path) = checksum::path_of(base) else { return Ok(()) };
        let line = format!("{sum}  {}\n", base.file_name().unwrap_or_default().to_string_lossy());
        let written = self.write(&path, line.len() as u64, &|out| out.write_all(line.as_bytes()));
        written.map(drop).map_err(|fault| fault.at(&store.path))
    }

    /// Writes a file of about `bytes`. Returns its size, or `None` if its name is taken.
    fn write(
        &self,
        path: &Path,
        bytes: u64,
        content: ObjectContent<'_>,
    ) -> Result<Option<u64>, FileFault> {
        if let Some(bucket) = &self.directory.store.bucket {
            return bucket.create(path, bytes, content);
        }
        let mut file = private_file(&self.partial_path, self.device).map_err(write_fault)?;
        content(&mut file).and_then(|()| self.publish(&file, path)).map_err(write_fault)
    }

    /// Gives the hidden file its name. Returns its size, or `None` if that name is taken.
    fn publish(&self, hidden: &File, path: &Path) -> io::Result<Option<u64>> {
        if path.exists() {
            return Ok(None);
        }
        hidden.sync_all()?;
        std::fs::rename(&self.partial_path, path)?;
        RealDisk.sync_dir(&self.directory.store.path)?;
        Ok(Some(hidden.metadata()?.len()))
    }

    fn discard(&mut self) {
        self.cutter = FileCutter::default();
        // There may be none, and the next job overwrites one that remains.
        if self.lock.is_some() {
            let _ = std::fs::remove_file(&self.partial_path);
        }
    }
}

/// Deletes a new base again if another cluster has begun at the same prefix meanwhile. Of two such
/// jobs, at least one sees the other's base.
fn yield_to_other_cluster(store: &BackupStore, base: &Path) -> Result<(), BackupFileError> {
    let Err(error) = BackupDirectory::list(store, NO_LOGS) else { return Ok(()) };
    if matches!(error.fault, FileFault::OtherCluster { .. }) {
        store.delete(base).map_err(|fault| fault.at(base))?;
    }
    Err(error)
}

/// Refuses to write below the mount point of a volume that was unmounted.
fn require_volume(path: &Path, device: u64) -> io::Result<()> {
    if device_of(path)? == device {
        return Ok(());
    }
    Err(io::Error::other(
        "the directory is no longer on its volume, although `holdfast status` still counts its \
         last file. Mount the volume, and start the job again",
    ))
}

fn create_and_lock(dir: &Path, job: BackupJob) -> Result<JobLock, BackupFileError> {
    let failed = |error| write_fault(error).at(dir);
    create_owned_dir(dir).map_err(failed)?;
    let lock = JobLock::take(dir, &job.hidden_name("lock")).map_err(failed)?;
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

/// Creates or replaces a file that only the directory's owner can read: a backup has the cluster's
/// key.
fn private_file(path: &Path, device: u64) -> io::Result<File> {
    let dir = path.parent().unwrap_or(path);
    require_volume(dir, device)?;
    if_exists(std::fs::remove_file(path))?;
    Ownership::of(dir)?.create(path)
}

fn write_fault(error: io::Error) -> FileFault {
    if is_full(&error) { FileFault::Full } else { error.into() }
}

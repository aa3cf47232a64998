//! The directory of `sales export`, in which each file appears once, whole, and never changes.
//!
//! | step | after a kill or power cut, the next run |
//! |---|---|
//! | 1. Write and sync a hidden draft. | deletes the draft and reads the same events again |
//! | 2. Replace the state: it names the file and its end. | renames the draft |
//! | 3. Rename the draft. | finds no draft, and goes on from the end |
//!
//! No step needs a published file, so its reader may move or delete it at once. A lock admits one
//! run at a time.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use holdfast_server::storage::{
    Disk, JobLock, Ownership, RealDisk, create_owned_dir, is_full, read_if_exists,
};

use super::state::{SalesFile, SalesState};
use crate::CliError;

/// Hidden, so that `mv DIR/* …` leaves it in place.
const STATE_FILE: &str = ".sales-state.json";
const LOCK_FILE: &str = ".sales-lock";
/// The most bytes of a state file that are read: enough for the cursors of 500 large clusters.
const STATE_BYTES_MAX: u64 = 1 << 20;
/// The way on without a usable state.
const START_AGAIN: &str = "Put back a copy of it that is as new as the last file. Or export into \
    a new directory: that begins with the oldest events, so drop the rows whose `event` you \
    already have";

/// A locked directory.
#[derive(Debug)]
pub(super) struct SalesDirectory {
    path: PathBuf,
    ownership: Ownership,
    published: Vec<SalesFile>,
    _lock: JobLock,
}

/// A file that is being written under a hidden name.
#[derive(Debug)]
pub(super) struct SalesDraft {
    pub(super) file: SalesFile,
    path: PathBuf,
    handle: File,
}

impl SalesDirectory {
    /// Creates and locks the directory, and completes the work of a killed run. Returns no state
    /// before the first export.
    pub(super) fn open(path: &Path) -> Result<(SalesDirectory, Option<SalesState>), CliError> {
        if path.is_file() {
            return Err(CliError::file(path, "that is a file: name a directory in --to"));
        }
        let ownership = create_owned_dir(path).and_then(|()| Ownership::of(path));
        let ownership = ownership.map_err(|error| failure(path, &error))?;
        let path = path.to_owned();
        let published = Vec::new();
        let mut directory = SalesDirectory { _lock: lock(&path)?, path, ownership, published };
        let names = RealDisk.list(&directory.path).map_err(|e| failure(&directory.path, &e))?;
        let state = directory.read_state(&names)?;
        let last = state.as_ref().and_then(|state| state.last_file);
        for name in &names {
            if let Some(last) = last.filter(|last| draft_name(last) == *name) {
                // The killed run may have renamed the state without syncing it.
                directory.sync()?;
                directory.publish(last)?;
            } else if is_draft_name(name) {
                let stale = directory.path.join(name);
                fs::remove_file(&stale).map_err(|error| failure(&stale, &error))?;
            }
        }
        Ok((directory, state))
    }

    /// Reads the state, and checks that it accounts for all the files among `names`.
    fn read_state(&self, names: &[String]) -> Result<Option<SalesState>, CliError> {
        let path = self.state_path();
        let unusable = |cause| CliError::file(&path, format!("{cause}. {START_AGAIN}"));
        let bytes = read_if_exists(&RealDisk, &path, STATE_BYTES_MAX);
        let bytes = bytes.map_err(|error| failure(&path, &error))?;
        let state = bytes.as_deref().map(SalesState::decode).transpose().map_err(unusable)?;
        let last = state.as_ref().and_then(|state| state.last_file).map_or(0, |file| file.number);
        let unknown = names.iter().rfind(|name| SalesFile::number_in(name) > Some(last));
        match (unknown, state) {
            (None, state) => Ok(state),
            (Some(name), None) => Err(unusable(format!(
                "the file is missing, so the end of {name} is unknown and rows would be repeated"
            ))),
            (Some(name), Some(_)) => {
                Err(unusable(format!("the file is older than {name}, so rows would be repeated")))
            }
        }
    }

    pub(super) fn draft(&self, file: SalesFile) -> Result<SalesDraft, CliError> {
        let path = self.path.join(draft_name(&file));
        let handle = self.ownership.create(&path).map_err(|error| failure(&path, &error))?;
        Ok(SalesDraft { file, path, handle })
    }

    /// Stores the state, whose cursor must be at the end of the draft, and publishes the draft.
    pub(super) fn commit(
        &mut self,
        state: &mut SalesState,
        draft: Option<SalesDraft>,
    ) -> Result<(), CliError> {
        if let Some(draft) = &draft {
            draft.handle.sync_data().map_err(|error| draft.discard(&error))?;
            self.sync()?;
            state.last_file = Some(draft.file);
        }
        // The draft outlives a failure here, because the new state may be in place.
        self.ownership
            .write_private(&self.state_path(), |out| out.write_all(state.encode().as_bytes()))
            .map_err(|error| failure(&self.state_path(), &error))?;
        draft.map_or(Ok(()), |draft| self.publish(draft.file))
    }

    fn publish(&mut self, file: SalesFile) -> Result<(), CliError> {
        let path = self.path_of(&file);
        if path.symlink_metadata().is_ok() {
            let cause = "the next file needs this name. Move that file away and run again";
            return Err(CliError::file(&path, cause));
        }
        fs::rename(self.path.join(draft_name(&file)), &path).map_err(|e| failure(&path, &e))?;
        self.published.push(file);
        self.sync()
    }

    fn sync(&self) -> Result<(), CliError> {
        RealDisk.sync_dir(&self.path).map_err(|error| failure(&self.path, &error))
    }

    pub(super) fn published(&self) -> &[SalesFile] {
        &self.published
    }

    pub(super) fn path_of(&self, file: &SalesFile) -> PathBuf {
        self.path.join(file.name())
    }

    pub(super) fn state_path(&self) -> PathBuf {
        self.path.join(STATE_FILE)
    }
}

impl SalesDraft {
    pub(super) fn append(&mut self, text: &str) -> Result<(), CliError> {
        self.handle.write_all(text.as_bytes()).map_err(|error| self.discard(&error))
    }

    /// Gives the draft's space back after a failed write.
    fn discard(&self, error: &io::Error) -> CliError {
        // If this fails too, the next run removes the draft.
        let _ = fs::remove_file(&self.path);
        failure(&self.path, error)
    }
}

fn lock(dir: &Path) -> Result<JobLock, CliError> {
    let path = dir.join(LOCK_FILE);
    JobLock::take(dir, LOCK_FILE).map_err(|error| failure(&path, &error))?.ok_or_else(|| {
        CliError::Unavailable(format!(
            "{}: another export is writing to this directory. Run again when it has ended",
            dir.display()
        ))
    })
}

fn draft_name(file: &SalesFile) -> String {
    format!(".{}.part", file.name())
}

fn is_draft_name(name: &str) -> bool {
    let inner = name.strip_circumfix('.', ".part");
    inner.and_then(SalesFile::number_in).is_some()
}

fn failure(path: &Path, error: &io::Error) -> CliError {
    if is_full(error) {
        return CliError::file(path, "the disk is full. Free space and run again; no row is lost");
    }
    CliError::file(path, error)
}

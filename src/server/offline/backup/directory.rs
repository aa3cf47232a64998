//! Checks that the files of a backup fit together, and deletes those that are too old.

use std::path::Path;

use holdfast_client::api::Timestamp;
use holdfast_ledger::cluster::access::AccessMark;
use holdfast_ledger::{LogIndex, UnixMs};

use super::file::{FileReader, FileSummary, OpenedFile};
use super::{BackupFileError, BackupStore, FileFault, WantedLogs, checksum, listing};
use crate::backup::{BackupMark, MissingVolumes};
use crate::routing::uuid_hex;
use crate::storage::identity::IDENTITY_FILE;

/// The bases and logs of one cluster, or a single base.
#[derive(Debug)]
pub struct BackupDirectory {
    pub(super) store: BackupStore,
    /// From the least to the most advanced. Damaged ones come first.
    pub(super) bases: Vec<FileSummary>,
    /// In the order of their names, which is the order in which they were written.
    pub(super) logs: Vec<FileSummary>,
    /// Advice for a directory without a base.
    hint: Option<String>,
}

/// Orders states. One that reaches another has at least its sum.
fn progress(mark: &BackupMark) -> (u128, UnixMs) {
    (mark.indexes().iter().map(|index| u128::from(index.0)).sum(), mark.to)
}

impl BackupDirectory {
    /// Reads the beginning and the end of each `*.base` and `TIME.log` in a directory, or of one
    /// file. Other files are ignored.
    ///
    /// # Errors
    ///
    /// The path cannot be read, or has files of two clusters. A damaged file is not an error yet.
    pub fn read(path: &Path) -> Result<BackupDirectory, BackupFileError> {
        BackupDirectory::list(&BackupStore::local(path), WantedLogs::All)
    }

    /// As [`BackupDirectory::read`], for any store.
    pub fn list(store: &BackupStore, wanted: WantedLogs) -> Result<Self, BackupFileError> {
        let directory = listing::list(store, wanted).map_err(|fault| fault.at(&store.path))?;
        if let Some((cluster_id, first)) = directory.cluster() {
            directory.require_cluster(cluster_id, &first.name())?;
        }
        Ok(directory)
    }

    pub(super) fn of(
        store: &BackupStore,
        mut files: Vec<FileSummary>,
        hint: Option<String>,
    ) -> Self {
        files.sort_by(|a, b| a.path.cmp(&b.path));
        let (mut bases, logs): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| file.is_base);
        bases.sort_by_key(|base| base.end.as_ref().ok().map(progress));
        BackupDirectory { store: store.clone(), bases, logs, hint }
    }

    pub(super) fn open(&self, file: &FileSummary) -> OpenedFile {
        FileReader::open(&self.store, &file.path)
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &FileSummary> {
        self.bases.iter().chain(&self.logs)
    }

    /// Returns the cluster and one of its files, unless no file has a readable head.
    pub(super) fn cluster(&self) -> Option<([u8; 16], &FileSummary)> {
        self.files().find_map(|file| Some((file.head.as_ref()?.cluster_id, file)))
    }

    /// Refuses a file of another cluster than that of `other`. Their log indexes would look alike.
    pub(super) fn require_cluster(
        &self,
        expected: [u8; 16],
        other: &str,
    ) -> Result<(), BackupFileError> {
        let mut clusters = self.files().filter_map(|it| Some((it.head.as_ref()?.cluster_id, it)));
        let Some((found, file)) = clusters.find(|(id, _)| *id != expected) else {
            return Ok(());
        };
        let found = uuid_hex(&found);
        let expected = uuid_hex(&expected);
        Err(FileFault::OtherCluster { found, other: other.to_owned(), expected }.at(&file.path))
    }

    /// Returns the numbers of bases and of logs.
    pub fn counts(&self) -> (usize, usize) {
        (self.bases.len(), self.logs.len())
    }

    pub fn bytes(&self) -> u64 {
        self.files().map(|file| file.bytes).sum()
    }

    /// Returns the volumes that the newest base says it lacks.
    pub fn missing_volumes(&self) -> MissingVolumes {
        let end = self.bases.last().and_then(|base| base.end.as_ref().ok());
        end.map(|end| end.missing.clone()).unwrap_or_default()
    }

    /// Returns the newest access mode that any file knows.
    pub(super) fn access(&self) -> AccessMark {
        let ends = self.files().filter_map(|file| file.end.as_ref().ok());
        ends.map(|end| end.access).fold(AccessMark::default(), AccessMark::merge)
    }

    /// Explains that there is no base, or none that ends by `until`.
    pub fn no_base(&self, until: Option<UnixMs>) -> BackupFileError {
        let oldest = self.bases.iter().filter_map(FileSummary::time).min();
        let cause = match (until.zip(oldest), &self.hint) {
            (Some((until, oldest)), _) => format!(
                "no base ends by {}: the oldest ends at {}",
                Timestamp(until.0),
                Timestamp(oldest.0)
            ),
            (None, Some(hint)) => format!("there is no file *.base: {hint}"),
            (None, None) if self.store.path.join(IDENTITY_FILE).exists() => {
                "this is a node's data directory, not a backup: use `holdfast recover`".to_owned()
            }
            (None, None) if self.logs.is_empty() => {
                "there is no file *.base: check the spelling of this place".to_owned()
            }
            (None, None) if self.store.is_one_file() == Ok(false) => {
                "there are logs, but no file *.base".to_owned()
            }
            (None, None) => "a log file needs a base: name the directory that has both".to_owned(),
        };
        FileFault::NoBase(cause).at(&self.store.path)
    }

    /// Returns the end of the newest base and of the logs that continue it. Returns `None` without
    /// a base, and if a later file is missing or cut: only a new base makes the directory whole.
    pub fn resume_point(&self) -> Option<Vec<LogIndex>> {
        self.newest_mark().map(BackupMark::indexes)
    }

    /// Returns the mark of [`BackupDirectory::resume_point`].
    pub fn newest_mark(&self) -> Option<&BackupMark> {
        let base = self.bases.last()?;
        let mut end = base.end.as_ref().ok()?;
        let mut reached = end.indexes();
        let is_newer = |file: &&FileSummary| file.time() > base.time();
        if self.files().filter(is_newer).any(|file| file.end.is_err()) {
            return None;
        }
        for (_, after, next) in self.whole_logs() {
            if !covers(&reached, after) {
                return None;
            }
            extend(&mut reached, next);
            end = if next.reaches(&end.indexes()) { next } else { end };
        }
        Some(end)
    }

    fn whole_logs(&self) -> impl Iterator<Item = (&FileSummary, &[LogIndex], &BackupMark)> {
        self.logs.iter().filter_map(|log| {
            Some((log, log.head.as_ref()?.after.as_deref()?, log.end.as_ref().ok()?))
        })
    }

    /// Returns whether a log begins exactly at the end of a base, as it does after a pause of the
    /// following job.
    pub(super) fn continues_base(&self, after: &[LogIndex]) -> bool {
        self.bases.iter().any(|base| base.end.as_ref().is_ok_and(|end| end.indexes() == after))
    }

    /// Checks every byte of every file, and that no log is missing after the oldest base. Returns
    /// all faults. `progress` gets the number of bytes of each step.
    pub fn check(&self, progress: &dyn Fn(u64)) -> Vec<BackupFileError> {
        let mut faults = Vec::new();
        let (done, files): (Vec<_>, Vec<_>) = self.files().partition(|file| file.is_checked);
        progress(done.iter().map(|file| file.bytes).sum());
        for (file, opened) in self.store.each(&files, |file| self.open(file)) {
            match self.check_file(file, opened, progress) {
                Ok(_) | Err(FileFault::Absent) => {}
                Err(fault @ FileFault::Unreachable(_)) => return vec![fault.at(&file.path)],
                Err(fault) => faults.push(fault.at(&file.path)),
            }
        }
        let oldest = self.bases.iter().find_map(|base| base.end.as_ref().ok());
        // A damaged file explains the gap that it leaves.
        if let Some(oldest) = oldest.filter(|_| faults.is_empty()) {
            let mut reached = oldest.indexes();
            for (log, after, end) in self.whole_logs() {
                if !covers(&reached, after) && !self.continues_base(after) {
                    faults.push(FileFault::Gap.at(&log.path));
                }
                extend(&mut reached, end);
            }
        }
        faults
    }

    /// Deletes the files that no restore to `since` or later needs, and returns their number. The
    /// newest base that ends by then stays, so a job that has failed for long deletes no last copy.
    ///
    /// # Errors
    ///
    /// A file cannot be deleted. Bases go first, so the remaining files are whole at any moment.
    pub fn delete_older(&self, since: UnixMs) -> Result<usize, BackupFileError> {
        self.bases_until(since).next().map_or(Ok(0), |(base, end)| self.delete_before(base, end))
    }

    /// As [`BackupDirectory::delete_older`], for a full disk: if the base that would stay is
    /// damaged inside, the newest whole one before it stays too.
    ///
    /// # Errors
    ///
    /// A file cannot be read or deleted.
    pub fn make_room(&self, since: UnixMs) -> Result<usize, BackupFileError> {
        for (base, end) in self.bases_until(since) {
            match self.delete_before(base, end) {
                Err(error) if error.fault.is_damage() => {}
                deleted => return deleted,
            }
        }
        Ok(0)
    }

    /// Checks every byte of every base, and returns the damage.
    pub fn damaged_bases(&self) -> Vec<BackupFileError> {
        let faults = self.bases.iter().filter_map(|base| self.check_base(base).err());
        faults.filter(|error| error.fault.is_damage()).collect()
    }

    /// Iterates over the encrypted bases that only a private key can check.
    pub fn bases_without_checksum(&self) -> impl Iterator<Item = &Path> {
        self.bases.iter().map(|base| base.path.as_path()).filter(|path| {
            checksum::path_of(path).is_some()
                && matches!(checksum::read(&self.store, path), Ok(None))
        })
    }

    /// Returns whether every byte could be checked. Without any private key, an encrypted file
    /// needs a checksum for that.
    fn check_file(
        &self,
        file: &FileSummary,
        opened: OpenedFile,
        progress: &dyn Fn(u64),
    ) -> Result<bool, FileFault> {
        file.end.as_ref().map_err(FileFault::clone)?;
        match opened {
            Err(FileFault::NoKey(_)) => {
                let has_sum = checksum::check(&self.store, &file.path, progress)?;
                progress(if has_sum { 0 } else { file.bytes });
                Ok(has_sum)
            }
            opened => opened?.0.read_to_end(progress).map(|_| true),
        }
    }

    fn check_base(&self, base: &FileSummary) -> Result<bool, BackupFileError> {
        self.check_file(base, self.open(base), &|_| ()).map_err(|fault| fault.at(&base.path))
    }

    /// Checks every byte of a base or, if it has no checksum, of the newest later one that has.
    fn require_whole_from(&self, base: &FileSummary) -> Result<(), BackupFileError> {
        let later = self.bases.iter().rev().take_while(|it| it.path != base.path);
        let later = later.filter(|it| it.end.as_ref().is_ok_and(|end| end.missing.is_empty()));
        for candidate in [base].into_iter().chain(later) {
            if self.check_base(candidate)? {
                return Ok(());
            }
        }
        Err(FileFault::NoChecksum.at(&base.path))
    }

    /// Returns the bases that end by `time` and had every leader and volume, the newest first.
    pub(super) fn bases_until(
        &self,
        time: UnixMs,
    ) -> impl Iterator<Item = (&FileSummary, &BackupMark)> {
        let ends = self.bases.iter().rev().filter_map(|base| Some((base, base.end.as_ref().ok()?)));
        ends.filter(move |(_, end)| {
            end.to <= time && end.unconfirmed.is_empty() && end.missing.is_empty()
        })
    }

    /// Deletes the files that `base` replaces, once a base that stays has proved whole.
    fn delete_before(
        &self,
        base: &FileSummary,
        kept: &BackupMark,
    ) -> Result<usize, BackupFileError> {
        let is_older = |file: &&FileSummary| {
            let is_reached = file.end.as_ref().is_ok_and(|end| kept.reaches(&end.indexes()));
            // A file with another name was put here by a person.
            file.named_at.is_some()
                && file.path != base.path
                && file.time() <= Some(kept.to)
                && (is_reached || file.end.as_ref().is_err_and(FileFault::is_damage))
        };
        let old: Vec<_> = self.files().filter(is_older).collect();
        if old.is_empty() {
            return Ok(0);
        }
        // The older files are the only way around damage inside that base.
        self.require_whole_from(base)?;
        let kinds = old.chunk_by(|a, b| a.is_base == b.is_base);
        let delete = |file: &&FileSummary| {
            self.store.delete(&file.path)?;
            checksum::path_of(&file.path).map_or(Ok(()), |path| self.store.delete(&path))
        };
        for (file, deleted) in kinds.flat_map(|files| self.store.each(files, delete)) {
            match deleted {
                Ok(()) | Err(FileFault::Absent) => {}
                Err(fault) => return Err(fault.at(&file.path)),
            }
        }
        Ok(old.len())
    }
}

/// Returns whether `reached` includes every index of `after`.
pub(super) fn covers(reached: &[LogIndex], after: &[LogIndex]) -> bool {
    reached.iter().zip(after).all(|(reached, after)| reached >= after)
}

fn extend(reached: &mut [LogIndex], end: &BackupMark) {
    reached.iter_mut().zip(end.indexes()).for_each(|(reached, end)| *reached = end.max(*reached));
}

//! Lists the files of a backup, checks that they fit together, and deletes those that are too old.

use std::io;
use std::path::{Path, PathBuf};

use super::file::{FileReader, FileSummary};
use super::{BackupFileError, FileFault};
use crate::api::Timestamp;
use crate::server::backup::BackupMark;
use crate::server::ledger::access::AccessMark;
use crate::server::ledger::{LogIndex, UnixMs};
use crate::server::routing::uuid_hex;
use crate::server::storage::identity::IDENTITY_FILE;

/// The most files in one directory: 115 days of a log file every ten seconds.
const FILES_MAX: usize = 1_000_000;
/// The most listings of a directory whose files disappear meanwhile.
const LISTINGS_MAX: u32 = 3;

/// The bases and logs of one cluster, or a single base.
#[derive(Debug)]
pub struct BackupDirectory {
    pub(super) path: PathBuf,
    /// From the least to the most advanced. Damaged ones come first.
    pub(super) bases: Vec<FileSummary>,
    /// In the order of their names, which is the order in which they were written.
    pub(super) logs: Vec<FileSummary>,
    /// The name of a file that looks like a compressed base.
    packed: Option<String>,
}

/// Returns the name of a file that ends at `time`. Names sort by time, and have no colon.
pub(super) fn file_name(time: UnixMs, is_base: bool) -> String {
    let time = Timestamp(time.0).to_string().replace(['-', ':'], "");
    format!("{time}.{}", if is_base { "base" } else { "log" })
}

fn time_in_name(stem: &str) -> Option<UnixMs> {
    let part = |range| stem.get(range).filter(|_| stem.len() == "20261223T020000.000Z".len());
    let [year, month, day, minute, rest] = [0..4, 4..6, 6..11, 11..13, 13..20].map(part);
    let text = format!("{}-{}-{}:{}:{}", year?, month?, day?, minute?, rest?);
    Timestamp::read(&text).ok().map(|time| UnixMs(time.0))
}

/// Returns the names in a directory that are not hidden. Copying on macOS leaves `._NAME` files.
fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    let entries = std::fs::read_dir(dir)?.take(FILES_MAX + 1);
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    if names.len() > FILES_MAX {
        return Err(io::Error::other(format!("more than {FILES_MAX} files: move the oldest away")));
    }
    names.retain(|name| !name.starts_with('.'));
    Ok(names)
}

/// Summarises the files of a directory, while other jobs may add and delete some. Also returns the
/// name of a compressed base.
fn summarise(dir: &Path) -> io::Result<(Vec<FileSummary>, Option<String>)> {
    let log_time = |name: &String| time_in_name(name.strip_suffix(".log")?);
    let mut attempts = LISTINGS_MAX;
    loop {
        // A listing may miss one new log and show the next. A second one has all before the
        // first's.
        let newest = names_in(dir)?.iter().filter_map(log_time).max();
        let names = names_in(dir)?;
        let summary = |name: &String| match (name.strip_suffix(".base"), log_time(name)) {
            (Some(stem), _) => Some(FileSummary::read(dir.join(name), true, time_in_name(stem))),
            (None, Some(time)) if Some(time) <= newest => {
                Some(FileSummary::read(dir.join(name), false, Some(time)))
            }
            (None, _) => None,
        };
        let (mut whole, gone): (Vec<_>, Vec<_>) =
            names.iter().filter_map(summary).partition(|file| file.end != Err(FileFault::Absent));
        attempts -= 1;
        // The base of a deleted log may have been read just before its own deletion.
        if gone.is_empty() || attempts == 0 {
            let newest = whole.iter().filter_map(|file| file.named_at).max();
            whole.extend(names.iter().filter_map(|name| renamed(dir, name, newest)));
            return Ok((whole, names.into_iter().find(|name| name.contains(".base."))));
        }
    }
}

/// Describes a file like `TIME.log.gz` that is newer than all usable ones. Ignoring it would
/// restore an older state in silence.
fn renamed(dir: &Path, name: &str, newest: Option<UnixMs>) -> Option<FileSummary> {
    let (stem, _) = name.split_once(".log.").or_else(|| name.split_once(".base."))?;
    let named_at = time_in_name(stem).filter(|time| Some(*time) > newest);
    let (path, is_base, end) = (dir.join(name), name.contains(".base."), Err(FileFault::Renamed));
    named_at.map(|_| FileSummary { path, is_base, bytes: 0, named_at, head: None, end })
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
        let failed = |error: io::Error| FileFault::from(error).at(path);
        let kind = std::fs::metadata(path).map_err(failed)?;
        let (mut files, packed) = if kind.is_file() {
            (vec![FileSummary::read(path.to_path_buf(), true, None)], None)
        } else if kind.is_dir() {
            summarise(path).map_err(failed)?
        } else {
            let cause = "a backup is read more than once, so save this stream in a file first";
            return Err(FileFault::Io(cause.to_owned()).at(path));
        };
        files.sort_by(|a, b| a.path.cmp(&b.path));
        let (mut bases, logs): (Vec<_>, Vec<_>) = files.into_iter().partition(|file| file.is_base);
        bases.sort_by_key(|base| base.end.as_ref().ok().map(progress));
        let directory = BackupDirectory { path: path.to_path_buf(), bases, logs, packed };
        if let Some((cluster_id, first)) = directory.cluster() {
            directory.require_cluster(cluster_id, &first.name())?;
        }
        Ok(directory)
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
        let (found, expected) = (uuid_hex(&found), uuid_hex(&expected));
        Err(FileFault::OtherCluster { found, other: other.to_owned(), expected }.at(&file.path))
    }

    /// Returns the numbers of bases and of logs.
    pub fn counts(&self) -> (usize, usize) {
        (self.bases.len(), self.logs.len())
    }

    /// Returns the size of all files, in bytes.
    pub fn bytes(&self) -> u64 {
        self.files().map(|file| file.bytes).sum()
    }

    /// Returns the newest access mode that any file knows.
    pub(super) fn access(&self) -> AccessMark {
        let ends = self.files().filter_map(|file| file.end.as_ref().ok());
        ends.map(|end| end.access).fold(AccessMark::default(), AccessMark::merge)
    }

    /// Explains that there is no base, or none that ends by `until`.
    pub(super) fn no_base(&self, until: Option<UnixMs>) -> BackupFileError {
        let oldest = self.bases.iter().filter_map(FileSummary::time).min();
        let cause = match (until.zip(oldest), &self.packed) {
            (Some((until, oldest)), _) => format!(
                "no base ends by {}: the oldest ends at {}",
                Timestamp(until.0),
                Timestamp(oldest.0)
            ),
            (None, Some(name)) => format!("there is no file *.base: unpack {name:?} first"),
            (None, None) if self.path.join(IDENTITY_FILE).exists() => {
                "this is a node's data directory, not a backup: use `holdfast recover`".to_owned()
            }
            (None, None) if self.logs.is_empty() => "there is no file *.base".to_owned(),
            (None, None) if self.path.is_dir() => "there are logs, but no file *.base".to_owned(),
            (None, None) => "a log file needs a base: name the directory that has both".to_owned(),
        };
        FileFault::NoBase(cause).at(&self.path)
    }

    /// Returns the end of the newest base and of the logs that continue it. Returns `None` without
    /// a base, and if a later file is missing or cut: only a new base makes the directory whole.
    pub fn resume_point(&self) -> Option<Vec<LogIndex>> {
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
        Some(end.indexes())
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
        for file in self.files() {
            match check_file(file, progress) {
                Ok(()) | Err(FileFault::Absent) => {}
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
        let fault = |base: &FileSummary| Some(check_file(base, &|_| ()).err()?.at(&base.path));
        self.bases.iter().filter_map(fault).filter(|error| error.fault.is_damage()).collect()
    }

    /// Returns the bases that end by `time` and had every leader, the newest first.
    fn bases_until(&self, time: UnixMs) -> impl Iterator<Item = (&FileSummary, &BackupMark)> {
        let ends = self.bases.iter().rev().filter_map(|base| Some((base, base.end.as_ref().ok()?)));
        ends.filter(move |(_, end)| end.to <= time && end.unconfirmed.is_empty())
    }

    /// Deletes the files that `base` replaces, after it has checked every byte of that base.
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
        check_file(base, &|_| ()).map_err(|fault| fault.at(&base.path))?;
        for file in &old {
            match std::fs::remove_file(&file.path).map_err(FileFault::from) {
                Ok(()) | Err(FileFault::Absent) => {}
                Err(fault) => return Err(fault.at(&file.path)),
            }
        }
        Ok(old.len())
    }
}

fn check_file(file: &FileSummary, progress: &dyn Fn(u64)) -> Result<(), FileFault> {
    file.end.as_ref().map_err(FileFault::clone)?;
    FileReader::open(&file.path)?.0.read_to_end(progress).map(drop)
}

/// Returns whether `reached` includes every index of `after`.
pub(super) fn covers(reached: &[LogIndex], after: &[LogIndex]) -> bool {
    reached.iter().zip(after).all(|(reached, after)| reached >= after)
}

fn extend(reached: &mut [LogIndex], end: &BackupMark) {
    reached.iter_mut().zip(end.indexes()).for_each(|(reached, end)| *reached = end.max(*reached));
}

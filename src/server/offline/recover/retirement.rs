//! The marker in a retired directory, which names the cluster that took over its stock.
//!
//! The marker is written before the new cluster exists, so that two clusters never share stock, and
//! again afterwards. This distinguishes an interrupted recovery from a completed one, even if the
//! new directory has since been moved.

use std::path::{Path, PathBuf, absolute};

use serde::Serialize;

use super::{RecoverError, SourceDirectory, refusal};
use crate::storage::identity::IDENTITY_FILE;
use crate::storage::read_only::RETIRED_FILE;
use crate::storage::{RealDisk, write_durably};

const MARKER_PREFIX: &str = "This directory was given up for the new cluster ";
const COMPLETE: &str = "That cluster was made, and has the stock that was here.";

/// A directory retired by an earlier recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RetiredDirectory {
    /// The directory.
    pub dir: String,
    /// The new cluster id, in hex; `None` if the marker is unreadable.
    pub cluster_id: Option<String>,
    /// The new cluster's data directory.
    pub to: Option<PathBuf>,
    /// Whether the recovery is known to have completed.
    pub made: bool,
}

impl RetiredDirectory {
    /// Reads a directory's marker, if it has one.
    pub(super) fn read(dir: &Path) -> Option<RetiredDirectory> {
        let file = dir.join(RETIRED_FILE);
        if !file.is_file() {
            return None;
        }
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let (first, more) = text.split_once('\n').unwrap_or((&text, ""));
        let named = first.strip_circumfix(MARKER_PREFIX, '.');
        let (cluster_id, to) = named.and_then(|rest| rest.split_once(" in ")).unzip();
        Some(RetiredDirectory {
            dir: dir.display().to_string(),
            cluster_id: cluster_id.map(str::to_owned),
            to: to.map(PathBuf::from),
            made: more.starts_with(COMPLETE),
        })
    }

    /// Returns whether the earlier recovery targeted `to` and was interrupted.
    fn is_interrupted(&self, to: &Path) -> bool {
        let same =
            self.to.as_ref().is_some_and(|marked| absolute_path(marked) == absolute_path(to));
        same && !self.made && !to.join(IDENTITY_FILE).exists()
    }

    /// Describes the earlier recovery.
    pub fn words(&self) -> String {
        let RetiredDirectory { dir, cluster_id, to, made } = self;
        let (Some(cluster), Some(to)) = (cluster_id, to) else {
            return format!(
                "{dir} was given up for a new cluster before (see {dir}/{RETIRED_FILE})"
            );
        };
        let to = to.display();
        let unsure = format!(
            ". If that directory has no file `{IDENTITY_FILE}`, that run was interrupted: run the \
             same command with --to {to}"
        );
        let unsure = if *made { "" } else { &unsure };
        format!("{dir} was given up before, for the new cluster {cluster} in {to}{unsure}")
    }
}

/// Fails if a directory is already retired, unless this run resumes an interrupted recovery.
pub fn refuse_second_recovery(
    given_up: &[RetiredDirectory],
    to: &Path,
) -> Result<(), RecoverError> {
    match given_up.iter().find(|one| !one.is_interrupted(to)) {
        None => Ok(()),
        Some(one) => Err(refusal(format!(
            "{}.\nA second new cluster would sell the same stock again, so none was made. Start \
             the earlier one. Only if it is permanently gone, including every copy of its \
             directory, repeat the command with --again",
            one.words()
        ))),
    }
}

/// Marks the old directories as retired. Must succeed before the new cluster appears. A failure
/// removes the markers that this call has added, so that the old cluster still starts.
pub(super) fn retire(
    sources: &[SourceDirectory],
    cluster_id: &str,
    to: &Path,
) -> Result<(), RecoverError> {
    let more = "If no node starts there, `recover` or `regroup` was interrupted: run it again.";
    let markers = sources.iter().map(|source| source.visit.path().join(RETIRED_FILE));
    let added = Vec::from_iter(markers.filter(|file| !file.exists()));
    for source in sources {
        let dir = source.visit.path();
        mark(dir, cluster_id, to, more).map_err(|error| {
            added.iter().for_each(|file| drop(std::fs::remove_file(file)));
            refusal(format!(
                "{} cannot be marked as given up ({error}), and a node that starts there would \
                 sell the same stock again. No new cluster was made. Make the directory writable \
                 (free some space, or remount its disk read-write) and run the same command again",
                dir.display()
            ))
        })?;
    }
    Ok(())
}

/// Records in the markers that the new cluster exists.
pub(super) fn mark_complete(sources: &[SourceDirectory], cluster_id: &str, to: &Path) {
    for source in sources {
        // On failure the first marker still blocks a start, and a later recovery checks `to`.
        let _ = mark(source.visit.path(), cluster_id, to, COMPLETE);
    }
}

fn mark(dir: &Path, cluster_id: &str, to: &Path, more: &str) -> std::io::Result<()> {
    let text = format!("{MARKER_PREFIX}{cluster_id} in {}.\n{more}\n", absolute_path(to).display());
    write_durably(&RealDisk, dir, RETIRED_FILE, text.as_bytes())
}

/// Returns a path that does not depend on the working directory.
fn absolute_path(path: &Path) -> PathBuf {
    absolute(path).unwrap_or_else(|_| path.to_owned())
}

//! The marks in directories that were given up: which cluster has their stock now, and where it is.
//!
//! A mark is written twice: before the new cluster is there, so that there are never two of one
//! stock, and once it is there. So a recovery that was interrupted can be told from one that was
//! done, also when the new directory was moved since.

use std::path::{Path, PathBuf, absolute};

use serde::Serialize;

use super::{RecoverError, SourceDirectory, refusal};
use crate::storage::read_only::RETIRED_FILE;
use crate::storage::{RealDisk, write_durably};

const MARKER_PREFIX: &str = "This directory was given up for the new cluster ";
const COMPLETE: &str = "That cluster was made, and has the stock that was here.";

/// A directory that was given up for a new cluster before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RetiredDirectory {
    /// The directory.
    pub dir: String,
    /// The new cluster, in hex; absent when the mark cannot be read.
    pub cluster_id: Option<String>,
    /// Where it was made.
    pub to: Option<PathBuf>,
    /// Whether it is known to have been made; else that run may have been interrupted.
    pub made: bool,
}

impl RetiredDirectory {
    /// Reads the mark of a directory; `None` when it has none.
    pub(super) fn read(dir: &Path) -> Option<RetiredDirectory> {
        let file = dir.join(RETIRED_FILE);
        if !file.is_file() {
            return None;
        }
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let (first, more) = text.split_once('\n').unwrap_or((&text, ""));
        let named = first.strip_prefix(MARKER_PREFIX).and_then(|rest| rest.strip_suffix('.'));
        let (cluster_id, to) = named.and_then(|rest| rest.split_once(" in ")).unzip();
        Some(RetiredDirectory {
            dir: dir.display().to_string(),
            cluster_id: cluster_id.map(str::to_owned),
            to: to.map(PathBuf::from),
            made: more.starts_with(COMPLETE),
        })
    }

    /// Tells whether `to` was to be made when this directory was given up, and was not.
    fn is_interrupted(&self, to: &Path) -> bool {
        let same =
            self.to.as_ref().is_some_and(|marked| absolute_path(marked) == absolute_path(to));
        same && !self.made && !has_files(to)
    }

    /// Says what was made before, and where.
    pub fn words(&self) -> String {
        let RetiredDirectory { dir, cluster_id, to, made } = self;
        let (Some(cluster), Some(to)) = (cluster_id, to) else {
            return format!(
                "{dir} was given up for a new cluster before (see {dir}/{RETIRED_FILE})"
            );
        };
        let to = to.display();
        let unsure = format!(
            ". If nothing is there, that run was interrupted: run the same command with --to {to}"
        );
        let unsure = if *made { "" } else { &unsure };
        format!("{dir} was given up before, for the new cluster {cluster} in {to}{unsure}")
    }
}

/// Refuses a second cluster of one stock.
///
/// # Errors
///
/// When a directory was given up before, unless the same run was interrupted.
pub(super) fn refuse_second_recovery(
    given_up: &[RetiredDirectory],
    to: &Path,
) -> Result<(), RecoverError> {
    match given_up.iter().find(|one| !one.is_interrupted(to)) {
        None => Ok(()),
        Some(one) => Err(refusal(format!(
            "{}.\nA second new cluster would sell the same stock again, so none was made. Start \
             the one that was made before. Only when that one is gone for good, wherever its \
             directory may have been moved or copied to: the same command with --again",
            one.words()
        ))),
    }
}

/// Marks the old directories, before the new cluster is there.
///
/// # Errors
///
/// When one of them cannot be marked.
pub(super) fn retire(
    sources: &[SourceDirectory],
    cluster_id: &str,
    to: &Path,
) -> Result<(), RecoverError> {
    let more = "If that is not there, `holdfast recover` was interrupted: run it again.";
    for source in sources {
        let dir = source.visit.path();
        mark(dir, cluster_id, to, more).map_err(|error| {
            refusal(format!(
                "{} cannot be marked as given up ({error}), and a node that starts there would \
                 sell the same stock again. No new cluster was made. Make the directory writable \
                 (mount its disk so) and run the same command again",
                dir.display()
            ))
        })?;
    }
    Ok(())
}

/// Writes into the marks that the new cluster is there.
pub(super) fn mark_complete(sources: &[SourceDirectory], cluster_id: &str, to: &Path) {
    for source in sources {
        // The first mark stays when this fails: no node starts there, and `to` is looked at.
        let _ = mark(source.visit.path(), cluster_id, to, COMPLETE);
    }
}

fn mark(dir: &Path, cluster_id: &str, to: &Path, more: &str) -> std::io::Result<()> {
    let text = format!("{MARKER_PREFIX}{cluster_id} in {}.\n{more}\n", absolute_path(to).display());
    write_durably(&RealDisk, dir, RETIRED_FILE, text.as_bytes())
}

/// The same path from wherever the command is run.
fn absolute_path(path: &Path) -> PathBuf {
    absolute(path).unwrap_or_else(|_| path.to_owned())
}

fn has_files(dir: &Path) -> bool {
    std::fs::read_dir(dir).is_ok_and(|mut names| names.next().is_some())
}

//! Notices that a file which the next restore needs was deleted or cut, without listing them all.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use super::BackupDirectory;

/// The most logs that one check looks at: three hours of them, at one every ten seconds.
const LOGS_AT_ONCE: usize = 1_024;

/// The newest base and the logs after it, each with its size in bytes.
#[derive(Debug, Default)]
pub(super) struct FileChain {
    base: Option<(PathBuf, u64)>,
    /// The log whose last check is the oldest comes first.
    logs: VecDeque<(PathBuf, u64)>,
}

impl FileChain {
    pub(super) fn of(directory: &BackupDirectory) -> FileChain {
        let Some(base) = directory.bases.last() else { return FileChain::default() };
        let Ok(reached) = &base.end else { return FileChain::default() };
        let logs = directory.logs.iter().filter(|log| {
            log.end
                .as_ref()
                .is_ok_and(|end| end.to > reached.to || !reached.reaches(&end.indexes()))
        });
        FileChain {
            base: Some((base.path.clone(), base.bytes)),
            logs: logs.map(|log| (log.path.clone(), log.bytes)).collect(),
        }
    }

    /// Adds a new file. A base begins another chain.
    pub(super) fn push(&mut self, path: &Path, is_base: bool, bytes: u64) {
        let file = (path.to_path_buf(), bytes);
        if is_base {
            *self = FileChain { base: Some(file), logs: VecDeque::new() };
        } else {
            self.logs.push_back(file);
        }
    }

    /// Returns whether the base, and the logs whose turn it is, still have their sizes.
    pub(super) fn seems_whole(&mut self) -> bool {
        let is_there = |(path, bytes): &(PathBuf, u64)| {
            std::fs::metadata(path).is_ok_and(|found| found.len() == *bytes)
        };
        let count = self.logs.len().min(LOGS_AT_ONCE);
        let has_logs = self.logs.iter().take(count).all(is_there);
        self.logs.rotate_left(count);
        has_logs && self.base.as_ref().is_some_and(is_there)
    }
}

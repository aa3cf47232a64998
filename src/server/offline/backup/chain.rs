//! Notices that a file which the next restore needs was deleted or cut, without listing them all.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use super::{BackupDirectory, BackupStore};

/// The most logs that one check looks at: three hours of them, at one every ten seconds.
const LOGS_AT_ONCE: usize = 1_024;
/// The same in a bucket, where each costs a request.
const OBJECTS_AT_ONCE: usize = 7;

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
        let logs = directory.logs.iter().filter(|log| log.end.is_ok() && log.adds_to(reached));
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
    pub(super) fn seems_whole(&mut self, store: &BackupStore) -> bool {
        let most = if store.bucket.is_some() { OBJECTS_AT_ONCE } else { LOGS_AT_ONCE };
        let count = self.logs.len().min(most);
        let files = Vec::from_iter(self.logs.iter().take(count).chain(&self.base));
        let are_there =
            store.each(&files, |it| store.size(&it.0)).all(|(it, size)| size == Ok(it.1));
        self.logs.rotate_left(count);
        are_there && self.base.is_some()
    }
}

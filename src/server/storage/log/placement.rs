//! Checks that the files which the log writes are still those at their paths.
//!
//! A removed or replaced file accepts every write and sync, and the next start finds none of them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::segment::{SegmentFiles, segment_path};
use super::synced::FILE_NAME;
use crate::storage::disk::{Disk, DiskFile, if_exists};

/// The open files of a log. They stay open while a clone of this value exists.
#[derive(Debug, Clone)]
pub(crate) struct OpenLogFiles {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) segments: Arc<SegmentFiles>,
    pub(super) side_file: Arc<dyn DiskFile>,
}

impl OpenLogFiles {
    /// Returns a path at which the next start would not find the open file. Blocks on the disk.
    pub(crate) fn misplaced(&self) -> io::Result<Option<PathBuf>> {
        let segments = self.segments.lock().clone();
        for (number, file) in segments {
            let path = segment_path(&self.dir, number);
            // A purged segment leaves the list before the log removes it.
            if !self.is_at(&path, &*file)? && self.segments.lock().contains_key(&number) {
                return Ok(Some(path));
            }
        }
        let path = self.dir.join(FILE_NAME);
        Ok((!self.is_at(&path, &*self.side_file)?).then_some(path))
    }

    fn is_at(&self, path: &Path, file: &dyn DiskFile) -> io::Result<bool> {
        let Some(found) = if_exists(self.disk.open(path))? else { return Ok(false) };
        Ok(found.id()? == file.id()?)
    }
}

#[cfg(all(test, not(feature = "sim")))]
mod tests {
    use std::fs;

    use super::*;
    use crate::storage::{LogOptions, NodeLog, RealDisk};

    #[test]
    fn removed_or_replaced_file_is_found() {
        for name in ["0000000000000001.seg", FILE_NAME] {
            let dir = tempfile::tempdir().expect("a directory");
            let path = dir.path().join(name);
            let copy = dir.path().join("copy");
            let options =
                LogOptions { segment_bytes: 4_096, payload_bytes_max: 512, ..Default::default() };
            let log = NodeLog::create(Arc::new(RealDisk), dir.path(), [1; 16], options);
            let files = log.expect("a new log").open_files();
            let misplaced = || files.misplaced().expect("a healthy disk");
            assert_eq!(misplaced(), None);
            fs::copy(&path, &copy).expect("a copy");
            fs::remove_file(&path).expect("our file");
            assert_eq!(misplaced().as_ref(), Some(&path));
            fs::rename(&copy, &path).expect("our file");
            assert_eq!(misplaced(), Some(path), "a copy gets none of the later writes");
        }
    }
}

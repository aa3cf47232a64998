//! The `adopting` marker, which lets a node killed during `cluster init` restart as an empty node.
//!
//! The marker is durable before the log is created and is removed once the identity is durable. A
//! log with a marker but no identity has never voted, because no peer has learned its uuid.

use std::io;
use std::path::Path;

use crate::storage::identity::IDENTITY_FILE;
use crate::storage::{Disk, if_exists};

const MARKER: &str = "adopting";

/// Creates the marker durably.
pub(crate) fn begin(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.create(&dir.join(MARKER))?.sync_data()?;
    disk.sync_dir(dir)
}

/// Removes the marker durably.
pub(crate) fn end(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.remove(&dir.join(MARKER))?;
    disk.sync_dir(dir)
}

/// Rolls back an interrupted adoption by removing its log. Does nothing without a marker. On a disk
/// error the marker stays.
pub(crate) fn undo(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let has = |name: &str| list(disk, dir).map(|names| names.iter().any(|known| known == name));
    if !has(MARKER)? {
        return Ok(());
    }
    if !has(IDENTITY_FILE)? {
        crate::warn!("`cluster init` was interrupted: this node is empty again");
        let log = dir.join("log");
        for name in list(disk, &log)? {
            disk.remove(&log.join(name))?;
        }
        if has("log")? {
            disk.sync_dir(&log)?;
        }
    }
    end(disk, dir)
}

/// Lists a directory. A missing one is empty.
fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    Ok(if_exists(disk.list(dir))?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::storage::{Identity, IdentityError, LogOptions, NodeLog, RealDisk};

    #[tokio::test]
    async fn node_killed_between_its_log_and_its_identity_is_empty_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        begin(disk.as_ref(), dir.path()).expect("the mark");
        let options = LogOptions {
            segment_bytes: 1 << 20,
            payload_bytes_max: 1 << 16,
            ..LogOptions::default()
        };
        let log = dir.path().join("log");
        let made = NodeLog::create(Arc::clone(&disk), &log, [7; 16], options.clone());
        made.expect("a log").close().await.expect("closed");

        undo(disk.as_ref(), dir.path()).expect("undone");
        let read = Identity::read(disk.as_ref(), dir.path());
        assert!(matches!(read, Err(IdentityError::NotInitialised)), "{read:?}");
        // The node can be adopted again.
        begin(disk.as_ref(), dir.path()).expect("the mark");
        let made = NodeLog::create(disk, &log, [8; 16], options);
        made.expect("another log").close().await.expect("closed");
    }

    #[tokio::test]
    async fn log_without_identity_and_without_the_mark_is_never_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(dir.path().join("log")).expect("a directory");
        std::fs::write(dir.path().join("log/segment"), b"x").expect("a file");
        undo(&RealDisk, dir.path()).expect("nothing to undo");
        let read = Identity::read(&RealDisk, dir.path());
        assert!(matches!(read, Err(IdentityError::Lost(_))), "{read:?}");
    }
}

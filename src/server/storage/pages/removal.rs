//! Removes a page database without delaying the log's syncs.
//!
//! A file system that is mounted with `discard` makes every sync wait while it frees a file: half
//! a second for a gigabyte. The large file therefore shrinks in steps first.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The space that one step frees: a few milliseconds of the disk's time.
const STEP_BYTES: u64 = 16 << 20;

/// Removes the directory of a database that has no seal, or of a private copy.
pub(super) fn remove_database(dir: &Path) -> io::Result<()> {
    if let Err(error) = shrink(&dir.join("db")) {
        crate::debug!(dir = %dir.display(), %error, "a page database is removed at once");
    }
    fs::remove_dir_all(dir)
}

fn shrink(path: &Path) -> io::Result<()> {
    let meta = fs::symlink_metadata(path)?;
    // An operator's copy may share the file through a link.
    if meta.is_file() && meta.nlink() == 1 {
        let file = File::options().write(true).open(path)?;
        for steps in (1..meta.len() / STEP_BYTES).rev() {
            file.set_len(steps * STEP_BYTES)?;
            file.sync_data()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn database_shrinks_before_its_removal_unless_a_link_shares_it() {
        for (is_linked, steps_left) in [(false, 1), (true, 3)] {
            let root = tempfile::tempdir().expect("a directory");
            let dir = root.path().join("a");
            fs::create_dir(&dir).expect("a new name");
            let file = File::create(dir.join("db")).expect("a new name");
            file.set_len(3 * STEP_BYTES).expect("a sparse file");
            if is_linked {
                fs::hard_link(dir.join("db"), root.path().join("kept")).expect("a new name");
            }
            remove_database(&dir).expect("it is ours");
            assert!(!dir.exists());
            assert_eq!(file.metadata().expect("it is open").len(), steps_left * STEP_BYTES);
        }
    }
}

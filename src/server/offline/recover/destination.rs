//! The directory of `--to`, which becomes a node's data directory in one step.
//!
//! The data is written in place, because a mount point cannot be replaced, and a new directory
//! would lose the owner and the mode of the one that an operator has prepared.
//!
//! | step | after an interruption |
//! |---|---|
//! | create `identity.unfinished` | no node starts here, and the next attempt may clear the data |
//! | write the data, the operator's files and that file, hand them over and sync them | the same |
//! | rename that file to `identity` | the whole result |

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use holdfast_ledger::Ledger;

use super::{RecoverError, refusal, unwritten};
use crate::storage::Ownership;
use crate::storage::data_dir::{LOCK_FILE, create_private_dir};
use crate::storage::history::HISTORY_DIR;
use crate::storage::identity::{IDENTITY_FILE, UNFINISHED_FILE};
use crate::storage::{DataDir, Disk, Identity, RealDisk, create_dir_durably};

/// The name of the resume file within the directory, and its suffix beside it.
pub const RESUME_FILE: &str = "resume.csv";
/// The same for the opening balance.
pub const BOOKS_FILE: &str = "books.csv";
/// The entries of a fresh file system, and of a node that has never had a cluster. They stay.
const HARMLESS: [&str; 5] = ["lost+found", LOCK_FILE, "ballast", "ballast.tmp", "operator-token"];

type ContentWriter<'a> = dyn Fn(&[Ledger], &mut dyn Write) -> io::Result<()> + Sync + 'a;

/// A file for the operator, which is whole whenever the directory is.
pub struct OperatorFile<'a> {
    /// [`RESUME_FILE`] or [`BOOKS_FILE`].
    pub name: &'static str,
    /// Writes the content, given the new cluster's ledgers.
    pub write: &'a ContentWriter<'a>,
}

/// A locked directory in which no node can start before [`NewDirectory::commit`].
pub(super) struct NewDirectory {
    /// The absolute path as the operator gave it.
    given: PathBuf,
    /// The same without symbolic links.
    dir: PathBuf,
    ownership: Ownership,
    is_new: bool,
    had_lock: bool,
    files: Vec<PathBuf>,
    _lock: DataDir,
}

/// Refuses a path that cannot become the new data directory.
pub fn require_empty(to: &Path) -> Result<(), RecoverError> {
    let names = match names_in(to) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names.map_err(|error| refusal(format!("{}: {error}", to.display())))?,
    };
    let is_interrupted = names.iter().any(|name| name == UNFINISHED_FILE);
    let may_stay = |name: &&OsString| {
        let is_known = HARMLESS.iter().any(|it| name == it) || (is_interrupted && is_written(name));
        is_known && !to.join(name).is_symlink()
    };
    let Some(name) = names.iter().find(|name| !may_stay(name)) else { return Ok(()) };
    let has_node = names.iter().any(|name| name == IDENTITY_FILE);
    let to = to.display();
    Err(refusal(match has_node {
        true => format!(
            "{to} already exists and is not empty: it has a node's data. If an earlier run of this \
             command wrote it, that run has finished, and a repeat adds nothing to it. Otherwise \
             name a new or empty directory"
        ),
        false => format!(
            "{to} already exists and is not empty: it has {name:?}. Name a new or empty directory"
        ),
    }))
}

impl NewDirectory {
    /// Creates or takes the directory at the absolute path `to`, and clears an interrupted attempt.
    pub(super) fn claim(to: &Path) -> Result<NewDirectory, RecoverError> {
        let failed = |error: io::Error| unwritten(to, &error);
        require_empty(to)?;
        let is_new = !to.exists();
        if is_new {
            create(to).map_err(failed)?;
        }
        let dir = to.canonicalize().map_err(failed)?;
        let ownership = Ownership::of(&dir);
        let had_lock = dir.join(LOCK_FILE).exists();
        let ownership = ownership.map_err(failed)?;
        let _lock = DataDir::lock(&dir)?;
        // Another command may have finished before the lock was taken.
        require_empty(to)?;
        let given = if to.file_name().is_some() { to.to_owned() } else { dir.clone() };
        let claimed =
            NewDirectory { given, dir, ownership, is_new, had_lock, files: Vec::new(), _lock };
        match claimed.begin() {
            Ok(()) => Ok(claimed),
            Err(error) => {
                claimed.abandon();
                Err(failed(error))
            }
        }
    }

    fn begin(&self) -> io::Result<()> {
        self.ownership.hand_over(&self.dir.join(LOCK_FILE))?;
        let marker = self.dir.join(UNFINISHED_FILE);
        File::options().append(true).create(true).mode(0o600).open(&marker)?;
        self.ownership.hand_over(&marker)?;
        RealDisk.sync_dir(&self.dir)?;
        create_dir_durably(&RealDisk, &self.dir)?;
        self.clear()
    }

    pub(super) fn path(&self) -> &Path {
        &self.dir
    }

    /// Writes `DIR.NAME`, or `DIR/NAME` if the parent is on another volume or refuses
    /// it. A container's own file system, for one, does not outlive the command.
    pub(super) fn write_file(
        &mut self,
        file: &OperatorFile<'_>,
        ledgers: &[Ledger],
    ) -> io::Result<PathBuf> {
        let content = |out: &mut dyn Write| (file.write)(ledgers, out);
        let mut name = self.given.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{}", file.name));
        let mut path = self.given.with_file_name(name);
        if is_mount_point(&self.dir)? || self.ownership.write_private(&path, content).is_err() {
            path = self.given.join(file.name);
            self.ownership.write_private(&path, content)?;
        }
        self.files.push(path.clone());
        Ok(path)
    }

    /// Gives all data to the directory's owner, and makes it durable. The commit then needs no
    /// space.
    pub(super) fn settle(&self, identity: &Identity) -> io::Result<()> {
        identity.prepare(&RealDisk, &self.dir).map_err(io::Error::other)?;
        for name in names_in(&self.dir)?.iter().filter(|name| is_written(name)) {
            self.ownership.hand_over(&self.dir.join(name))?;
        }
        RealDisk.sync_dir(&self.dir)
    }

    /// Makes the directory that of a node. The data must be settled.
    pub(super) fn commit(self) -> io::Result<()> {
        RealDisk.rename(&self.dir.join(UNFINISHED_FILE), &self.dir.join(IDENTITY_FILE))?;
        RealDisk.sync_dir(&self.dir)
    }

    /// Frees the space of a failed attempt. The next attempt removes whatever remains.
    pub(super) fn abandon(self) {
        self.files.iter().for_each(|file| drop(fs::remove_file(file)));
        // Data without the marker would look like that of a node which has lost its identity.
        if self.clear().is_ok() {
            let _ = fs::remove_file(self.dir.join(UNFINISHED_FILE));
        }
        if !self.had_lock {
            let _ = fs::remove_file(self.dir.join(LOCK_FILE));
        }
        if self.is_new {
            let _ = fs::remove_dir(&self.dir);
        }
    }

    /// Removes the data durably, and keeps the marker.
    fn clear(&self) -> io::Result<()> {
        let names = names_in(&self.dir)?;
        for name in names.iter().filter(|name| is_written(name) && *name != UNFINISHED_FILE) {
            let path = self.dir.join(name);
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
        }
        RealDisk.sync_dir(&self.dir)
    }
}

/// Creates a private directory for the owner of the nearest one above it that exists. A link is
/// followed to its missing target, but no parent is created there: its disk may not be mounted.
fn create(to: &Path) -> io::Result<()> {
    // Without a trailing slash, which would follow the link.
    let mut dir: PathBuf = to.components().collect();
    let is_link = dir.is_symlink();
    // A cycle has already failed the listing of the directory.
    while let Ok(target) = fs::read_link(&dir) {
        dir = dir.with_file_name(target).components().collect();
    }
    let existing = dir.ancestors().skip(1).find(|above| above.exists());
    let existing = existing.ok_or(io::ErrorKind::NotFound)?;
    let ownership = Ownership::of(existing)?;
    if is_link {
        DirBuilder::new().mode(0o700).create(&dir).map_err(|error| {
            io::Error::new(error.kind(), format!("it links to {}: {error}", dir.display()))
        })?;
    } else {
        create_private_dir(&dir)?;
    }
    ownership.hand_over(&dir)?;
    let mut new_parents = dir.ancestors().skip(1).take_while(|above| *above != existing);
    new_parents.try_for_each(|parent| ownership.hand_over_parent(parent))
}

fn names_in(dir: &Path) -> io::Result<Vec<OsString>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect()
}

/// Returns whether a recovery writes an entry of this name before its commit.
fn is_written(name: &OsString) -> bool {
    let name = name.to_str().unwrap_or_default();
    let name = name.trim_suffix(".tmp");
    ["log", "members", "schema", "access", HISTORY_DIR, RESUME_FILE, BOOKS_FILE, UNFINISHED_FILE]
        .contains(&name)
        || name.strip_prefix("shard-").is_some_and(|number| number.parse::<u16>().is_ok())
}

fn is_mount_point(dir: &Path) -> io::Result<bool> {
    // A bind mount may have the device of its parent.
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
        let facts = statx(CWD, dir, AtFlags::empty(), StatxFlags::empty());
        if facts.is_ok_and(|facts| facts.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)) {
            return Ok(true);
        }
    }
    let Some(parent) = dir.parent() else { return Ok(true) };
    Ok(fs::metadata(dir)?.dev() != fs::metadata(parent)?.dev())
}

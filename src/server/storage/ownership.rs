//! Gives new files to the user for whom their directory was prepared, and hides them from others.

use std::fs::{self, File, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown, lchown};
use std::path::Path;

use rustix::fs::{Mode, OFlags};

use super::{Disk, RealDisk, create_dir_durably};

/// The owner and the permissions of the files that are written into a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ownership {
    /// `None` keeps the writer's, because only root can give a file away.
    user: Option<u32>,
    group: Option<u32>,
    /// The mode of directories. Files get it without the bits for execution.
    mode: u32,
}

impl Ownership {
    /// Returns the ownership of new files in `dir`.
    pub fn of(dir: &Path) -> io::Result<Ownership> {
        let dir = fs::metadata(dir)?;
        let writer = rustix::process::geteuid().as_raw();
        Ok(Ownership::choose(writer, (dir.uid(), dir.gid()), dir.mode()))
    }

    /// A service reaches a volume of root, or the files of another writer, only through its group.
    fn choose(writer: u32, (user, group): (u32, u32), mode: u32) -> Ownership {
        let is_root = writer == 0;
        let is_for_group = mode & 0o022 == 0o020;
        let is_shared = is_for_group && (user == 0 || (!is_root && writer != user));
        Ownership {
            user: is_root.then_some(user),
            group: (is_root || is_shared).then_some(group),
            mode: if is_shared { 0o770 } else { 0o700 },
        }
    }

    /// A job that makes its own directory in a shared one needs no group to reach it.
    fn for_new_dir(self) -> Ownership {
        if self.user.is_some() { self } else { Ownership { user: None, group: None, mode: 0o700 } }
    }

    /// Creates a file that does not exist yet, for reading and writing.
    pub fn create(self, path: &Path) -> io::Result<File> {
        let file =
            File::options().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        self.apply(&file, path)?;
        Ok(file)
    }

    /// Replaces a file atomically and durably. Nobody else can read it at any moment.
    pub fn write_private(
        self,
        file: &Path,
        content: impl Fn(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let temporary = file.with_added_extension("tmp");
        let _ = fs::remove_file(&temporary);
        let write = || {
            let mut new = BufWriter::new(self.create(&temporary)?);
            content(&mut new)?;
            new.into_inner()?.sync_all()?;
            fs::rename(&temporary, file)?;
            RealDisk.sync_dir(file.parent().unwrap_or(file))
        };
        write().inspect_err(|_| drop(fs::remove_file(&temporary)))
    }

    /// Gives a new parent directory to the user, who could not pass it under a strict umask.
    pub(crate) fn hand_over_parent(self, dir: &Path) -> io::Result<()> {
        self.user.map_or(Ok(()), |user| lchown(dir, Some(user), None))
    }

    /// Applies the ownership to a file or a tree, and syncs all of it. Follows no link, and gives
    /// a directory away only after its contents.
    pub(crate) fn hand_over(self, path: &Path) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        if file.metadata()?.is_dir() {
            fs::read_dir(path)?.try_for_each(|entry| self.hand_over(&entry?.path()))?;
        }
        self.apply(&file, path)?;
        file.sync_all()
    }

    fn apply(self, file: &File, path: &Path) -> io::Result<()> {
        let found = file.metadata()?;
        // A directory keeps the bit by which its files inherit its group.
        let mode =
            if found.is_dir() { self.mode | found.mode() & 0o2000 } else { self.mode & 0o666 };
        // Even an equal mode would give the sync something to write.
        if mode != found.mode() & 0o7777 {
            // A file system without permissions refuses, and so does an earlier node's lock file.
            match file.set_permissions(Permissions::from_mode(mode)) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                changed => changed?,
            }
        }
        let user = self.user.filter(|user| *user != found.uid());
        let group = self.group.filter(|group| *group != found.gid());
        if user.or(group).is_some() {
            fchown(file, user, group).map_err(|error| {
                let advice = "Run the command as that user";
                let what = format!("{} cannot be given to its directory's owner", path.display());
                io::Error::new(error.kind(), format!("{what} ({error}). {advice}"))
            })?;
        }
        Ok(())
    }
}

/// Creates a missing directory durably, for the owner of the nearest one above it that exists.
pub fn create_owned_dir(dir: &Path) -> io::Result<()> {
    let dir = std::path::absolute(dir)?;
    let existing = dir.ancestors().find(|above| above.exists()).ok_or(io::ErrorKind::NotFound)?;
    create_dir_durably(&RealDisk, &dir)?;
    if existing == dir {
        return Ok(());
    }
    let ownership = Ownership::of(existing)?.for_new_dir();
    ownership.hand_over(&dir)?;
    let mut new_parents = dir.ancestors().skip(1).take_while(|above| *above != existing);
    new_parents.try_for_each(|parent| ownership.hand_over_parent(parent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_gets_access_only_where_the_service_needs_it() {
        for (writer, owner, mode, expected) in [
            (0, 7, 0o700, (Some(7), Some(9), 0o700)),
            (0, 7, 0o775, (Some(7), Some(9), 0o700)),
            (0, 0, 0o2770, (Some(0), Some(9), 0o770)),
            (0, 0, 0o1777, (Some(0), Some(9), 0o700)),
            (7, 7, 0o775, (None, None, 0o700)),
            (7, 0, 0o2775, (None, Some(9), 0o770)),
            (8, 7, 0o770, (None, Some(9), 0o770)),
        ] {
            let Ownership { user, group, mode: chosen } =
                Ownership::choose(writer, (owner, 9), mode);
            assert_eq!((user, group, chosen), expected, "{writer} in {owner}'s {mode:o}");
        }
    }
}

//! Writes a file that a user has named, so that a power cut or a full disk never leaves a part.
//!
//! The bytes go into a hidden file beside it, which is synced and then renamed. The user's symbolic
//! link, owner and mode stay. Where a rename cannot keep the file as the user has set it up, the
//! file is overwritten and synced instead.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

/// Writes a file's whole content.
pub type Fill<'a> = dyn FnMut(&mut File) -> io::Result<()> + 'a;

/// Creates or replaces a file, and returns when it is durable. A new file gets the permissions
/// `mode`, less the umask. A pipe or a device just gets the bytes.
pub fn write_whole(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    write_whole_by(path, &mut |file| file.write_all(bytes), mode)
}

/// As [`write_whole`], for content that `fill` writes. It may be called a second time.
pub fn write_whole_by(path: &Path, fill: &mut Fill<'_>, mode: u32) -> io::Result<()> {
    if !path.is_symlink() && !path.try_exists()? {
        return rename_into_place(path, fill, mode, None);
    }
    let mut file =
        File::options().write(true).create(true).truncate(false).mode(mode).open(path)?;
    let old = file.metadata()?;
    if !old.is_file() {
        return fill(&mut file);
    }
    let has_acl = rustix::fs::fgetxattr(&file, "system.posix_acl_access", &mut [0; 0]).is_ok();
    if old.nlink() == 1 && !has_acl {
        match rename_into_place(&fs::canonicalize(path)?, fill, 0o600, Some(&old)) {
            // The directory or the file is somebody else's, or the file is a mount point.
            Err(error) if IN_PLACE_AFTER.contains(&error.kind()) => {}
            done => return done,
        }
    }
    file.set_len(0)?;
    fill(&mut file)?;
    file.sync_all()
}

/// The failures of a rename after which the file itself may still be writable.
const IN_PLACE_AFTER: [ErrorKind; 4] = [
    ErrorKind::PermissionDenied,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::ResourceBusy,
    ErrorKind::InvalidInput,
];

fn rename_into_place(
    path: &Path,
    fill: &mut Fill<'_>,
    mode: u32,
    old: Option<&Metadata>,
) -> io::Result<()> {
    let draft = path.with_file_name(format!(".holdfast-{:016x}.tmp", rand::random::<u64>()));
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&draft)?;
    let mut publish = || {
        if let Some(old) = old {
            fchown(&file, Some(old.uid()), Some(old.gid()))?;
            file.set_permissions(old.permissions())?;
        }
        fill(&mut file)?;
        file.sync_all()?;
        fs::rename(&draft, path)
    };
    publish().inspect_err(|_| drop(fs::remove_file(&draft)))?;
    match File::open(path.with_file_name(".")).and_then(|dir| dir.sync_all()) {
        // A drop box cannot be opened, and some network file systems sync no directory.
        Err(error) if IN_PLACE_AFTER.contains(&error.kind()) => Ok(()),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn replaced_file_keeps_its_mode_and_its_links() {
        let dir = tempfile::tempdir().expect("a directory");
        let [file, soft, hard] = ["file", "soft", "hard"].map(|name| dir.path().join(name));
        let mode = || fs::metadata(&file).expect("a file").mode() & 0o777;
        write_whole(&file, b"the first", 0o600).expect("a new file");
        assert_eq!(mode(), 0o600);
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("our file");
        symlink(&file, &soft).expect("a link");
        write_whole(&soft, b"second", 0o600).expect("a replacement");
        assert_eq!((fs::read(&file).expect("a file"), mode()), (b"second".to_vec(), 0o640));
        fs::hard_link(&file, &hard).expect("a link");
        write_whole(&hard, b"third", 0o600).expect("a replacement");
        assert_eq!(fs::read(&file).expect("a file"), b"third");
        assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 3, "a draft is left");
    }

    #[test]
    fn device_gets_the_bytes_and_reports_its_failure() {
        write_whole(Path::new("/dev/null"), b"text", 0o600).expect("a device");
        let full = write_whole(Path::new("/dev/full"), b"text", 0o600).expect_err("no space");
        assert_eq!(full.kind(), ErrorKind::StorageFull);
    }
}

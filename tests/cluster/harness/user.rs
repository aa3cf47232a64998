//! Runs the product as an ordinary user, also if the tests run as root.
//!
//! Shipped nodes have no privilege, so root would hide their faults. Only the tests themselves keep
//! it, to mount disks and to play an operator with `sudo`.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;
use std::process::Command;

/// The user and the group `nobody`.
pub(crate) const NOBODY: u32 = 65_534;

pub(super) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Gives everything below `path` that belongs to root to the nodes' user. Running nodes may
/// meanwhile delete their files.
pub(super) fn hand_over(path: &Path) {
    let Ok(metadata) = fs::symlink_metadata(path) else { return };
    if metadata.uid() == 0 {
        lchown(path, Some(NOBODY), Some(NOBODY)).expect("root can give a file away");
    }
    if metadata.is_dir() {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries.for_each(|entry| hand_over(&entry.path()));
    }
}

/// Wraps a command of the product so that root runs it as `nobody`, in the binary's folder.
pub(crate) fn as_nobody(inner: &Command) -> Command {
    let binary = Path::new(inner.get_program());
    let mut outer = Command::new("env");
    // The way to that folder may be closed to other users.
    outer.arg("--chdir").arg(binary.parent().expect("a binary lies in a folder"));
    outer.args(["setpriv", &format!("--reuid={NOBODY}"), &format!("--regid={NOBODY}")]);
    // libfaketime must not load before the change, or its shared memory would belong to root.
    outer.args(["--clear-groups", "env"]);
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => outer.arg(OsString::from_iter([name, "=".as_ref(), value])),
            None => outer.env_remove(name),
        };
    }
    outer.arg(Path::new(".").join(binary.file_name().expect("a binary has a name")));
    outer.args(inner.get_args());
    outer
}

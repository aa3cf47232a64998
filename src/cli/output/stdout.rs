//! Looks at the file to which a shell has sent stdout.

use std::fs::{self, File, Metadata};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};

use super::Console;

/// The permission of other users to read a file.
const READ_BY_OTHERS: u32 = 0o004;

fn metadata() -> Option<Metadata> {
    File::from(std::io::stdout().as_fd().try_clone_to_owned().ok()?).metadata().ok()
}

/// Returns whether stdout is a device that drops all data. A closed stdout is one too.
pub(crate) fn is_discarded() -> bool {
    let Some(own) = metadata().filter(|own| own.file_type().is_char_device()) else { return false };
    ["/dev/null", "/dev/zero"].iter().flat_map(fs::metadata).any(|sink| sink.rdev() == own.rdev())
}

/// Warns if stdout, which has received `secret`, is a file that every user can read. The mode
/// stays, because a service of another user may depend on it.
pub(crate) fn warn_if_public(console: Console, secret: &str) {
    if metadata().is_some_and(|own| own.is_file() && own.mode() & READ_BY_OTHERS != 0) {
        console.message(&format!(
            "warning: the output file has {secret}, and its mode lets every user read it. Run \
             `chmod 600` on it, and `umask 077` before you write another"
        ));
    }
}

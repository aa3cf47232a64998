//! Inspects and protects the file to which a shell has sent stdout.

use std::fs::{self, File, Metadata};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};

use rustix::fs::{Mode, fchmod};

use crate::CliError;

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

/// Makes stdout private if it is a file that every user can read. Call it before a secret is made.
/// A file that was prepared for one group stays as it is.
///
/// # Errors
///
/// [`CliError::Usage`] if the file belongs to somebody else, and every user can read it.
pub(crate) fn keep_private(secret: &str) -> Result<(), CliError> {
    let mode = metadata().filter(Metadata::is_file).map(|own| own.mode());
    let Some(mode) = mode.filter(|mode| mode & READ_BY_OTHERS != 0) else { return Ok(()) };
    fchmod(std::io::stdout(), Mode::from_raw_mode(mode & 0o700)).map_err(|error| {
        CliError::Usage(format!(
            "every user could read {secret} in the output file, whose mode cannot be changed \
             ({error}). Write to a file of your own, or to a pipe"
        ))
    })
}

//! The file with the operator token. No message from here contains the file's content.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use crate::access::secret::{self, Entropy};

/// The most bytes that are read.
const FILE_BYTES_MAX: u64 = 1 << 10;

/// Returns the hash of the token in `path`. Creates a missing file first.
pub(super) fn load(path: &Path, random: &Entropy) -> io::Result<[u8; 32]> {
    if !path.try_exists()? {
        create(path, random)?;
    }
    let file = File::open(path)?;
    if file.metadata()?.permissions().mode() & 0o006 != 0 {
        crate::warn!("every user has access to {}: run `chmod 600` on it", path.display());
    }
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let token = text.trim_start_matches('\u{feff}').trim();
    let is_printable = token.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    if !is_printable || !secret::OPERATOR_BYTES.contains(&token.len()) {
        let message = "must be one line of 32 to 128 printable ASCII characters, not saved as \
                       UTF-16. Delete the file to get a new token";
        return Err(io::Error::new(ErrorKind::InvalidData, message));
    }
    Ok(secret::hash(token))
}

/// Creates the file atomically. If several nodes share it, the first one wins.
fn create(path: &Path, random: &Entropy) -> io::Result<()> {
    let temporary = path.with_extension(format!("{:x}.tmp", u128::from_le_bytes(random())));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let linked = writeln!(file, "{}", secret::new_operator_token(random))
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::hard_link(&temporary, path));
    fs::remove_file(&temporary)?;
    linked.or_else(|error| if path.exists() { Ok(()) } else { Err(error) })?;
    File::open(path.with_file_name("."))?.sync_all()
}

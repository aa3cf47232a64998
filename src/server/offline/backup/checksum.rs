//! The checksum of an encrypted base, with which a job checks every byte without the private key.
//!
//! The label is written before the encrypted bytes exist, and `age` allows nothing after them. So
//! `TIME.base.age` has a file `TIME.sha256` beside it, as `sha256sum` writes one. No restore reads
//! that file.

use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ring::digest::{Context, SHA256};

use super::{BackupStore, FileFault};

/// The hexadecimal digits of a checksum.
const DIGITS: u64 = 64;

/// Returns the file for the checksum, if `base` is the name of an encrypted base.
pub(super) fn path_of(base: &Path) -> Option<PathBuf> {
    let stem = base.file_name()?.to_str()?.strip_suffix(".base.age")?;
    Some(base.with_file_name(format!("{stem}.sha256")))
}

/// Passes `content` on to `out`, and returns its checksum.
pub(super) fn write_through(
    out: &mut dyn Write,
    content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<String> {
    let mut hashing = HashingWriter { out, hash: Context::new(&SHA256) };
    content(&mut hashing)?;
    Ok(Vec::from_iter(hashing.hash.finish().as_ref().iter().map(|it| format!("{it:02x}"))).concat())
}

/// Reads the checksum of a file. An empty or cut one says nothing about that file.
pub(super) fn read(store: &BackupStore, file: &Path) -> Result<Option<Bytes>, FileFault> {
    match path_of(file).map(|path| store.open(&path, DIGITS)) {
        None | Some(Err(FileFault::Absent)) => Ok(None),
        Some(opened) => Ok(Some(opened?.part(0..DIGITS)?).filter(|it| it.len() as u64 == DIGITS)),
    }
}

/// Compares a stored file with its checksum. Returns false if it has none.
pub(super) fn check(
    store: &BackupStore,
    file: &Path,
    progress: &dyn Fn(u64),
) -> Result<bool, FileFault> {
    let Some((path, expected)) = path_of(file).zip(read(store, file)?) else { return Ok(false) };
    let mut stored = BufReader::with_capacity(64 << 10, store.open(file, 1 << 20)?);
    let copy = |out: &mut dyn Write| {
        while let bytes @ 1.. = io::copy(&mut (&mut stored).take(1 << 20), out)? {
            progress(bytes);
        }
        Ok(())
    };
    if expected == write_through(&mut io::sink(), copy)? {
        return Ok(true);
    }
    Err(FileFault::Inconsistent(format!("its bytes do not match {}", path.display())))
}

struct HashingWriter<'a> {
    out: &'a mut dyn Write,
    hash: Context,
}

impl Write for HashingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes).inspect(|count| self.hash.update(&bytes[..*count]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

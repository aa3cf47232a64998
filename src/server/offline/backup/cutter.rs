//! Cuts the frames of a stream into bases and logs that have no name yet.

use std::fs::File;
use std::io::{self, BufReader, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::time::Duration;

use holdfast_ledger::UnixMs;

use super::encryption::FileLabel;
use super::file::FileStart;
use super::{BackupFileError, BackupJob, BackupKeys, FileFault};
use crate::backup::{BackupFrame, BackupHead, BackupMark};
use crate::storage::ends_sync_step;

/// Marks are a second apart, give or take this much, in ms.
const MARK_JITTER_MS: u64 = 500;

/// A whole base or log in clear text.
#[derive(Debug)]
pub struct CutFile {
    pub(super) file: File,
    pub(super) start: FileStart,
    pub end: BackupMark,
    pub(super) bytes: u64,
}

impl CutFile {
    pub fn is_base(&self) -> bool {
        self.start.after.is_none()
    }

    /// Writes the file as it is stored: encrypted, if there are public keys.
    pub(super) fn copy_to(&self, keys: &BackupKeys, out: &mut dyn Write) -> io::Result<()> {
        let mut plain = BufReader::with_capacity(64 << 10, &self.file);
        plain.rewind()?;
        if !keys.encrypts() {
            return io::copy(&mut plain, out).map(drop);
        }
        let start = self.start.clone();
        let end = self.end.clone();
        let recipients = keys.recipients();
        let label = FileLabel { start, end, plain_bytes: self.bytes, recipients };
        let mut out = keys.encrypt(Some(&label), out)?;
        io::copy(&mut plain, &mut out)?;
        out.finish().map(drop)
    }
}

#[derive(Debug)]
struct PartialFile {
    file: File,
    bytes: u64,
    /// The last mark, and its offset.
    mark: Option<(BackupMark, u64)>,
}

impl PartialFile {
    fn append(&mut self, frame: &BackupFrame) -> io::Result<()> {
        let bytes = frame.encode().map_err(io::Error::other)?;
        self.file.write_all(&bytes)?;
        let written = self.bytes..self.bytes + bytes.len() as u64;
        self.bytes = written.end;
        if ends_sync_step(written) { self.file.sync_data() } else { Ok(()) }
    }
}

/// The state of one stream.
#[derive(Debug, Default)]
pub struct FileCutter {
    /// The head of the present file.
    head: Option<BackupHead>,
    /// The time of the mark before the file's first, or else of its first.
    began: Option<UnixMs>,
    partial: Option<PartialFile>,
}

impl FileCutter {
    pub(super) fn has_stream(&self) -> bool {
        self.head.is_some()
    }

    /// Takes the next frame, and returns the file that it completes. `create` makes an empty file.
    pub fn push(
        &mut self,
        frame: &BackupFrame,
        job: BackupJob,
        create: impl FnOnce() -> io::Result<File>,
    ) -> io::Result<Option<CutFile>> {
        let (mark, mut is_due) = match frame {
            BackupFrame::Head(head) => {
                *self = FileCutter { head: Some(head.clone()), began: None, partial: None };
                return Ok(None);
            }
            BackupFrame::Idle | BackupFrame::Failure(_) => return Ok(None),
            BackupFrame::Checkpoint { .. }
            | BackupFrame::Pages(_)
            | BackupFrame::Volume { .. }
            | BackupFrame::Entries { .. } => (None, false),
            BackupFrame::Mark(mark) => (Some(mark), false),
            BackupFrame::End(mark) => (Some(mark), true),
        };
        let partial = match (&mut self.partial, &self.head) {
            (Some(partial), _) => partial,
            (none, Some(head)) => {
                let partial = none.insert(PartialFile { file: create()?, bytes: 0, mark: None });
                partial.append(&BackupFrame::Head(head.clone()))?;
                partial
            }
            (None, None) => return Err(io::Error::other("the stream does not begin with a head")),
        };
        if let Some(mark) = mark {
            let age_ms = mark.to.0.abs_diff(self.began.get_or_insert(mark.to).0);
            let age = Duration::from_millis(age_ms + MARK_JITTER_MS);
            is_due |= matches!(job, BackupJob::Follow(every) if age >= every);
            partial.mark = Some((mark.clone(), partial.bytes));
        }
        if is_due { self.cut() } else { partial.append(frame).map(|()| None) }
    }

    /// Ends the file at its last mark, and drops what follows. Without a mark there is no file.
    pub fn cut(&mut self) -> io::Result<Option<CutFile>> {
        let Some((mut partial, head)) = self.partial.take().zip(self.head.as_mut()) else {
            return Ok(None);
        };
        let Some((end, offset)) = partial.mark.take() else { return Ok(None) };
        partial.file.set_len(offset)?;
        partial.bytes = partial.file.seek(SeekFrom::Start(offset))?;
        partial.append(&BackupFrame::End(end.clone()))?;
        let after = head.after.replace(end.indexes());
        head.page_bytes = 0;
        self.began = Some(end.to);
        let start = FileStart { cluster_id: head.cluster_id, after };
        Ok(Some(CutFile { file: partial.file, start, end, bytes: partial.bytes }))
    }
}

/// Returns the directory in which files wait to be encrypted or uploaded. `/tmp` is often memory.
pub(crate) fn spool_directory() -> PathBuf {
    std::env::var_os("TMPDIR").filter(|dir| !dir.is_empty()).unwrap_or("/var/tmp".into()).into()
}

/// Creates a file without a name, which even a kill does not leave behind.
pub fn spool_file() -> io::Result<File> {
    tempfile::tempfile_in(spool_directory())
}

pub fn spool_error(error: io::Error) -> BackupFileError {
    let advice = "Each file waits here first: set TMPDIR to a directory with room for a base";
    FileFault::Io(format!("{error}. {advice}")).at(&spool_directory())
}

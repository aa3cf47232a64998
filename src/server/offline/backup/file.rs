//! Reads one file of a backup, and names what is wrong with it.

use std::cmp::Ordering;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use holdfast_ledger::{LogIndex, SchemaVersion, UnixMs};
use serde::{Deserialize, Serialize};

use super::BackupStore;
use super::encryption::FileLabel;
use super::store::RawFile;
use crate::backup::{
    BackupFrame, BackupHead, BackupMark, FRAME_TRAILER_BYTES, FrameDecoder, FrameFault,
};

/// Bytes read in one step. A head or a mark usually fits the first, smaller read.
const READ_BYTES: usize = 1 << 20;
const FIRST_READ_BYTES: usize = 4 << 10;
/// The first bytes of a file that have its label, with the most shards and keys.
const LABEL_BYTES_MAX: u64 = 64 << 10;

/// A file or directory that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {fault}", path.display())]
pub struct BackupFileError {
    /// The file or directory.
    pub path: PathBuf,
    pub fault: FileFault,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileFault {
    /// The file system failed, or the bucket refused.
    #[error("{0}")]
    Io(String),
    /// The bucket refuses an access key that only a restart can replace.
    #[error("{0}")]
    Credentials(String),
    /// The bucket does not answer, or is overloaded.
    #[error("{0}")]
    Unreachable(String),
    /// The file is encrypted, to the keys that the text names.
    #[error("the file is encrypted{0}: pass its private key with --identity FILE")]
    NoKey(String),
    /// No private key fits the keys that the text names.
    #[error(
        "the file is encrypted{0}, and --identity has another key. `age-keygen -y FILE` shows the \
         public key of a private one"
    )]
    WrongKey(String),
    /// No base that would stay after a deletion can be checked.
    #[error(
        "this encrypted base has no file *.sha256, so it cannot be checked and replaces no older \
         file. Take a new base. If the disk is full, run `holdfast backup verify --identity FILE`, \
         and delete the oldest base yourself"
    )]
    NoChecksum,
    /// The disk has no room for the file.
    #[error("the disk is full")]
    Full,
    /// The file was deleted after it was listed.
    #[error("there is no such file or directory")]
    Absent,
    /// Another job is writing the directory.
    #[error("another `holdfast backup` of this kind is writing to this directory")]
    Locked,
    /// The file does not begin like a backup.
    #[error("the file is not a Holdfast backup{0}")]
    Foreign(&'static str),
    /// The file's name has an addition.
    #[error("the file is compressed or renamed: unpack it, or take the addition off its name")]
    Renamed,
    /// A frame cannot be decoded.
    #[error("the file is damaged: the data at byte {0} {1}")]
    Frame(u64, FrameFault),
    /// The frames are intact, but do not fit together.
    #[error("the file is damaged: {0}")]
    Inconsistent(String),
    /// The last mark is missing.
    #[error("the file is cut off: it ends after {0} bytes, without its last mark")]
    Cut(u64),
    /// The file is a saved stream that failed.
    #[error("the file is incomplete, because the node ended the stream: {0}")]
    Failed(String),
    /// The file needs a newer build.
    #[error(
        "the backup has schema version {0}, and this build reads up to {newest}: install a newer \
         build",
        newest = SchemaVersion::NEWEST
    )]
    Schema(SchemaVersion),
    /// The directory has files of two clusters.
    #[error(
        "the file is of cluster {found}, but {other} is of cluster {expected}. Keep each \
         cluster's backups in a directory of their own; a restored cluster is a new one"
    )]
    OtherCluster {
        /// This file's cluster.
        found: String,
        /// The name of the other file, or the URL of the node.
        other: String,
        /// The other one's cluster.
        expected: String,
    },
    /// A file between two others is missing.
    #[error("a log file is missing before this one: no earlier file reaches its start")]
    Gap,
    /// There is nothing to start from.
    #[error("{0}")]
    NoBase(String),
}

impl FileFault {
    /// Attributes the fault to a path.
    pub fn at(self, path: &Path) -> BackupFileError {
        BackupFileError { path: path.to_path_buf(), fault: self }
    }

    /// Returns whether the file's bytes are wrong or missing. Earlier files may still be right.
    pub fn is_damage(&self) -> bool {
        use FileFault::*;
        matches!(
            self,
            Foreign(_) | Renamed | Frame(..) | Inconsistent(_) | Cut(_) | Failed(_) | Gap
        )
    }
}

impl From<io::Error> for FileFault {
    fn from(error: io::Error) -> FileFault {
        match error.downcast::<FileFault>() {
            Ok(fault) => fault,
            Err(error) if error.kind() == io::ErrorKind::NotFound => FileFault::Absent,
            Err(error) => FileFault::Io(error.to_string()),
        }
    }
}

pub(super) type OpenedFile = Result<(FileReader, BackupHead), FileFault>;

/// Reads the frames of a file in order, and checks that they begin with a head and end with a mark.
pub(super) struct FileReader {
    file: Box<dyn Read + Send>,
    decoder: FrameDecoder,
    buffer: Vec<u8>,
    read_bytes: u64,
}

impl FileReader {
    pub(super) fn open(store: &BackupStore, path: &Path) -> OpenedFile {
        FileReader::begin(store, store.open(path, READ_BYTES as u64)?)
    }

    fn begin(store: &BackupStore, raw: RawFile) -> OpenedFile {
        let file: Box<dyn Read + Send> =
            if raw.is_encrypted()? { Box::new(store.keys.decrypt(raw)?) } else { Box::new(raw) };
        let buffer = vec![0; FIRST_READ_BYTES];
        let mut reader =
            FileReader { file, decoder: FrameDecoder::default(), buffer, read_bytes: 0 };
        match reader.next_frame() {
            Ok(BackupFrame::Head(head)) => Ok((reader, head)),
            Ok(_) => Err(FileFault::Inconsistent("its beginning is missing".to_owned())),
            Err(FileFault::Frame(0, FrameFault::Foreign)) => Err(foreign(&reader.buffer)),
            Err(fault) => Err(fault),
        }
    }

    /// Returns the next frame that has content. The caller stops after [`BackupFrame::End`].
    pub(super) fn next_frame(&mut self) -> Result<BackupFrame, FileFault> {
        loop {
            let offset = self.decoder.offset();
            match self.decoder.next_frame().map_err(|error| FileFault::Frame(offset, error))? {
                Some(BackupFrame::Idle) => {}
                Some(BackupFrame::Failure(reason)) => {
                    return Err(FileFault::Failed(reason.escape_debug().to_string()));
                }
                Some(BackupFrame::End(_)) if !self.decoder.is_empty() || self.fill()? => {
                    let offset = self.decoder.offset();
                    let cause = format!("more data follows its last mark, at byte {offset}");
                    return Err(FileFault::Inconsistent(cause));
                }
                Some(frame) => return Ok(frame),
                None if self.fill()? => {}
                None => return Err(FileFault::Cut(self.read_bytes)),
            }
        }
    }

    /// Returns the number of bytes that are decoded.
    pub(super) fn offset(&self) -> u64 {
        self.decoder.offset()
    }

    /// Reads more bytes. Returns whether there were any.
    fn fill(&mut self) -> Result<bool, FileFault> {
        // The buffer grows with the file, because most logs are small.
        let size = self.read_bytes.clamp(FIRST_READ_BYTES as u64, READ_BYTES as u64);
        self.buffer.resize(size as usize, 0);
        let count = self.file.read(&mut self.buffer).map_err(|error| {
            if !matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) {
                return error.into();
            }
            let at = self.read_bytes;
            FileFault::Inconsistent(format!("its encrypted data is cut or changed after byte {at}"))
        })?;
        self.decoder.push(&self.buffer[..count]);
        self.read_bytes += count as u64;
        Ok(count > 0)
    }

    /// Reads to the end, which checks every byte. Reports each frame's size to `progress`.
    pub(super) fn read_to_end(&mut self, progress: &dyn Fn(u64)) -> Result<BackupMark, FileFault> {
        loop {
            let before = self.offset();
            let frame = self.next_frame()?;
            progress(self.offset() - before);
            if let BackupFrame::End(mark) = frame {
                return Ok(mark);
            }
        }
    }
}

/// Reads a plain file's last mark through its trailer, if the file ends with one.
fn last_mark(raw: &RawFile) -> Result<Option<BackupMark>, FileFault> {
    let end = raw.bytes.saturating_sub(FRAME_TRAILER_BYTES as u64);
    let Ok(trailer) = raw.part(end..raw.bytes)?[..].try_into() else { return Ok(None) };
    let size = u32::from_le_bytes(trailer).min(READ_BYTES as u32);
    let mut decoder = FrameDecoder::default();
    decoder.push(&raw.part(end.saturating_sub(size.into())..raw.bytes)?);
    let Ok(Some(BackupFrame::End(mark))) = decoder.next_frame() else { return Ok(None) };
    Ok(decoder.is_empty().then_some(mark))
}

/// Describes a file that begins with other bytes than a backup.
fn foreign(start: &[u8]) -> FileFault {
    FileFault::Foreign(match start {
        [0x1F, 0x8B, ..]
        | [0x28, 0xB5, 0x2F, 0xFD, ..]
        | [0xFD, b'7', b'z', ..]
        | [b'P', b'K', ..] => ": it is compressed, so unpack it first",
        [b'-', b'-', b'-', ..] => ": it is encrypted as text, so decrypt it first",
        [b'{' | b'<', ..] => ": it is text, perhaps an error that was saved in its place",
        [0xFF, 0xFE, ..] => ": a shell has converted it to UTF-16. Write it with --to DIR",
        _ => ", or its first bytes are damaged",
    })
}

/// The part of a file's head that places it among the other files.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct FileStart {
    pub(super) cluster_id: [u8; 16],
    /// For a log, each shard's last index before it.
    pub(super) after: Option<Vec<LogIndex>>,
}

/// The beginning and the end of a file.
#[derive(Debug, Clone)]
pub(super) struct FileSummary {
    pub(super) path: PathBuf,
    pub(super) is_base: bool,
    pub(super) bytes: u64,
    /// The time in the file's name, if it has one.
    pub(super) named_at: Option<UnixMs>,
    pub(super) head: Option<FileStart>,
    /// The keys in the label of an encrypted file.
    pub(super) recipients: Vec<String>,
    /// The last mark, or the fault that keeps it or the head from being read.
    pub(super) end: Result<BackupMark, FileFault>,
    /// Whether the listing has checked all that the keys allow, and found no fault.
    pub(super) is_checked: bool,
}

impl FileSummary {
    /// Describes a file by its name alone, as one that cannot be used.
    pub(super) fn named(path: PathBuf, is_base: bool, named_at: Option<UnixMs>) -> FileSummary {
        let recipients = Vec::new();
        let end = Err(FileFault::Renamed);
        FileSummary {
            path,
            is_base,
            bytes: 0,
            named_at,
            head: None,
            recipients,
            end,
            is_checked: false,
        }
    }

    /// Reads a file's head and last mark. Only a damaged file is read to its end, or an encrypted
    /// one without a label. With `checks`, a small file is also checked, by the same request.
    pub(super) fn read(mut self, store: &BackupStore, checks: bool) -> FileSummary {
        let ahead = if checks { READ_BYTES as u64 } else { LABEL_BYTES_MAX };
        let raw = store.open(&self.path, ahead);
        self.end = raw.clone().and_then(|raw| self.read_end(store, raw));
        self.is_base = self.head.as_ref().map_or(self.is_base, |head| head.after.is_none());
        if checks && self.end.is_ok() {
            self.is_checked = match raw.and_then(|raw| FileReader::begin(store, raw)) {
                Ok((mut reader, _)) => self.bytes <= ahead && reader.read_to_end(&|_| ()).is_ok(),
                Err(fault) => matches!(fault, FileFault::NoKey(_)) && !self.is_base,
            };
        }
        self
    }

    fn read_end(&mut self, store: &BackupStore, raw: RawFile) -> Result<BackupMark, FileFault> {
        self.bytes = raw.bytes;
        let is_encrypted = raw.is_encrypted()?;
        if is_encrypted
            && let Some((label, bytes)) = FileLabel::read(&raw.part(0..LABEL_BYTES_MAX)?)?
        {
            self.head = Some(label.start);
            self.recipients = label.recipients;
            return match raw.bytes.cmp(&bytes) {
                Ordering::Less => Err(FileFault::Cut(raw.bytes)),
                Ordering::Equal => Ok(label.end),
                Ordering::Greater => Err(FileFault::Inconsistent("it is too long".to_owned())),
            };
        }
        let end = if is_encrypted { None } else { last_mark(&raw)? };
        let (mut reader, BackupHead { cluster_id, after, settings, .. }) =
            FileReader::begin(store, raw)?;
        let head = self.head.insert(FileStart { cluster_id, after });
        // Only the whole file shows why its end is missing.
        let end = end.map_or_else(|| reader.read_to_end(&|_| ()), Ok)?;
        let shards = usize::from(settings.shards);
        if end.shards.len() != shards || head.after.as_ref().is_some_and(|it| it.len() != shards) {
            return Err(FileFault::Inconsistent("its shards are not the cluster's".to_owned()));
        }
        Ok(end)
    }

    /// Returns whether a log may have an entry or a mark after the end of a base.
    pub(super) fn adds_to(&self, base: &BackupMark) -> bool {
        self.time() > Some(base.to)
            || self.end.as_ref().is_ok_and(|end| !base.reaches(&end.indexes()))
    }

    pub(super) fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the time at which the file ends, even if it is damaged.
    pub(super) fn time(&self) -> Option<UnixMs> {
        self.end.as_ref().ok().map(|end| end.to).or(self.named_at)
    }
}

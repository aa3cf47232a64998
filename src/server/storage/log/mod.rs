//! The write-ahead log. A node has one for all its shards, so that they share each fdatasync.
//!
//! [`NodeLog`] owns the log and its driver, and [`ShardLog`] is one shard's view. [`Log`] is the
//! synchronous frame stream underneath, which tests crash at every step. Entries are readable when
//! [`ShardLog::append`] returns. They are acknowledged in call order, and only after their sync. A
//! failed write or sync is never retried. On a full disk the log waits: see `full_disk.rs`.
//!
//! # Files
//!
//! Segments (`NNNNNNNNNNNNNNNN.seg`) have one size and consecutive numbers. Each is filled with
//! zeros and synced, including its name, before use. Its first frame holds the log's uuid, the
//! segment's size, and every shard's vote, purge mark and bounds, so that earlier segments can be
//! removed. Frames are numbered consecutively across the whole log.
//!
//! # Torn, damaged and lost logs
//!
//! Recovery stops at the first frame that is invalid or out of sequence. If that frame or a later
//! one had been synced, the log is damaged and the node must not vote. Otherwise the tail is torn
//! and is erased. Two marks record how far the log was synced:
//!
//! 1. `synced_upto` in every frame header, including headers after the stopping point.
//! 2. The side file `synced`. Its two slots are written alternately, after each sync and before the
//!    acknowledgement.
//!
//! *No false alarm.* Both marks refer only to completed syncs. A power cut loses only unsynced
//! bytes, so no mark can claim more than is intact. A slot fits in one sector, so it holds either
//! its old or its new value.
//!
//! *No silent loss.* The side file is not synced each time, which would double the cost of an
//! acknowledgement. After a process kill, the kernel still has the slot. After a power cut the slot
//! may be stale, but every acknowledged frame is intact unless the disk also corrupted it. Damage
//! therefore looks like a tear only after two independent faults: a power cut loses the slot, and
//! the frames of the very last sync are corrupted. Any later frame, the kernel's writeback after 30
//! s, or a close ([`Log::sync_mark`]) ends that window. Mark 1 proves all earlier damage.
//!
//! *No file shrinks.* Segments and the side file are created at full length and synced before use,
//! so a shorter file is damaged. The marks reveal a missing newest segment. A gap in a shard's live
//! entries reveals a missing older one; a segment without live entries may be missing. A missing
//! directory or side file means a lost log, and another uuid means a foreign log.
//!
//! *The next crash.* Before the log opens, the repair zeroes the torn tail and the spare segments.
//! It also rewrites and syncs intact frames that are not known to be synced. They may exist only in
//! the page cache, because a failed sync marks pages clean. The repair needs no free space, and a
//! refused log is left unchanged.

mod driver;
mod frame;
mod full_disk;
mod handles;
mod health;
mod housekeeping;
mod index;
mod placement;
mod queue;
mod read_only;
mod recovery;
mod repair;
mod segment;
mod stream;
mod sync_times;
mod synced;

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use handles::{NodeLog, ShardLog};
pub use health::LogHealth;
pub use index::ShardIndex;
pub(crate) use placement::OpenLogFiles;
pub use queue::SyncCallback;
pub use read_only::ReadOnlyLog;
pub use stream::{Log, LogRecord};
pub(crate) use sync_times::SyncBuckets;

use holdfast_ledger::{LeaderId, LogIndex};

/// The position of an entry in a shard's log.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LogPosition {
    /// The leadership that wrote the entry.
    pub leader: LeaderId,
    /// The entry's index.
    pub index: LogIndex,
}

/// One entry of a shard's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's position.
    pub position: LogPosition,
    /// The entry's content, of at most [`LogOptions::payload_bytes_max`] bytes.
    pub payload: Bytes,
}

/// The vote and the bounds of a shard's log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShardLogState {
    /// The last vote saved.
    pub vote: Option<Bytes>,
    /// The last purged position.
    pub purged: Option<LogPosition>,
    /// The last entry, or `purged` if the log is empty.
    pub last: Option<LogPosition>,
}

/// The longest vote, in bytes. Votes are repeated in every segment's start.
pub const VOTE_BYTES_MAX: usize = 512;

/// The log's limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOptions {
    /// The size of a new segment, in bytes: a multiple of 512.
    pub segment_bytes: u64,
    /// The longest payload of one entry, in bytes: at most half a segment.
    pub payload_bytes_max: usize,
    /// How much payload each shard keeps in memory once it is synced, in bytes.
    pub tail_bytes_max: usize,
    /// How much payload may wait for its sync, in bytes; one request of each caller may exceed it.
    pub queue_bytes_max: usize,
    /// How many requests may wait for their sync.
    pub queue_requests_max: usize,
}

impl Default for LogOptions {
    /// A segment of 64 MiB takes a fraction of a second to prepare, and is small enough for purges
    /// to free. A tail of 64 MiB serves a follower that was away for seconds. Only a hung disk
    /// fills the queue.
    fn default() -> LogOptions {
        LogOptions {
            segment_bytes: 64 << 20,
            payload_bytes_max: 16 << 20,
            tail_bytes_max: 64 << 20,
            queue_bytes_max: 64 << 20,
            queue_requests_max: 4096,
        }
    }
}

impl LogOptions {
    fn check(&self) -> Result<(), LogError> {
        let wrong = if self.segment_bytes < 2048 || !self.segment_bytes.is_multiple_of(512) {
            "segment_bytes is a multiple of 512, and at least 2,048"
        } else if self.payload_bytes_max as u64 > self.segment_bytes / 2
            || self.payload_bytes_max as u64 > holdfast_ledger::format::codec::RECORD_BYTES_MAX
        {
            "payload_bytes_max is at most half of segment_bytes, and at most 16 MiB"
        } else if self.queue_requests_max == 0 || self.queue_bytes_max == 0 {
            "the queue holds at least one request of one byte"
        } else {
            return Ok(());
        };
        Err(LogError::Options(wrong))
    }
}

/// A failure to create or open a log. Only [`LogError::Io`] can be transient.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The log is missing. The node must rejoin with a new id.
    #[error("the log is lost: {what}")]
    Lost {
        /// The missing part.
        what: String,
    },
    /// The log belongs to another node.
    #[error("this is another log: expected uuid {}, found {}", hex(expected), hex(found))]
    Foreign {
        /// The uuid that the node's identity lists.
        expected: [u8; 16],
        /// The uuid found.
        found: [u8; 16],
    },
    /// Synced data is corrupt or missing. The node must not vote.
    #[error("the log is damaged: {}, byte {offset}: {what}", file.display())]
    Damaged {
        /// The file.
        file: PathBuf,
        /// The offset in the file, in bytes.
        offset: u64,
        /// The damage that was found.
        what: String,
    },
    /// The directory already holds a log.
    #[error("there is a log in {} already", dir.display())]
    Exists {
        /// The directory.
        dir: PathBuf,
    },
    /// The options contradict each other.
    #[error("invalid log options: {0}")]
    Options(&'static str),
    /// The disk failed an operation, or is full.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The disk's error.
        source: io::Error,
    },
}

impl LogError {
    fn damaged(file: &Path, offset: u64, what: &str) -> LogError {
        LogError::Damaged { file: file.into(), offset, what: what.into() }
    }

    /// Maps a failure to open a part of the log. A missing part means that the log is lost.
    fn opening(path: &Path, source: io::Error) -> LogError {
        if source.kind() == io::ErrorKind::NotFound {
            return LogError::Lost { what: format!("{} is missing", path.display()) };
        }
        LogError::io(path, source)
    }

    fn io(path: &Path, source: io::Error) -> LogError {
        LogError::Io { path: path.into(), source }
    }
}

fn hex(bytes: &[u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(*bytes))
}

//! The files of a backup: [`BackupWriter`] stores a node's stream, [`BackupDirectory`] lists the
//! files, and [`BackupState`] replays them.
//!
//! A *base* (`TIME.base`) restores alone. A *log* (`TIME.log`) continues any base or log by shard
//! and index, and entries that both have are skipped. Every file ends with a mark, is synced before
//! it gets its name, and never changes afterwards.

mod chain;
mod checksum;
mod cutter;
mod directory;
mod encryption;
mod file;
mod listing;
mod replay;
mod search;
mod store;
#[cfg(test)]
mod tests;
mod writer;

pub(super) use cutter::spool_directory;
pub use cutter::{CutFile, FileCutter};
pub use cutter::{spool_error, spool_file};
pub use directory::BackupDirectory;
pub use encryption::BackupKeys;
pub use file::{BackupFileError, FileFault};
pub use listing::WantedLogs;
pub use replay::{BackupState, ReplayOptions};
pub use store::{BackupStore, ObjectContent, RemoteFiles};
pub use writer::{BackupJob, BackupWriter, StoredFile};

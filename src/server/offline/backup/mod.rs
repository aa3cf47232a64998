//! The files of a backup: [`BackupWriter`] stores a node's stream, [`BackupDirectory`] lists the
//! files, and [`BackupState`] replays them.
//!
//! A *base* (`TIME.base`) restores alone. A *log* (`TIME.log`) continues any base or log by shard
//! and index, and entries that both have are skipped. Every file ends with a mark, is synced before
//! it gets its name, and never changes afterwards.

mod chain;
mod directory;
mod file;
mod replay;
#[cfg(test)]
mod tests;
mod writer;

pub use directory::BackupDirectory;
pub use file::{BackupFileError, FileFault};
pub use replay::{BackupState, ReplayOptions};
pub use writer::{BackupJob, BackupWriter, StoredFile};

//! Storage: promises in the log, state in sled. The only room that touches files.
//!
//! The write-ahead log remembers the order in which the ledger was asked; two page databases a
//! shard, written in turn, keep the ledger's pages; the identity file says whose data this is.
//! `sled::` is named in here and nowhere else.

mod ballast;
pub mod checkpoint;
mod compat;
pub mod data_dir;
mod disk;
pub mod identity;
pub mod log;
pub mod pages;
pub mod read_only;
mod sim_disk;

pub use checkpoint::{
    CheckpointError, CheckpointHeader, CheckpointOrigin, CheckpointReceiver, CheckpointState,
    CheckpointWriter, Checkpoints, PageWorker, PinnedCheckpoint, ReceivedCheckpoint,
};
pub use compat::*;
pub use data_dir::{Ballast, DataDir, DataDirError};
pub use disk::{
    DISK_FULL, Disk, DiskFile, RealDisk, create_dir_durably, is_full, measure_sync, read_if_exists,
    write_durably,
};
pub use identity::{Identity, IdentityError};
pub use log::{
    LogEntry, LogError, LogHealth, LogOptions, LogPosition, NodeLog, ReadOnlyLog, ShardLog,
    ShardLogState,
};
pub use read_only::{ReadOnlyDir, ReadOnlyDisk};
pub use sim_disk::{DiskFault, SECTOR_BYTES, SimDisk, UnsyncedChange};

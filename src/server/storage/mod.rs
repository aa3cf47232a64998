//! Durable state: the write-ahead log, the page databases and the data directory.
//!
//! The [`log`] stores every shard's entries and votes. Each shard has two databases of [`pages`],
//! which a [`checkpoint`] writes alternately. The [`identity`] file names the owner of the data.
//! `log/full_disk.rs` and [`Ballast`] handle a full disk. Only this module uses sled.

mod ballast;
pub mod checkpoint;
pub mod data_dir;
mod disk;
pub(crate) mod events;
pub(crate) mod history;
pub mod identity;
mod job_lock;
pub mod log;
mod ownership;
pub mod pages;
pub mod read_only;
mod sim_disk;

pub use checkpoint::{
    CheckpointError, CheckpointHeader, CheckpointOrigin, CheckpointReceiver, CheckpointState,
    CheckpointWriter, Checkpoints, PageWorker, PinnedCheckpoint, ReceivedCheckpoint,
};
pub use data_dir::{Ballast, DataDir, DataDirError};
pub use disk::{
    DISK_FULL, Disk, DiskFile, FileId, RealDisk, create_dir_durably, is_full, measure_sync,
    read_if_exists, write_durably,
};
pub(crate) use disk::{ends_sync_step, if_exists};
pub use identity::{Identity, IdentityError};
pub use job_lock::JobLock;
pub use log::{
    LogEntry, LogError, LogHealth, LogOptions, LogPosition, NodeLog, ReadOnlyLog, ShardLog,
    ShardLogState,
};
pub use ownership::{Ownership, create_owned_dir};
pub use read_only::{ReadOnlyDir, ReadOnlyDisk};
pub use sim_disk::{DiskFault, SECTOR_BYTES, SimDisk, UnsyncedChange};

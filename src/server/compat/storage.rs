//! The write-ahead log and checkpoints.

pub use super::identity::Identity;
pub use crate::storage::{
    Ballast, CheckpointError, CheckpointHeader, CheckpointOrigin, CheckpointReceiver,
    CheckpointState, CheckpointWriter, Checkpoints, DISK_FULL, DataDir, DataDirError, Disk,
    DiskFault, DiskFile, IdentityError, LogEntry, LogError, LogHealth, LogOptions, LogPosition,
    NodeLog, PageWorker, PinnedCheckpoint, ReadOnlyDir, ReadOnlyDisk, ReadOnlyLog, RealDisk,
    ReceivedCheckpoint, SECTOR_BYTES, ShardLog, ShardLogState, SimDisk, UnsyncedChange,
    create_dir_durably, is_full, measure_sync, read_if_exists, write_durably,
};

// Earlier names and paths.
pub use crate::storage::{
    CheckpointOrigin as Origin, DiskFault as Fault, PageWorker as PageDesk, ReadOnlyDir as Visit,
    ReadOnlyLog as ReadLog, UnsyncedChange as Choice, read_if_exists as read_if_there,
};

/// A shard's checkpoints.
pub mod checkpoint {
    pub use crate::storage::checkpoint::{
        CheckpointError, CheckpointHeader, CheckpointOrigin, CheckpointProgress, CheckpointReader,
        CheckpointReceiver, CheckpointState, CheckpointWriter, Checkpoints, DatabaseState,
        PageWorker, PinnedCheckpoint, ReceivedCheckpoint,
    };

    // Earlier names and paths.
    pub use crate::storage::checkpoint::{
        CheckpointOrigin as Origin, CheckpointProgress as Progress, DatabaseState as Place,
        PageWorker as PageDesk,
    };
}

/// A node's data directory.
pub mod data_dir {
    pub use crate::storage::data_dir::{BALLAST_BYTES_DEFAULT, Ballast, DataDir, DataDirError};
}

/// A node's identity file.
pub mod identity {
    pub use super::Identity;
    pub use crate::storage::identity::{FORMAT, IDENTITY_FILE, IdentityError};
}

/// The write-ahead log.
pub mod log {
    pub use crate::storage::log::{
        Log, LogEntry, LogError, LogHealth, LogOptions, LogPosition, LogRecord, NodeLog,
        ReadOnlyLog, ShardIndex, ShardLog, ShardLogState, SyncCallback, VOTE_BYTES_MAX,
    };

    // Earlier names and paths.
    pub use crate::storage::log::{
        LogRecord as Record, ReadOnlyLog as ReadLog, SyncCallback as Done,
    };
}

/// Databases of pages.
pub mod pages {
    pub use crate::storage::pages::{
        AtRest, HEADER_BYTES_MAX, PAGE_BYTES_MAX, PAGE_KEY_BYTES_MAX, PageChange, PageError,
        PageReader, PageStore, PageWriter, STEP_PAGES_MAX, SimPages, SledPages, StepSum,
        StoredPage, check_changes,
    };

    /// The seal of a closed database.
    pub mod seal {
        pub use crate::storage::pages::seal::{SEAL_KIND, Seal, sync_all, sync_parent};
    }

    /// Pages in memory, with injected faults.
    pub mod sim_store {
        pub use crate::storage::pages::sim_store::{SimDamage, SimKept, SimPages};
    }

    /// Pages in sled.
    pub mod sled_store {
        pub use crate::storage::pages::sled_store::SledPages;
    }
}

/// Reads a data directory without changing it.
pub mod read_only {
    pub use crate::storage::read_only::{RETIRED_FILE, ReadOnlyDir, ReadOnlyDisk, bytes_below};
}

/// The earlier name of [`crate::compat::storage::read_only`].
pub mod visit {
    pub use crate::storage::read_only::{
        RETIRED_FILE, ReadOnlyDir as Visit, ReadOnlyDisk, bytes_below,
    };
}

//! Deprecated names, kept so that existing callers compile.

#[deprecated(note = "use `CheckpointOrigin`")]
pub use super::CheckpointOrigin as Origin;
#[deprecated(note = "use `DiskFault`")]
pub use super::DiskFault as Fault;
#[deprecated(note = "use `PageWorker`")]
pub use super::PageWorker as PageDesk;
#[deprecated(note = "use `ReadOnlyDir`")]
pub use super::ReadOnlyDir as Visit;
#[deprecated(note = "use `ReadOnlyLog`")]
pub use super::ReadOnlyLog as ReadLog;
#[deprecated(note = "use `UnsyncedChange`")]
pub use super::UnsyncedChange as Choice;
#[deprecated(note = "use `read_if_exists`")]
pub use super::read_if_exists as read_if_there;

/// The former name of [`read_only`](super::read_only).
#[deprecated(note = "use `storage::read_only`")]
pub mod visit {
    pub use crate::storage::read_only::{
        RETIRED_FILE, ReadOnlyDir as Visit, ReadOnlyDisk, bytes_below,
    };
}

pub(super) mod in_checkpoint {
    #[deprecated(note = "use `CheckpointOrigin`")]
    pub use crate::storage::checkpoint::CheckpointOrigin as Origin;
    #[deprecated(note = "use `CheckpointProgress`")]
    pub use crate::storage::checkpoint::CheckpointProgress as Progress;
    #[deprecated(note = "use `DatabaseState`")]
    pub use crate::storage::checkpoint::DatabaseState as Place;
    #[deprecated(note = "use `PageWorker`")]
    pub use crate::storage::checkpoint::PageWorker as PageDesk;
}

pub(super) mod in_log {
    #[deprecated(note = "use `LogRecord`")]
    pub use crate::storage::log::LogRecord as Record;
    #[deprecated(note = "use `ReadOnlyLog`")]
    pub use crate::storage::log::ReadOnlyLog as ReadLog;
    #[deprecated(note = "use `SyncCallback`")]
    pub use crate::storage::log::SyncCallback as Done;
}

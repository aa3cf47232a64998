//! A node's side of a backup: a stream of its checkpoints, its volumes, its log and *marks*.
//!
//! A mark names one index for each shard. The state at those indexes has every change that was
//! acknowledged before the mark's `from`, and none that was proposed after its `to`. The shards of
//! a mark are milliseconds apart, which a restore reconciles as a recovery does. `offline/backup`
//! writes and reads the files.

mod frame;
mod marks;
mod missing;
mod reported;
mod source;
mod stream;
mod volumes;

pub(crate) use frame::FRAME_TRAILER_BYTES;
pub use frame::{BackupFrame, BackupHead, BackupMark, FrameDecoder, FrameFault, ShardEnd};
pub use missing::MissingVolumes;
pub(crate) use reported::{DUE_FILE, STORED_FILE};
pub(crate) use source::{BackupError, BackupParts, BackupRequest};
pub use source::{BackupSource, EVERY_MS_MAX, EVERY_MS_MIN};
pub(crate) use stream::{BackupStream, READER_PAUSE_MAX};

//! One Raft group as its leader sees it.
//!
//! A statement waits in the `pending_calls` of its caller's thread and crosses to the shard's
//! thread. There the `gate` answers it from memory or admits it, and the `batcher` proposes it.
//! The `fence` decides whether this leader may answer at all, and `leadership` whether it should
//! give way to another.

mod admission;
mod agreed_time;
mod batcher;
mod call;
mod deadline;
mod fast_path;
mod fence;
#[cfg(all(test, not(feature = "sim")))]
mod fixtures;
mod gate;
mod handle;
mod handover;
mod history;
mod in_flight;
pub(crate) mod leadership;
mod ledger_time;
mod limits;
mod meter;
mod pending_calls;
mod request;
mod shortage;
mod status;
mod tenant_limits;
mod unit_claims;

pub(crate) use agreed_time::TimeError;
pub use agreed_time::{AgreedClock, AgreedTime};
pub(crate) use batcher::backlog;
pub(crate) use call::Addressed;
pub(crate) use deadline::{is_expired, late_or_paused, millis};
pub(crate) use fast_path::CountedKeys;
pub use fence::FenceCause;
pub use handle::{Abstaining, ShardHandle, open_shard};
pub(crate) use handover::HandoverError;
pub use limits::ShardLimits;
pub(crate) use pending_calls::PendingCalls;
pub use request::{Consistency, Hop, Outcome, Reply, Request, Statement};
pub use status::{DigestStatus, Histogram, Role, ShardStatus, Traffic};
